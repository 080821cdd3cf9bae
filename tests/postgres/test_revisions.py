"""Applying a revision beside running processes. The tests play a later release by adding a script
to those of this one."""

from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest

from bunqueue_py import PostgresStorage, QueueManager, StorageError
from bunqueue_py.postgres import sql_files, upgrade
from tests.postgres.tools import stored_level
from tests.support.waiting import TIMEOUT, until

pytestmark = [pytest.mark.slow, pytest.mark.posix]

NOW = sql_files.CURRENT
NEXT = sql_files.Level(NOW.version, NOW.revision + 1)
TABLE = """
create table if not exists audit (number bigint generated always as identity primary key);
create sequence if not exists tickets;
"""
COLUMN = "alter table tally add column if not exists note text;"
INDEX = "create index if not exists job_by_name on job (name);"
FUNCTIONS = """
create or replace function _ticket() returns bigint language sql as $$ select nextval('tickets') $$;
create or replace function next_due() returns bigint language sql as $$ select _ticket() $$;
"""


@pytest.fixture
def running(storage):
    with QueueManager(storage, background=False) as manager:
        yield manager


@pytest.fixture
def as_app(running, address, schema, sql):
    """The storage for a role that has the rights that the manual lists, and owns nothing."""
    role = f"{schema}_app"
    sql(
        f"create role {role}; grant usage on schema {schema} to {role};"
        f"grant select, insert, update, delete on all tables in schema {schema} to {role};"
        f"grant usage on all sequences in schema {schema} to {role};"
        f"revoke execute on all functions in schema {schema} from public;"
        f"grant execute on all functions in schema {schema} to {role}"
    )
    yield PostgresStorage(with_role(address, role), schema=schema)
    sql(f"drop owned by {role}; drop role {role}")


def with_role(address, role):
    return f"{address}{'&' if '?' in address else '?'}options=-c%20role%3D{role}"


def open_once(storage):
    QueueManager(storage, background=False).close()


def run_a_job(manager):
    job = manager.push("q")
    assert manager.ack(manager.pull("q"), 7).applied
    assert job.result(0) == 7


def value(sql, query):
    return sql(query).fetchone()[0]


def has_later_functions(sql, schema):
    query = f"select prosrc ~ '_ticket' from pg_proc where oid = '{schema}.next_due'::regproc"
    return value(sql, query)


def test_an_older_process_goes_on_and_restarts_without_replacing_functions(
    running, storage, later_release, sql, schema, caplog
):
    with later_release(TABLE + COLUMN + "\n" + INDEX, FUNCTIONS):
        open_once(storage)
        open_once(storage)
    assert caplog.text.count(f"was upgraded from {NOW} to {NEXT}") == 1
    run_a_job(running)
    with QueueManager(storage, background=False) as restarted:
        run_a_job(restarted)
    assert (stored_level(storage), has_later_functions(sql, schema)) == (NEXT, True)


def test_a_new_schema_gets_all_revisions_without_a_warning(
    storage, later_release, sql, schema, caplog
):
    with later_release(INDEX):
        open_once(storage)
    assert value(sql, f"select to_regclass('{schema}.job_by_name') is not null")
    assert (stored_level(storage), caplog.text) == (NEXT, "")


def test_the_upgrade_of_a_published_schema_warns_of_its_subscribers(
    storage, later_release, sql, schema, caplog
):
    open_once(storage)
    with later_release(COLUMN):
        open_once(storage)
    assert "subscriber" not in caplog.text
    sql(f"update {schema}.bunqueue_schema set revision = {NOW.revision}")
    sql(f"create publication {schema}_copy for table {schema}.tally")
    try:
        open_once(storage)
        assert "subscriber" not in caplog.text
        with later_release(COLUMN):
            open_once(storage)
    finally:
        sql(f"drop publication {schema}_copy")
    assert f"{schema}_copy" in caplog.text
    assert "subscriber" in caplog.text


def test_new_objects_inherit_the_grants(as_app, storage, later_release, sql, schema):
    with later_release(TABLE, FUNCTIONS):
        open_once(storage)
        open_once(as_app)
    with QueueManager(as_app, background=False) as older:
        run_a_job(older)
    assert not value(
        sql, f"select has_function_privilege('public', '{schema}._ticket()', 'execute')"
    )


def test_a_new_type_inherits_the_owner(address, storage, schema, sql, later_release):
    role = f"{schema}_owner"
    sql(f"create role {role}; create schema {schema} authorization {role}")
    try:
        open_once(PostgresStorage(with_role(address, role), schema=schema))
        with later_release("create type ticket as (number int);"):
            open_once(storage)
        query = (
            f"select typowner::regrole::text from pg_type where oid = '{schema}.ticket'::regtype"
        )
        assert value(sql, query) == role
    finally:
        sql(f"drop owned by {role} cascade; drop role {role}")


