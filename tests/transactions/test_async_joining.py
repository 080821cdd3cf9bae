"""`manager.aio.joining`, with each driver: on SQLite through the outbox, and on PostgreSQL."""

import asyncio
import sqlite3
from contextlib import closing

import pytest

from bunqueue_py import (
    FlowNode,
    FlowProducer,
    PostgresStorage,
    Queue,
    QueueManager,
    Tasks,
    ValidationError,
)
from bunqueue_py.testing import Harness
from tests.support.async_databases import KINDS, Database
from tests.support.waiting import TIMEOUT

alchemy = pytest.importorskip("sqlalchemy.ext.asyncio")
pytestmark = pytest.mark.slow


class RollBack(Exception):
    pass


@pytest.fixture(params=KINDS)
def database(request, tmp_path):
    if request.param.startswith("aiosqlite"):
        return Database(request.param, tmp_path / "shop.db")
    return Database(request.param, request.getfixturevalue("address"))


@pytest.fixture
def storage(request, database, path):
    if database.driver == "aiosqlite":
        return path
    return PostgresStorage(database.location, schema=request.getfixturevalue("schema"))


@pytest.fixture
def manager(storage):
    with QueueManager(storage, share=True) as opened:
        yield opened


def enqueued(manager):
    manager.flush()
    return sorted(job.name for job in Queue("q", manager).get_jobs())


def test_jobs_are_enqueued_if_and_only_if_the_transaction_commits(database, manager, queue):
    @Tasks(manager, queue="q").task
    def task(): ...

    async def add(*, commit):
        async with database.joined(manager):
            await task.aio.delay()
            await queue.aio.add("one")
            await queue.aio.add_bulk([("bulk", 1), ("bulk", 2)])
            await manager.aio.push("q", name="push")
            assert manager.counts("q").total == 0
            if not commit:
                raise RollBack

    with pytest.raises(RollBack):
        asyncio.run(add(commit=False))
    assert enqueued(manager) == []
    asyncio.run(add(commit=True))
    assert enqueued(manager) == ["bulk", "bulk", "one", "push", "task"]


def test_a_savepoint_discards_only_its_own_jobs(database, manager, queue):
    async def main():
        async with database.joined(manager) as connection:
            with pytest.raises(RollBack):
                async with database.savepoint(connection):
                    await queue.aio.add("discarded")
                    raise RollBack
            with pytest.raises(ValidationError):
                await queue.aio.add("invalid", attempts=0)
            await queue.aio.add("kept")

    asyncio.run(main())
    assert enqueued(manager) == ["kept"]


def test_synchronous_code_that_sqlalchemy_calls_joins(database, manager, queue):
    if database.kind == "plain":
        pytest.skip("needs SQLAlchemy")

    def add(_, name):
        queue.add(name)
        queue.add_bulk([(name, 1)])
        FlowProducer(manager).add(FlowNode(queue.name, name))

    async def main():
        with pytest.raises(RollBack):
            async with database.joined(manager) as connection:
                await connection.run_sync(add, "discarded")
                raise RollBack
        async with database.joined(manager) as connection:
            await connection.run_sync(add, "kept")

    asyncio.run(main())
    assert enqueued(manager) == ["kept"] * 3


def test_a_listener_that_an_add_has_triggered_cannot_add(database, manager, queue):
    if database.kind != "session":
        pytest.skip("needs a session")
    event = pytest.importorskip("sqlalchemy.event")
    refusals = []

    def add(*_):
        with pytest.raises(ValidationError, match="during another add") as refusal:
            queue.add("inner")
        refusals.append(refusal)

    async def main():
        async with database.connect() as session, manager.aio.joining(session), session.begin():
            event.listen(session.sync_session, "after_begin", add)
            await asyncio.wait_for(queue.aio.add("outer"), TIMEOUT)

    asyncio.run(main())
    assert (len(refusals), enqueued(manager)) == (1, ["outer"])


