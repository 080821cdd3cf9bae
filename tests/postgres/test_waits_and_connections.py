"""What many waits cost, and how many connections a process needs, also through pgbouncer."""

import asyncio
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress

import psycopg
import pytest

from bunqueue_py import (
    JobFailedError,
    JobNotFoundError,
    PostgresStorage,
    Queue,
    QueueManager,
    StorageError,
    WaitTimeoutError,
    Worker,
)
from bunqueue_py.postgres.database import Database
from tests.postgres.pgbouncer import needs_pgbouncer, pgbouncer_for
from tests.support.postgres_server import Server, needs_programs
from tests.support.waiting import TIMEOUT, Gate, until

pytestmark = [pytest.mark.slow, pytest.mark.posix, needs_programs]

WAITS = 50


@pytest.fixture(scope="module")
def server():
    with Server(fsync="off", max_connections=25) as server:
        yield server


@pytest.fixture(params=["direct", pytest.param("pgbouncer", marks=needs_pgbouncer)])
def url(request, server, monkeypatch):
    monkeypatch.setattr("bunqueue_py.postgres.signals.POLL_MS", 20)
    monkeypatch.setattr("bunqueue_py.postgres.signals.NO_LISTEN_POLL_MS", 20)
    server.sql("drop schema if exists bunqueue cascade")
    if request.param == "direct":
        yield server.address
    else:
        with pgbouncer_for(server) as address:
            yield address


@pytest.fixture
def answered(monkeypatch):
    """The text and the rows of each statement that the server has answered."""
    answered, send = [], Database._send

    def record(db, statement, *values, **options):
        rows = send(db, statement, *values, **options)
        answered.append((statement, rows))
        return rows

    monkeypatch.setattr(Database, "_send", record)
    return answered


def count(answered, text):
    return sum(text in statement for statement, _ in answered.copy())


# -- waits -----------------------------------------------------------------------------------------


def test_waits_share_one_poll_that_finds_every_kind_of_end(url, answered, monkeypatch):
    monkeypatch.setattr(Database, "notify", lambda db, channel, message: None)
    with (
        ThreadPoolExecutor(WAITS) as threads,
        QueueManager(url) as manager,
        QueueManager(url) as other,
    ):
        jobs = [manager.push("q", attempts=1) for _ in range(WAITS)]
        waits = [threads.submit(job.result, 10 * TIMEOUT) for job in jobs]
        until(lambda: count(answered, "await_outcome") >= WAITS, "the waits have begun")
        with Worker("idle", print, manager=manager):
            until(lambda: count(answered, "queues_with_work") > 20, "time passes")
        # Each wait asks at its start, and again when LISTEN begins to work.
        assert count(answered, "await_outcome") <= 2 * WAITS

        Queue("q", other).remove(jobs[0].id)
        assert isinstance(waits[0].exception(TIMEOUT), JobNotFoundError)
        with Worker("q", lambda job: 1 / (job.id != jobs[1].id), manager=other):
            assert isinstance(waits[1].exception(TIMEOUT), JobFailedError)
            assert {wait.result(TIMEOUT) for wait in waits[2:]} == {1}


def test_a_wait_in_a_handler_asks_only_for_its_job(url, answered):
    async def handle(job):
        return await manager.wait_for_async(job.data, TIMEOUT)

    with QueueManager(url) as manager, Worker("outer", handle, manager=manager, concurrency=WAITS):
        answered.clear()
        jobs = [manager.push("outer", manager.push("inner").id) for _ in range(WAITS)]
        until(lambda: count(answered, "await_outcome") >= WAITS, "the handlers wait")
        with Worker("inner", lambda job: 1, manager=manager):
            assert {job.result(TIMEOUT) for job in jobs} == {1}
        assert count(answered, "$.report(") + count(answered, "$.worker ") < WAITS / 2


