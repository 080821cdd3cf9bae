"""Jobs that were lost are not prefetched, and run alone after two lost runs.
`tests/crashes/test_poison.py` has the real kills."""

import asyncio
import threading
from types import SimpleNamespace

import pytest

from bunqueue_py import BatchOptions, ManagerConfig, Queue, StorageError, Worker, WorkerPool
from bunqueue_py.core.model.cancellation import Holder
from bunqueue_py.core.workers import isolation
from bunqueue_py.core.workers.batches import ThreadBatchExecutor
from bunqueue_py.core.workers.isolation import process_isolation
from tests.support.internals import claim_with_prefetch
from tests.support.waiting import TIMEOUT, Gate, until

KINDS = ("threads", "async", "batch", "async batch")
ONLY_IN_THE_WORKER = pytest.mark.not_on("postgres", reason="the engine has no part in this")


@pytest.fixture
def config():
    """A silent worker loses its jobs when their locks expire."""
    return ManagerConfig(worker_stale_after=20, worker_removed_after=30)


def claim(queue, limit):
    backend = queue.manager.backend
    owner = Holder("w")
    return claim_with_prefetch(backend, queue.name, limit, holder=owner, timeout_ms=0)


def let_pass(seconds, clock, manager):
    clock.advance(seconds=seconds)
    manager.run_pending()


def test_lost_jobs_are_claimed_singly_and_other_jobs_are_still_prefetched(queue, clock, manager):
    lost = [queue.add("lost", backoff=0) for _ in range(3)]
    assert claim(queue, 3) == lost
    let_pass(30, clock, manager)
    assert [job.refresh().attempts_made for job in lost] == [1, 0, 0]
    fresh = [queue.add("fresh") for _ in range(3)]
    claims = [claim(queue, 10) for _ in range(4)]
    assert sorted(claims[:3], key=lambda jobs: jobs[0].id) == [[job] for job in lost]
    assert claims[3] == fresh
    let_pass(30, clock, manager)
    assert [job.refresh().attempts_made for job in lost] == [2, 1, 1]


def test_a_retried_dead_letter_is_prefetched_again(queue, clock, manager):
    first = queue.add("first", attempts=1)
    job = queue.add("prefetched")
    claim(queue, 2)
    let_pass(30, clock, manager)
    job.discard()
    first.retry()
    job.retry()
    assert claim(queue, 10) == [first, job]


def lose_twice(queue, clock, **options):
    job = queue.add("lost", backoff=0, **options)
    for _ in range(2):
        assert queue.manager.pull(queue, lock_duration=1) == job
        let_pass(1, clock, queue.manager)
    return job


def test_a_job_that_waits_to_run_alone_uses_no_attempt_and_no_timeout(queue, clock, manager):
    job = lose_twice(queue, clock, timeout=5)
    assert claim(queue, 1) == [job]
    let_pass(30, clock, manager)
    assert (job.refresh().state, job.attempts_made) == ("waiting", 2)
    (held,) = claim(queue, 1)
    let_pass(10, clock, manager)
    assert manager.backend.start_isolated(held.id, held.token)
    let_pass(4, clock, manager)
    assert job.refresh().state == "active"
    let_pass(1, clock, manager)
    assert [entry.reason for entry in queue.dlq.entries()] == ["timeout"]
    assert not manager.backend.start_isolated(held.id, held.token)


def test_a_job_that_waits_to_run_alone_does_not_start_in_a_paused_queue(queue, clock, manager):
    job = lose_twice(queue, clock)
    (held,) = claim(queue, 1)
    queue.pause()
    assert not manager.backend.start_isolated(held.id, held.token)
    queue.resume()
    assert manager.pull(queue) == job


def test_a_manual_pull_starts_a_job_that_was_lost_twice(queue, clock, manager):
    job = lose_twice(queue, clock)
    assert manager.pull(queue, lock_duration=1) == job
    let_pass(1, clock, manager)
    assert job.refresh().state == "failed"


# -- with real workers -----------------------------------------------------------------------------


@pytest.fixture(autouse=True)
def no_turn_from_an_earlier_test(monkeypatch):
    monkeypatch.setattr(process_isolation, "_turn_until_s", 0.0)


def stalled_twice(queue, count=1):
    jobs = [queue.add("lost", n, backoff=0) for n in range(count)]
    for stalls in (1, 2):
        assert len(queue.manager.pull_batch(queue, count, lock_duration=0.02)) == count
        until(lambda n=stalls: all(job.refresh().stall_count == n for job in jobs), "the stalls")
    return jobs


