"""After a timeout or a cancellation, a handler keeps its job, its key and its place in the limits
until it returns, `lock_duration` has passed, or `max_hung` has replaced its thread."""

import asyncio
import random
import threading
import time
from collections import Counter
from contextlib import suppress

import pytest

from bunqueue_py import BatchOptions, BunqueueError, Deduplication, JobFailedError, Worker
from bunqueue_py.testing import Harness, hang
from tests.support.process_handlers import spin
from tests.support.waiting import TIMEOUT, Gate

KEY = Deduplication("k")
#: For each reason to wait: the options of the first job, and those of a job that is added later.
RIVALS = {
    "group": ({"group": "acme"}, {"group": "acme"}),
    "key": ({"deduplication": KEY}, {"deduplication": KEY}),
    "key in other groups": (
        {"deduplication": KEY, "group": "a"},
        {"deduplication": KEY, "group": "b"},
    ),
    "custom id": ({"custom_id": "c"}, {"custom_id": "c"}),
    "queue limit": ({}, {}),
    "retry": ({}, None),
}


@pytest.fixture
def h():
    with Harness(raise_errors=False) as harness:
        yield harness


def add_first(queue, rival, **options):
    if rival == "queue limit":
        queue.limits.set_concurrency(1)
    return queue.add("first", attempts=1, **RIVALS[rival][0], **options)


def add_rival(queue, rival, first):
    if RIVALS[rival][1] is None:
        first.retry()
        return first
    return queue.add("second", **RIVALS[rival][1])


def hang_once():
    results = iter([hang()])
    return lambda job: next(results, None)


@pytest.mark.parametrize("ending", ["timeout", "cancellation"])
@pytest.mark.parametrize("rival", RIVALS)
def test_a_hung_handler_keeps_its_rival_waiting_for_one_more_lease(h, caplog, rival, ending):
    queue = h.queue("q")
    first = add_first(queue, rival, timeout=5 if ending == "timeout" else None)
    h.worker(queue, hang_once(), concurrency=2, group_concurrency=1, lock_duration=20)
    h.advance(seconds=5)
    if ending == "cancellation":
        first.cancel()
    assert first.refresh().state == ("failed" if ending == "timeout" else "cancelled")
    second = add_rival(queue, rival, first)
    h.advance(seconds=19)
    assert second.refresh().state == "waiting"
    assert "may now run beside it" not in caplog.text
    h.advance(seconds=2)
    assert second.refresh().state == "completed"
    assert caplog.text.count("may now run beside it") == 1


def test_other_jobs_pass_a_retry_that_waits_for_its_handler(h):
    queue = h.queue("q")
    first = queue.add("first", timeout=5, backoff=0)
    h.worker(queue, hang_once(), concurrency=2)
    h.advance(seconds=6)
    other = queue.add("other")
    h.advance(seconds=1)
    assert (first.refresh().state, other.refresh().state) == ("waiting", "completed")


def test_an_extended_lock_does_not_lengthen_the_wait(h):
    def handle(job):
        job.extend_lock(3600)
        return hang() if job.attempt == 1 else None

    queue = h.queue("q")
    job = queue.add("first", timeout=5, backoff=0)
    h.worker(queue, handle, concurrency=2, lock_duration=20)
    h.advance(seconds=24)
    assert job.refresh().state == "waiting"
    h.advance(seconds=2)
    assert job.refresh().state == "completed"


def test_the_wait_ends_when_max_hung_replaces_the_thread(h):
    queue = h.queue("q")
    job = queue.add("first", timeout=5, backoff=0)
    h.worker(queue, hang_once(), concurrency=2, max_hung=1)
    h.advance(seconds=5.5)
    assert job.refresh().state == "waiting"
    h.advance(seconds=1)
    assert job.refresh().state == "completed"


def test_a_coroutine_that_is_stopped_keeps_no_job_waiting(h):
    async def handle(job):
        return hang() if job.attempt == 1 else None

    queue = h.queue("q")
    job = queue.add("first", timeout=5, backoff=0)
    h.worker(queue, handle)
    h.advance(seconds=5.5)
    assert job.refresh().state == "completed"


def test_a_pulled_job_keeps_no_job_waiting(manager, queue):
    queue.add("first")
    job = manager.pull(queue)
    job.cancel()
    job.retry()
    assert manager.pull(queue).id == job.id


@pytest.mark.threads
@pytest.mark.parametrize("kind", ["thread", "coroutine", "batch"])
@pytest.mark.parametrize("rival", ["group", "custom id", "queue limit", "retry"])
def test_the_rival_starts_when_the_handler_returns(queue, rival, kind):
    has_begun, may_return, order = threading.Event(), threading.Event(), []

    def handle(job):
        if not has_begun.is_set():
            has_begun.set()
            may_return.wait(30)
            order.append("old")
        else:
            order.append("new")

    async def handle_async(job):
        call = asyncio.ensure_future(asyncio.to_thread(handle, job))
        try:
            await asyncio.shield(call)
        finally:
            await call

    options = {"concurrency": 3, "group_concurrency": 1, "lock_duration": 600}
    if kind == "batch":
        worker = Worker(
            queue, lambda jobs: [handle(jobs[0])], batch=BatchOptions(2, max_wait=0.01), **options
        )
    else:
        worker = Worker(queue, handle if kind == "thread" else handle_async, **options)
    first = add_first(queue, rival)
    with worker:
        assert has_begun.wait(30)
        first.cancel()
        second = add_rival(queue, rival, first)
        time.sleep(0.1)  # Give the rival a chance to start too early.
        may_return.set()
        second.result(timeout=30)
    assert order == ["old", "new"]


