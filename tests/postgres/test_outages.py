"""The network, the server or the process fails while a manager is open."""

import asyncio
import os
import select
import signal
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from datetime import datetime, timedelta, timezone
from itertools import count
from pathlib import Path
from textwrap import dedent
from types import SimpleNamespace

import psycopg
import pytest

from bunqueue_py import (
    Ack,
    BatchOptions,
    DelayJob,
    JobSpec,
    PostgresStorage,
    Queue,
    QueueEvents,
    QueueManager,
    StorageError,
    UnrecoverableError,
    ValidationError,
    Worker,
    steps,
)
from bunqueue_py.postgres.connection import Connection, ServerError
from bunqueue_py.postgres.database import Database
from tests.postgres.proxy import Proxy
from tests.support.forks import WITHOUT_HOOKS, run
from tests.support.postgres_server import Server, needs_programs
from tests.support.waiting import TIMEOUT, Gate, until

pytestmark = [pytest.mark.slow, pytest.mark.posix, needs_programs]

NEVER = 300
"""A `timeout` that no test waits for."""


@pytest.fixture(scope="module")
def started():
    with Server(fsync="off") as server:
        yield server


@pytest.fixture
def server(started):
    started.sql("drop schema if exists bunqueue cascade")
    return started


@pytest.fixture
def proxy(server):
    with Proxy(server) as proxy:
        yield proxy


@pytest.fixture
def pool():
    with ThreadPoolExecutor(16) as pool:
        yield pool


def opened(place, *, background=True, **options):
    return QueueManager(PostgresStorage(place.address, **options), background=background)


def sessions(server, condition):
    time.sleep(0.02)  # Poll slowly, because each query starts a server process.
    return set(server.sql(f"select pid from pg_stat_activity where {condition}"))


def start_workers(manager, gate, **options):
    """Starts a thread worker, an async worker and a batch worker, each with a running job in its
    own queue. Returns the workers and the jobs."""

    async def on_loop(job):
        gate.begun.release()
        while not gate.open.is_set():
            await asyncio.sleep(0.02)

    options["manager"] = manager
    workers = [
        Worker("threads", gate, **options).start(),
        Worker("loop", on_loop, **options).start(),
        Worker(
            "batches", lambda jobs: [gate(*jobs)], batch=BatchOptions(2, max_wait=0.01), **options
        ).start(),
    ]
    jobs = [manager.push(queue, attempts=1) for queue in ("threads", "loop", "batches")]
    gate.await_begun(3)
    return workers, jobs


@contextmanager
def program(server, text):
    """Runs the text in another process, with a `manager` that has one connection."""
    start = (
        "import os, signal, sys, time; from bunqueue_py import *\n"
        "manager = QueueManager(PostgresStorage(sys.argv[1], connections=1, duties=False))\n"
    )
    with subprocess.Popen([sys.executable, "-c", start + dedent(text), server.address]) as process:
        try:
            yield process
        finally:
            process.kill()


# -- replies that are lost -------------------------------------------------------------------------


@pytest.mark.parametrize("times", [1, 2])
def test_a_call_with_a_lost_reply_is_applied_once_and_returns_normally(proxy, times):
    def unanswered(call, *values, **options):
        proxy.replies_to_lose = times
        answer = call(*values, **options)
        assert proxy.replies_to_lose == 0
        return answer

    with opened(proxy, background=False) as manager:
        added = [unanswered(manager.push, "q"), unanswered(manager.push, "q", custom_id="c")]
        added += unanswered(manager.push_batch, "q", [("n", i) for i in range(4)])
        assert not any(job.duplicate for job in added)
        assert [job.id for job in manager.get_jobs("q")] == [job.id for job in added]

        first, second = unanswered(manager.pull_batch, "q", 2)
        assert (first.id, second.id, manager.counts("q").active) == (added[0].id, added[1].id, 2)
        unanswered(first.log, "once")
        assert first.logs().total == 1
        assert unanswered(manager.ack, first, 7).applied
        assert unanswered(manager.fail, second, "no").applied
        assert unanswered(manager.remove, added[2]) is True

        assert (first.result(0), second.refresh().attempts_made) == (7, 1)
        assert manager.stats().totals.completed == 1
        assert manager.verify().ok


