"""Joined adds and `steps.transaction` with the pools, events and errors of each library."""

import asyncio
import subprocess
import sys
from contextlib import closing, suppress

import psycopg
import pytest

from bunqueue_py import QueueManager, Worker, steps
from tests.support.async_databases import Database
from tests.support.waiting import TIMEOUT

sa = pytest.importorskip("sqlalchemy")
orm = pytest.importorskip("sqlalchemy.orm")
alchemy = pytest.importorskip("sqlalchemy.ext.asyncio")

pytestmark = pytest.mark.slow

PID = sa.text("select pg_backend_pid()")
DRIVERS = ["psycopg", "asyncpg"]


@pytest.fixture
def manager(storage):
    with QueueManager(storage) as manager:
        yield manager


@pytest.fixture
def engine(address):
    engine = sa.create_engine("postgresql+psycopg://", creator=lambda: psycopg.connect(address))
    yield engine
    engine.dispose()


def finished_job(manager, handler, attempts):
    job = manager.push("q", attempts=attempts, backoff=0)
    with Worker("q", handler, manager=manager), suppress(Exception):
        job.result(TIMEOUT)
    return job.refresh()


def mails(manager):
    return sorted(job.data for job in manager.get_jobs("mail"))


# -- a pool whose idle connections the server has closed -----------------------------------------


def terminate(sql, pids):
    for pid in pids:
        sql(f"select pg_terminate_backend({pid}, 10000)")


@pytest.mark.parametrize("use", ["joining", "step"])
def test_a_stale_pool_fails_only_one_attempt(manager, engine, sql, use):
    def handler(job):
        with orm.Session(engine) as db:
            if use == "step":
                steps.transaction("mail", db, lambda db: manager.push("mail", job.attempt).id)
                return
            with db.begin(), manager.joining(db):
                manager.push("mail", job.attempt)

    with engine.connect() as one, engine.connect() as other:
        pids = [one.scalar(PID), other.scalar(PID)]
    terminate(sql, pids)
    assert (finished_job(manager, handler, 2).state, mails(manager)) == ("completed", [2])


@pytest.mark.parametrize("driver", DRIVERS)
@pytest.mark.parametrize("use", ["joining", "step"])
def test_a_stale_asynchronous_pool_fails_only_one_attempt(manager, address, sql, driver, use):
    connect = Database(f"{driver} plain", address)._connect_driver
    engine = alchemy.create_async_engine(f"postgresql+{driver}://", async_creator=connect)

    async def add(db, attempt):
        await manager.aio.push("mail", attempt)

    async def handler(job):
        async with alchemy.AsyncSession(engine) as db:
            if use == "step":
                await steps.aio.transaction("mail", db, add, job.attempt)
                return
            async with manager.aio.joining(db), db.begin():
                await add(db, job.attempt)

    async def main():
        async with engine.connect() as one, engine.connect() as other:
            pids = [await one.scalar(PID), await other.scalar(PID)]
        await asyncio.to_thread(terminate, sql, pids)
        try:
            async with Worker("q", handler, manager=manager):
                await asyncio.wait_for(manager.push("q", attempts=2, backoff=0), TIMEOUT)
        finally:
            await engine.dispose()

    asyncio.run(main())
    assert mails(manager) == [2]


def test_a_stale_pool_heals_if_joining_comes_before_the_transaction(manager, engine, sql):
    with engine.connect() as connection:
        pid = connection.scalar(PID)
    terminate(sql, [pid])
    with orm.Session(engine) as db, pytest.raises(sa.exc.OperationalError), manager.joining(db):
        pass
    with orm.Session(engine) as db, manager.joining(db):
        assert db.scalar(PID) != pid


# -- jobs that a flush adds ----------------------------------------------------------------------


@pytest.fixture
def invoice(manager, schema, sql):
    """A mapped class whose inserts add a job, and whose negative ids break a constraint."""
    sql(f"create table {schema}.invoice (id int primary key check (id > 0))")

    class Invoice(orm.declarative_base()):
        __tablename__ = "invoice"
        __table_args__ = ({"schema": schema},)
        id = sa.Column(sa.Integer, primary_key=True)

    sa.event.listen(Invoice, "before_insert", lambda _, __, row: manager.push("mail", row.id))
    return Invoice


