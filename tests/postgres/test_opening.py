"""Opening a database: what is refused, and that nothing is touched or given away then."""

import logging
import subprocess
import sys
import threading
import time
import traceback
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest

from bunqueue_py import (
    ManagerConfig,
    PickleSerializer,
    PostgresStorage,
    Queue,
    QueueManager,
    SchemaVersionError,
    StorageError,
    ValidationError,
    Worker,
)
from bunqueue_py.postgres import connection
from bunqueue_py.postgres.connection import Address
from tests.postgres.proxy import Proxy
from tests.support.postgres_server import Server, needs_programs
from tests.support.waiting import TIMEOUT, Gate, until

pytestmark = [pytest.mark.slow, pytest.mark.posix, needs_programs]

PASSWORD = "tangerine"


@pytest.fixture(scope="module")
def server():
    server = Server(fsync="off")
    (server.data / "pg_hba.conf").write_text("local all postgres trust\nlocal all all md5\n")
    with server:
        server.sql(f"create role ann login password '{PASSWORD}'")
        yield server


@pytest.fixture
def refused(caplog):
    """`refused(storage, text)`: opening raises soon, and the password is shown nowhere."""
    for logger in (None, "psycopg"):
        caplog.set_level(logging.DEBUG, logger)

    def check(storage, text, kind=StorageError, **options):
        began = time.monotonic()
        with pytest.raises(kind, match=text) as caught:
            QueueManager(storage, **options)
        assert time.monotonic() - began < 25, "opening retried for the timeout of 30 s"
        assert caught.value.__context__ is None
        assert PASSWORD not in "".join(traceback.format_exception(caught.value)) + caplog.text

    return check


def as_ann(place, password=PASSWORD):
    return place.address.replace("postgres@", f"ann:{password}@")


def objects_of(sql, schema):
    """The tables and functions of the schema, each with the transaction that last changed it."""
    return sql(
        "select oid, xmin::text from pg_class where relnamespace = %(s)s::regnamespace union all "
        "select oid, xmin::text from pg_proc where pronamespace = %(s)s::regnamespace order by 1",
        {"s": schema},
    ).fetchall()


def test_a_wrong_address_or_password_raises_a_single_error(server, refused):
    refused(as_ann(server) + "/nowhere", "No such file")
    refused(as_ann(server).replace("/postgres?", "/shop?"), '"shop" does not exist')
    refused(as_ann(server, PASSWORD + "s"), "password authentication failed")
    refused(f"{server.address}&user=ann&password={PASSWORD}s", "password authentication failed")
    refused(as_ann(server) + "&sslmode=maybe", "sslmode")
    for unescaped in (f"{PASSWORD}%", f"a/{PASSWORD}", f"{PASSWORD}/a", f"1/{PASSWORD}"):
        refused(as_ann(server, unescaped), "write @ as %40", ValidationError)


def test_the_options_of_a_connection_hide_the_password_from_error_reports(server):
    options = Address(as_ann(server)).options
    assert options["password"] == PASSWORD
    assert PASSWORD not in repr(options)


def test_the_real_mistake_in_an_address_is_named(server, refused):
    url = pytest.importorskip("sqlalchemy").make_url(as_ann(server))
    for address, text in (
        (as_ann(server) + "&pgbouncer=true", "no option 'pgbouncer': remove it"),
        (as_ann(server) + "&ssl=require", "write sslmode= instead"),
        (f"{server.address}&password=a&{PASSWORD}=b", "does not have the form"),
        (as_ann(server, f"a/b?{PASSWORD}=c"), "write @ as %40"),
        (f'"{as_ann(server)}"', "remove the quotes"),
        (url, "not a URL object.*render_as_string"),
    ):
        refused(address, text, ValidationError)
    with pytest.raises(ValidationError, match="render_as_string"):
        PostgresStorage(url)
    QueueManager(f" {server.address}&schema=spaced\r\n").close()


@pytest.mark.parametrize("how", ["option", "environment", "hosts"])
def test_opening_respects_the_libpq_connect_timeout(server, monkeypatch, how):
    monkeypatch.setattr(connection, "RESOLVE_S", 0.9)
    monkeypatch.setitem(connection._DEFAULTS, "connect_timeout", 2)
    address = server.address
    with Proxy(server) as silent:
        silent.cut()
        if how == "hosts":
            address = f"{silent.address},{server.folder}"
        else:
            address += "&options=-cpost_auth_delay%3D3"
        if how == "option":
            address += "&connect_timeout=60"
        elif how == "environment":
            monkeypatch.setenv("PGCONNECT_TIMEOUT", "60")
        # This error proves that the connection succeeded.
        with pytest.raises(StorageError, match="belongs to something else"):
            QueueManager(PostgresStorage(address, schema="information_schema"))


def test_an_unresponsive_server_raises_an_error(server, refused):
    with Proxy(server) as proxy:
        proxy.cut()
        refused(as_ann(proxy), "timeout|no answer")


