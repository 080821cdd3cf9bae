"""Jobs that are added inside a transaction of the application."""

import asyncio
import logging
import os
import re
import sqlite3
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, nullcontext, suppress
from contextvars import copy_context
from datetime import timedelta

import pytest

from bunqueue_py import (
    Deduplication,
    FlowNode,
    FlowProducer,
    JobSpec,
    JobStateError,
    ManagerClosedError,
    Queue,
    QueueManager,
    Repeat,
    SerializationError,
    StorageError,
    Tasks,
    ValidationError,
    WaitTimeoutError,
    Worker,
    result_of,
)
from bunqueue_py.testing import Harness
from tests.support import ROOT
from tests.support.checks import check


class Undo(Exception):
    pass


@pytest.fixture
def open_manager(tmp_path, clock):
    return lambda name="jobs.db": QueueManager(
        name and tmp_path / name, clock=clock, background=False
    )


@pytest.fixture(params=[None, "jobs.db"])
def manager(request, open_manager):
    with open_manager(request.param) as opened:
        yield opened
        check(opened)


@pytest.fixture
def shop(tmp_path):
    with closing(sqlite3.connect(tmp_path / "shop.db", timeout=30)) as connection:
        connection.execute("PRAGMA synchronous = OFF")
        connection.execute("CREATE TABLE orders (id)")
        yield connection


def arrived(manager):
    manager.run_pending()
    return [job.data for job in manager.pull_batch("q", 100)]


def rows(shop):
    return shop.execute("SELECT count(*) FROM bunqueue_outbox").fetchone()[0]


@pytest.mark.parametrize("journal", ["delete", "wal"])
def test_a_commit_adds_the_job_and_its_outbox_row_is_deleted(manager, shop, journal, clock):
    shop.execute(f"PRAGMA journal_mode = {journal}").fetchall()
    with shop:
        shop.execute("INSERT INTO orders VALUES (17)")
        with manager.joining(shop):
            job = Queue("q", manager).add("confirm", 17)
        job_id = job.id
        assert (job.name, job.data, job.duplicate) == ("confirm", 17, False)
        assert arrived(manager) == []
    assert arrived(manager) == [17]
    assert manager.get_state(job_id) == "active"
    clock.advance(seconds=1)
    manager.run_pending()
    assert rows(shop) == 0


def test_a_rollback_discards_jobs_including_a_rollback_to_a_savepoint(manager, shop):
    with suppress(Undo), shop, manager.joining(shop):
        lost = manager.push("q", 1)
        raise Undo
    with shop, manager.joining(shop):
        manager.push("q", 2)
        shop.execute("SAVEPOINT inner")
        manager.push("q", 3)
        shop.execute("ROLLBACK TO inner")
        manager.push("q", 4)
    assert arrived(manager) == [2, 4]
    with pytest.raises(JobStateError, match="rolled back"):
        lost.refresh()


@pytest.mark.parametrize("other", ["users", "temp"])
def test_the_row_goes_into_the_main_database(manager, shop, tmp_path, other):
    shop.execute("ATTACH ? AS users", [str(tmp_path / "users.db")])
    shop.execute(f"CREATE TABLE {other}.bunqueue_outbox (number, id, target, body)")
    with shop, manager.joining(shop):
        manager.push("q", 1)
    assert arrived(manager) == [1]
    assert shop.execute(f"SELECT * FROM {other}.bunqueue_outbox").fetchall() == []


def wait_briefly(manager, job_id):
    with pytest.raises(WaitTimeoutError):
        manager.wait_for(job_id, timeout=0)
    return True


