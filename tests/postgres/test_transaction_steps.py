"""`steps.transaction`: a step that commits with the application's rows."""

import asyncio
import os
import sqlite3
import subprocess
import sys
from contextlib import ExitStack, closing, contextmanager, suppress

import psycopg
import pytest

from bunqueue_py import (
    PostgresStorage,
    QueueManager,
    StepFailedError,
    Tasks,
    UnrecoverableError,
    Worker,
    steps,
)
from bunqueue_py.testing import Harness
from tests.support.waiting import TIMEOUT, until

pytestmark = pytest.mark.slow


class Shop:
    """A shelf with ten items, beside the queues."""

    def __init__(self, address, schema, sql):
        self.address, self.schema, self._sql = address, schema, sql
        self.take_one = f"update {schema}.shelf set items = items - 1"
        sql(f"create table {schema}.shelf as select 10 items")

    @property
    def items(self):
        return self._sql(f"select items from {self.schema}.shelf").fetchone()[0]

    def take(self, db, result=None):
        if hasattr(db, "begin_nested"):
            db.execute(sys.modules["sqlalchemy"].text(self.take_one))
        else:
            db.execute(self.take_one)
        return result

    @contextmanager
    def connect(self, kind="psycopg"):
        if kind in ("psycopg", "autocommit"):
            with closing(psycopg.connect(self.address, autocommit=kind == "autocommit")) as db:
                yield db
            return
        orm = pytest.importorskip("sqlalchemy.orm")
        engine = sys.modules["sqlalchemy"].create_engine(
            "postgresql+psycopg://", creator=lambda: psycopg.connect(self.address)
        )
        with ExitStack() as stack:
            stack.callback(engine.dispose)
            if kind == "scoped":
                session = orm.scoped_session(orm.sessionmaker(engine))
                stack.callback(session.remove)
                yield session
            else:
                yield stack.enter_context(
                    orm.Session(engine) if kind == "session" else engine.connect()
                )


@pytest.fixture
def h(storage):
    with Harness(storage) as harness:
        yield harness


@pytest.fixture
def shop(h, address, schema, sql):
    return Shop(address, schema, sql)


def run(h, handler, **options):
    job = h.queue("q").add("sell", backoff=0, **options)
    h.worker("q", handler)
    h.drain(raise_errors=False)
    return job.refresh()


@pytest.mark.parametrize("kind", ["psycopg", "autocommit", "session", "scoped", "connection"])
def test_rows_jobs_and_the_step_commit_together_and_once(h, shop, kind):
    def sell(db, attempt):
        h.queue("mail").add("receipt", attempt)
        shop.take(db)
        assert (shop.items, h.queue("mail").counts().total) == (10, 0)
        if attempt == 1:
            raise ConnectionError
        return ("sold", attempt)

    def handler(job):
        with shop.connect(kind) as db:
            sold = steps.transaction("sell", db, sell, attempt=job.attempt)
            steps.transaction("again", db, shop.take)
            steps.sleep("settle", 60)
            return sold

    assert run(h, handler).result() == ("sold", 2)
    assert (shop.items, [job.data for job in h.queue("mail").get_jobs()]) == (8, [2])


@pytest.mark.parametrize("driver", ["psycopg", "asyncpg"])
@pytest.mark.parametrize("kind", ["plain", "session", "connection"])
def test_asynchronous_connections(storage, address, schema, sql, driver, kind):
    from tests.support.async_databases import Database

    async def sell(db, attempt):
        text = sys.modules["sqlalchemy"].text
        await db.execute(shop.take_one if kind == "plain" else text(shop.take_one))
        await manager.aio.push("mail", attempt)
        if attempt == 1:
            raise ConnectionError
        return attempt

    async def handler(job):
        async with Database(f"{driver} {kind}", address).connect() as db:
            sold = await steps.aio.transaction("sell", db, sell, job.attempt)
            await steps.aio.transaction("nothing", db, lambda db: None)
            await steps.aio.sleep("settle", 0.01)
            return sold

    with QueueManager(storage) as manager, Worker("q", handler, manager=manager):
        shop = Shop(address, schema, sql)
        assert manager.push("q", backoff=0).result(TIMEOUT) == 2
        assert (shop.items, [job.data for job in manager.get_jobs("mail")]) == (9, [2])


def test_a_permanent_failure_is_stored_after_the_rollback(h, shop):
    def sell(db):
        shop.take(db)
        raise UnrecoverableError("sold out")

    def handler(job):
        with shop.connect() as db, pytest.raises(StepFailedError, match="sold out"):
            steps.transaction("sell", db, sell)

    job = run(h, handler)
    assert (job.state, job.steps()[0].status, shop.items) == ("completed", "failed", 10)