def test_an_unanswered_call_reports_that_it_may_have_taken_effect(server, proxy):
    with opened(server) as direct, opened(proxy, background=False, timeout=1) as manager:
        manager.push("other")
        proxy.replies_to_lose = 1_000_000
        with pytest.raises(StorageError, match="may have taken effect"):
            manager.push("q")
        proxy.replies_to_lose = 0
        until(lambda: direct.counts("q").waiting == 1, "it was done once")


# -- a network that is silent ----------------------------------------------------------------------


def test_waits_and_closes_do_not_wait_for_a_silent_server(proxy, pool):
    gate = Gate()
    with opened(proxy, timeout=NEVER) as manager:
        workers, (job, *_) = start_workers(manager, gate, concurrency=2, group_concurrency=1)
        manager.push_batch("many", [("n", i) for i in range(3)])
        events = QueueEvents("threads", manager)
        events.on("completed", print)
        idle = Worker("idle", gate, manager=manager, close_timeout=None).start()
        workers.append(Worker("many", gate, manager=manager, prefetch=3).start())
        gate.await_begun()
        proxy.cut()
        try:
            closes = [pool.submit(worker.close, 0.1) for worker in workers]
            add = pool.submit(manager.push, "q")
            waits = [
                pool.submit(job.result, 0.1),
                pool.submit(asyncio.run, manager.wait_for_async(job.id, 0.1)),
                pool.submit(manager.pull, "q", 0.1),
                pool.submit(manager.wait_until_empty, "threads", 0.1),
            ]
            assert not pool.submit(manager.health).result(TIMEOUT).ok
            for wait in waits:
                assert isinstance(wait.exception(TIMEOUT), StorageError)
            for close in (*closes, pool.submit(idle.close), pool.submit(events.close)):
                close.result(TIMEOUT)
        finally:
            gate.open.set()
        pool.submit(manager.close).result(TIMEOUT)
        assert add.exception(TIMEOUT)


def test_one_unresponsive_connection_causes_all_idle_connections_to_be_replaced(
    server, proxy, pool
):
    with opened(proxy, background=False, timeout=4) as manager:
        with psycopg.connect(server.address) as blocker:
            blocker.execute("lock bunqueue.job")
            adds = [pool.submit(manager.push, "q") for _ in range(4)]
            until(lambda: len(sessions(server, "wait_event_type = 'Lock'")) >= 4, "4 connections")
        for add in adds:
            add.result()
        proxy.cut()
        proxy.mend()
        manager.push("q")
        assert manager.counts("q").waiting == 5


def test_after_a_disconnect_jobs_use_no_attempt_and_listening_continues(server, proxy):
    def listeners():
        return sessions(server, "query like 'listen%' or query = 'select'")

    gate, completed = Gate(), []
    with opened(proxy, timeout=NEVER) as manager, QueueEvents(None, manager) as events:
        events.on("completed", completed.append)
        _, jobs = start_workers(manager, gate, lock_duration=3)
        # This job gets no heartbeats, so its failure shows that leases expire again.
        manager.push("abandoned", attempts=1)
        until(listeners, "it listens")
        before, abandoned = listeners(), manager.pull("abandoned", lock_duration=3)
        proxy.cut()
        try:
            time.sleep(3.5)
            with opened(server) as newcomer:
                expiring = newcomer.push("abandoned", ttl=0.001)
                until(lambda: expiring.refresh().error, "the newcomer has applied deadlines")
            proxy.mend()
            with opened(server, duties=False) as direct:
                until(lambda: time.sleep(0.04) or direct.get_job(abandoned.id).error, "it stalls")
        finally:
            gate.open.set()
        for job in jobs:
            job.result(TIMEOUT)
        until(lambda: listeners() - before, "it listens again")
        until(lambda: len(completed) == 3 and manager.health().ok, "all is well")