def worker_of(kind, queue, handler, **options):
    def handle_batch(jobs):
        return [handler(job) for job in jobs]

    async def handle_async(job):
        return await asyncio.to_thread(handle_batch if "batch" in kind else handler, job)

    if "batch" in kind:
        options["batch"] = BatchOptions(size=4, max_wait=0)
    if "async" in kind:
        return Worker(queue, handle_async, concurrency=4, **options)
    return Worker(queue, handle_batch if "batch" in kind else handler, concurrency=4, **options)


def await_claim(queue):
    until(lambda: queue.counts().active and process_isolation.tokens, "the claim")


@pytest.mark.slow
@pytest.mark.threads
@pytest.mark.parametrize("kind", KINDS)
def test_a_job_that_was_lost_twice_runs_alone_among_the_workers_of_all_queues(manager, kind):
    queue = Queue("q", manager)
    other = Queue("other", manager)
    lost = stalled_twice(queue, 2)
    gate = Gate()
    ledger = []

    def handle(job):
        ledger.append((job.name, "begins"))
        if job.name == "earlier":
            gate(job)
        elif job.name == "lost" and job.data == 0:
            other.add("later")
        # A job that wrongly starts beside this one gets the time to do so.
        threading.Event().wait(0.03)
        ledger.append((job.name, "ends"))

    other.add("earlier")
    with worker_of(kind, other, handle):
        gate.await_begun()
        with worker_of(kind, queue, handle):
            await_claim(queue)
            other.add("later")
            threading.Event().wait(0.03)
            gate.open.set()
            queue.wait_until_empty(TIMEOUT)
            other.wait_until_empty(TIMEOUT)
    assert ledger[:3] == [("earlier", "begins"), ("earlier", "ends"), ("lost", "begins")]
    running = 0
    for position, (name, event) in enumerate(ledger):
        if (name, event) == ("lost", "begins"):
            assert (running, ledger[position + 1]) == (0, ("lost", "ends"))
        running += 1 if event == "begins" else -1
    assert [(job.refresh().state, job.attempts_made) for job in lost] == [("completed", 2)] * 2
    assert [job.attempts_made for job in other.get_jobs("completed")] == [0, 0, 0]


@pytest.mark.slow
@pytest.mark.threads
@ONLY_IN_THE_WORKER
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("slots", [1, 3])
def test_jobs_that_run_alone_take_and_return_the_slots_of_a_pool(manager, kind, slots):
    queue, other = Queue("q", manager), Queue("other", manager)
    lost, pool, gate, began = stalled_twice(queue, 2), WorkerPool(slots), Gate(), []

    def handle(job):
        began.append(job.name)
        if job.name == "earlier":
            gate(job)

    other.add("earlier")
    with worker_of(kind, other, handle, pool=pool):
        gate.await_begun()
        with worker_of(kind, queue, handle, pool=pool):
            if slots > 1:
                await_claim(queue)
            gate.open.set()
            queue.wait_until_empty(TIMEOUT)
            other.add("later").result(TIMEOUT)
    assert began == ["earlier", "lost", "lost", "later"]
    assert [(job.refresh().state, job.attempts_made) for job in lost] == [("completed", 2)] * 2


@pytest.mark.slow
@pytest.mark.threads
@ONLY_IN_THE_WORKER
@pytest.mark.parametrize("kind", KINDS)
def test_other_queues_get_a_turn_between_two_jobs_that_run_alone(manager, monkeypatch, kind):
    now = [0.0]
    monkeypatch.setattr(isolation, "elapsed", SimpleNamespace(monotonic=lambda: now[0]))
    queue = Queue("q", manager)
    other = Queue("other", manager)
    stalled_twice(queue, 2)
    names = []

    def handle(job):
        names.append(job.name)

    with worker_of(kind, other, handle), worker_of(kind, queue, handle):
        until(lambda: queue.counts().completed, "the end of the first job")
        await_claim(queue)
        other.add("urgent").result(TIMEOUT)
        now[0] += 1
        queue.wait_until_empty(TIMEOUT)
    assert names == ["lost", "urgent", "lost"]


@pytest.mark.slow
@pytest.mark.threads
@pytest.mark.parametrize("kind", KINDS)
def test_the_log_and_the_health_report_say_that_a_job_runs_alone(manager, caplog, kind):
    queue = Queue("q", manager)
    (job,) = stalled_twice(queue)
    gate = Gate()
    with worker_of(kind, queue, gate):
        until(lambda: "alone" in str(manager.health().problems), "the problem")
        gate.open.set()
        until(lambda: manager.health().ok, "the end of the problem")
    (record,) = [each for each in caplog.records if "alone" in each.getMessage()]
    assert record.levelname == "WARNING"
    assert job.id in record.getMessage()