def test_the_rollback_exception_of_psycopg_is_not_taken_for_a_commit(h, shop):
    def sell(db):
        shop.take(db)
        raise psycopg.Rollback

    def handler(job):
        with shop.connect() as db:
            steps.transaction("sell", db, sell)

    job = run(h, handler, attempts=1)
    assert (job.state, job.steps(), shop.items) == ("failed", [], 10)


def test_a_run_that_has_lost_its_lock_cannot_commit(h, shop):
    def sell(db, job):
        shop.take(db)
        # Neither call would return if the transaction had locked the job's row already.
        assert job.extend_lock(60)
        if job.attempt == 1:
            h.expire_lock(job)
        return job.attempt

    def handler(job):
        with shop.connect() as db:
            return steps.transaction("sell", db, sell, job)

    assert (run(h, handler).result(), shop.items) == (2, 9)


@pytest.mark.parametrize("commits", [True, False])
def test_the_stored_step_decides_if_the_commit_raises(h, shop, commits):
    class Unreliable(psycopg.Connection):
        @contextmanager
        def transaction(self):
            with super().transaction(force_rollback=not commits):
                yield
            raise psycopg.OperationalError("the reply was lost")

    def handler(job):
        with closing(Unreliable.connect(shop.address)) as db:
            return steps.transaction("sell", db, shop.take, "sold")

    job = run(h, handler, attempts=1)
    assert (job.return_value, shop.items) == (("sold", 9) if commits else (None, 10))
    assert commits or "the reply was lost" in job.error


def test_a_commit_that_is_still_under_way_is_waited_for(storage, address, schema, sql):
    """The connection breaks while the server runs a deferred trigger."""

    def handler(job):
        with closing(psycopg.connect(address)) as db:
            commit = db.wait

            def give_up_on_the_commit(generator, *arguments, **options):
                if generator.__name__ != "_exit_gen":
                    return commit(generator, *arguments, **options)
                db.pgconn.send_query(b"commit")
                db.pgconn.flush()
                raise psycopg.OperationalError("the connection was lost")

            db.wait = give_up_on_the_commit
            return steps.transaction("sell", db, shop.take, "sold")

    with QueueManager(storage) as manager, Worker("q", handler, manager=manager):
        shop = Shop(address, schema, sql)
        sql(
            f"create function {schema}.slow() returns trigger language plpgsql as "
            "'begin perform pg_sleep(0.5); return null; end';"
            f"create constraint trigger slow after update on {schema}.shelf initially deferred "
            f"for each row execute function {schema}.slow()"
        )
        assert (manager.push("q", attempts=1).result(TIMEOUT), shop.items) == ("sold", 9)


def nested(shop, db):
    with suppress(UnrecoverableError):
        steps.run("inner", int)


MISUSE = {
    "inside the transaction of step": nested,
    "tried to commit or roll back": lambda shop, db: [
        db.execute("rollback"),
        db.execute("begin"),
    ].clear(),
    "or roll back its": lambda shop, db: db.execute("rollback"),
    "leave the commit": lambda shop, db: db.execute("commit"),
    "cannot be stored": lambda shop, db: object(),
    "max_data_bytes": lambda shop, db: "x" * 6_000_000,
}


@pytest.mark.parametrize("text", MISUSE)
def test_misuse_in_the_function_commits_nothing(h, shop, text):
    def handler(job):
        steps.run("large", str.__mul__, "x", 6_000_000 * (text == "max_data_bytes"))
        with shop.connect() as db, suppress(Exception):
            steps.transaction("sell", db, lambda db: (shop.take(db), MISUSE[text](shop, db))[1])

    job = run(h, handler)
    assert (job.state, job.attempts_made, len(job.steps()), shop.items) == ("failed", 1, 1, 10)
    assert text in job.error


@pytest.mark.parametrize("kind", ["session", "connection"])
def test_a_commit_in_the_function_commits_nothing(h, shop, kind):
    def sell(db):
        shop.take(db)
        db.commit()
        # If the commit took effect, each retry after this error would take another item.
        raise ConnectionError

    def handler(job):
        with shop.connect(kind) as db:
            steps.transaction("sell", db, sell)

    job = run(h, handler)
    assert (job.state, job.attempts_made, shop.items) == ("failed", 1, 10)
    assert "leave the commit to the step" in job.error