@pytest.mark.threads
def test_a_worker_that_closes_reports_the_handlers_that_have_returned(manager, queue):
    has_begun = threading.Event()

    def handle(job):
        has_begun.set()
        job.cancelled.wait(30)

    job = queue.add("first")
    with Worker(queue, handle, lock_duration=600):
        assert has_begun.wait(30)
        job.cancel()
    job.retry()
    assert manager.pull(queue, timeout=20).id == job.id


@pytest.mark.threads
@pytest.mark.slow
def test_the_retry_starts_when_the_timeout_has_killed_the_process(queue):
    job = queue.add("spin", timeout=0.2, attempts=2, backoff=0)
    with Worker(queue, spin, executor="process", lock_duration=600), pytest.raises(JobFailedError):
        job.result(timeout=60)
    assert job.refresh().attempts_made == 2


# -- random calls ----------------------------------------------------------------------------------


class Overlaps:
    """Records each handler that starts beside one which it must wait for."""

    def __init__(self):
        self.running = Counter()
        self.found = []
        self.lock = threading.Lock()

    @staticmethod
    def places(job):
        names = job.id, job.group, job.custom_id, job.deduplication_key
        return [(name, 1) for name in names if name is not None] + [("queue", 3)]

    def enter(self, job):
        with self.lock:
            self.found += [name for name, most in self.places(job) if self.running[name] >= most]
            self.running.update(name for name, _ in self.places(job))

    def leave(self, job):
        with self.lock:
            self.running.subtract(name for name, _ in self.places(job))


def make_random_call(rng, queue, jobs, timeout):
    if not jobs or rng.random() < 0.5:
        key = Deduplication(rng.choice("kl"), mode=rng.choice(["skip", "replace"]))
        name = rng.choice([{}, {"custom_id": "c"}, {"deduplication": key}, {"deduplication": key}])
        options = {"group": rng.choice([None, "g", "h"]), "timeout": rng.choice([None, timeout])}
        jobs.append(queue.add("job", rng.random(), attempts=2, backoff=0, **name, **options))
    else:
        job = rng.choice(jobs[-4:])
        with suppress(BunqueueError):  # The job may be in another state, or gone.
            rng.choice([job.cancel, job.retry])()


@pytest.mark.parametrize("seed", range(8))
def test_random_calls_start_no_job_beside_its_rival_on_the_harness(h, seed):
    rng, overlaps, jobs, hung = random.Random(seed), Overlaps(), [], []

    def handle(job):
        overlaps.enter(job)
        if job.data < 0.4:
            hung.append(job)
            return hang()
        overlaps.leave(job)
        return None

    queue = h.queue("q")
    queue.limits.set_concurrency(3)
    h.worker(queue, handle, concurrency=60, group_concurrency=1, lock_duration=600)
    for _ in range(30):
        make_random_call(rng, queue, jobs, timeout=2)
        h.advance(seconds=rng.choice([0, 1, 3]))
    assert hung
    assert overlaps.found == []


@pytest.mark.threads
@pytest.mark.parametrize("seed", range(2))
def test_random_calls_start_no_job_beside_its_rival_on_threads(queue, seed):
    rng, overlaps, jobs = random.Random(seed), Overlaps(), []

    def handle(job):
        overlaps.enter(job)
        time.sleep(job.data * 0.04)
        overlaps.leave(job)

    queue.limits.set_concurrency(3)
    with Worker(queue, handle, concurrency=6, group_concurrency=1, lock_duration=600):
        for _ in range(80):
            make_random_call(rng, queue, jobs, timeout=0.01)
            time.sleep(rng.random() * 0.01)
        queue.wait_until_empty(timeout=30)
    assert overlaps.found == []
    assert queue.counts().completed


@pytest.mark.threads
@pytest.mark.parametrize("kind", ["thread", "batch", "beside coroutines"])
def test_a_job_that_a_close_gives_up_keeps_its_place_until_its_handler_returns(queue, kind):
    async def other(job): ...

    gate = Gate()
    options = {
        "thread": {"handler": gate},
        "batch": {"handler": lambda jobs: [gate(jobs[0])], "batch": BatchOptions(2)},
        "beside coroutines": {"handler": {"*": gate, "other": other}},
    }
    queue.groups["acme"].set_concurrency(1)
    first, _ = (queue.add("deposit", group="acme") for _ in range(2))
    worker = Worker(queue, lock_duration=3_600, **options[kind]).start()
    try:
        gate.await_begun()
        assert not worker.close(timeout=0)
        assert (first.refresh().state, queue.manager.pull(queue)) == ("waiting", None)
    finally:
        gate.open.set()
    assert queue.manager.pull(queue, timeout=TIMEOUT) == first


def test_a_job_that_a_close_gives_up_waits_for_one_lock_at_most(h):
    worker = h.worker("q", lambda job: h.hang())
    job = h.queue("q").add("n")
    h.run_until_idle()
    worker.close()
    h.advance(seconds=29)
    assert h.manager.pull("q") is None
    h.advance(seconds=1)
    assert h.manager.pull("q") == job
