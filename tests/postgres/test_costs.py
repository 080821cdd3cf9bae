"""What calls and idle workers cost, counted in statements and rows."""

import subprocess
import sys
import threading
from contextlib import ExitStack

import psycopg
import pytest

from bunqueue_py import (
    BulkAddError,
    Deduplication,
    FlowNode,
    FlowProducer,
    JobSpec,
    ManagerConfig,
    Queue,
    QueueManager,
    Worker,
)
from bunqueue_py.postgres.connection import Connection
from tests.support.waiting import TIMEOUT, until
from tests.support.webhook_server import URL, FakeReceiver


@pytest.fixture
def statements(manager, monkeypatch):
    """The thread and the text of each statement that `manager` has begun to send."""
    sent, send = [], manager.backend.db._send

    def record(statement, *values, **options):
        sent.append((threading.current_thread(), statement))
        return send(statement, *values, **options)

    monkeypatch.setattr(manager.backend.db, "_send", record)
    return sent


# -- NOTIFY ----------------------------------------------------------------------------------------


@pytest.fixture
def await_notify(address, schema):
    """`await_notify()` waits for a NOTIFY that the queue `q` has a job."""
    payloads = []

    def look():
        connection.execute("select")
        return any('"ready","q"' in payload.replace(" ", "") for payload in payloads)

    with psycopg.connect(address, autocommit=True) as connection:
        connection.add_notify_handler(lambda message: payloads.append(message.payload))
        connection.execute(f"listen {schema}")
        yield lambda: until(look, "the job is announced")


@pytest.mark.slow
@pytest.mark.threads
def test_an_add_waits_for_one_statement(manager, statements, await_notify):
    manager.push("q")
    assert [thread for thread, _ in statements].count(threading.current_thread()) == 1
    await_notify()


@pytest.mark.slow
def test_a_manager_without_threads_announces_its_jobs(manager, await_notify):
    manager.push("q")
    await_notify()


@pytest.mark.slow
@pytest.mark.threads
def test_a_job_is_announced_if_no_thread_can_start(manager, await_notify, monkeypatch):
    def refuse(name, work):
        raise RuntimeError("can't create new thread at interpreter shutdown")

    monkeypatch.setattr("bunqueue_py.postgres.signals.spawn", refuse)
    manager.push("q")
    await_notify()


@pytest.mark.slow
def test_closing_waits_for_a_notify_that_is_being_sent(storage, await_notify, monkeypatch):
    with QueueManager(storage) as manager:
        db, notify, begun = manager.backend.db, manager.backend.db.notify, threading.Event()

        def notify_late(*values):
            begun.set()
            manager.backend.signals._closed.wait(TIMEOUT)
            # If `close` wrongly does not wait for this notify, it closes the database now.
            db._closed.wait(0.1)
            notify(*values)

        monkeypatch.setattr(db, "notify", notify_late)
        manager.push("q")
        assert begun.wait(TIMEOUT)
        manager.close(timeout=0)
    await_notify()


SCRIPT = """
import multiprocessing, sys
from bunqueue_py import PostgresStorage, QueueManager
manager = QueueManager(PostgresStorage(sys.argv[1], schema=sys.argv[2]))
"""
IN_A_CHILD = "multiprocessing.get_context('fork').Process(target=manager.push, args=['q']).start()"


@pytest.mark.slow
@pytest.mark.parametrize(
    "add",
    ["manager.push('q')", pytest.param(IN_A_CHILD, marks=pytest.mark.posix)],
    ids=["script", "child"],
)
def test_a_process_that_exits_after_an_add_announces_the_job(address, schema, await_notify, add):
    command = [sys.executable, "-c", SCRIPT + add, address, schema]
    subprocess.run(command, check=True, timeout=TIMEOUT)
    await_notify()


# -- adds ------------------------------------------------------------------------------------------


@pytest.mark.slow
def test_a_bulk_add_counts_each_limited_group_once(manager, queue, address, schema):
    specs = [JobSpec("job", group=f"g{n % 2}", group_limit=100) for n in range(200)]
    with psycopg.connect(address) as connection:
        with manager.joining(connection):  # a transaction can see its own statistics at once
            queue.add_bulk(specs)
        query = "select pg_stat_get_xact_tuples_returned(%s::regclass)"
        (entries,) = connection.execute(query, [f"{schema}.job_group_ready"]).fetchone()
    assert entries <= len(specs)