# -- the server ------------------------------------------------------------------------------------


def test_a_call_aborted_by_a_deadlock_is_retried(server, pool):
    with opened(server) as manager:
        manager.push_batch("q", [("n", 1), ("n", 2)])
        jobs = sorted(manager.pull_batch("q", 2), key=lambda job: job.id)
        with psycopg.connect(server.address) as other:
            other.execute("set deadlock_timeout = '1h'")
            lock = "select from bunqueue.job where id = %s for update"
            other.execute(lock, [jobs[1].id])
            acks = pool.submit(manager.ack_batch, [Ack(job) for job in jobs])
            until(lambda: sessions(server, "wait_event_type = 'Lock'"), "the ack waits")
            other.execute(lock, [jobs[0].id])  # returns once the ack is rolled back
        assert [outcome.applied for outcome in acks.result()] == [True, True]


def test_batches_with_the_same_custom_ids_in_another_order_do_not_deadlock(server, pool):
    specs = [JobSpec("n", custom_id=f"c{i}") for i in range(300)]
    server.log.write_text("")
    with opened(server, background=False) as manager:
        manager.push("q")
        with psycopg.connect(server.address) as blocker:
            blocker.execute("lock bunqueue.job")
            adds = [pool.submit(manager.push_batch, "q", specs[::step]) for step in (1, -1)]
            until(lambda: len(sessions(server, "wait_event_type = 'Lock'")) == 2, "both wait")
        assert sum(not job.duplicate for add in adds for job in add.result()) == 300
    assert "deadlock" not in server.log.read_text()


def test_no_add_is_lost_or_duplicated_when_the_server_stops(server, pool):
    added, stop = [], threading.Event()

    def add(**options):
        while not stop.is_set():
            added.append(manager.push("q", **options).id)

    with QueueManager(server.address + "&options=-csynchronous_commit%3Doff") as manager:
        adders = [pool.submit(add), pool.submit(add), pool.submit(add, group="g")]
        try:
            for mode in ("fast", "immediate", None):
                until(lambda least=len(added) + 50: len(added) > least, "adds go on")  # noqa: B008
                if mode:
                    server.stop(mode)
                    server.start()
        finally:
            stop.set()
        for adder in adders:
            adder.result()
        assert sorted(job.id for job in manager.iter_jobs("q")) == sorted(added)


def test_jobs_finished_in_an_outage_longer_than_timeout_and_lease_still_complete(server):
    gate, errors = Gate(), set()
    with opened(server, timeout=2) as manager:
        workers, jobs = start_workers(manager, gate, lock_duration=2)
        for worker in workers:
            worker.on("error", lambda error, name=worker.name: errors.add(name))
        manager.flush()
        server.stop()
        try:
            gate.open.set()
            until(lambda: len(errors) == 3, "the acks have failed")
        finally:
            server.start()
        with opened(server) as newcomer:
            for job in jobs:
                newcomer.wait_for(job.id, TIMEOUT)
    assert not gate.begun.acquire(blocking=False)


ENDINGS = {
    "unrecoverable": (lambda: UnrecoverableError("no"), "failed", 1),
    "error": (lambda: ValueError("later"), "delayed", 1),
    "delay": (lambda: DelayJob(3600), "delayed", 0),
}


def end_when_told(job):
    """Creates a file named after the job in the folder `job.data`, and waits for the file `go`."""
    (Path(job.data) / job.id).touch(exist_ok=False)
    until((Path(job.data) / "go").exists, "the handler may end")
    if job.name == "exit":
        os._exit(1)
    raise ENDINGS[job.name][0]()


async def end_on_loop(job):
    await asyncio.to_thread(end_when_told, job)


def end_batch(jobs):
    for job in jobs[1:]:
        (Path(job.data) / job.id).touch(exist_ok=False)
    end_when_told(jobs[0])