def test_a_session_that_cannot_connect_is_retried(h, shop):
    orm = pytest.importorskip("sqlalchemy.orm")

    def handler(job):
        def connect():
            if job.attempt == 1:
                raise psycopg.OperationalError("the database system is starting up")
            return psycopg.connect(shop.address)

        sqlalchemy = sys.modules["sqlalchemy"]
        options = {"creator": connect, "poolclass": sqlalchemy.NullPool}
        with orm.Session(sqlalchemy.create_engine("postgresql+psycopg://", **options)) as db:
            return steps.transaction("sell", db, shop.take, job.attempt)

    assert (run(h, handler).result(), shop.items) == (2, 9)


def test_a_job_for_another_storage_is_refused(h, shop):
    def handler(job):
        with shop.connect() as db:
            steps.transaction("sell", db, lambda db: other.push("mail", shop.take(db)))

    with QueueManager() as other:
        assert "in the next step" in run(h, handler).error
        assert (other.get_jobs("mail"), shop.items) == ([], 10)


@pytest.mark.parametrize(
    "text", ["already in a transaction", "different database", "sqlite3", "steps.aio.transaction"]
)
def test_an_unsuitable_connection_is_refused_before_the_function(h, shop, text):
    def handler(job):
        with ExitStack() as stack:
            db = stack.enter_context(shop.connect())
            if text == "already in a transaction":
                db.execute("select 1")
            elif text == "different database":
                db = stack.enter_context(psycopg.connect(shop.address, dbname="template1"))
            elif text == "sqlite3":
                db = stack.enter_context(closing(sqlite3.connect(":memory:")))
            else:
                asyncio.run(steps.aio.transaction("sell", db, pytest.fail))
            steps.transaction("sell", db, pytest.fail)

    job = run(h, handler)
    assert (job.state, job.attempts_made, job.steps()) == ("failed", 1, [])
    assert text in job.error


def test_two_steps_cannot_share_a_connection_at_the_same_time(h, shop):
    async def handler(job):
        async with await psycopg.AsyncConnection.connect(shop.address) as db:
            names = "one", "other"
            await asyncio.gather(*(steps.aio.transaction(n, db, lambda db: None) for n in names))

    assert "already in a transaction" in run(h, handler).error


@pytest.mark.parametrize("storage", [None])
def test_another_storage_is_refused(h, address):
    def handler(job):
        with psycopg.connect(address) as db:
            steps.transaction("sell", db, pytest.fail)

    assert "idempotency key" in run(h, handler).error


def sell_in_process(job):
    address, schema = job.data
    mail = Tasks(PostgresStorage(address, schema=schema), queue="mail")

    def sell(db):
        db.execute(f"update {schema}.shelf set items = items - 1")
        mail.manager.push("mail", job.attempt)
        if job.attempt == 1:
            os._exit(1)

    with psycopg.connect(address) as db:
        steps.transaction("sell", db, sell)
    if job.attempt == 2:
        os._exit(1)


def test_a_process_may_die_before_and_after_the_commit(storage, address, schema, sql):
    with (
        QueueManager(storage) as manager,
        Worker("q", sell_in_process, manager=manager, executor="process"),
    ):
        shop = Shop(address, schema, sql)
        job = manager.push("q", [address, schema], backoff=0)
        until(lambda: job.refresh().finished_at, "the job has ended")
        assert (job.state, job.attempts_made, shop.items) == ("completed", 2, 9)
        assert [mail.data for mail in manager.get_jobs("mail")] == [2]


DJANGO = """
import sys, psycopg
from django.conf import settings
from django.db import connection, transaction
from bunqueue_py import PostgresStorage, QueueManager, Worker, as_completed, steps

options = psycopg.conninfo.conninfo_to_dict(sys.argv[1])
database = {"ENGINE": "django.db.backends.postgresql", "NAME": options.pop("dbname")}
settings.configure(DATABASES={"default": {**database, "OPTIONS": options}})

def sell(db, name):
    manager.push("mail", name)
    transaction.on_commit(lambda: print("committed", name))
    transaction.set_rollback(name == "marked")

def handler(job):
    steps.transaction("sell", connection, sell, job.name)

with QueueManager(PostgresStorage(sys.argv[1], schema=sys.argv[2])) as manager:
    jobs = [manager.push("q", name=name) for name in ("marked", "plain")]
    with Worker("q", handler, manager=manager):
        list(as_completed(jobs, 60))
    print(*(job.refresh().state for job in jobs), [job.data for job in manager.get_jobs("mail")])
"""


def test_a_django_connection(address, schema):
    said = subprocess.check_output([sys.executable, "-c", DJANGO, address, schema], text=True)
    assert said.splitlines() == ["committed plain", "failed completed ['plain']"]