def test_a_role_needs_exactly_the_privileges_that_the_error_names(server, refused):
    refused(as_ann(server), "permission denied for database")
    QueueManager(server.address).close()
    server.sql("revoke execute on all functions in schema bunqueue from public")
    for grant in (
        "usage on schema",
        "select on all tables in schema",
        "insert, update, delete on all tables in schema",
        "usage on all sequences in schema",
        "execute on all functions in schema",
    ):
        refused(as_ann(server), "permission denied")
        server.sql(f"grant {grant} bunqueue to ann")
    with QueueManager(as_ann(server)) as manager, Worker("q", lambda job: 7, manager=manager):
        assert manager.push("q", group="g", custom_id="c").result(TIMEOUT) == 7
        assert PASSWORD not in f"{manager!r} {manager.health()} {manager.stats()}"
    with QueueManager(as_ann(server), background=False) as manager:
        manager.run_pending()
        assert manager.health().ok
        assert manager.verify().ok


def test_the_owner_of_an_empty_schema_needs_no_database_privilege(server):
    server.sql("create schema anns authorization ann")
    with QueueManager(PostgresStorage(as_ann(server), schema="anns")) as manager:
        assert manager.push("q").id == manager.pull("q").id


def grant_all_but_ownership(server, schema):
    server.sql(
        f"grant usage on schema {schema} to ann; grant all on all tables in schema {schema} to ann;"
        f"grant usage on all sequences in schema {schema} to ann"
    )


def test_a_role_needs_no_privilege_on_functions_added_by_others(server):
    QueueManager(PostgresStorage(server.address, schema="extended")).close()
    grant_all_but_ownership(server, "extended")
    server.sql(
        "create function extended.purge() returns int language sql as 'select 1';"
        "revoke execute on function extended.purge from public"
    )
    with QueueManager(PostgresStorage(as_ann(server), schema="extended")) as manager:
        assert manager.push("q") == manager.pull("q")


def test_a_role_that_may_read_and_write_all_data_needs_no_grants(server):
    QueueManager(PostgresStorage(server.address, schema="all_data")).close()
    server.sql("grant pg_read_all_data, pg_write_all_data to ann")
    try:
        with QueueManager(PostgresStorage(as_ann(server), schema="all_data")) as manager:
            mail = Queue("mail", manager)
            with Worker(mail, lambda job: "sent"):
                assert mail.add("welcome", group="acme").result(TIMEOUT) == "sent"
    finally:
        server.sql("revoke pg_read_all_data, pg_write_all_data from ann")


def test_a_renamed_schema_uses_its_own_tables_once_its_owner_has_opened_it(server, refused):
    def opened(schema, address=server.address):
        return QueueManager(PostgresStorage(address, schema=schema), background=False)

    with opened("user") as manager:  # a name that needs quotes
        old = manager.push("q")
    server.sql('alter schema "user" rename to archive')
    grant_all_but_ownership(server, "archive")
    refused(PostgresStorage(as_ann(server), schema="archive"), "was renamed.*role that owns it")
    with opened("user") as successor, opened("archive") as archive:
        new = archive.push("q")
        assert (archive.get_jobs("q"), successor.get_jobs("q")) == ([old, new], [])
    before = server.sql("select oid, xmin::text from pg_proc order by 1")
    opened("archive", as_ann(server)).close()
    opened("user").close()
    assert server.sql("select oid, xmin::text from pg_proc order by 1") == before


@pytest.mark.parametrize("is_open", [False, True])
def test_sequences_that_lag_behind_their_tables_are_advanced(server, refused, is_open):
    schema = f"moved_{is_open:d}"
    storage = PostgresStorage(server.address, schema=schema)

    def restart_sequences():
        query = f"select sequencename from pg_sequences where schemaname = '{schema}'"
        server.sql(";".join(f"alter sequence {schema}.{n} restart" for (n,) in server.sql(query)))

    with QueueManager(storage, background=False) as manager:
        manager.push("done", remove_on_complete=True)
        manager.ack(manager.pull("done"))
        first = manager.push("q")
    if not is_open:
        restart_sequences()
        grant_all_but_ownership(server, schema)
        refused(PostgresStorage(as_ann(server), schema=schema), "sequence .* is behind.*owns it")
    with QueueManager(storage, config=ManagerConfig(cleanup_interval=1)) as manager:
        if is_open:
            restart_sequences()
            query = f"select is_called from {schema}.outcome_number_seq"
            until(lambda: time.sleep(0.05) or server.sql(query)[0][0], "clean-up has noticed")
        second = manager.push("q", remove_on_complete=True)
        assert manager.pull_batch("q", 1) == [first]
        assert manager.ack(manager.pull("q"), 7).applied
        assert second.result(0) == 7


@pytest.mark.parametrize("table", ["bunqueue_schema", "leader"])
def test_a_schema_with_truncated_tables_is_refused_with_an_explanation(
    sql, schema, storage, refused, table
):
    QueueManager(storage).close()
    sql(f"truncate {schema}.{table}")
    refused(storage, "not their rows.*drop the schema")


