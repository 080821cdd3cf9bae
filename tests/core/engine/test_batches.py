"""A batch has the same effect as single calls."""

from __future__ import annotations

from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from pathlib import Path
from typing import Any, TypeVar

import pytest

from bunqueue_py import (
    Ack,
    Backoff,
    Deduplication,
    Job,
    JobEvent,
    JobSpec,
    JsonSerializer,
    KeepJobs,
    LockError,
    ManagerConfig,
    Queue,
    QueueManager,
    Repeat,
    SerializationError,
)
from bunqueue_py.testing import SeededIds, VirtualClock
from tests.support.checks import break_off, check
from tests.support.internals import claim_with_prefetch

KINDS: list[dict[str, Any]] = [
    {"timeout": 9},
    {"ttl": 5},
    {"ttl": 500},
    {"priority": 3},
    {"lifo": True},
    {"delay": 2},
    {"deduplication": Deduplication("key", ttl=60)},
    {"custom_id": "name"},
    {"tags": ["a"]},
    {"remove_on_complete": True},
    {"remove_on_complete": KeepJobs(count=2)},
    {"repeat": Repeat(every=60, limit=2)},
    {"durable": True},
    {"group": "g"},
]
STORIES = range(40)
_T = TypeVar("_T")


class Dice:
    def __init__(self, seed: int) -> None:
        self._random = SeededIds(seed).random

    def below(self, bound: int) -> int:
        return int(self._random() * bound)

    def one_of(self, choices: Sequence[_T]) -> _T:
        return choices[self.below(len(choices))]


class World:
    """A manager that is used with batches, or with single calls."""

    def __init__(self, path: Path | None, *, batches: bool, measure: bool) -> None:
        self.clock = VirtualClock()
        self.manager = QueueManager(
            path,
            clock=self.clock,
            config=ManagerConfig(measure_times=measure),
            background=False,
            _ids=SeededIds(),
        )
        self.batches = batches
        self.events: list[tuple[Any, ...]] = []
        self.manager.events.subscribe(self._hear)

    def _hear(self, event: JobEvent) -> None:
        parts = ("type", "job_id", "timestamp", "sequence", "result", "error", "reason", "state")
        self.events.append(tuple(getattr(event, part) for part in parts))

    def pull(self, limit: int) -> list[Job]:
        """Pulls up to that number of jobs."""
        if self.batches:
            return self.manager.pull_batch("q", limit, lock_duration=30)
        jobs = [self.manager.pull("q", lock_duration=30) for _ in range(limit)]
        return [job for job in jobs if job is not None]

    def ack(self, acks: list[Ack]) -> list[str | None]:
        """Returns `None` for each ack that was applied, and otherwise the reason."""
        if self.batches:
            return [outcome.reason for outcome in self.manager.ack_batch(acks)]
        answers = []
        for job, result, token in acks:
            assert isinstance(job, Job)
            try:
                outcome = self.manager.ack(job, result, token=token or job.token)
                answers.append(outcome.reason)
            except LockError:
                answers.append("not_issued")
        return answers

    def facts(self, jobs: list[Job]) -> list[Any]:
        """The state that the public interface shows."""
        manager = self.manager
        check(manager)
        seen: list[Any] = [manager.counts("q"), Queue("q", manager).metrics("completed")]
        for job in jobs:
            found = manager.get_job(job.id)
            seen.append(None if found is None else found.to_dict())
            if found is not None and found.state == "completed":
                seen.append(found.result())
        stats = manager.stats()
        return [
            *seen,
            stats.queues["q"],
            [stats.times.get(part) for part in ("wait", "run")],
            self.events,
        ]