LOOKUPS = {
    "get_job": lambda manager, job_id: manager.get_job(job_id).data == 1,
    "get_state": lambda manager, job_id: manager.get_state(job_id) == "delayed",
    "wait_for": wait_briefly,
    "change_delay": lambda manager, job_id: manager.change_delay(job_id, 5),
    "remove": lambda manager, job_id: manager.remove(job_id) or not arrived(manager),
    "get_flow": lambda manager, job_id: FlowProducer(manager).get(job_id).job.id == job_id,
    "custom_id": lambda manager, _: manager.get_job(queue="q", custom_id="c").data == 2,
    "depends_on": lambda manager, job_id: manager.push_batch(
        "q", [JobSpec("later", depends_on=[job_id])]
    ),
}


@pytest.mark.parametrize("lookup", LOOKUPS)
def test_an_id_is_known_right_after_the_commit(manager, shop, lookup):
    with shop, manager.joining(shop):
        job_id = manager.push("q", 1, delay=60).id
        manager.push("q", 2, delay=60, custom_id="c")
        assert manager.get_job(job_id) is None
    assert LOOKUPS[lookup](manager, job_id)


def test_an_id_is_known_right_after_the_commit_in_a_shared_file(shop, tmp_path):
    async def wait(job_id):
        with pytest.raises(WaitTimeoutError):
            await joined.aio.wait_for(job_id, timeout=0.001)
        return True

    with (
        QueueManager(tmp_path / "jobs.db", share=True),
        QueueManager(tmp_path / "jobs.db", share="join") as joined,
    ):
        for lookup in (LOOKUPS["get_job"], wait_briefly, lambda _, i: asyncio.run(wait(i))):
            with shop, joined.joining(shop):
                job_id = joined.push("q", 1, delay=60).id
            assert lookup(joined, job_id)


def test_a_lookup_does_not_fail_while_its_own_transaction_locks_the_database(
    manager, shop, monkeypatch
):
    monkeypatch.setattr("bunqueue_py.transactions.relay._BUSY_TIMEOUT_S", 0)
    shop.execute("BEGIN EXCLUSIVE")
    with shop, manager.joining(shop):
        job_id = manager.push("q").id
        assert manager.get_job(job_id) is None
    assert manager.get_state(job_id) == "waiting"


def test_job_options_work_the_same_inside_a_transaction(manager, shop):
    facts = "state priority run_at tags group custom_id max_attempts data".split()
    for n, options in enumerate(
        [
            {"priority": 3, "attempts": 7, "backoff": 2, "timeout": 9, "ttl": 99, "durable": True},
            {"delay": 60, "tags": ["a"], "group": "g", "group_limit": 5, "custom_id": "c"},
            {"run_at": manager.now + timedelta(hours=1), "remove_on_complete": True},
            {"repeat": Repeat(every=10), "lifo": True},
            {"deduplication": Deduplication("k", ttl=5)},
        ]
    ):
        outside = manager.push(f"outside{n}", b"\0", **options)
        expected = [getattr(outside, fact) for fact in facts]
        with shop, manager.joining(shop):
            inside = manager.push(f"inside{n}", b"\0", **options)
            assert [getattr(inside, fact) for fact in facts] == expected
        inside.refresh()
        assert [getattr(inside, fact) for fact in facts] == expected


def test_calls_that_need_the_queue_are_unavailable_before_the_commit(manager, shop):
    first = manager.push("q", 1, custom_id="c")
    with shop, manager.joining(shop):
        second = manager.push("q", 2, custom_id="c")
        third = manager.push("q", 3, depends_on=[second])
        for ask in (
            lambda: second.id,
            lambda: second.duplicate,
            third.result,
            third.remove,
            lambda: manager.wait_for(third),
        ):
            with pytest.raises(JobStateError, match="only after the commit"):
                ask()
    assert (second.id, second.duplicate) == (first.id, True)
    assert third.refresh().depends_on == (first.id,)
    manager.ack(manager.pull("q"), "done")
    assert second.result() == "done"
    assert arrived(manager) == [3]


