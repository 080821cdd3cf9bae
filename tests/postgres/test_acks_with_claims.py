"""A worker sends its acks and its next claim in one statement."""

import asyncio
import gc
import re
import threading
import weakref

import psycopg
import pytest

from bunqueue_py import (
    BatchOptions,
    JobSpec,
    ManagerConfig,
    PostgresStorage,
    Queue,
    QueueManager,
    Repeat,
    Worker,
)
from bunqueue_py.core.engine.interface import ClaimSpec, SendAcksApart
from bunqueue_py.core.workers.async_acks import AsyncAcks
from tests.postgres.proxy import Proxy
from tests.support.postgres_server import Server, held_up_by, needs_programs
from tests.support.waiting import TIMEOUT, until

pytestmark = pytest.mark.slow

TIMED = JobSpec("job", timeout=3600)


def step(manager, job):
    item = job.id, job.token, None
    (outcome,), problem, jobs = manager.backend.ack_and_claim(
        [item], ClaimSpec("q", 1, 30_000, "w")
    )
    assert outcome.applied
    assert problem is None
    return jobs


@pytest.mark.posix
@needs_programs
@pytest.mark.parametrize("times", [1, 2])
def test_a_lost_reply_loses_neither_the_ack_nor_the_claimed_job(times):
    with (
        Server(fsync="off") as server,
        Proxy(server) as proxy,
        QueueManager(PostgresStorage(proxy.address), background=False) as manager,
    ):
        added = manager.push_batch("q", [TIMED] * 3)
        first = manager.pull("q")
        proxy.replies_to_lose = times
        assert step(manager, first) == [added[1]]
        assert proxy.replies_to_lose == 0
        counts = manager.counts("q")
        assert (counts.completed, counts.active, counts.waiting) == (1, 1, 1)
        assert manager.verify().ok


def test_the_claim_follows_priorities_delays_limits_and_pauses(manager, clock):
    queue = Queue("q", manager)
    queue.add_bulk([TIMED] * 9)
    job = manager.pull("q")
    urgent = queue.add("job", priority=1)
    due = queue.add("job", priority=2, delay=1)
    jobs = step(manager, job)
    assert jobs == [urgent]
    clock.advance(seconds=1)
    jobs = step(manager, *jobs)
    assert jobs == [due]
    other = manager.pull("q")
    queue.limits.set_concurrency(1)
    assert step(manager, other) == []
    assert step(manager, *jobs) == []  # After an empty claim, the ack goes alone.
    job = manager.pull("q")
    queue.pause()
    assert step(manager, job) == []


def test_acks_that_are_too_large_for_one_call_must_be_sent_apart(manager, monkeypatch):
    monkeypatch.setattr("bunqueue_py.postgres.acks.MAX_CALL_BYTES", 1)
    manager.push_batch("q", [TIMED] * 3)
    runs = manager.pull_batch("q", 2)
    items = [(job.id, job.token, b"42") for job in runs]
    with pytest.raises(SendAcksApart):
        manager.backend.ack_and_claim(items, ClaimSpec("q", 1, 30_000, "w"))
    assert manager.counts("q").active == 2
    manager.backend.ack_batch(items)
    assert [manager.get_result(job) for job in runs] == [42, 42]


def test_a_durable_ack_claims_nothing(manager):
    manager.push("q", durable=True)
    manager.push("q")
    assert step(manager, manager.pull("q")) == []


def test_the_queue_is_announced_empty_once(manager):
    seen = []
    manager.events.subscribe(seen.append)
    manager.push("q")
    assert step(manager, manager.pull("q")) == []
    manager.run_pending()
    manager.events.drain()
    assert sum(str(event.type).lower().endswith("empty") for event in seen) == 1


@pytest.mark.threads
@pytest.mark.parametrize("is_async", [False, True])
def test_no_more_jobs_are_active_than_the_worker_has_slots(queue, sql, schema, is_async):
    seen, lock = [], threading.Lock()

    def handler(job):
        query = (
            f"select count(*), bool_or(id = %s and begun) from {schema}.job where state = 'active'"
        )
        with lock:
            seen.append(sql(query, [job.id]).fetchone())

    queue.add_bulk([TIMED] * 200)
    with Worker(queue, on_loop(handler) if is_async else handler, concurrency=4):
        queue.wait_until_empty(TIMEOUT)
    assert len(seen) == 200
    assert all(active <= 4 and is_begun for active, is_begun in seen)


@pytest.mark.threads
def test_a_claimed_job_times_out(queue):
    _, slow = queue.add_bulk([TIMED, JobSpec("slow", timeout=0.2, attempts=1)])
    with Worker(queue, lambda job: job.name == "slow" and job.cancelled.wait(TIMEOUT)):
        until(lambda: slow.refresh().state == "failed", "it has timed out", 5)


def on_loop(handler):
    async def run(job):
        return await asyncio.to_thread(handler, job)

    return run


@pytest.mark.threads
@pytest.mark.parametrize("executor", ["thread", "async", "process"])
def test_a_job_with_a_timeout_needs_one_statement(queue, monkeypatch, executor):
    db, statements = queue.manager.backend.db, []
    send = db._send
    monkeypatch.setattr(
        db, "_send", lambda text, *a, **k: statements.append(text) or send(text, *a, **k)
    )
    queue.add_bulk([TIMED] * 30)
    handler = on_loop(id) if executor == "async" else id
    with Worker(queue, handler, executor="process" if executor == "process" else "thread"):
        until(lambda: queue.counts().completed == 30, "all have run")
    assert sum("$.complete_and_claim(" in text for text in statements) == 30
    assert not any("$.complete(" in text for text in statements)