def play(world: World, seed: int) -> list[Any]:
    """Pushes, pulls and finishes jobs at random while time passes. Returns the observations."""
    dice, manager = Dice(seed), world.manager
    jobs: list[Job] = []
    seen: list[Any] = []
    held: list[Job] = []
    plain = seed % 4 * 3 + 1
    if seed % 7 == 0:
        Queue("q", manager).limits.set_concurrency(8)
    if seed % 5 == 0:
        # one of the jobs has a dependent
        jobs.append(manager.push("q", "first"))
        jobs.append(manager.push("q", "second", depends_on=[jobs[0]]))
    for turn in range(6):
        for _ in range(3 + dice.below(9)):
            options = {} if dice.below(plain) else dice.one_of(KINDS)
            options = {"backoff": Backoff.fixed(1, jitter=0), **options}
            jobs.append(manager.push("q", {"n": len(jobs)}, **options))
        waiting = manager.get_jobs("q", "waiting")
        if waiting and dice.below(3) == 0:
            # A removal from the middle of the queue leaves a stale entry behind.
            manager.remove(dice.one_of(waiting).id)
        world.clock.advance(milliseconds=dice.one_of([0, 0, 1, 1500, 6000]))
        got = world.pull(2 + dice.below(12))
        seen.append([job.to_dict() for job in got])
        held += got
        if held and dice.below(4) == 0:
            lost = held.pop(dice.below(len(held)))
            manager.fail(lost, "seeded")
        world.clock.advance(milliseconds=dice.one_of([0, 0, 1, 9000, 31_000]))
        manager.run_pending()
        count = dice.below(len(held) + 1) if turn < 5 else len(held)
        acks = [Ack(job, dice.one_of([None, {"n": 1}, "r" * 30])) for job in held[:count]]
        if acks and dice.below(4) == 0:
            other = dice.below(len(acks))
            acks[other] = acks[other]._replace(token=dice.one_of([held[0].token, "unknown"]))
        if acks and dice.below(3) == 0:
            acks.insert(dice.below(len(acks)), dice.one_of(acks))
        seen.append(world.ack(acks))
        held = held[count:]
    world.clock.advance(minutes=10)
    manager.run_pending()
    rest = world.pull(100)
    while rest:
        seen.append(world.ack([Ack(job) for job in rest]))
        rest = world.pull(100)
    return seen + world.facts(jobs)


def outcomes_of(path: Path | None, seed: int, *, batches: bool) -> list[Any]:
    world = World(path, batches=batches, measure=bool(seed % 2))
    with world.manager:
        return play(world, seed)


@pytest.mark.parametrize("seed", STORIES)
def test_a_batch_changes_memory_as_single_calls_do(seed: int) -> None:
    assert outcomes_of(None, seed, batches=True) == outcomes_of(None, seed, batches=False)


@pytest.mark.parametrize("seed", STORIES[::10])
@pytest.mark.slow
def test_a_batch_changes_the_file_as_single_calls_do(seed: int, tmp_path: Path) -> None:
    found = []
    for batches in (True, False):
        path = tmp_path / f"{batches}.db"
        seen = outcomes_of(path, seed, batches=batches)
        with QueueManager(path, clock=VirtualClock(), background=False) as again:
            check(again)
            jobs = again.get_jobs("q")
            found.append((seen, [job.to_dict() for job in jobs]))
    assert found[0] == found[1]


@pytest.mark.parametrize("on_a_file", [False, True])
def test_other_calls_continue_while_a_batch_is_encoded(on_a_file: bool, tmp_path: Path) -> None:
    class Pulling(JsonSerializer):
        def dumps(self, value: Any) -> bytes:
            if value == "last":
                pulled.append(other.submit(manager.pull, "q").result(10))
            return super().dumps(value)

    pulled: list[Job | None] = []
    storage, config = (
        tmp_path / "jobs.db" if on_a_file else None,
        ManagerConfig(serializer=Pulling()),
    )
    with QueueManager(storage, config=config) as manager, ThreadPoolExecutor(1) as other:
        earlier = manager.push("q", "earlier")
        manager.push_batch("q", [("n", "first"), ("n", "last")])
        assert pulled == [earlier]


def test_the_same_job_twice_in_a_batch_is_completed_once(manager: QueueManager) -> None:
    manager.push_batch("q", [("n", 0), ("n", 1), ("n", 2)])
    one, two, three = manager.pull_batch("q", 3)
    outcomes = manager.ack_batch([Ack(one, 1), Ack(two, 2), Ack(one, 3), Ack(three, 4)])
    assert [outcome.reason for outcome in outcomes] == [None, None, "already_finalized", None]
    assert [job.result() for job in (one, two, three)] == [1, 2, 4]
    assert Queue("q", manager).metrics("completed")[0].count == 3