def test_result_of_a_unique_job_names_its_remedy_before_the_commit(manager, shop):
    with shop, manager.joining(shop):
        job = manager.push("q", deduplication=Deduplication("key"))
        with pytest.raises(JobStateError, match=r"depends_on=\[job\]"):
            result_of(job)
        later = manager.push("q", depends_on=[job])
    assert later.refresh().depends_on == (job.id,)


def test_a_job_can_be_depended_on_right_after_the_commit(manager, shop):
    with shop, manager.joining(shop):
        first = manager.push("q", 1)
    assert manager.push("q", 2, depends_on=[first]).state == "waiting-children"


def test_a_queue_is_not_empty_while_a_committed_job_is_in_the_outbox(manager, shop):
    with shop, manager.joining(shop):
        manager.push("q")
    with pytest.raises(WaitTimeoutError):
        Queue("q", manager).wait_until_empty(timeout=0)


def test_jobs_of_a_batch_depend_on_each_other(manager, shop):
    early = JobSpec("early", 1)
    with shop, manager.joining(shop):
        late, _ = Queue("q", manager).add_bulk([JobSpec("late", 2, depends_on=[early]), early])
    assert late.refresh().state == "waiting-children"
    manager.ack(manager.pull("q"))
    assert arrived(manager) == [2]


@pytest.mark.parametrize("width", [2, pytest.param(300, marks=pytest.mark.slow)])
def test_a_flow_added_in_a_transaction_arrives_complete(manager, shop, width):
    children = [FlowNode("parts", "part", n) for n in range(width)]
    with shop, manager.joining(shop):
        flow = FlowProducer(manager).add(FlowNode("q", "sum", children=children, custom_id="f"))
        FlowProducer(manager).chain([FlowNode("q", "a", 1), FlowNode("q", "b", 2)])
    assert flow.children[0].job.parent_id == flow.job.id
    assert arrived(manager) == [1]
    for part in manager.pull_batch("parts", 1000):
        manager.ack(part, part.data)
    assert list(manager.pull("q").children_values().values()) == list(range(width))


def test_a_pipeline_with_a_duplicate_custom_id_runs_once(shop):
    tasks, published, jobs = Tasks(), [], []

    @tasks.task
    def render(text):
        return text.upper()

    @tasks.task
    def publish(page):
        published.append(page)
        return page

    with Harness() as h, tasks.on(h.manager):
        for text in ("first", "second"):
            with shop, h.manager.joining(shop):
                jobs.append(publish.using(custom_id="home").delay(render.result_of(text)))
        h.advance(seconds=20)
        assert [job.duplicate for job in jobs] == [False, True]
        with tasks.workers():
            h.run_until_idle()
            h.advance(seconds=10)
        assert published == ["FIRST"]
        assert jobs[1].result() == "FIRST"


def test_a_refused_add_leaves_the_transaction_intact(manager, shop):
    parent = manager.push("other")
    with shop, manager.joining(shop):
        manager.push("q", 1)
        with pytest.raises(SerializationError):
            manager.push_batch("q", [("good", 2), ("bad", object())])
        with pytest.raises(ValidationError):
            manager.push("", 3)
        with pytest.raises(ValidationError, match="outside of joining"):
            parent.add_child(FlowNode("q", "child"))
        shop.execute(
            "CREATE TRIGGER two BEFORE INSERT ON bunqueue_outbox "
            "WHEN (SELECT count(*) FROM bunqueue_outbox) = 2 BEGIN SELECT raise(ABORT, 'no'); END"
        )
        with pytest.raises(StorageError):
            manager.push_batch("q", [("fits", 4), ("does not", 5)])
        manager.push("q", 6)
    assert arrived(manager) == [1, 6]


