"""The same random calls give the same answers on each engine as in memory.

The calls avoid what the manual lists as differences: a pull names its group, all back-offs are
built in, and the retention limits of the manager are never reached.
"""

import random
import re
from dataclasses import asdict, is_dataclass
from itertools import zip_longest

import pytest

from bunqueue_py import (
    Backoff,
    BunqueueError,
    Deduplication,
    FlowNode,
    FlowProducer,
    Job,
    JobSpec,
    MemoryStorage,
    Queue,
    QueueManager,
)
from bunqueue_py.testing import VirtualClock

ID = re.compile("[0-9a-f-]{36}")
FIELDS = """id queue name data state priority run_at attempts_made failed_reason progress custom_id
    deduplication_key group parent_id children_ids depends_on stall_count""".split()


class Player:
    """Makes the calls of one seed on one manager. Jobs are numbered in the order in which they
    first appear in an answer, since each engine gives them other ids."""

    def __init__(self, manager, clock, seed):
        self.manager, self.clock, self.random = manager, clock, random.Random(seed)
        self.queues = [Queue(name, manager) for name in "ab"]
        self.numbers, self.pulled = {}, []

    def play(self):
        """Makes one call, and returns its name with its answer or error."""
        call = self.random.choices(list(CALLS), CALLS.values())[0]
        try:
            answer = self.plain(call(self, self.random.choice(self.queues)))
        except BunqueueError as error:
            answer = type(error).__name__
        self.manager.run_pending()
        return call.__name__, answer

    def jobs(self):
        """All jobs. Those that entered a state at the same time may be listed in any order."""
        found = [job for queue in self.queues for job in queue.get_jobs(limit=10_000)]
        found.sort(key=lambda job: (job.created_at, job.queue, job.name, str(job.data)))
        return sorted(self.plain(found), key=lambda job: job["id"])

    def plain(self, value):
        """The value without ids, for comparing."""
        if isinstance(value, Job):
            return {field: self.plain(getattr(value, field)) for field in FIELDS}
        if is_dataclass(value):
            return self.plain(asdict(value))
        if isinstance(value, dict):
            return {self.plain(key): self.plain(item) for key, item in value.items()}
        if isinstance(value, (list, tuple)):
            return [self.plain(item) for item in value]
        if isinstance(value, str) and ID.fullmatch(value):
            return self.numbers.setdefault(value, len(self.numbers))
        return value

    def pick(self, *choices):
        return self.random.choice(choices)

    def job_id(self):
        return self.pick(*list(self.numbers)[-12:] or ["unknown"])

    def options(self):
        possible = {
            "priority": self.pick(-1, 1, 5),
            "delay": self.pick(1, 7),
            "attempts": self.pick(1, 2, 4),
            "ttl": self.pick(3, 40),
            "timeout": self.pick(4, 50),
            "group": self.pick("x", "y"),
            "custom_id": self.pick("one", "two"),
            "deduplication": Deduplication(self.pick("k", "l"), ttl=self.pick(None, 9)),
            "depends_on": [self.job_id()],
            "remove_on_complete": True,
            "remove_on_fail": True,
        }
        names = self.random.sample(list(possible), self.pick(0, 0, 1, 2))
        if "delay" in names:
            possible["ttl"] += possible["delay"]
        return {"backoff": Backoff.fixed(2, jitter=0)} | {name: possible[name] for name in names}

    def add(self, queue):
        return queue.add("job", len(self.numbers), **self.options())

    def add_bulk(self, queue):
        return queue.add_bulk([JobSpec("bulk", n, **self.options()) for n in range(3)])

    def add_flow(self, queue):
        options = {"backoff": Backoff.fixed(2, jitter=0), "attempts": 1}
        policy = self.pick("fail_parent", "ignore_dependency", "continue_parent")
        children = [FlowNode(q, "child", on_failure=policy, **options) for q in "ab"]
        flow = FlowProducer(self.manager).add(
            FlowNode(queue.name, "parent", children=children, **options)
        )
        return [*(child.job for child in flow.children), flow.job]

    def pull(self, queue):
        group, lock = self.pick(None, None, None, "x", "y"), self.pick(5, 60)
        jobs = self.manager.pull_batch(queue, self.pick(1, 3), group=group, lock_duration=lock)
        self.pulled += jobs
        return jobs

    def end_run(self, queue):
        if not self.pulled:
            return None
        job, manager = self.pulled.pop(self.random.randrange(len(self.pulled))), self.manager
        return self.pick(
            lambda: manager.ack(job, job.data),
            lambda: manager.ack(job),
            lambda: manager.fail(job, "no"),
            lambda: manager.fail(job, "never", unrecoverable=True),
            lambda: manager.release(job, delay=self.pick(0, 3)),
        )()

    def report(self, queue):
        if not self.pulled:
            return None
        job = self.pick(*self.pulled)
        return self.pick(lambda: job.extend_lock(20), lambda: job.update_progress(50))()

    def change_job(self, queue):
        job_id, manager = self.job_id(), self.manager
        return self.pick(
            lambda: manager.remove(job_id),
            lambda: manager.retry(job_id),
            lambda: manager.promote(job_id),
            lambda: manager.discard(job_id),
            lambda: manager.cancel(job_id),
            lambda: manager.change_priority(job_id, self.pick(0, 3)),
            lambda: manager.change_delay(job_id, self.pick(0, 6)),
            lambda: queue.dlq.retry(job_id),
        )()

    def change_queue(self, queue):
        return self.pick(
            queue.pause,
            queue.resume,
            queue.resume,
            queue.drain,
            queue.retry_all,
            queue.promote_all,
            queue.dlq.purge,
            lambda: len(queue.clean(5, state=self.pick("completed", "failed", "delayed"))),
            lambda: queue.limits.set_concurrency(self.pick(None, 2)),
            lambda: queue.limits.set_rate_limit(4, per=5, ttl=20),
            lambda: queue.deduplication.release("k"),
        )()

    def schedule(self, queue):
        job = JobSpec("tick", backoff=Backoff.fixed(2, jitter=0))
        return self.pick(
            lambda: queue.schedulers.upsert("s", every=self.pick(5, 11), job=job).next_run_at,
            lambda: queue.schedulers.remove("s"),
        )()

    def read(self, queue):
        job_id = self.job_id()
        return self.pick(
            queue.counts,
            queue.counts_per_priority,
            queue.limits.status,
            queue.dlq.stats,
            lambda: self.manager.get_state(job_id),
            lambda: self.manager.get_result(job_id),
            lambda: self.manager.children_values(job_id),
            lambda: queue.deduplication.owner("k"),
            lambda: self.manager.get_job(queue=queue, custom_id="one"),
        )()

    def wait(self, queue):
        for _ in range(self.pick(1, 3, 6)):
            self.clock.advance(seconds=1)
            self.manager.run_pending()


