"""The event loop of a connected worker keeps running while the owner does not answer."""

import asyncio
import threading
from contextlib import contextmanager, suppress

import pytest

from bunqueue_py import BatchOptions, DelayJob, Queue, QueueManager, Worker
from bunqueue_py.share.peer import Peer
from tests.support.waiting import TIMEOUT

pytestmark = pytest.mark.threads


class SlowOwner:
    """In `awaiting_loop`, the owner answers each call only after the loop has run a callback."""

    def __init__(self):
        self.loop = None
        self.blocking_calls = []
        self.before_answer = lambda name: None

    def hold(self, name):
        loop = self.loop
        if loop is not None and not self.blocking_calls:
            has_run = threading.Event()
            with suppress(RuntimeError):  # The loop is closed.
                loop.call_soon_threadsafe(has_run.set)
                if not has_run.wait(TIMEOUT / 2):
                    self.blocking_calls.append(name)
            self.before_answer(name)

    @contextmanager
    def awaiting_loop(self):
        self.loop = asyncio.get_running_loop()
        try:
            yield
        finally:
            self.loop = None
        assert not self.blocking_calls


@pytest.fixture
def slow(monkeypatch):
    slow = SlowOwner()
    answer = Peer.answer

    def answer_later(peer, values, *rest):
        slow.hold(values[0])
        return answer(peer, values, *rest)

    monkeypatch.setattr(Peer, "answer", answer_later)
    return slow


@pytest.fixture
def owner(tmp_path, slow):
    with QueueManager(tmp_path / "jobs.db", share=True) as manager:
        yield manager


@pytest.fixture
def queue(tmp_path, owner):
    with QueueManager(tmp_path / "jobs.db", share=True) as connected:
        yield Queue("q", connected)


def work_until(event, worker, slow):
    async def main():
        await worker.__aenter__()
        with slow.awaiting_loop():
            try:
                await asyncio.wait_for(event.wait(), TIMEOUT)
            finally:
                await worker.__aexit__()

    asyncio.run(main())


@pytest.mark.parametrize(
    "options",
    [{"concurrency": 1}, {"concurrency": 5, "group_concurrency": 1}, {"batch": BatchOptions(2, 0)}],
    ids=["full", "waiting for jobs", "batch"],
)
@pytest.mark.parametrize(
    ("outcome", "state"),
    [
        (1, "completed"),
        ("x" * 500_000, "completed"),
        (ValueError(), "failed"),
        (DelayJob(60), "delayed"),
    ],
    ids=["ack", "long ack", "failure", "delay"],
)
def test_outcomes_and_the_close_do_not_block_the_loop(queue, slow, options, outcome, state):
    jobs = [queue.add("job", attempts=1) for _ in range(3)]
    runs = []
    all_ran = asyncio.Event()

    async def handler(job):
        batch = job if "batch" in options else [job]
        runs.extend(batch)
        if len(runs) == len(jobs):
            all_ran.set()
        if isinstance(outcome, Exception):
            raise outcome
        return [outcome] * len(batch)

    work_until(all_ran, Worker(queue, handler, **options), slow)
    assert [job.refresh().state for job in jobs] == [state] * len(runs)


def test_a_close_that_requeues_jobs_does_not_block_the_loop(queue, slow):
    job = queue.add("job")
    started = asyncio.Event()

    async def handler(job):
        started.set()
        await asyncio.Event().wait()

    worker = Worker(queue, handler, concurrency=2, close_timeout=0)
    work_until(started, worker, slow)
    assert worker.unfinished == [job.id]
    assert (job.refresh().state, job.refresh().attempts_made) == ("waiting", 0)


@pytest.mark.slow
def test_each_job_runs_once_if_the_owner_exits_while_a_thread_awaits_its_reply(owner, queue, slow):
    jobs = [queue.add("job", n) for n in range(3)]
    runs = []
    all_ran = asyncio.Event()
    closer = threading.Thread(target=owner.close)

    def exit_during_ack(name):
        if name == "ack_and_claim":
            slow.loop = None
            closer.start()
            closer.join(1)

    async def handler(job):
        runs.append(job.data)
        if len(runs) == len(jobs):
            all_ran.set()

    slow.before_answer = exit_during_ack
    work_until(all_ran, Worker(queue, handler, concurrency=1), slow)
    closer.join()
    assert sorted(runs) == [0, 1, 2]
    assert [job.refresh().state for job in jobs] == ["completed"] * 3