def test_joining_applies_to_one_manager_and_thread_and_the_innermost_block_wins(
    manager, shop, open_manager, tmp_path
):
    with (
        closing(sqlite3.connect(tmp_path / "other.db")) as other,
        open_manager(None) as second,
        ThreadPoolExecutor(1) as pool,
    ):
        # Start the pool's thread before `joining`. On some builds of Python, a new thread inherits
        # the context of the thread that starts it.
        pool.submit(int).result()
        with manager.joining(shop):
            pool.submit(manager.push, "q", "thread").result()
            second.push("q", "second")
            with other, manager.joining(other):
                manager.push("q", "inner")
            manager.push("q", "outer")
        manager.push("q", "after")
        shop.rollback()
        assert arrived(manager) == ["thread", "after", "inner"]
        assert arrived(second) == ["second"]


def test_connections_without_a_transaction_to_join_are_refused(open_manager, shop, tmp_path):
    def join(connection):
        with manager.joining(connection):
            manager.push("q")

    path = tmp_path / "shop.db"
    with open_manager() as manager, ThreadPoolExecutor(1) as pool:
        for error, text, connection in [
            (ValidationError, "autocommit", sqlite3.connect(path, isolation_level=None)),
            (ValidationError, "in memory", sqlite3.connect(":memory:")),
            (ValidationError, "own file", sqlite3.connect(tmp_path / "jobs.db")),
            (StorageError, "readonly", sqlite3.connect(f"{path.as_uri()}?mode=ro", uri=True)),
        ]:
            with closing(connection), pytest.raises(error, match=text):
                join(connection)
        with pytest.raises(ValidationError, match="closed"):
            join(connection)
        with pytest.raises(ValidationError, match="same thread"):
            pool.submit(join, shop).result()
        with pytest.raises(ValidationError, match="must be an sqlite3"):
            join("shop.db")
        shop.execute("BEGIN IMMEDIATE")
        with (
            closing(sqlite3.connect(path, timeout=0)) as hasty,
            pytest.raises(StorageError, match="locked"),
        ):
            join(hasty)
        assert arrived(manager) == []
    with pytest.raises(ManagerClosedError):
        join(shop)


def test_health_reports_refused_outbox_rows_until_they_are_accepted(manager, shop, clock):
    with shop, manager.joining(shop):
        jobs = [manager.push("q", n, group="g", group_limit=1) for n in (1, 2)]
        damaged = manager.push("q", 3)
        shop.execute("UPDATE bunqueue_outbox SET body = '[' WHERE id = ?", [damaged.id])
        manager.push("q", 4)
    assert sorted(arrived(manager)) == [1, 4]
    [problem] = manager.health().problems
    assert re.search(rf"\(2\), such as {jobs[1].id}: group 'g'", problem)
    clock.advance(seconds=5)
    assert arrived(manager) == [2]
    assert "cannot be read" in manager.health().problems[0]
    with shop:
        shop.execute("DELETE FROM bunqueue_outbox")
    clock.advance(seconds=5)
    manager.run_pending()
    assert manager.health().ok


def test_health_reports_a_database_that_stays_locked(manager, shop, clock, monkeypatch):
    with shop, manager.joining(shop):
        manager.push("q", 1)
    shop.execute("BEGIN EXCLUSIVE")
    clock.advance(seconds=6)
    assert arrived(manager) == []
    monkeypatch.setattr("bunqueue_py.transactions.relay._BUSY_TIMEOUT_S", 0)
    with pytest.raises(StorageError, match="locked"):
        manager.flush()
    assert "locked" in manager.health().problems[0]
    shop.rollback()
    assert arrived(manager) == [1]
    assert manager.health().ok


def errors(caplog):
    return [record.getMessage() for record in caplog.records if record.levelno >= logging.ERROR]


def test_a_refused_outbox_row_is_logged_only_once(manager, shop, clock, caplog):
    manager.push("q", group="g")
    with shop, manager.joining(shop):
        manager.push("q", group="g", group_limit=1)
    manager.flush()
    for _ in range(3):
        assert not manager.health().ok
        clock.advance(seconds=5)
        manager.run_pending()
    assert errors(caplog) == list(manager.health().problems)