def test_every_outcome_of_every_executor_is_kept_through_an_outage(server, proxy, tmp_path):
    kinds = {
        "threads": (end_when_told, {}, ENDINGS),
        "loop": (end_on_loop, {}, ENDINGS),
        "batches": (end_batch, {"batch": BatchOptions(2, max_wait=NEVER)}, ["unrecoverable"] * 2),
        "processes": (end_when_told, {"executor": "process"}, ["unrecoverable", "exit"]),
    }
    with opened(server, duties=False) as direct, opened(proxy, timeout=1) as manager:
        jobs, failing = [], set()
        for queue, (handler, options, names) in kinds.items():
            jobs += [direct.push(queue, str(tmp_path), name=name, backoff=3600) for name in names]
            options |= {"concurrency": len(names), "lock_duration": NEVER}
            worker = Worker(queue, handler, manager=manager, **options).start()
            worker.on("error", lambda error, queue=queue: failing.add(queue))
        try:
            until(lambda: len(list(tmp_path.iterdir())) == len(jobs), "all handlers run")
            proxy.is_down = True
        finally:
            (tmp_path / "go").touch()
        until(lambda: len(failing) == len(kinds), "each worker has an outcome that it cannot send")
        assert not manager.health().ok
        proxy.is_down = False

        def have_arrived():
            counts = direct.counts()
            return counts.delayed + counts.failed == len(jobs)

        until(lambda: time.sleep(0.02) or have_arrived(), "the outcomes arrive")
        for job in jobs:
            # A job whose process has died runs again at once, and then fails since its file exists.
            expected = ("delayed", 2) if job.name == "exit" else ENDINGS[job.name][1:]
            assert (job.refresh().state, job.attempts_made) == expected
        until(lambda: time.sleep(0.02) or manager.health().ok, "health is ok again")


@pytest.mark.parametrize("handler", [end_when_told, end_on_loop])
@pytest.mark.parametrize("is_back", [True, False])
def test_a_closing_worker_sends_buffered_outcomes_or_reports_their_loss(
    server, proxy, tmp_path, handler, is_back
):
    errors = []
    with opened(server, duties=False) as direct, opened(proxy, timeout=1) as manager:
        job = direct.push("q", str(tmp_path), name="unrecoverable")
        worker = Worker("q", handler, manager=manager, lock_duration=NEVER)
        worker.on("error", errors.append)
        worker.start()
        until((tmp_path / job.id).exists, "the handler runs")
        proxy.is_down = True
        (tmp_path / "go").touch()
        until(lambda: errors, "the outcome was not sent")
        if is_back:
            proxy.is_down = False
            until(lambda: manager.health().storage.failing_since is None, "the server is back")
        worker.close(TIMEOUT)
        proxy.is_down = False
        assert job.refresh().state == ("failed" if is_back else "active")
        assert any(f"may run again (the first is {job.id})" in str(e) for e in errors) != is_back


async def sizes_on_loop(jobs):
    return [len(jobs)] * len(jobs)


@pytest.mark.parametrize("handler", [lambda jobs: [len(jobs)] * len(jobs), sizes_on_loop])
def test_a_batch_runs_if_an_outage_begins_while_it_fills(server, proxy, handler):
    errors = []
    with opened(server, duties=False) as direct, opened(proxy, timeout=1) as manager:
        job = direct.push("q")
        batch = BatchOptions(2, max_wait=NEVER)
        worker = Worker("q", handler, manager=manager, batch=batch, lock_duration=NEVER)
        worker.on("error", errors.append)
        worker.start()
        until(lambda: manager.backend.runs._filling_since_ms, "the batch has begun to fill")
        proxy.is_down = True
        until(lambda: errors, "the next claim has failed")
        assert job.refresh().state == "waiting"
        proxy.is_down = False
        direct.push("q")
        assert job.result(TIMEOUT) == 2