CALLS = {
    Player.add: 6,
    Player.add_bulk: 1,
    Player.add_flow: 1,
    Player.pull: 6,
    Player.end_run: 6,
    Player.report: 1,
    Player.change_job: 3,
    Player.change_queue: 2,
    Player.schedule: 0.3,
    Player.read: 3,
    Player.wait: 2,
}
"""Each call with its weight."""


def play(seed, calls):
    clocks = VirtualClock(), VirtualClock()
    with (
        QueueManager(MemoryStorage(), clock=clocks[0], background=False) as in_memory,
        QueueManager(clock=clocks[1], background=False) as on_engine,
    ):
        expected, actual = Player(in_memory, clocks[0], seed), Player(on_engine, clocks[1], seed)
        for number in range(calls):
            answer = expected.play()
            assert actual.play() == answer, f"seed {seed}, call {number}"
            for ours, theirs in zip_longest(actual.jobs(), expected.jobs()):
                assert ours == theirs, f"seed {seed}, after call {number}: {answer}"
        return {job["state"] for job in expected.jobs()}


def test_random_calls_give_the_same_answers_as_in_memory():
    assert len(play(seed=0, calls=100)) >= 4, "the calls leave jobs in most states"


@pytest.mark.slow
def test_many_series_of_random_calls_give_the_same_answers_as_in_memory(slow_rounds):
    for seed in range(1, slow_rounds(3, 200)):
        play(seed, calls=120)