@pytest.mark.posix
def test_health_reports_a_deleted_database_that_held_jobs(manager, shop, tmp_path, clock, caplog):
    with shop, manager.joining(shop):
        manager.push("q", 1)
    os.rename(tmp_path / "shop.db", tmp_path / "away.db")
    for _ in range(3):
        assert arrived(manager) == []
        assert not manager.health().ok
        clock.advance(seconds=5)
    assert errors(caplog) == list(manager.health().problems)
    with pytest.raises(StorageError, match="cannot find the database"), manager.joining(shop):
        pass
    os.rename(tmp_path / "away.db", tmp_path / "shop.db")
    assert arrived(manager) == [1]
    assert manager.health().ok


@pytest.mark.posix
def test_an_unreachable_database_does_not_count_as_deleted(open_manager, shop, tmp_path):
    with shop, open_manager() as manager, manager.joining(shop):
        manager.push("q")
    os.rename(tmp_path / "shop.db", tmp_path / "away.db")
    # A link to itself makes the database unreachable. Permissions would not stop root.
    os.symlink("shop.db", tmp_path / "shop.db")
    with open_manager() as manager:
        manager.run_pending()
        assert not manager.health().ok


def test_a_failure_to_notify_the_queue_of_an_outbox_row_is_logged(open_manager, shop, caplog):
    with open_manager() as manager, shop, manager.joining(shop):
        shop.set_trace_callback(lambda statement: "INSERT" in statement and manager.close())
        manager.push("q", 1)
    assert "could not be notified of jobs in the outbox" in caplog.text
    with open_manager() as manager:
        assert arrived(manager) == [1]


def test_health_reports_that_no_thread_could_be_started(shop, monkeypatch):
    def refuse(thread):
        raise RuntimeError("can't start new thread")

    with QueueManager() as manager:
        with monkeypatch.context() as patch, shop, manager.joining(shop):
            patch.setattr(threading.Thread, "start", refuse)
            manager.push("q", 1)
        assert "can't start new thread" in manager.health().problems[0]
        with shop, manager.joining(shop):
            manager.push("q", 2)
        assert manager.pull("q", timeout=30).data == 1
        assert manager.health().ok


@pytest.fixture
def strict(shop, tmp_path):
    """A connection that is always in a transaction."""
    if sys.version_info < (3, 12):
        pytest.skip("needs sqlite3's autocommit")
    shop.execute("PRAGMA journal_mode = wal").fetchall()
    shop.close()
    with closing(sqlite3.connect(tmp_path / "shop.db", autocommit=False)) as connection:
        yield connection


def pause_between_read_and_write(manager, connection, clock):
    rows(connection)
    done = arrived(manager)
    clock.advance(seconds=1)
    manager.run_pending()
    with connection:
        connection.execute("INSERT INTO orders VALUES (1)")
    return done


def test_without_autocommit_the_next_add_deletes_the_rows(manager, strict, clock):
    for n, commits in enumerate([True, True, False, True]):
        with manager.joining(strict):
            manager.push("q", n)
        strict.commit() if commits else strict.rollback()
        assert pause_between_read_and_write(manager, strict, clock) == [n] * commits
        assert rows(strict) == 1
        assert manager.health().ok


def test_without_autocommit_no_restart_writes_or_repeats_a_job(open_manager, strict, clock):
    with open_manager() as manager:
        with strict, manager.joining(strict):
            manager.push("q", 1, remove_on_complete=True)
        rows(strict)
        manager.run_pending()
        manager.ack(manager.pull("q"))
    with open_manager() as manager:
        assert pause_between_read_and_write(manager, strict, clock) == []
        strict.close()


def test_without_autocommit_rows_are_deleted_once_no_reader_can_be_active(
    open_manager, strict, tmp_path
):
    with open_manager() as manager:
        with strict, manager.joining(strict):
            manager.push("q", 1)
        strict.close()
    with closing(sqlite3.connect(tmp_path / "shop.db")) as shop:
        assert rows(shop) == 0