def test_prefetched_jobs_are_requeued_after_a_pause_in_an_outage(server, proxy):
    gate = Gate()
    with opened(server, duties=False) as direct, opened(proxy, timeout=1) as manager:
        direct.push_batch("q", [("n", i) for i in range(3)])

        def handler(job):
            proxy.is_down = True
            worker.pause()
            gate(job)

        worker = Worker("q", handler, manager=manager, prefetch=3, lock_duration=NEVER)
        try:
            worker.start()
            gate.await_begun()
            proxy.is_down = False
            until(lambda: time.sleep(0.02) or direct.counts("q").waiting == 2, "they are back")
        finally:
            gate.open.set()


def test_a_failing_listen_shows_in_health_and_is_logged_once(server, proxy, caplog):
    proxy.is_down = True
    with opened(server, listen_address=proxy.address) as manager:
        manager.pull("q", timeout=0.01)
        until(lambda: "LISTEN fails" in str(manager.health().problems), "health says so")
        time.sleep(0.6)  # LISTEN is retried during this time.
        proxy.is_down = False
        until(lambda: time.sleep(0.02) or manager.health().ok, "it listens")
    assert caplog.text.count("LISTEN fails") == 1


def test_listening_continues_after_an_unexpected_exception(server, monkeypatch):
    def poll(real=select.poll):
        if threading.current_thread().name.endswith("postgres-listen"):
            raise RuntimeError("out of order")
        return real()

    with opened(server) as manager:
        with monkeypatch.context() as patch:
            patch.setattr(select, "poll", poll)
            manager.pull("q", timeout=0.01)
            until(lambda: "out of order" in str(manager.health().problems), "health says so")
        until(lambda: time.sleep(0.02) or manager.health().ok, "it listens")


def test_a_listener_continues_after_a_failover_to_a_lagging_standby(server):
    heard = []
    with Server(server) as standby, QueueManager(f"{standby.address},{server.folder}") as manager:
        manager.events.subscribe(lambda event: heard.append(event.job_id), types="pushed")
        added = [manager.push("q").id]
        until(lambda: heard, "the first event is numbered")
        ((written,),) = server.sql("select pg_current_wal_lsn()")
        caught_up = f"select pg_last_wal_replay_lsn() >= '{written}'"
        until(lambda: standby.sql(caught_up)[0][0], "it is replicated")
        standby.stop("fast")
        # A standby may skip the next 32 values of a sequence, so it must lag by more events than
        # that.
        added += [manager.push("q").id for _ in range(100)]
        until(lambda: heard == added, "the events that the standby lacks are heard")
        server.stop()
        try:
            standby.start()
            standby.run("pg_ctl", "promote")
            added += [manager.push("q").id for _ in range(3)]
            until(lambda: added[-1] in heard, "the new events are heard")
            assert heard == added
        finally:
            server.start()


def test_joining_refuses_a_copy_of_the_server_but_accepts_the_restarted_server(server):
    with opened(server, background=False) as manager:
        with Server(server) as copy:
            copy.run("pg_ctl", "promote")
            with (
                psycopg.connect(copy.address) as connection,
                pytest.raises(ValidationError, match="a different database or server"),
                manager.joining(connection),
            ):
                pass
        server.sql("drop schema bunqueue cascade")
        server.stop("fast")
        server.start()
        opened(server).close()
        with psycopg.connect(server.address) as connection, manager.joining(connection):
            job = manager.push("q")
        assert manager.pull("q") == job


def test_an_address_with_two_hosts_follows_a_failover(server, pool):
    gate = Gate()
    with Server(server) as replica:
        with pytest.raises(StorageError, match="name the primary"):
            opened(replica)
        with QueueManager(f"{replica.address},{server.folder}") as manager:
            _, jobs = start_workers(manager, gate)
            manager.flush()
            ((written,),) = server.sql("select pg_current_wal_lsn()")
            caught_up = f"select where pg_last_wal_replay_lsn() >= '{written}'"
            until(lambda: replica.sql(f"select exists ({caught_up})")[0][0], "it is replicated")
            server.stop()
            try:
                gate.open.set()
                add = pool.submit(manager.push, "threads")
                replica.run("pg_ctl", "promote")
                for job in (*jobs, add.result()):
                    job.result(TIMEOUT)
                assert manager.counts().completed == 4
                assert manager.verify().ok
            finally:
                server.start()