@pytest.mark.threads
@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize("has_backlog", [False, True])
def test_an_ack_that_waits_for_a_lock_delays_no_other_job(
    queue, address, sql, schema, monkeypatch, is_async, has_backlog
):
    # If a busy machine delays the event loop, the heartbeat thread sends its acks in one call.
    monkeypatch.setattr(AsyncAcks, "hand_over_late", lambda acks, keep: None)
    gate = threading.Event()
    locked, *others = queue.add_bulk([TIMED] * (20 if has_backlog else 2))

    def handler(job):
        gate.wait(TIMEOUT)

    def are_completed(jobs):
        return all(job.refresh().state == "completed" for job in jobs)

    errors = []
    worker = Worker(queue, on_loop(handler) if is_async else handler, concurrency=3)
    worker.on("error", errors.append)
    with worker, psycopg.connect(address) as other:
        try:
            until(lambda: queue.counts().active >= 2, "they run")
            other.execute(f"select from {schema}.job where id = %s for key share", [locked.id])
            gate.set()
            until(lambda: held_up_by(other, sql, schema), "the ack waits")
            others += queue.add_bulk([TIMED] * 5)
            until(lambda: are_completed(others), "the others have ended")
            assert locked.refresh().state == "active"
        finally:
            other.rollback()
            gate.set()
        until(lambda: are_completed([locked]), "the ack is sent")
    assert not errors


@pytest.mark.threads
@pytest.mark.parametrize("is_async", [False, True])
def test_a_job_with_a_timeout_repeats(queue, is_async):
    queue.add_bulk([TIMED] * 5)
    queue.add("job", timeout=3600, repeat=Repeat(every=0.01, limit=3))
    with Worker(queue, on_loop(id) if is_async else id, concurrency=2):
        until(lambda: queue.counts().completed == 8, "all have run")


@pytest.mark.threads
def test_an_async_job_that_runs_alone_is_acked_before_the_next_starts(queue, address, sql, schema):
    first, _ = queue.add_bulk([TIMED] * 2)
    sql(f"update {schema}.job set extras = extras || jsonb_build_object('stalls', 2)")
    next_has_started = threading.Event()

    def handler(job):
        if job.id == first.id:
            other.execute(f"select from {schema}.job where id = %s for key share", [job.id])
        else:
            next_has_started.set()

    with psycopg.connect(address) as other, Worker(queue, on_loop(handler), concurrency=2):
        try:
            until(lambda: held_up_by(other, sql, schema), "the ack waits")
            # The next job must wait for the ack. If it killed the process now, the crash would
            # count against the first job too.
            assert not next_has_started.wait(0.3)
        finally:
            other.rollback()
        assert next_has_started.wait(TIMEOUT)


@pytest.mark.threads
def test_the_jobs_of_an_async_batch_complete_in_order(queue):
    added = queue.add_bulk([TIMED] * 60)
    completed = []
    worker = Worker(queue, on_loop(lambda jobs: None), batch=BatchOptions(size=60))
    worker.on("completed", lambda job, result: completed.append(job))
    with worker:
        until(lambda: len(completed) == 60, "all have completed")
    assert completed == added


@pytest.mark.threads
def test_the_manager_does_not_keep_a_closed_worker_alive(queue):
    def handler(job):
        pass

    reference = weakref.ref(handler)
    queue.add_bulk([TIMED] * 2)
    with Worker(queue, handler):
        queue.wait_until_empty(TIMEOUT)
    del handler

    def is_collected():
        gc.collect()
        return reference() is None

    until(is_collected, "the handler is collected", 5)


def test_the_metrics_count_the_call_as_an_ack_and_as_a_pull(storage):
    config = ManagerConfig(measure_times=True)
    with QueueManager(storage, background=False, config=config) as manager:
        manager.push_batch("q", [TIMED] * 2)
        step(manager, manager.pull("q"))
        text = manager.metrics.render_prometheus()
    assert re.search(r"pull\S*_count 2$|_count\S*pull\S* 2$", text, re.MULTILINE)
    assert re.search(r"ack\S*_count 1$|_count\S*ack\S* 1$", text, re.MULTILINE)


@pytest.mark.threads
def test_a_job_that_has_returned_is_acked_while_another_handler_blocks_the_loop(queue):
    quick, blocking = queue.add_bulk([TIMED, JobSpec("blocks", timeout=3600, attempts=1)])

    async def handler(job):
        if job.name == "blocks":
            until(lambda: quick.refresh().state == "completed", "the other job is acked")

    with Worker(queue, handler, concurrency=2):
        blocking.result(2 * TIMEOUT)


@pytest.mark.threads
def test_a_held_ack_that_waits_for_a_lock_delays_no_timeout(queue, address, sql, schema):
    locked, _, hanging = queue.add_bulk([TIMED, TIMED, JobSpec("hang", timeout=1, attempts=1)])
    # The last job must stay prefetched until the heartbeat thread is sending the first one's ack.
    queue.manager.backend.return_after_ms = 3_600_000
    has_timed_out = threading.Event()

    def handler(job):
        if job == locked:
            other.execute(f"select from {schema}.job where id = %s for key share", [job.id])
        elif job != hanging:
            until(lambda: held_up_by(other, sql, schema), "the ack waits")
        elif job.cancelled.wait(TIMEOUT):
            has_timed_out.set()

    with psycopg.connect(address) as other:
        with Worker(queue, handler, prefetch=8):
            try:
                assert has_timed_out.wait(TIMEOUT / 2)
                assert locked.refresh().state == "active"
            finally:
                other.rollback()
        assert locked.refresh().state == "completed"
