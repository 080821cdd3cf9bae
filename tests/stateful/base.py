"""The state machine without its rules: an engine, the reference model, and the comparison of
both."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from functools import wraps
from typing import Any

from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition

from bunqueue_py import ANY, BunqueueError, ManagerConfig, Queue, QueueManager
from bunqueue_py.testing import SeededIds, VirtualClock
from tests.stateful.choices import OPTIONS, QUEUES, Chosen
from tests.stateful.compare import compare, compare_job
from tests.stateful.model import Model, ModelJob

KEEP_RESULTS = 4
MOST = 30
"""No more jobs are added above this number."""

STATISTICS: Counter[str] = Counter()
"""Counts the calls and results of each operation, and the steps and runs."""


Rule = Callable[..., Any]


def needs(n: int, *states: str) -> Callable[[Rule], Rule]:
    """The rule needs that many jobs in those states (in any, if none is named)."""

    def decorate(rule: Rule) -> Rule:
        def may(self: Base) -> bool:
            there = [job for job in self.model.jobs if not states or job.state in states]
            return len(there) >= n and self.last != rule.__name__

        return precondition(may)(rule)

    return decorate


def seldom(function: Rule) -> Rule:
    """Keeps a rule from running twice in a row. Many runs enable only a few rules, and would
    otherwise spend most steps on this one. Apply it as the innermost decorator."""

    @wraps(function)
    def call(self: Base, *arguments: Any, **named: Any) -> None:
        function(self, *arguments, **named)
        self.last = function.__name__

    return call


class Base(RuleBasedStateMachine):
    """Every rule begins with `tick`, which gives it its own millisecond, and calls each operation
    through `both`. `issued` and `ids` have all tokens and job ids so far."""

    on_disk = False
    last = ""

    @initialize(
        seed=st.integers(0, 3),
        listens=st.booleans(),
        batch=st.lists(OPTIONS, min_size=2, max_size=6),
    )
    def start(self, seed: int, listens: bool, batch: list[Chosen]) -> None:
        STATISTICS["runs"] += 1
        self.clock = VirtualClock()
        self.model = self.new_model()
        self.model.holds_results = not self.on_disk
        self.seeded = SeededIds(seed)
        self.seeded.random = lambda: self.model.die
        self.listens = listens
        self.ids: list[str] = []
        self.issued: list[tuple[str, str]] = []
        self.pulled: dict[str, Any] = {}
        self.gaps: list[str] = []
        self.serial = 0
        self.open()
        for name in QUEUES:
            self.model.queue(name)
        for i, chosen in enumerate(batch):
            self.push_one(QUEUES[i % 3 == 2], chosen)

    def new_model(self) -> Model:
        return Model(self.clock, KEEP_RESULTS)

    def push_one(self, queue: str, chosen: Chosen) -> None:
        raise NotImplementedError

    def open(self) -> None:
        """Opens a manager on the machine's storage."""
        self.manager = QueueManager(
            self.storage(),
            clock=self.clock,
            background=False,
            config=ManagerConfig(
                keep_results=self.model.keep_results,
                shards=2,
                empty_queue_after=60,
                # Keep long timelines, because the model remembers every start of a job.
                max_timeline=1000,
            ),
            _ids=self.seeded,
        )
        self.queues = {name: Queue(name, self.manager) for name in QUEUES}
        self.sequences: dict[str, int] = {}
        if self.listens:
            self.manager.events.subscribe(self.hear)

    def hear(self, event: Any) -> None:
        """The events of a queue are numbered without gaps."""
        STATISTICS[f"event {event.type}"] += 1
        before = self.sequences.get(event.queue)
        # a queue that the clean-up deleted starts afresh
        anew = event.type == "queue_created" and event.sequence == 1
        if before is not None and event.sequence != before + 1 and not anew:
            self.gaps.append(f"event {event.sequence} of {event.queue} follows {before}")
        self.sequences[event.queue] = event.sequence

    def storage(self) -> Any:
        return None

    def teardown(self) -> None:
        if hasattr(self, "manager"):
            try:
                self.pull_all()
            finally:
                self.manager.close()

    # -- helpers for rules -------------------------------------------------------------------

    def tick(self, milliseconds: int = 1) -> None:
        self.last = ""
        self.clock.advance(milliseconds=milliseconds)

    def both(self, verb: str, engine: Callable[[], Any], model: Callable[[], Any]) -> Any:
        """Calls the engine and the model, and asserts that they give the same result or type of
        error."""
        answers = []
        for call in (engine, model):
            try:
                answer = call()
            except BunqueueError as error:
                answer = type(error)
            answers.append(answer)
        found, expected = answers
        said = found.__name__ if isinstance(found, type) else ""
        STATISTICS[f"{verb} {said}".strip()] += 1
        assert found == expected, f"{verb}: {found}, and not {expected}"
        return found

    def some_id(self, pick: int) -> str:
        """The id of an existing, a deleted or an unknown job."""
        there = [job.id for job in self.model.jobs]
        if pick > 36 or not there:
            return self.ids[pick % len(self.ids)] if self.ids else "nobody"
        return there[pick % len(there)]

    def held(self, pick: int) -> tuple[str, str | None]:
        """The id and the token of an active job."""
        active = [job for job in self.model.jobs if job.state == "active"]
        job = active[pick % len(active)]
        return job.id, job.token

    def not_held(self, pick: int, how: str) -> tuple[str, str | None]:
        """A job id with a stale, missing or foreign token. By chance, the token can be valid."""
        if how == "stale" and self.issued:
            return self.issued[pick % len(self.issued)]
        job_id = self.some_id(pick)
        if how == "missing" or not self.issued:
            return job_id, None
        return job_id, self.issued[pick % len(self.issued)][1]

    def take(
        self,
        queue: str,
        pulled: list[Any],
        lock: float | None,
        owner: str | None,
        group: Any,
        n: int,
    ) -> None:
        """Checks that the model allows the jobs that the engine delivered, and starts them in the
        model."""
        model = self.model
        if not model.queue(queue).limits.paused:
            model.move_due(queue)
        self.learn_expired(queue)
        lease = None if lock is None else round(lock * 1000)
        for seen in pulled:
            choice = model.next_ones(queue, group)
            job = model.find(seen.id)
            assert job in choice, f"{seen.id} was pulled; next are {[job.id for job in choice]}"
            assert isinstance(job, ModelJob)
            model.start(job, seen.token, lease, owner, group)
            compare_job(seen, job, model.now, model.wall)
            self.issued.append((seen.id, seen.token))
            self.pulled[seen.id] = seen
        del self.issued[:-40]
        STATISTICS["jobs pulled"] += len(pulled)
        if len(pulled) < n:
            left = model.next_ones(queue, group)
            assert not left, f"{[job.id for job in left]} could have been pulled"

    def learn_expired(self, queue: str) -> None:
        """Updates the model if a pull has failed jobs with an expired ttl before the next sweep."""
        model = self.model
        for job in model.of(queue, "pending"):
            if job.is_expired(model.now) and self.manager.get_state(job.id) != job.shown(
                model.now, model.wall
            ):
                model.finalize(job, "ttl_expired")

    def pull_all(self) -> None:
        """At the end of a run: all jobs that may start, in their order."""
        self.tick()
        for queue in QUEUES:
            while True:
                job = self.manager.pull(queue)
                self.take(queue, [] if job is None else [job], 30, None, ANY, 1)
                if job is None:
                    break

    @invariant()
    def agrees(self) -> None:
        if hasattr(self, "manager"):
            STATISTICS["steps"] += 1
            self.model.mind_groups()
            compare(self.manager, self.model)
            assert not self.gaps, self.gaps
