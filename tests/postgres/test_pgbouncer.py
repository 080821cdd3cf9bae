"""Behind pgbouncer in transaction mode, where each call may get another session of the server.

The step `postgres` of `.ci/run` fails without pgbouncer, so these tests are never skipped there.
"""

import asyncio
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest

from bunqueue_py import PostgresStorage, Queue, QueueEvents, QueueManager, Tasks, Worker, steps
from bunqueue_py.testing import Harness
from tests.postgres.pgbouncer import POOL, needs_pgbouncer, pgbouncer_for
from tests.support.postgres_server import Server, needs_programs
from tests.support.waiting import TIMEOUT, until

pytestmark = [
    pytest.mark.slow,
    pytest.mark.posix,
    needs_programs,
    needs_pgbouncer,
]

THREADS = 2 * POOL


@pytest.fixture(scope="module")
def server():
    with Server(fsync="off", log_statement="all", log_parameter_max_length=0) as server:
        yield server


@pytest.fixture
def pooler(server):
    """Starts pgbouncer, and yields its address."""
    server.sql("drop schema if exists bunqueue cascade")
    server.log.write_text("")
    with pgbouncer_for(server) as address:
        yield address


@pytest.mark.parametrize("direct", [False, True], ids=["polling", "listen_address"])
def test_jobs_results_and_events_pass_between_managers(server, pooler, direct):
    def listens():
        time.sleep(0.02)
        return 'listen "bunqueue"' in server.log.read_text()

    storage = PostgresStorage(pooler, listen_address=server.address if direct else None)
    completed = []
    with QueueManager(storage) as adder, QueueManager(storage) as runner:
        QueueEvents("q", adder).on("completed", completed.append)
        Queue("q", adder).limits.set_rate_limit(10, 0.05)
        Worker("q", lambda job: job.data, manager=runner, concurrency=4).start()
        jobs = [adder.push("q", i, group=f"g{i % 3}", delay=i % 2 / 20) for i in range(30)]
        with psycopg.connect(pooler) as connection, adder.joining(connection):
            jobs.append(adder.push("q", 30))
        assert [job.result(TIMEOUT) for job in jobs] == list(range(31))
        until(lambda: len(completed) == 31, "all events have come")
        until(lambda: listens() == direct, "LISTEN is used on a direct connection only")
        until(lambda: runner.health().ok, "it is healthy")
        assert adder.verify().ok
    assert "statement: prepare" not in server.log.read_text()


def test_reads_by_index_leave_no_setting_in_the_sessions_of_the_pool(pooler):
    with QueueManager(PostgresStorage(pooler), background=False) as manager:
        last = manager.push("q", depends_on=[manager.push("q")])
        assert last.flow().counts().total == 2
        assert len(manager.overview()) == len(manager.task_overview()) == 1
    with psycopg.connect(pooler, autocommit=True) as connection:
        for _ in range(POOL):
            assert connection.execute("show enable_seqscan").fetchone() == ("on",)


def confirm(number):
    """A task that no worker runs."""


def test_joined_adds_commit_while_their_transactions_hold_the_whole_pool(pooler):
    pool_is_full = threading.Barrier(POOL, timeout=TIMEOUT)

    def request(number):
        with psycopg.connect(pooler) as db:
            db.execute("select 1")
            pool_is_full.wait()
            with manager.joining(db):
                task.delay(number)

    with QueueManager(PostgresStorage(pooler, timeout=5)) as manager:
        manager.push("mail", -1)
        task = Tasks(manager, queue="mail").task(confirm)
        with ThreadPoolExecutor(THREADS) as threads:
            list(threads.map(request, range(THREADS)))
        assert manager.counts("mail").waiting == THREADS + 1


@pytest.mark.parametrize("kind", ["threads", "asyncpg"])
def test_steps_commit_while_their_transactions_hold_the_whole_pool(server, pooler, kind):
    pool_is_full = threading.Barrier(POOL, timeout=TIMEOUT)

    def sell(db):
        pool_is_full.wait()
        manager.push("mail")

    def handler(job):
        with psycopg.connect(pooler) as db:
            steps.transaction("sell", db, sell)

    async def sell_async(db):
        await asyncio.to_thread(pool_is_full.wait)
        await manager.aio.push("mail")

    async def async_handler(job):
        # A plain import fails if asyncpg is missing. `importorskip` would silently skip the test.
        import asyncpg

        options = {"user": "postgres", "port": 6432, "statement_cache_size": 0}
        db = await asyncpg.connect(host=str(server.folder), **options)
        try:
            await steps.aio.transaction("sell", db, sell_async)
        finally:
            await db.close()

    with QueueManager(PostgresStorage(pooler, timeout=5)) as manager:
        manager.push("mail")
        jobs = [manager.push("q", attempts=1) for _ in range(THREADS)]
        chosen = handler if kind == "threads" else async_handler
        with Worker("q", chosen, manager=manager, concurrency=THREADS):
            for job in jobs:
                job.result(TIMEOUT)
        assert manager.counts("mail").waiting == THREADS + 1


def test_processes_that_wait_for_an_upgrade_leave_the_pool_to_the_workers(
    server, pooler, later_release
):
    waiting = "select count(*) from pg_locks where locktype = 'advisory' and not granted"
    with (
        QueueManager(pooler, background=False) as running,
        ThreadPoolExecutor(4) as pool,
        psycopg.connect(server.address) as report,
        later_release("alter table bunqueue_schema add column if not exists note text;"),
    ):
        report.execute("select from bunqueue.bunqueue_schema")
        server.log.write_text("")
        openings = [pool.submit(lambda: QueueManager(pooler).close()) for _ in range(4)]

        def has_retried():
            # No opening may block on the advisory lock, since it would occupy a pooled connection.
            assert server.sql(waiting) == [(0,)]
            running.push("q")
            return server.log.read_text().count("rollback to try") >= 2

        until(has_retried, "the upgrade has tried twice")
        report.rollback()
        for opening in openings:
            opening.result(TIMEOUT)


def test_calls_survive_a_server_restart_behind_the_pooler(server, pooler):
    with QueueManager(pooler) as manager, Worker("q", lambda job: 7, manager=manager):
        server.stop()
        server.start()
        assert manager.push("q").result(TIMEOUT) == 7


def test_a_wrong_listen_address_shows_in_health_and_jobs_still_run(server, pooler):
    storage = PostgresStorage(pooler, listen_address=server.address + "/nowhere")
    with QueueManager(storage) as runner, QueueManager(pooler) as adder:
        Worker("q", lambda job: 7, manager=runner).start()
        until(lambda: "LISTEN fails" in str(runner.health().problems), "health says so")
        assert adder.push("q").result(TIMEOUT) == 7


def test_the_clock_of_a_harness_does_not_affect_other_clients(pooler):
    with QueueManager(pooler) as application, Harness(pooler) as h:
        application.push("q", delay=86_400)
        h.worker("q", lambda job: 7)
        job = h.queue("q").add("later", delay=100)
        h.advance(days=36_000)
        h.assert_completed(job)
        assert application.pull("q") is None