def test_of_several_claimed_jobs_only_the_first_starts_at_once(
    manager: QueueManager, clock: VirtualClock
) -> None:
    added = manager.push_batch("q", [JobSpec("n"), JobSpec("n"), JobSpec("n", timeout=5)])
    backend = manager.backend
    jobs = claim_with_prefetch(backend, "q", 10, holder="me")
    assert jobs == added[:2], "a job with a timeout must not be prefetched"
    clock.advance(seconds=3)
    assert backend.begin(jobs[1].id, jobs[1].token)
    started = [job.refresh().started_at for job in jobs]
    assert started == [clock.now - timedelta(seconds=3), clock.now]


def test_a_claimed_job_that_is_released_before_it_starts_keeps_its_last_start_time(
    manager: QueueManager, clock: VirtualClock
) -> None:
    jobs = manager.push_batch("q", [("n", n) for n in range(3)])
    for held in manager.pull_batch("q", 3):
        manager.release(held)
    clock.advance(seconds=1)
    break_off(manager)
    manager.pull("q", lock_duration=1)
    claimed = claim_with_prefetch(manager.backend, "q", 10, holder="me")
    assert claimed == jobs[1:]
    unstarted = [(job.id, job.token) for job in claimed[1:]]
    manager.backend.release_unstarted(unstarted)
    assert claimed[1].refresh().started_at == clock.now - timedelta(seconds=1)


def test_the_locks_of_a_batch_expire_after_their_duration(
    manager: QueueManager, clock: VirtualClock
) -> None:
    manager.push_batch("q", [("n", n) for n in range(5)])
    jobs = manager.pull_batch("q", 5, lock_duration=30)
    manager.ack(jobs[0])
    assert manager.next_due() == clock.now + timedelta(seconds=30)
    clock.advance(seconds=29)
    manager.run_pending()
    assert manager.counts("q").active == 4
    clock.advance(seconds=2)
    manager.run_pending()
    assert manager.counts("q").active == 0
    assert manager.counts("q").completed == 1


def test_results_of_a_batch_respect_the_limits_on_results() -> None:
    config = ManagerConfig(keep_results=10)
    with QueueManager(config=config, clock=VirtualClock(), background=False) as manager:
        manager.push_batch("q", [JobSpec("n", n, remove_on_complete=True) for n in range(30)])
        jobs = manager.pull_batch("q", 30)
        manager.ack_batch([Ack(job, "r") for job in jobs])
        assert [job.result() for job in jobs[-10:]] == ["r"] * 10
        memory = manager.stats().memory
        assert (memory["results"], memory["results_bytes"]) == (10, 10 * len(b'"r"'))


def test_keep_completed_deletes_the_oldest_jobs_of_a_batch_first() -> None:
    config = ManagerConfig(keep_completed=10)
    with QueueManager(config=config, clock=VirtualClock(), background=False) as manager:
        manager.push_batch("q", [("n", n) for n in range(40)])
        jobs = manager.pull_batch("q", 40)
        manager.ack_batch([Ack(job) for job in jobs])
        kept = [job.id for job in manager.get_jobs("q", "completed")]
        assert kept == [job.id for job in jobs[-10:]]


@pytest.mark.parametrize(
    "odd",
    [None, "\0", ["a", "\0", "b"], ',"\\u0000",', {"é": [1.5, {}]}, (1, 2), "\ud800", "x" * 2**20],
    ids=lambda value: ascii(value)[:20],
)
@pytest.mark.parametrize("places", [[0], [5, 6, 7], [127, 128], [299]], ids=str)
def test_a_long_batch_keeps_the_data_of_each_job(odd: Any, places: list[int]) -> None:
    values = [odd if n in places else {"n": n} for n in range(300)]
    specs = [JobSpec("a", value) if n % 2 else ("a", value) for n, value in enumerate(values)]
    with QueueManager() as manager:
        try:
            manager.push("single", odd)
        except SerializationError:
            with pytest.raises(SerializationError, match=rf"jobs\[{places[0]}\]"):
                manager.push_batch("q", specs)
        else:
            assert [job.data for job in manager.push_batch("q", specs)] == values


def test_a_long_batch_names_its_first_invalid_job_and_adds_none() -> None:
    specs = [JobSpec("a", n) for n in range(300)]
    with QueueManager(config=ManagerConfig(max_data_bytes=1024)) as manager:
        for at, data in (200, float("nan")), (100, "x" * 1024):
            specs[at] = JobSpec("a", data)
            with pytest.raises(SerializationError, match=rf"jobs\[{at}\]"):
                manager.push_batch("q", specs)
        assert manager.pull("q") is None
