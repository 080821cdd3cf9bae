"""Jobs that are added in a transaction of the application."""

import sqlite3
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest
from psycopg.rows import dict_row

from bunqueue_py import (
    Deduplication,
    FlowError,
    FlowNode,
    FlowProducer,
    GroupFullError,
    JobNotFoundError,
    JobSpec,
    Queue,
    Repeat,
    StorageError,
    ValidationError,
)
from tests.support.waiting import TIMEOUT, until


@pytest.fixture
def connection(address, manager):
    with psycopg.connect(address, row_factory=dict_row) as connection:
        yield connection


@pytest.mark.slow
@pytest.mark.parametrize("end, left", [("commit", 5), ("rollback", 0)])
def test_jobs_of_every_kind_commit_or_roll_back_with_the_transaction(
    manager, connection, end, left
):
    queue = Queue("q", manager)
    with manager.joining(connection):
        job = queue.add("one", "100% \0", delay=5)
        queue.add_bulk([("two", 2), ("three", 3)])
        FlowProducer(manager).add(FlowNode("q", "top", children=[FlowNode("new", "child")]))
    assert (job.state, job.created_at, manager.counts().total) == ("delayed", manager.now, 0)
    getattr(connection, end)()
    assert manager.counts().total == manager.stats().totals.added == left
    assert not left or job.refresh().data == "100% \0"


@pytest.mark.slow
def test_a_series_that_adds_itself_again_in_a_transaction_keeps_its_pace(manager, connection):
    queue = Queue("q", manager)
    options = {"repeat": Repeat(every=60), "deduplication": Deduplication("féed'", mode="replace")}
    queue.add("poll", **options)
    run = manager.pull(queue)
    with manager.joining(connection):
        again = queue.add("poll", **options)
    connection.commit()
    manager.ack(run)
    assert queue.get_jobs("delayed") == [again]
    assert manager.pull(queue) is None


@pytest.mark.slow
def test_a_refused_job_leaves_the_transaction_and_its_settings_as_they_were(manager, connection):
    query = "select name, setting from pg_settings where strpos(name, '.') = 0"
    settings = connection.execute(query).fetchall()
    with manager.joining(connection):
        first = manager.push("q", custom_id="a", group="g")
        assert manager.push("q", custom_id="a") == first
        with pytest.raises(GroupFullError):
            manager.push("q", group="g", group_limit=1)
        with pytest.raises(FlowError):
            FlowProducer(manager).chain([FlowNode("q", "b"), FlowNode("q", "c", custom_id="a")])
    assert connection.execute(query).fetchall() == settings
    connection.commit()
    assert manager.get_jobs("q") == [first]


@pytest.mark.slow
@pytest.mark.parametrize("succeeds, state", [(True, "waiting"), (False, "failed")])
def test_an_open_transaction_blocks_no_other_job(manager, connection, succeeds, state):
    before = manager.push("q", group="g", attempts=1)
    with manager.joining(connection):
        after = manager.push("q", group="g", depends_on=[before])
        manager.push("new", group="g")
    manager.push("new", group="g")
    manager.ack(manager.pull("new"))
    (manager.ack if succeeds else manager.fail)(manager.pull("q"), "text")
    manager.pause("new")
    manager.run_pending()
    connection.commit()
    manager.run_pending()
    assert after.refresh().state == state


@pytest.mark.slow
@pytest.mark.parametrize("options", [{"custom_id": "a"}, {"deduplication": Deduplication("a")}])
def test_two_transactions_that_add_the_same_job_create_only_one(
    address, sql, manager, connection, options
):
    def add(through):
        with manager.joining(through):
            return manager.push("q", **options)

    first = add(connection)
    with psycopg.connect(address) as other, ThreadPoolExecutor() as threads:
        pid, second = other.info.backend_pid, threads.submit(add, other)
        until(lambda: sql("select pg_blocking_pids(%s)", [pid]).fetchone()[0], "the second waits")
        connection.commit()
        assert (second.result(), second.result().duplicate) == (first, True)


@pytest.mark.slow
def test_a_duplicate_hidden_by_the_snapshot_causes_a_serialization_failure(manager, connection):
    Queue("q", manager)
    connection.isolation_level = psycopg.IsolationLevel.REPEATABLE_READ
    connection.execute("select")
    manager.push("q", custom_id="a")
    with pytest.raises(StorageError) as caught, manager.joining(connection):
        manager.push("q", custom_id="a")
    assert isinstance(caught.value.__cause__, psycopg.errors.SerializationFailure)


@pytest.mark.slow
def test_a_queue_may_be_newer_than_the_snapshot(manager, connection):
    connection.isolation_level = psycopg.IsolationLevel.SERIALIZABLE
    with manager.joining(connection):
        job = manager.push("new")
    connection.commit()
    assert manager.pull("new") == job


@pytest.mark.slow
def test_the_commit_is_announced_to_workers(address, schema, manager, connection):
    with psycopg.connect(address, autocommit=True) as listener:
        listener.execute(f"listen {schema}")
        with manager.joining(connection):
            manager.push("emails")
        connection.commit()
        (message,) = listener.notifies(timeout=TIMEOUT, stop_after=1)
    assert '["ready", "emails"]' in message.payload


@pytest.mark.slow
def test_a_connection_that_cannot_be_joined_is_refused(address, manager):
    for made, why in (
        (psycopg.connect(address, autocommit=True), "autocommit"),
        (psycopg.connect(address, dbname="template1"), "a different database"),
        (sqlite3.connect(":memory:"), "not sqlite3.Connection"),
    ):
        with pytest.raises(ValidationError, match=why), manager.joining(made):
            pass
        assert isinstance(made, sqlite3.Connection) or made.info.transaction_status.name == "IDLE"
        made.close()