def test_the_next_start_imports_new_outbox_rows_exactly_once(open_manager, shop):
    with open_manager() as manager, manager.joining(shop):
        manager.push("q", 1, remove_on_complete=True)
        shop.commit()
        # This push is not committed yet, so `shop` holds the write lock and the manager cannot
        # delete the first row from the outbox.
        manager.push("q", 2)
        manager.run_pending()
        manager.ack(manager.pull("q"))
    shop.commit()
    assert rows(shop) == 2
    with open_manager() as manager:
        assert manager.counts("q").waiting == 1
        assert arrived(manager) == [2]
        check(manager)
    assert rows(shop) == 0


def test_the_id_of_a_duplicate_is_known_after_a_restart(open_manager, shop):
    with open_manager() as manager:
        first = manager.push("q", custom_id="c")
        with shop, manager.joining(shop):
            second = manager.push("q", custom_id="c")
    with open_manager() as manager:
        assert manager.push("q", depends_on=[second]).depends_on == (first.id,)
        check(manager)


def test_the_application_can_continue_reading_and_keeps_its_last_rowid(manager, shop):
    shop.execute("PRAGMA journal_mode = wal").fetchall()
    with shop:
        shop.executemany("INSERT INTO orders (rowid) VALUES (?)", zip(range(70, 75)))
    for (order,) in shop.execute("SELECT rowid FROM orders"):
        with shop, manager.joining(shop):
            manager.push("q", order)
        assert arrived(manager) == [order]
    assert shop.execute("SELECT last_insert_rowid()").fetchall() == [(74,)]


@pytest.mark.skipif(sqlite3.sqlite_version_info < (3, 35), reason="needs RETURNING")
def test_jobs_can_be_added_while_a_statement_returns_rows(manager, shop):
    with shop, manager.joining(shop):
        for (order,) in shop.execute("INSERT INTO orders VALUES (1), (2), (3) RETURNING id"):
            manager.push("q", order)
    assert sorted(arrived(manager)) == [1, 2, 3]


def test_two_queues_share_an_outbox_table_created_by_a_migration(open_manager, shop):
    page = (ROOT / "docs" / "addons/transactions.md").read_text("utf-8")
    shop.execute(re.search(r"```sql\n(.*?)```", page, re.DOTALL)[1])
    with open_manager("a.db") as a, open_manager("b.db") as b:
        with shop, a.joining(shop), b.joining(shop):
            a.push("q", "a")
            b.push("q", "b")
        assert (arrived(a), arrived(b)) == (["a"], ["b"])
    assert rows(shop) == 0


def test_health_reports_outbox_rows_for_a_moved_file(open_manager, shop, tmp_path):
    with shop, open_manager() as manager, manager.joining(shop):
        manager.push("q", 1)
    os.rename(tmp_path / "jobs.db", tmp_path / "moved.db")
    with open_manager("moved.db") as manager:
        manager.run_pending()
        assert "there is no such file" in manager.health().problems[0]
    shop.close()
    os.remove(tmp_path / "shop.db")
    with open_manager("moved.db") as manager:
        manager.run_pending()
        assert manager.health().ok


def test_the_testing_kit_runs_committed_jobs(shop):
    with Harness() as kit:
        queue = Queue("q", kit.manager)
        Worker(queue, lambda job: job.data * 2).start()
        with shop, kit.manager.joining(shop):
            job_id = queue.add("double", 2).id
            queue.add("double", 3, custom_id="c")
        kit.run_until_idle()
        assert kit.manager.get_result(job_id) == 4