def test_a_synchronous_add_is_refused_and_names_the_async_call(database, manager, queue):
    async def main():
        async with database.joined(manager) as connection:
            for add in (
                lambda: queue.add("n"),
                lambda: queue.add_bulk([("n", 1)]),
                lambda: FlowProducer(manager).add(FlowNode("q", "n")),
            ):
                with pytest.raises(ValidationError, match=r"await .*\.aio\."):
                    add()
                with pytest.raises(ValidationError, match=r"await .*\.aio\."):
                    await asyncio.to_thread(add)
            with pytest.raises(ValidationError, match="before the commit"):
                await anext(Tasks(manager).task(enqueued).amap([1]))
            with pytest.raises(ValidationError, match=r"aio\.joining"):
                manager.joining(connection).__enter__()
        queue.add("afterwards")

    asyncio.run(main())
    assert enqueued(manager) == ["afterwards"]


def test_concurrent_adds_take_turns_and_the_block_waits_for_them(database, manager, queue):
    async def main():
        async with database.joined(manager):
            await asyncio.gather(*(queue.aio.add("n") for _ in range(10)))
            adds = [asyncio.ensure_future(queue.aio.add("n")) for _ in range(10)]
        assert all(add.done() for add in adds)

    asyncio.run(main())
    assert enqueued(manager) == ["n"] * 20


def test_a_cancelled_add_never_writes_after_the_rollback(database, manager, queue):
    async def main(steps):
        async with database.joined(manager):
            add = asyncio.ensure_future(queue.aio.add_bulk([("n", 1), ("n", 2)]))
            await asyncio.sleep(steps / 2_000)
            add.cancel()
            await asyncio.wait([add])
            raise RollBack

    for steps in range(6):
        with pytest.raises(RollBack):
            asyncio.run(asyncio.wait_for(main(steps), TIMEOUT))
    assert enqueued(manager) == []


def test_a_connection_outside_a_transaction_is_refused(database, manager):
    async def main():
        async with database.connect(autocommit=True) as connection:
            with pytest.raises(ValidationError, match="no transaction"):
                await manager.aio.joining(connection).__aenter__()
        with (
            closing(sqlite3.connect(":memory:")) as synchronous,
            pytest.raises(ValidationError, match=r"use manager\.joining"),
        ):
            await manager.aio.joining(synchronous).__aenter__()

    asyncio.run(main())


def test_the_harness_runs_a_job_after_the_commit(database):
    with Harness(None if database.driver == "aiosqlite" else database.location) as h:
        h.worker("q", lambda job: "done")

        async def main():
            async with database.joined(h.manager):
                job = await h.queue("q").aio.add("n")
                assert h.run_until_idle().runs == 0
            return job

        job = asyncio.run(main())
        h.run_until_idle()
        assert job.result() == "done"


def test_joining_may_come_before_the_transaction_block(database, manager, queue):
    async def main():
        async with database.connect() as connection:
            async with manager.aio.joining(connection), database.begin(connection):
                await queue.aio.add("committed")
            with pytest.raises(RollBack):
                async with manager.aio.joining(connection), database.begin(connection):
                    async with database.savepoint(connection):
                        await queue.aio.add("rolled back")
                    raise RollBack

    if (database.driver, database.kind) == ("asyncpg", "plain"):
        with pytest.raises(ValidationError, match="begin one first"):
            asyncio.run(main())
    else:
        asyncio.run(main())
        assert enqueued(manager) == ["committed"]


def test_an_aiosqlite_connection_may_be_bound_to_its_thread(tmp_path):
    aiosqlite, shop = pytest.importorskip("aiosqlite"), tmp_path / "shop.db"

    async def main(manager):
        engine = alchemy.create_async_engine(
            f"sqlite+aiosqlite:///{shop}", async_creator=lambda: aiosqlite.connect(shop)
        )
        try:
            async with engine.begin() as connection, manager.aio.joining(connection):
                await manager.aio.push("q", name="n")
        finally:
            await engine.dispose()

    with QueueManager() as manager:
        asyncio.run(main(manager))
        assert enqueued(manager) == ["n"]