@pytest.mark.slow
@pytest.mark.threads
@ONLY_IN_THE_WORKER
@pytest.mark.parametrize("kind", ["threads", "async"])
def test_jobs_that_wait_for_each_other_end_an_isolation_at_its_limit(manager, monkeypatch, kind):
    monkeypatch.setattr(process_isolation, "_limit_ms", 100)
    queue = Queue("q", manager)
    first, second = stalled_twice(queue, 2)

    def handle(job):
        if job == first:
            return second.result(TIMEOUT)
        if job == second:
            return queue.add("helper").result(TIMEOUT)
        return "helped"

    with worker_of(kind, queue, handle):
        assert first.result(TIMEOUT) == "helped"


@pytest.mark.slow
@pytest.mark.threads
@ONLY_IN_THE_WORKER
@pytest.mark.parametrize("kind", KINDS)
def test_a_waiting_job_is_requeued_by_a_pause_and_by_a_close(manager, kind):
    queue = Queue("q", manager)
    other = Queue("other", manager)
    (job,) = stalled_twice(queue)
    gate = Gate()
    other.add("earlier")
    with Worker(other, gate, concurrency=2):
        gate.await_begun()
        with worker_of(kind, queue, gate) as worker:
            await_claim(queue)
            worker.pause()
            until(lambda: job.refresh().state == "waiting", "the requeue")
            worker.resume()
            await_claim(queue)
        assert (job.refresh().state, job.attempts_made) == ("waiting", 2)
        other.add("later")
        gate.await_begun()
        gate.open.set()


@pytest.mark.slow
@pytest.mark.threads
@ONLY_IN_THE_WORKER
@pytest.mark.parametrize("kind", KINDS)
def test_a_waiting_job_gets_heartbeats(manager, monkeypatch, kind):
    queue = Queue("q", manager)
    other = Queue("other", manager)
    (job,) = stalled_twice(queue)
    renew_batch = manager.backend.renew_batch
    renewed = []

    def note_renewals(runs):
        renewed.extend(job_id for job_id, _ in runs)
        return renew_batch(runs)

    monkeypatch.setattr(manager.backend, "renew_batch", note_renewals)
    gate = Gate()
    other.add("earlier")
    with Worker(other, gate):
        gate.await_begun()
        with worker_of(kind, queue, gate, heartbeat_interval=0.02):
            until(lambda: renewed.count(job.id) >= 2, "two heartbeats")
            gate.open.set()
            job.result(TIMEOUT)


@pytest.mark.slow
@pytest.mark.threads
@ONLY_IN_THE_WORKER
@pytest.mark.parametrize("kind", ["threads", "async"])
@pytest.mark.parametrize("obstacle", ["outage", "cancellation"])
def test_a_job_runs_alone_only_after_its_start_is_recorded(queue, monkeypatch, kind, obstacle):
    (job,) = stalled_twice(queue)
    start_isolated = queue.manager.backend.start_isolated
    was_tried = threading.Event()
    names = []

    def obstruct_once(*run):
        if not was_tried.is_set():
            was_tried.set()
            if obstacle == "outage":
                raise StorageError("an outage")
            job.cancel()
        return start_isolated(*run)

    monkeypatch.setattr(queue.manager.backend, "start_isolated", obstruct_once)
    with worker_of(kind, queue, lambda job: names.append(job.name), lock_duration=3_600):
        assert was_tried.wait(TIMEOUT)
        queue.add("later")
        queue.wait_until_empty(TIMEOUT)
    assert sorted(names) == (["later", "lost"] if obstacle == "outage" else ["later"])
    assert not process_isolation.tokens


@pytest.mark.slow
@pytest.mark.threads
@ONLY_IN_THE_WORKER
def test_a_batch_worker_requeues_a_job_that_it_cannot_run_alone(queue, monkeypatch):
    (job,) = stalled_twice(queue)
    run_batch = ThreadBatchExecutor._run_batch

    def fail_once(*_):
        monkeypatch.setattr(ThreadBatchExecutor, "_run_batch", run_batch)
        raise MemoryError

    monkeypatch.setattr(ThreadBatchExecutor, "_run_batch", fail_once)
    with Worker(queue, lambda jobs: ["done"], batch=BatchOptions(2, 0), lock_duration=3_600):
        assert job.result(TIMEOUT) == "done"