def test_the_owner_can_still_upgrade_after_a_superuser_has(
    address, storage, schema, sql, later_release
):
    role = f"{schema}_owner"
    sql(f"create role {role}; create schema {schema} authorization {role}")
    as_owner = PostgresStorage(with_role(address, role), schema=schema)
    try:
        open_once(as_owner)
        sql(f"create function {schema}.purge() returns int language sql as 'select 1'")
        with later_release(TABLE, FUNCTIONS):
            open_once(storage)
            sql(f"update {schema}.bunqueue_schema set revision = 0")
            open_once(as_owner)
        assert stored_level(storage) == NEXT
    finally:
        sql(f"drop owned by {role} cascade; drop role {role}")


@pytest.mark.parametrize("revision", [TABLE, COLUMN, INDEX, "-- only functions"])
def test_a_role_that_cannot_apply_a_revision_is_told_the_remedy(as_app, later_release, revision):
    with later_release(revision), pytest.raises(StorageError, match="cannot upgrade") as caught:
        open_once(as_app)
    assert "`bunqueue-py upgrade` with the role that owns" in str(caught.value)
    assert stored_level(as_app) == NOW


def test_repairing_a_renamed_schema_keeps_newer_functions(
    address, storage, later_release, sql, schema
):
    with later_release(TABLE, FUNCTIONS):
        open_once(PostgresStorage(address, schema=f"{schema}_before"))
    sql(f"alter schema {schema}_before rename to {schema}")
    with QueueManager(storage, background=False) as older:
        run_a_job(older)
    assert (stored_level(storage), has_later_functions(sql, schema)) == (NEXT, True)
    assert value(sql, f"select {schema}.next_due()") == 1


@pytest.mark.parametrize(
    ("revision", "statement", "named"),
    [
        (COLUMN, "lock table {}.job, {}.tally in access share mode", "AccessShareLock on tally"),
        (INDEX, "lock table {}.job in row exclusive mode", "RowExclusiveLock on job"),
    ],
    ids=["column", "index"],
)
def test_a_long_transaction_delays_the_upgrade_and_not_the_queue(
    running, address, storage, schema, sql, later_release, revision, statement, named
):
    waiting = (
        "select exists (select from pg_stat_activity where wait_event_type = 'Lock' "
        "and datname = current_database() "
        "and query ~ 'tally add|job_by_name')"
    )
    with (
        later_release(revision),
        ThreadPoolExecutor(1) as pool,
        psycopg.connect(address, application_name="report") as other,
    ):
        other.execute(statement.format(schema, schema))
        with pytest.raises(StorageError, match=rf"cannot be upgraded now: .* holds .*{named}"):
            open_once(PostgresStorage(address, schema=schema, timeout=1))
        assert stored_level(storage) == NOW
        opening = pool.submit(open_once, storage)
        until(lambda: value(sql, waiting), "the upgrade waits for its lock")
        for _ in range(5):
            run_a_job(running)
        assert not opening.done()
        other.rollback()
        opening.result(TIMEOUT)
    assert stored_level(storage) == NEXT


def test_a_revision_of_functions_waits_for_no_open_transaction(
    running, address, storage, schema, later_release
):
    with later_release("-- only functions"), psycopg.connect(address) as other:
        other.execute(f"select from {schema}.shown, {schema}.listed, {schema}.bunqueue_schema")
        with running.joining(other):
            running.push("q", custom_id="held")
        open_once(storage)
    assert stored_level(storage) == NEXT


def test_several_processes_apply_a_revision_once(running, storage, later_release, caplog):
    with later_release(TABLE + INDEX, FUNCTIONS), ThreadPoolExecutor(3) as pool:
        list(pool.map(open_once, [storage] * 3))
    assert caplog.text.count("was upgraded") == 1
    run_a_job(running)


def test_an_upgrade_that_has_failed_after_its_tables_can_be_repeated(
    running, storage, later_release, sql, schema
):
    with later_release(TABLE + INDEX, "select 1 / 0"), pytest.raises(StorageError, match="zero"):
        open_once(storage)
    run_a_job(running)
    assert stored_level(storage) == NOW
    with later_release(TABLE + INDEX, FUNCTIONS):
        open_once(storage)
    assert (stored_level(storage), has_later_functions(sql, schema)) == (NEXT, True)


def test_the_error_names_the_process_whose_upgrade_is_in_the_way(
    running, address, schema, later_release, monkeypatch
):
    monkeypatch.setattr(upgrade, "LONG_WAIT_S", 1)
    with later_release(TABLE), psycopg.connect(address) as other:
        other.execute(f"select pg_advisory_xact_lock(hashtextextended('{schema} migration', 0))")
        with pytest.raises(StorageError, match=rf"process {other.info.backend_pid} .* upgrades"):
            open_once(PostgresStorage(address, schema=schema, timeout=1))