def test_a_wait_that_times_out_neither_sends_nor_reads_the_running_jobs(url, answered):
    gate = Gate()
    with QueueManager(url) as manager, Worker("q", gate, manager=manager) as worker:
        running = manager.push("q")
        gate.await_begun()
        waiting = manager.push("q")
        assert list(manager.workers.list()[0].job_ids) == [running.id]
        answered.clear()
        try:
            for _ in range(WAITS):
                with pytest.raises(WaitTimeoutError, match="every slot"):
                    waiting.result(0)
            # The bounds allow a few reports, because a health check may read the workers meanwhile.
            assert count(answered, "$.report(") < WAITS / 2
            assert repr(answered.copy()).count(running.id) < WAITS / 2
            worker.pause()
            with pytest.raises(WaitTimeoutError, match="its worker is paused"):
                waiting.result(0)
        finally:
            gate.open.set()


def test_claims_and_acks_do_not_queue_up_behind_a_gather(url, monkeypatch):
    may_answer = threading.Event()
    rows = Database.rows
    asking = []

    def delay_outcomes(db, function, *values, **options):
        if function == "await_outcome":
            asking.append(values)
            may_answer.wait()
        return rows(db, function, *values, **options)

    async def handle(job):
        return 1

    async def main():
        results = asyncio.gather(*[manager.push("q") for _ in range(WAITS)])
        await asyncio.sleep(0)
        async with Worker("q", handle, manager=manager, concurrency=WAITS):
            try:
                await asyncio.to_thread(
                    until, lambda: manager.counts("q").completed == WAITS, "all jobs complete"
                )
                assert len(asking) <= 4, "half of the connections stay free"
            finally:
                may_answer.set()
        return await results

    monkeypatch.setattr("bunqueue_py.postgres.wait.SLOT_WAIT_S", TIMEOUT)
    monkeypatch.setattr(Database, "rows", delay_outcomes)
    with QueueManager(url) as manager:
        assert asyncio.run(main()) == [1] * WAITS


# -- connections -----------------------------------------------------------------------------------


def pool_metric(manager, name):
    return manager.backend.db._pool.get_stats()[name]


def take_all_connections(url, stack):
    with suppress(psycopg.OperationalError):
        while True:
            stack.enter_context(psycopg.connect(url))


def test_the_error_of_a_full_server_names_the_remedies(url):
    with ExitStack() as stack, pytest.raises(StorageError, match=r"connections=.*PgBouncer"):
        # Try several times, because a connection of an earlier test may end late and free a slot.
        for _ in range(10):
            take_all_connections(url, stack)
            QueueManager(url).close()


def test_threads_share_the_only_connection_to_a_full_server(url):
    added = [0] * 4
    start = threading.Barrier(len(added), timeout=TIMEOUT)

    def keep_adding(thread):
        start.wait()
        while min(added) < 20 and max(added) < 2_000:
            manager.push("q")
            added[thread] += 1

    with QueueManager(url, background=False) as manager, ExitStack() as stack:
        manager.push("q")
        pool = manager.backend.db._pool
        # The first call may have made the pool open a second connection. Occupy all but one.
        for _ in range(pool_metric(manager, "pool_size") - 1):
            stack.enter_context(pool.connection())
        take_all_connections(url, stack)
        with ThreadPoolExecutor(len(added)) as threads:
            list(threads.map(keep_adding, range(len(added))))
    assert min(added) >= 20


def test_the_connections_of_a_burst_are_closed_except_for_one(url, monkeypatch):
    monkeypatch.setattr("bunqueue_py.postgres.database.IDLE_S", 0.05)

    def keep_counting(_):
        while not has_grown.is_set():
            manager.counts("q")

    has_grown = threading.Event()
    with QueueManager(url, background=False) as manager, ExitStack() as stack:
        with ThreadPoolExecutor(8) as threads:
            threads.map(keep_counting, range(8))
            try:
                until(lambda: pool_metric(manager, "pool_size") >= 4, "the pool grows")
            finally:
                has_grown.set()
        until(lambda: pool_metric(manager, "pool_size") == 1, "the pool shrinks")
        take_all_connections(url, stack)
        manager.push("q")


def test_an_old_connection_is_not_given_up(url, monkeypatch):
    with QueueManager(PostgresStorage(url, connections=1), background=False) as manager:
        manager.push("q")
        monkeypatch.setattr("psycopg_pool.pool.monotonic", lambda: time.monotonic() + 86_400)
        manager.push("q")
        manager.push("q")
        assert pool_metric(manager, "connections_num") == 1