@contextmanager
def read_only(server):
    """Ends all sessions, and makes those read-only that begin in the block."""
    starting = "select from pg_locks where classid = 'pg_database'::regclass"
    with psycopg.connect(server.address, autocommit=True) as admin:
        admin.execute("alter database postgres set default_transaction_read_only = on")
        try:
            # The pool connects in the background, so a session may have read the old settings and
            # not be in `pg_stat_activity` yet. Such a session holds a lock on the database.
            until(lambda: not admin.execute(starting).rowcount, "no session is starting")
            admin.execute(
                "select pg_terminate_backend(pid) from pg_stat_activity "
                "where backend_type = 'client backend' and pid <> pg_backend_pid()"
            )
            yield
        finally:
            admin.execute("alter database postgres reset default_transaction_read_only")


@pytest.fixture
def refusals(monkeypatch):
    """The server process of each statement that was refused as read-only."""
    pids = []
    run_statement = Connection.run

    def run_and_record(connection, *arguments):
        try:
            return run_statement(connection, *arguments)
        except ServerError as error:
            if error.code == "25006":
                pids.append(connection.pgconn.backend_pid)
            raise

    monkeypatch.setattr(Connection, "run", run_and_record)
    return pids


@pytest.fixture
def frozen_time(monkeypatch):
    """Stops the time by which calls and connections age. A test advances its `seconds`."""
    frozen = SimpleNamespace(seconds=0)
    readings = count()  # No two readings may be equal, since they also order events.
    elapsed = SimpleNamespace(monotonic=lambda: frozen.seconds + next(readings) / 1e9)
    monkeypatch.setattr("bunqueue_py.postgres.database.elapsed", elapsed)
    return frozen


@pytest.mark.parametrize("timeout, kept_for", [(NEVER, 2), (1, 0.25)])
def test_a_connection_to_a_read_only_server_is_replaced_only_after_a_while(
    server, pool, refusals, frozen_time, timeout, kept_for
):
    with opened(server, background=False, connections=1, timeout=timeout) as manager:
        with read_only(server):
            add = pool.submit(manager.push, "q")
            until(lambda: len(refusals) >= 5, "the add has been refused five times")
        assert len(set(refusals)) == 1
        frozen_time.seconds += kept_for
        job = add.result(TIMEOUT)
        assert manager.get_jobs("q", "waiting") == [job]


def test_a_closing_manager_replaces_a_read_only_connection_at_once(
    server, pool, refusals, frozen_time
):
    gate = Gate()
    with opened(server) as manager:
        job = manager.push("q")
        Worker("q", gate, manager=manager).start()
        gate.await_begun(1)
        with read_only(server):
            gate.open.set()
            until(lambda: len(refusals) >= 5, "the server refuses writes")
        try:
            pool.submit(manager.close).result(TIMEOUT)
        finally:
            frozen_time.seconds += NEVER  # Otherwise a close that has failed this test would hang.
    with opened(server, background=False) as manager:
        assert manager.get_state(job.id) == "completed"


def test_an_add_does_not_trust_the_receipt_on_a_read_only_server(
    server, proxy, pool, refusals, monkeypatch
):
    may_resend = threading.Event()
    borrow = Database._borrow

    def borrow_later(database):
        assert proxy.replies_to_lose or may_resend.wait(TIMEOUT)
        return borrow(database)

    with opened(proxy, background=False, timeout=NEVER) as manager:
        manager.push("warm-up")
        proxy.replies_to_lose = 1
        monkeypatch.setattr(Database, "_borrow", borrow_later)
        add = pool.submit(manager.push, "q")
        until(lambda: server.sql("select 1 from bunqueue.job where queue = 'q'"), "it commits")
        with read_only(server):
            may_resend.set()
            until(lambda: len(refusals) >= 3 or add.done(), "the add is sent again")
            assert not add.done(), "the new primary may lack this commit"
        assert manager.get_job(add.result(TIMEOUT).id).state == "waiting"
        assert manager.counts("q").waiting == 1


