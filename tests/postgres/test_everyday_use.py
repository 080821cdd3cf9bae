"""Odd but legal use, on the real clock."""

import enum
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest

from bunqueue_py import (
    Ack,
    JobSpec,
    PostgresStorage,
    Queue,
    QueueManager,
    StorageError,
    ValidationError,
)
from tests.support.postgres_server import held_up_by

pytestmark = pytest.mark.slow


@pytest.fixture
def manager(address, schema):
    with QueueManager(PostgresStorage(address, schema=schema, connections=2, timeout=10)) as opened:
        yield opened


@pytest.fixture
def holder(address, manager):
    """An open transaction that has used the custom id "taken"."""
    with psycopg.connect(address) as connection:
        with manager.joining(connection):
            manager.push("q", custom_id="taken")
        yield connection


def test_adds_blocked_by_a_transaction_leave_a_connection_free_for_heartbeats(
    manager, holder, sql, schema
):
    manager.push("other")
    running = manager.pull("other")
    with ThreadPoolExecutor(7) as threads:
        adds = [threads.submit(manager.push, "q", custom_id="taken") for _ in range(6)]
        try:
            while not held_up_by(holder, sql, schema):
                assert not adds[0].done()
            for _ in range(20):
                threads.submit(manager.heartbeat, running).result(3)
        finally:
            holder.rollback()
    assert [add.result().duplicate for add in adds].count(False) == 1


def test_an_add_that_times_out_leaves_nothing_waiting_on_the_server(address, schema, holder, sql):
    with QueueManager(PostgresStorage(address, schema=schema, timeout=2)) as other:
        with pytest.raises(StorageError, match="another transaction") as raised:
            other.push("q", custom_id="taken")
        assert "may have taken effect" not in str(raised.value)
        assert not held_up_by(holder, sql, schema)
        assert not other.health().problems


def test_an_add_in_a_transaction_uses_the_timeout_of_its_connection(address, manager, holder):
    with psycopg.connect(address) as given, manager.joining(given):
        given.execute("set lock_timeout = 50; set statement_timeout = 3000")
        with pytest.raises(StorageError, match="lock timeout"):
            manager.push("q", custom_id="taken")


@pytest.mark.parametrize("encoding", ["latin1", "sql_ascii"])
def test_a_joined_connection_may_have_any_encoding(address, manager, encoding):
    with psycopg.connect(address, client_encoding=encoding) as given, manager.joining(given):
        job = manager.push("q", name="注文", custom_id="😀")
        assert manager.push("q", custom_id="😀").name == "注文"
    assert manager.get_job(job.id).custom_id == "😀"


def test_enum_members_are_accepted_as_numbers(manager):
    two = enum.Enum("Size", {"TWO": 2}, type=int).TWO
    manager.push_batch("q", [("n", None)] * 3)
    assert len(manager.get_jobs("q", limit=two)) == len(manager.pull_batch("q", two)) == 2


@pytest.mark.parametrize("group", ["", "a\0", "g" * 257], ids=["empty", "nul", "long"])
def test_a_limit_for_an_invalid_group_name_is_refused(manager, group):
    with pytest.raises(ValidationError, match="group"):
        Queue("q", manager).groups[group].set_concurrency(1)
    assert Queue("q", manager).limits.status().concurrency is None


@pytest.mark.parametrize("text", ["host=db dbname=app password=secret", "dbname=app user=ann"])
def test_a_libpq_keyword_string_is_not_treated_as_a_file_name(tmp_path, monkeypatch, text):
    monkeypatch.chdir(tmp_path)
    with pytest.raises(ValidationError, match="postgresql://") as raised:
        QueueManager(text).close()
    assert "secret" not in str(raised.value)
    QueueManager("user=17.db").close()


def test_the_tables_may_be_published_for_logical_replication(manager, schema, sql):
    query = "select oid::regclass::text from pg_class where relnamespace = %s::regnamespace"
    logged = sql(f"{query} and relkind = 'r' and relpersistence = 'p'", [schema]).fetchall()
    # FOR ALL TABLES would also publish the tables of other tests.
    sql(f"create publication {schema} for table {', '.join(name for (name,) in logged)}")
    try:
        for (name,) in logged:
            sql(f"delete from {name} where false")
    finally:
        sql(f"drop publication {schema}")


def test_clean_up_reads_one_job_per_group_regardless_of_table_statistics(address, schema, sql):
    groups = 300
    with QueueManager(PostgresStorage(address, schema=schema), background=False) as manager:
        manager.push_batch("q", [("plain", None)] * 3000)
        manager.ack_batch([Ack(job, None) for job in manager.pull_batch("q", 3000)])
        sql(f"analyze {schema}.job")
        manager.push_batch("q", [JobSpec("j", group=str(i)) for i in range(groups)])
        manager.pull_batch("q", groups)
        manager.push_batch("q", [JobSpec("j", group=f"new {i}") for i in range(groups)])
    with psycopg.connect(address) as connection:
        connection.execute(f"select {schema}.tidy_queue('q', 0)")
        query = "select idx_tup_fetch from pg_stat_xact_user_tables where relid = %s::regclass"
        assert connection.execute(query, [f"{schema}.job"]).fetchone()[0] < 5 * groups