def bill(session, invoice, attempt):
    """Leaves two flushes to the step. The second flush fails in the first attempt."""

    def add_another(*_):
        session.add(invoice(id=-1 if attempt == 1 else 10))

    sa.event.listen(session, "after_flush_postexec", add_another, once=True)
    session.add(invoice(id=attempt))


def test_jobs_that_the_last_flushes_add_join_the_step(manager, engine, invoice):
    def handler(job):
        with orm.Session(engine) as db:
            steps.transaction("bill", db, bill, invoice, job.attempt)

    assert (finished_job(manager, handler, 2).state, mails(manager)) == ("completed", [2, 10])


@pytest.mark.parametrize("driver", DRIVERS)
def test_jobs_that_the_last_flushes_add_join_an_async_step(manager, address, invoice, driver):
    async def handler(job):
        async with Database(f"{driver} session", address).connect() as db:
            await steps.aio.transaction(
                "bill", db, lambda db: bill(db.sync_session, invoice, job.attempt)
            )

    assert (finished_job(manager, handler, 2).state, mails(manager)) == ("completed", [2, 10])


# -- an error that the step's function catches ---------------------------------------------------


@pytest.mark.parametrize("kind", ["psycopg", "session", "flush"])
def test_a_caught_error_is_reported_with_its_remedy(manager, address, engine, invoice, kind):
    def fail(db):
        with suppress(psycopg.Error, sa.exc.DBAPIError):
            if kind == "flush":
                db.add(invoice(id=-1))
                db.flush()
            db.execute("select 1 / 0" if kind == "psycopg" else sa.text("select 1 / 0"))

    def handler(job):
        with closing(psycopg.connect(address) if kind == "psycopg" else orm.Session(engine)) as db:
            steps.transaction("fail", db, fail)

    error = finished_job(manager, handler, 1).error
    assert "savepoint" in error
    assert kind == "flush" or "division by zero" in error


@pytest.mark.parametrize(("driver", "kind"), [("psycopg", "plain"), ("asyncpg", "session")])
def test_a_caught_error_of_an_async_step_is_reported_with_its_remedy(
    manager, address, driver, kind
):
    async def fail(db):
        with suppress(Exception):
            await db.execute("select 1 / 0" if kind == "plain" else sa.text("select 1 / 0"))

    async def handler(job):
        async with Database(f"{driver} {kind}", address).connect() as db:
            await steps.aio.transaction("fail", db, fail)

    assert "savepoint" in finished_job(manager, handler, 1).error


DJANGO = """
import sys, psycopg
from contextlib import suppress
from django.conf import settings
from django.db import DataError, connection, transaction
from bunqueue_py import PostgresStorage, QueueManager, Worker, as_completed, steps

options = psycopg.conninfo.conninfo_to_dict(sys.argv[1])
database = {"ENGINE": "django.db.backends.postgresql", "NAME": options.pop("dbname")}
settings.configure(DATABASES={"default": {**database, "OPTIONS": options}})

def fail(db):
    with suppress(DataError), transaction.atomic(savepoint=False):  # as in Model.save
        db.cursor().execute("select 1 / 0")

def handler(job):
    if job.name == "caught":
        steps.transaction("fail", connection, fail)
    if job.attempt == 1:
        connection.ensure_connection()
        with psycopg.connect(sys.argv[1]) as admin:
            pid = connection.connection.info.backend_pid
            admin.execute(f"select pg_terminate_backend({pid}, 10000)")
    steps.transaction("nothing", connection, lambda db: None)

with QueueManager(PostgresStorage(sys.argv[1], schema=sys.argv[2])) as manager:
    caught, stale = [manager.push("q", name=name, backoff=0) for name in ("caught", "stale")]
    with Worker("q", handler, manager=manager):
        list(as_completed([caught, stale], 60))
    print(caught.refresh().error)
    print(stale.refresh().state, stale.attempts_made)
"""


def test_django_with_a_caught_error_and_with_a_stale_connection(address, schema):
    said = subprocess.check_output([sys.executable, "-c", DJANGO, address, schema], text=True)
    caught, stale = said.splitlines()
    assert "division by zero" in caught
    assert "savepoint" in caught
    assert stale == "completed 1"