# -- the process -----------------------------------------------------------------------------------


@pytest.mark.parametrize("hours", [-1, 1])
def test_the_local_clock_of_a_process_has_no_effect(server, monkeypatch, hours):
    def is_in(seconds, moment):
        return began <= moment - timedelta(seconds=seconds) <= datetime.now(timezone.utc)

    began, time_ns = datetime.now(timezone.utc), time.time_ns
    with opened(server, background=False) as right:
        right.push("q")
        held = right.pull("q", lock_duration=600)
        monkeypatch.setattr(time, "time_ns", lambda: time_ns() + hours * 3600 * 10**9)
        with opened(server, background=False) as wrong:
            assert is_in(0, wrong.now)
            assert is_in(600, wrong.push("q", delay=600).run_at)
            assert is_in(600, wrong.schedulers.upsert("q", "s", every=600).next_run_at)
            ready = wrong.push("q", ttl=600)
            wrong.run_pending()
            (pulled,) = wrong.pull_batch("q", 9, lock_duration=600)
            right.run_pending()
            assert (pulled.id, right.counts("q").active) == (ready.id, 2)
            assert right.ack(held).applied


def test_forked_children_use_the_manager_beside_their_parent(server):
    text = """
        queue = Queue("q", manager)
        Worker(queue, lambda job: job.data).start()
        queue.add("n").result(60)
        is_parent = os.fork() and os.fork()
        for i in range(10):
            assert queue.add("n", [os.getpid(), i]).result(60) == [os.getpid(), i]
        if is_parent:
            assert os.wait()[1] == os.wait()[1] == 0
            assert (queue.counts().completed, len(manager.workers.list())) == (31, 1)
        manager.close()
    """
    with program(server, text) as process:
        assert process.wait(TIMEOUT) == 0


def test_a_child_forked_without_hooks_uses_its_own_connections(server, tmp_path):
    code = f"""
    import psycopg
    manager = QueueManager(PostgresStorage("{server.address}", connections=1))
    manager.push("q")
    worker, webhooks = Worker("q", print, manager=manager), manager.webhooks

    def sessions():
        with psycopg.connect("{server.address}") as connection:
            query = "select pid from pg_stat_activity where application_name = 'bunqueue_py'"
            return set(connection.execute(query))

    before = sessions()
    in_child(lambda: bool(manager.push("q") and sessions() - before))
    in_child(worker.start)
    in_child(webhooks.list)
    in_child(manager.close)
    print(manager.counts("q").waiting)
    """
    refused = ["ForkedManagerError"] * 2
    assert run(tmp_path, WITHOUT_HOOKS, code) == ["True", *refused, "True", "2"]


def test_a_forked_child_does_not_keep_the_sessions_of_its_dead_parent(server, tmp_path):
    text = f"""
        manager.pull("q", timeout=0.3)
        if not os.fork():
            while os.path.isdir("{tmp_path}") and not os.path.exists("{tmp_path}/end"):
                time.sleep(0.05)
        os._exit(0)
    """
    try:
        with program(server, text) as process:
            assert process.wait(TIMEOUT) == 0
        until(lambda: not sessions(server, "application_name = 'bunqueue_py'"), "they have ended")
    finally:
        (tmp_path / "end").touch()