@pytest.mark.slow
def test_a_connected_process_adds_tasks_in_a_transaction_and_leaks_no_thread(shop, tmp_path):
    with (
        QueueManager(tmp_path / "jobs.db", share=True) as owner,
        QueueManager(tmp_path / "jobs.db", share="join") as joined,
    ):

        @Tasks(joined).task(name="double", queue="q")
        def double(n):
            return n * 2

        with shop, joined.joining(shop):
            job = double.delay(2)
            with pytest.raises(JobStateError):
                job.result()
        owner.ack(owner.pull("q", timeout=30), 4)
        assert job.result(30) == 4
        for thread in threading.enumerate():
            if thread.name == "bunqueue-outbox":
                thread.join(30)
                assert not thread.is_alive()
        assert rows(shop) == 0


def test_handlers_of_a_worker_started_in_a_joining_block_do_not_join_the_transaction(shop):
    with QueueManager() as manager:
        job = manager.push("q")
        worker = Worker(Queue("q", manager), lambda job: manager.push("next").id)
        with shop, manager.joining(shop), worker:
            assert manager.get_state(job.result(30)) == "waiting"


def test_coroutines_join_the_transaction_but_not_tasks_that_outlive_the_block(shop, tmp_path):
    async def main():
        with manager.joining(shop):
            await manager.aio.push("q", "inside")
            later = asyncio.create_task(manager.aio.push("q", "later"))
        await later
        assert manager.counts("q").waiting == 1
        shop.commit()
        await manager.aio.flush()
        assert manager.counts("q").waiting == 2

    with QueueManager(tmp_path / "jobs.db") as manager:
        asyncio.run(main())


@pytest.mark.parametrize("kind", ["session", "connection"])
def test_sqlalchemy(manager, shop, tmp_path, kind):
    sqlalchemy, orm = pytest.importorskip("sqlalchemy"), pytest.importorskip("sqlalchemy.orm")
    engine = sqlalchemy.create_engine(
        f"sqlite:///{tmp_path}/shop.db", poolclass=sqlalchemy.NullPool
    )
    with orm.Session(engine) if kind == "session" else engine.connect() as given:
        with given.begin(), manager.joining(given):
            manager.push("q", 1)
            with suppress(Undo), given.begin_nested():
                manager.push("q", 2)
                raise Undo
            with given.begin_nested():
                manager.push("q", 3)
            assert arrived(manager) == []
        with suppress(Undo), given.begin(), manager.joining(given):
            with given.begin_nested():
                manager.push("q", "the first write")
            raise Undo
        with manager.joining(given):
            manager.push("q", 4)
            given.rollback()
            manager.push("q", 5)
            given.commit()
    assert arrived(manager) == [1, 3, 5]
    with (
        engine.execution_options(isolation_level="AUTOCOMMIT").connect() as given,
        pytest.raises(ValidationError, match="autocommit"),
        manager.joining(given),
    ):
        pass


@pytest.mark.parametrize("scoped", [False, True])
def test_a_savepoint_of_a_session_does_not_commit_its_jobs(manager, shop, tmp_path, scoped):
    sqlalchemy, orm = pytest.importorskip("sqlalchemy"), pytest.importorskip("sqlalchemy.orm")
    url = f"sqlite:///{tmp_path}/shop.db"
    make = orm.sessionmaker(sqlalchemy.create_engine(url, poolclass=sqlalchemy.NullPool))
    with closing(orm.scoped_session(make) if scoped else make()) as session:
        with session.begin_nested(), manager.joining(session):
            manager.push("q", "joined in the savepoint")
        session.rollback()
        with manager.joining(session):
            manager.push("q", "committed")
            session.commit()
            with session.begin_nested():
                manager.push("q", "in the second transaction of the block")
            session.rollback()
    assert arrived(manager) == ["committed"]