@pytest.mark.parametrize("limit", ["lock_timeout", "statement_timeout"])
def test_a_first_start_waits_for_a_concurrent_one_despite_the_timeouts_of_the_role(server, limit):
    schema = f"short_{limit}"
    storage = PostgresStorage(f"{server.address}&options=-c{limit}%3D1000", schema=schema)
    waited = (
        "select from pg_stat_activity where query = 'rollback' "  # A rollback ends each attempt.
        "and query_start > backend_start + interval '1.1 s'"
    )
    with ThreadPoolExecutor(1) as pool, psycopg.connect(server.address) as other:
        other.execute(f"select pg_advisory_xact_lock(hashtextextended('{schema} migration', 0))")
        opening = pool.submit(QueueManager, storage, background=False)
        until(lambda: opening.done() or server.sql(f"select exists ({waited})")[0][0], "it waits")
        other.rollback()
        opening.result().close()


def test_the_missing_extra_is_named(server):
    program = (
        "import sys; sys.modules['psycopg'] = None\n"
        "import bunqueue_py; bunqueue_py.QueueManager(sys.argv[1])"
    )
    done = subprocess.run(
        [sys.executable, "-c", program, as_ann(server)], capture_output=True, text=True
    )
    assert done.stderr.endswith("pip install 'bunqueue-py[postgres]'\n")
    assert PASSWORD not in done.stderr


@pytest.mark.parametrize("table", ["job", "bunqueue_schema"])
def test_a_foreign_schema_is_not_touched(sql, schema, storage, refused, table):
    sql(f"create schema {schema}; create table {schema}.{table} as select 'cook' title")
    before = objects_of(sql, schema)
    refused(storage, "belongs to something else")
    assert objects_of(sql, schema) == before
    assert sql(f"table {schema}.{table}").fetchall() == [("cook",)]


def test_another_serializer_and_a_newer_schema_are_refused(sql, schema, storage, refused):
    QueueManager(storage).close()
    before = objects_of(sql, schema)
    refused(
        storage,
        "the same one",
        config=ManagerConfig(serializer=PickleSerializer(allow_unsafe=True)),
    )
    sql(f"update {schema}.bunqueue_schema set version = 1000")
    refused(storage, "version 1000.*upgrade bunqueue-py", SchemaVersionError)
    assert objects_of(sql, schema) == before


def test_after_an_upgrade_by_another_process_a_manager_can_only_close(sql, schema, storage):
    gate = Gate()
    with QueueManager(storage) as manager:
        worker = Worker("q", gate, manager=manager, group_concurrency=1).start()
        manager.push("q")
        gate.await_begun()
        sql(f"update {schema}.bunqueue_schema set version = 1000")
        try:
            until(lambda: "upgrade" in str(manager.health().problems), "health says why")
            with pytest.raises(SchemaVersionError):
                manager.push("q")
            worker.close(force=True)
        finally:
            gate.open.set()
    assert sql(f"select state from {schema}.job").fetchall() == [("active",)]


@pytest.mark.parametrize("isolation", ["read committed", "serializable"])
def test_managers_open_an_empty_database_concurrently_and_share_a_limit(server, isolation):
    name = isolation.split()[-1]
    server.sql(f"create database {name}")
    server.sql(f"alter database {name} set default_transaction_isolation = '{isolation}'")
    together = threading.Barrier(4, timeout=TIMEOUT)

    def use(_):
        together.wait()
        with QueueManager(server.address.replace("/postgres?", f"/{name}?")) as manager:
            Queue("q", manager).limits.set_concurrency(5)
            added = [Queue("q", manager).add("n", custom_id=f"c{i}") for i in range(20)]
            together.wait()
            return sum(not job.duplicate for job in added), len(manager.pull_batch("q", 3))

    with ThreadPoolExecutor(4) as pool:
        added, pulled = zip(*pool.map(use, range(4)), strict=True)
    assert (sum(added), sum(pulled)) == (20, 5)
    assert "could not serialize" not in server.log.read_text()


def test_two_processes_open_an_empty_database_at_once(server):
    server.sql("create database empty")
    address = server.address.replace("/postgres?", "/empty?")
    program = """
import sys, bunqueue_py, bunqueue_py.postgres.engine
print(flush=True)
sys.stdin.read()
with bunqueue_py.QueueManager(sys.argv[1]) as manager:
    bunqueue_py.Queue("q", manager).add("n")
"""
    command = [sys.executable, "-c", program, address]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(command, **pipes) as one, subprocess.Popen(command, **pipes) as other:
        for process in (one, other):
            process.stdout.readline()
        for process in (one, other):
            process.stdin.close()
    assert (one.returncode, other.returncode) == (0, 0)
    with QueueManager(address) as manager:
        assert Queue("q", manager).counts().waiting == 2