@pytest.mark.slow
def test_sqlalchemy_sessions_and_their_savepoints(address, manager):
    orm = pytest.importorskip("sqlalchemy.orm")
    import sqlalchemy

    engine = sqlalchemy.create_engine(
        "postgresql+psycopg://", creator=lambda: psycopg.connect(address)
    )
    with orm.Session(engine) as session, manager.joining(session):
        manager.push("q", "kept")
        inner = session.begin_nested()
        manager.push("q", "undone")
        inner.rollback()
        session.commit()
        manager.push("q", "never committed")
    with engine.connect() as connection, manager.joining(connection):
        manager.push("q", "also kept")
        connection.commit()
    engine.dispose()
    assert [job.data for job in manager.get_jobs("q")] == ["kept", "also kept"]


@pytest.mark.slow
def test_joining_may_come_before_the_transaction_block(manager, connection):
    with manager.joining(connection), connection.transaction():
        job = manager.push("q")
    assert connection.info.transaction_status.name == "IDLE"
    assert manager.get_jobs("q") == [job]


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["session", "connection", "bound session"])
def test_joining_may_come_before_the_begin_of_sqlalchemy(address, manager, kind):
    orm = pytest.importorskip("sqlalchemy.orm")
    import sqlalchemy

    engine = sqlalchemy.create_engine(
        "postgresql+psycopg://", creator=lambda: psycopg.connect(address)
    )
    with engine.connect() as connection:
        bind = connection if kind == "bound session" else engine
        target = connection if kind == "connection" else orm.Session(bind)
        with manager.joining(target), target.begin():
            job = manager.push("q")
        assert manager.get_jobs("q") == [job]
    engine.dispose()


@pytest.mark.slow
def test_a_call_before_the_commit_names_the_commit(manager, connection):
    with manager.joining(connection):
        job = manager.push("q")
    for call in (lambda: job.result(timeout=0), job.refresh, job.promote, job.why_waiting):
        with pytest.raises(JobNotFoundError, match="has not committed"):
            call()


DJANGO = """
import sys, psycopg
from django.conf import settings
from django.db import connection, transaction
from bunqueue_py import PostgresStorage, QueueManager

options = psycopg.conninfo.conninfo_to_dict(sys.argv[1])
database = {"ENGINE": "django.db.backends.postgresql", "NAME": options.pop("dbname")}
settings.configure(DATABASES={"default": {**database, "OPTIONS": options}})
with QueueManager(PostgresStorage(sys.argv[1], schema=sys.argv[2])) as manager:
    for undone in (False, True):
        with transaction.atomic(), manager.joining(connection):
            manager.push("q", undone)
            transaction.set_rollback(undone)
    print([job.data for job in manager.get_jobs("q")])
"""


@pytest.mark.slow
def test_django_transactions(address, schema):
    said = subprocess.check_output([sys.executable, "-c", DJANGO, address, schema], text=True)
    assert said == "[False]\n"


@pytest.mark.slow
@pytest.mark.parametrize("end", ["commit", "rollback"])
@pytest.mark.parametrize("same", [{"custom_id": "a"}, {"deduplication": Deduplication("a")}])
def test_the_job_that_a_duplicate_returns_does_not_start_before_the_commit(
    manager, connection, same, end
):
    first, other = manager.push("q", **same), manager.push("q")
    with manager.joining(connection):
        assert manager.push("q", **same).id == first.id
    assert [job.id for job in manager.pull_batch("q", 2)] == [other.id]
    getattr(connection, end)()
    assert manager.pull("q").id == first.id


@pytest.mark.slow
@pytest.mark.parametrize("is_overdue", [False, True])
def test_overlapping_duplicates_cannot_starve_a_job(
    address, manager, clock, connection, is_overdue
):
    job = manager.push("q", custom_id="a")
    clock.advance(seconds=2 * is_overdue)
    with psycopg.connect(address) as second:
        for each in (connection, second):
            with manager.joining(each):
                assert manager.push("q", custom_id="a").duplicate
        assert manager.pull("q") is None
        connection.commit()
        assert manager.pull("q") == (job if is_overdue else None)


@pytest.mark.slow
def test_a_duplicate_does_not_lock_a_running_job(manager, connection):
    manager.push("q", custom_id="a")
    running = manager.pull("q")
    with manager.joining(connection):
        assert manager.push("q", custom_id="a").duplicate
    assert manager.ack(running).applied


@pytest.mark.slow
def test_an_add_does_not_count_the_dependents_of_a_completed_job(manager, connection, schema):
    template = manager.push("templates")
    manager.ack(manager.pull("templates"))
    manager.push_batch("mail", [JobSpec("send", depends_on=[template])] * 2000)
    connection.execute(f"analyze {schema}.edge")
    query = """select sum(pg_stat_get_xact_tuples_returned(oid)) as rows from pg_class
        where relnamespace = %s::regnamespace and relname like 'edge%%'"""
    before = connection.execute(query, [schema]).fetchone()["rows"]
    with manager.joining(connection):
        manager.push("mail", depends_on=[template])
    assert connection.execute(query, [schema]).fetchone()["rows"] - before < 100


@pytest.mark.slow
def test_more_than_ten_thousand_dependents_are_refused(manager, connection):
    template = manager.push("templates")
    mail = JobSpec("send", depends_on=[template])
    manager.push_batch("mail", [mail] * 9_999)
    with pytest.raises(FlowError, match="more than 10000 jobs"):
        manager.push_batch("mail", [mail] * 2)
    manager.push_batch("mail", [mail])
    with manager.joining(connection), pytest.raises(FlowError, match="more than 10000 jobs"):
        manager.push("mail", depends_on=[template])
    connection.commit()
    assert manager.counts("mail").total == 10_000