@pytest.mark.filterwarnings("ignore::ResourceWarning")
def test_ctrl_c_anywhere_in_a_call_leaves_the_manager_usable(server):
    def interrupt(frame, event, _):
        nonlocal left
        if event != "c_call" and frame.f_globals["__name__"].startswith("bunqueue_py.postgres"):
            left -= 1
            if left < 0:
                raise KeyboardInterrupt

    with opened(server, background=False, connections=2, timeout=10) as manager:
        for calls_before in count():
            left = calls_before
            with suppress(KeyboardInterrupt):
                sys.setprofile(interrupt)
                try:
                    manager.ack("unknown", token="t")
                finally:
                    sys.setprofile(None)
            assert manager.ack("unknown", token="t").reason == "gone"
            if left >= 0:
                break


def test_ctrl_c_ends_a_call_that_waits_for_the_server(server):
    text = """
        import psycopg
        signal.signal(signal.SIGALRM, signal.default_int_handler)
        with psycopg.connect(sys.argv[1]) as blocker:
            blocker.execute("lock bunqueue.receipt")
            try:
                signal.setitimer(signal.ITIMER_REAL, 0.3)
                manager.push("q")
            except KeyboardInterrupt:
                pass
        assert manager.push("other").id == manager.pull("other").id
        assert manager.close()
    """
    with program(server, text) as process:
        assert process.wait(TIMEOUT) == 0


def test_a_process_frozen_during_a_claim_blocks_no_other_process(server):
    with opened(server, timeout=10, duties=False) as manager:
        Queue("q", manager).limits.set_concurrency(2000)
        manager.push_batch("q", [("n" * 200, "x" * 1000)] * 1001)
        blocker = psycopg.connect(server.address)
        blocker.execute("lock bunqueue.lane_change in share mode")
        with blocker, program(server, "manager.pull_batch('q', 1000)") as process:
            claiming = "wait_event_type = 'Lock' and query like '%claim%'"
            until(lambda: sessions(server, claiming), "its claim is under way")
            os.kill(process.pid, signal.SIGSTOP)
            blocker.rollback()
            assert manager.ack(manager.pull("q")).applied


def test_a_step_that_ends_during_an_outage_is_stored_afterwards(server, proxy, caplog):
    calls = []

    def charge():
        calls.append("charge")
        proxy.cut()
        return "paid"

    with (
        opened(proxy, timeout=0.3) as manager,
        Worker(Queue("q", manager), lambda job: steps.run("charge", charge)),
    ):
        job = manager.push("q", attempts=1)
        until(lambda: "waits for the storage" in caplog.text, "the step's save has failed")
        proxy.mend()
        with opened(server) as direct:
            assert (direct.wait_for(job.id, TIMEOUT), calls) == ("paid", ["charge"])


def test_a_transaction_step_waits_out_an_outage_to_learn_of_its_commit(server, proxy, caplog):
    class Unreliable(psycopg.Connection):
        @contextmanager
        def transaction(self):
            with super().transaction():
                yield
            proxy.cut()
            raise psycopg.OperationalError("the reply was lost")

    def handler(job):
        with Unreliable.connect(server.address) as db:
            return steps.transaction("charge", db, lambda db: "paid")

    with opened(proxy, timeout=0.3) as manager, Worker(Queue("q", manager), handler):
        job = manager.push("q", attempts=1)
        until(lambda: "waits for the storage" in caplog.text, "reading the step has failed")
        proxy.mend()
        with opened(server) as direct:
            assert direct.wait_for(job.id, TIMEOUT) == "paid"


@pytest.mark.parametrize("is_awaited", [False, True])
def test_an_endless_wait_outlasts_the_timeout_of_its_first_call(server, monkeypatch, is_awaited):
    rows = Database.rows

    def end_the_outage_after_the_call(database, *args, **kwargs):
        monkeypatch.undo()
        server.stop("fast")
        try:
            return rows(database, *args, **kwargs)
        finally:
            server.start()

    with opened(server, timeout=2) as manager:
        job = manager.push("q")
        manager.ack(manager.pull("q"), "done")
        monkeypatch.setattr(Database, "rows", end_the_outage_after_the_call)
        assert (asyncio.run(manager.wait_for_async(job)) if is_awaited else job.result()) == "done"