@pytest.mark.slow
def test_a_claim_does_not_read_all_overruns_for_each_job(manager, queue, address, schema):
    keyed = [JobSpec("job", deduplication=Deduplication(f"k{n}")) for n in range(50)]
    queue.add_bulk(keyed + [JobSpec("job", custom_id=f"c{n}") for n in range(50)])
    with psycopg.connect(address) as connection:
        connection.execute(f"""
            insert into {schema}.overrun
            select queue, id, 'gone', null, custom_id, terms->>0, 1e15 from {schema}.job""")
        connection.execute(
            f"select {schema}.claim('q', 50, null, 't', 1000, 'w', false, false, true, 0, false)"
        )
        query = """
            select sum(pg_stat_get_xact_tuples_returned(indexrelid)) from pg_index
            where indrelid = %s::regclass"""
        (entries,) = connection.execute(query, [f"{schema}.overrun"]).fetchone()
    assert 100 <= entries <= 500


@pytest.mark.slow
def test_a_group_limit_counts_what_its_batch_has_added_to_that_group(queue):
    limited = JobSpec("job", group="g", group_limit=5)
    unique = JobSpec("job", group="g", group_limit=5, custom_id="a")
    others = [JobSpec("job", group="g")] * 2 + [JobSpec("job", group="h", group_limit=1)]
    queue.add("job", group="g")
    with pytest.raises(BulkAddError, match="has 5 waiting jobs"):
        queue.add_bulk([unique, unique, *others, limited, limited])
    assert queue.counts().waiting == 6


@pytest.mark.slow
def test_plain_adds_in_a_transaction_use_no_subtransaction(manager, queue, address, schema):
    with psycopg.connect(address) as connection:
        with manager.joining(connection):
            queue.add("job")
            queue.add("job", delay=5, priority=1, group="g", timeout=5)
            queue.add_bulk([("a", 1), JobSpec("b", tags=["t"])])
        # A subtransaction that writes gets its own transaction id, so this query would not count
        # its rows.
        query = f"select count(*) from {schema}.job where xmin = pg_current_xact_id()::xid"
        assert connection.execute(query).fetchone() == (4,)


# -- retries ---------------------------------------------------------------------------------------


@pytest.mark.slow
def test_the_retry_of_one_failed_child_writes_only_its_own_edge(manager, address, schema):
    parts = [FlowNode("parts", "part", on_failure="continue_parent") for _ in range(5)]
    FlowProducer(manager).add(FlowNode("q", "total", children=parts))
    failed = [manager.pull("parts") for _ in range(3)]
    for job in failed:
        manager.fail(job, "down", unrecoverable=True)
    with psycopg.connect(address, autocommit=True) as connection:
        query = f"select other, xmin::text from {schema}.edge"
        before = set(connection.execute(query))
        failed[0].retry()
        assert [other for other, _ in set(connection.execute(query)) - before] == [failed[0].id]


# -- idle workers ----------------------------------------------------------------------------------


def count(statements, function):
    return sum(f"$.{function}(" in text for _, text in statements.copy())


@pytest.fixture
def quick_polls(monkeypatch):
    monkeypatch.setattr("bunqueue_py.postgres.signals.POLL_MS", 20)
    monkeypatch.setattr("bunqueue_py.postgres.signals.NO_LISTEN_POLL_MS", 20)
    monkeypatch.setattr("bunqueue_py.postgres.maintenance.PULSE_MS", 20)


@pytest.mark.slow
@pytest.mark.threads
def test_idle_workers_share_one_poll_and_report_with_the_pulse(quick_polls, manager, statements):
    with ExitStack() as stack:
        for number in range(10):
            stack.enter_context(Worker(f"q{number}", lambda job: None, manager=manager))
        reports, pulses = count(statements, "report"), count(statements, "pulse")
        until(lambda: count(statements, "pulse") > pulses + 5, "time passes")
        assert count(statements, "report") == reports
        until(lambda: count(statements, "queues_with_work") > 5, "it polls")
        # Each worker claims once at its start, and once more when LISTEN begins to work.
        assert count(statements, "claim") <= 2 * 10