@pytest.mark.slow
def test_the_recipe_keeps_alembic_from_dropping_the_table(manager, shop, tmp_path):
    sqlalchemy = pytest.importorskip("sqlalchemy")
    autogenerate = pytest.importorskip("alembic.autogenerate")
    migration = pytest.importorskip("alembic.migration")
    with shop, manager.joining(shop):
        manager.push("q")
    page = (ROOT / "docs" / "addons/transactions.md").read_text("utf-8")
    recipe = {}
    exec(re.search(r"def include_name.*?\n\n", page, re.DOTALL)[0], recipe)
    url = f"sqlite:///{tmp_path}/shop.db"
    with sqlalchemy.create_engine(url, poolclass=sqlalchemy.NullPool).connect() as connection:
        options = {"include_name": recipe["include_name"]}
        context = migration.MigrationContext.configure(connection, opts=options)
        changes = autogenerate.compare_metadata(context, sqlalchemy.MetaData())
    assert [(change, table.name) for change, table in changes] == [("remove_table", "orders")]


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["session", "scoped session", "connection"])
def test_joining_may_come_before_the_begin_of_sqlalchemy(manager, shop, tmp_path, kind):
    sqlalchemy, orm = pytest.importorskip("sqlalchemy"), pytest.importorskip("sqlalchemy.orm")
    url = f"sqlite:///{tmp_path}/shop.db"
    engine = sqlalchemy.create_engine(url, poolclass=sqlalchemy.NullPool)
    make = engine.connect if kind == "connection" else orm.sessionmaker(engine)
    with closing(orm.scoped_session(make) if kind == "scoped session" else make()) as target:
        with manager.joining(target), target.begin():
            manager.push("q", "committed")
        with suppress(Undo), manager.joining(target), target.begin():
            with target.begin_nested():
                target.execute(sqlalchemy.text("INSERT INTO orders VALUES (17)"))
                manager.push("q", "rolled back")
            raise Undo
    assert arrived(manager) == ["committed"]
    assert shop.execute("SELECT * FROM orders").fetchall() == []


@pytest.mark.parametrize("error", [None, KeyError("of the route")])
def test_a_block_that_ends_in_another_context_raises(manager, shop, error):
    with manager.joining(shop), manager.joining(shop):
        assert not shop.in_transaction
    block = manager.joining(shop)
    copy_context().run(block.__enter__)
    with pytest.raises(ValidationError, match="in the function that adds the jobs") as caught:
        copy_context().run(block.__exit__, error and type(error), error, None)
    assert error is None or caught.value.__context__ is error


@pytest.mark.parametrize("action", ["ABORT", "ROLLBACK"])
def test_a_failed_deletion_of_relayed_rows_raises_only_if_the_new_job_is_lost(
    manager, strict, clock, action
):
    with strict, manager.joining(strict):
        manager.push("q", 1)
        strict.execute(
            "CREATE TRIGGER no BEFORE DELETE ON bunqueue_outbox "
            f"BEGIN SELECT raise({action}, 'no'); END"
        )
    clock.advance(seconds=1)
    assert arrived(manager) == [1]
    added = []
    with suppress(StorageError), manager.joining(strict):
        added.append(manager.push("q", 2).data)
        strict.commit()
    assert arrived(manager) == added == ([2] if action == "ABORT" else [])


@pytest.mark.posix
@pytest.mark.parametrize(
    ("version", "mode", "is_refused"),
    [
        ((3, 51, 0), "wal", True),
        ((3, 51, 1), "wal", True),
        ((3, 51, 1), "delete", False),
        ((3, 51, 2), "wal", False),
        ((3, 50, 4), "wal", False),
    ],
)
def test_joining_refuses_an_sqlite_that_can_deadlock(
    version, mode, is_refused, tmp_path, monkeypatch
):
    with QueueManager() as manager, closing(sqlite3.connect(tmp_path / "shop.db")) as connection:
        connection.execute(f"PRAGMA journal_mode = {mode}")
        connection.text_factory = bytes if version == (3, 51, 0) else str
        monkeypatch.setattr(sqlite3, "sqlite_version_info", version)
        refusal = pytest.raises(ValidationError, match="can deadlock")
        with refusal if is_refused else nullcontext(), connection, manager.joining(connection):
            manager.push("mail")
        manager.flush()
        assert manager.counts().total == (0 if is_refused else 1)