@pytest.mark.slow
@pytest.mark.threads
@pytest.mark.parametrize(
    "options", [{}, {"priority": 1}, {"group": "g"}, {"delay": 0.1}], ids=lambda o: "".join(o)
)
def test_an_idle_worker_needs_no_notify(
    quick_polls, manager, statements, storage, monkeypatch, options
):
    def await_polls():
        polls = count(statements, "queues_with_work")
        until(lambda: count(statements, "queues_with_work") > polls + 2, "the worker is idle")

    ran = []
    with QueueManager(storage) as other, Worker("q", ran.append, manager=manager):
        monkeypatch.setattr(other.backend.db, "notify", lambda channel, message: None)
        queue = Queue("q", other)
        queue.limits.set_rate_limit(1, 0.1)
        await_polls()
        queue.add_bulk([JobSpec("job", **options)] * 2)
        until(lambda: len(ran) == 2, "both jobs run")
        queue.pause()
        queue.add("job", **options)
        await_polls()
        queue.resume()
        until(lambda: len(ran) == 3, "the job runs after the pause")


@pytest.mark.slow
@pytest.mark.parametrize("config", [ManagerConfig(keep_completed=2)])
def test_clean_up_reads_the_kept_jobs_only_after_a_completion(manager, clock, statements):
    def complete_a_job():
        manager.push("q")
        manager.ack(manager.pull("q"))

    def clean_up():
        clock.advance(seconds=20)
        manager.run_pending()

    complete_a_job()
    complete_a_job()
    for _ in range(4):
        clean_up()
    assert count(statements, "completed_bound") == 1
    complete_a_job()
    clean_up()
    assert manager.counts().completed == 2


@pytest.mark.slow
def test_a_pulse_that_arrives_late_does_not_undo_a_newer_report(manager, events, monkeypatch):
    db, send = manager.backend.db, manager.backend.db.repeatable

    def overtaken(function, *values):
        if function == "pulse":
            manager.backend.session.set_group_concurrency("q", "a worker", 1)
        return send(function, *values)

    manager.push_batch("q", [JobSpec("job", group="g")] * 2)
    monkeypatch.setattr(db, "repeatable", overtaken)
    manager.run_pending()
    assert len(manager.pull_batch("q", 2)) == 1


@pytest.mark.slow
def test_the_server_does_not_compile_the_overview_by_task(storage, monkeypatch):
    """With a large table of jobs, compiling the query takes ten times as long as running it."""
    monkeypatch.setenv("PGOPTIONS", "-c jit=on")
    settings, run = [], Connection.run

    def record(connection, statement, *arguments):
        if "failed_ms" in statement:
            settings.append(run(connection, "show jit", None, lambda: False)[0][0])
        return run(connection, statement, *arguments)

    with QueueManager(storage, background=False) as manager:
        manager.push("q")
        monkeypatch.setattr(Connection, "run", record)
        assert manager.task_overview()[0].waiting == 1
        assert settings == [b"off"]
        assert manager.backend.db.value("current_setting('jit')") == "on"


# -- webhooks --------------------------------------------------------------------------------------


def test_webhooks_take_turns_and_a_claim_does_not_look_at_all(manager, sql, schema, monkeypatch):
    receiver = FakeReceiver(monkeypatch)
    for number in range(30):
        manager.webhooks.add(f"{URL}{number}", "job.pushed")
    sql(f"""
        create sequence {schema}.looks;
        alter function {schema}._next_delivery rename to _uncounted;
        create function {schema}._next_delivery(
          w {schema}.webhook, most int, out job_id text, out due bigint) language sql as $$
          select nextval('{schema}.looks');
          select job_id, due from {schema}._uncounted(w, most)
        $$""")
    manager.push_batch("q", [("job", 1), ("job", 2)])
    manager.run_pending()
    assert [post.path for post in receiver.posts] == [f"/{number}" for number in range(30)] * 2
    assert sql(f"select last_value from {schema}.looks").fetchone()[0] <= 2 * len(receiver.posts)
