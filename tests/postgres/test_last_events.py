"""Reads of events end, although others keep writing events or have locked their table."""

import threading
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest

from bunqueue_py import ManagerClosedError, PostgresStorage, QueueEvents, QueueManager, StorageError
from tests.support.waiting import TIMEOUT, until

pytestmark = pytest.mark.slow

PACKAGE = "bunqueue_py.postgres"
BATCH = 5000
"""How many events the server numbers in one call."""
BACKLOG = 2 * BATCH + 1


@pytest.fixture
def storage(address, schema):
    """Without duties, only the reads number events."""
    return PostgresStorage(address, schema=schema, duties=False)


@pytest.fixture
def write_events(sql, schema):
    """`write_events(job_id, count)` writes events, far faster than adding jobs would."""
    insert = f"""insert into {schema}.new_event (type, queue, job, at_ms, details)
        select 'pushed', 'q', %s, {schema}._now(), '{{"state": "waiting"}}'
        from generate_series(1, %s::int)"""
    return lambda job_id, count: sql(insert, [job_id, count])


@pytest.fixture
def outrun(monkeypatch, write_events, sql, schema):
    """After `outrun(manager)`, as many events are written as the manager numbers or reads."""

    def begin(manager):
        send = manager.backend.db._send
        batches = []

        def write_and_send(statement, *values, **options):
            if "number_events" in statement:
                batches.append(write_events("later", BATCH))
            elif "read_events" in statement:
                batches.append(write_events("later", 1000))
                sql(f"select {schema}.number_events()")
            assert len(batches) < 40, "the read does not end"
            return send(statement, *values, **options)

        monkeypatch.setattr(manager.backend.db, "_send", write_and_send)

    return begin


@pytest.mark.parametrize("closed", ["listener", "manager"])
def test_a_close_delivers_the_earlier_events_and_ends_beside_a_faster_writer(
    storage, write_events, outrun, closed
):
    seen = []
    with QueueManager(storage, background=False) as manager:
        events = QueueEvents("q", manager)
        events.on("pushed", lambda event: seen.append(event.job_id))
        write_events("earlier", BACKLOG)
        outrun(manager)
        (events if closed == "listener" else manager).close()
        assert seen.count("earlier") == BACKLOG


def test_a_first_listener_starts_beside_a_faster_writer_and_gets_no_earlier_event(
    storage, write_events, outrun
):
    seen = set()
    with QueueManager(storage, background=False) as manager:
        write_events("earlier", BACKLOG)
        outrun(manager)
        manager.events.subscribe(lambda event: seen.add(event.job_id), types="pushed")
    assert seen == {"later"}


def test_listeners_get_a_batch_before_the_next_is_numbered(storage, write_events, monkeypatch):
    def wait_and_call(function, *values):
        if function == "number_events":
            until(lambda: len(seen) == BATCH * len(batches), "the earlier batches have arrived")
            batches.append(function)
        return repeatable(function, *values)

    seen, batches = [], []
    with QueueManager(storage) as manager, monkeypatch.context() as patch:
        with QueueEvents("q", manager) as events:
            events.on("pushed", seen.append)
            manager.backend.feed.loop.stop(TIMEOUT)
            write_events("earlier", BACKLOG)
            repeatable = manager.backend.db.repeatable
            patch.setattr(manager.backend.db, "repeatable", wait_and_call)
        assert len(seen) == BACKLOG


def test_a_backlog_is_read_in_several_ticks_without_waiting_for_a_poll(
    storage, write_events, monkeypatch
):
    monkeypatch.setattr(f"{PACKAGE}.session.TICK_MS", 0)
    seen = []
    with QueueManager(storage) as manager:
        never = property(lambda self: 3_600_000, lambda self, value: None)
        monkeypatch.setattr(type(manager.backend.signals), "poll_ms", never, raising=False)
        manager.events.subscribe(seen.append, types="pushed")
        write_events("earlier", BACKLOG)
        manager.push("q")
        until(lambda: len(seen) == BACKLOG + 1, "all events have arrived")


@pytest.mark.parametrize("is_unsubscribing", [False, True])
def test_a_closing_manager_refuses_calls_before_it_has_read_a_backlog(
    storage, write_events, monkeypatch, is_unsubscribing
):
    def refuses_calls():
        try:
            manager.counts("q")
        except ManagerClosedError:
            return True

    def read_slowly(function, *values):
        if function == "read_events":
            pages.append(values)
            if len(pages) > 2:
                until(refuses_calls, "the manager refuses calls")
        return rows(function, *values)

    monkeypatch.setattr(f"{PACKAGE}.engine.LAST_READ_MS", 0)
    seen, pages = [], []
    with ThreadPoolExecutor(1) as thread, QueueManager(storage) as manager:
        manager.events.subscribe(seen.append, types="pushed")
        other = QueueEvents("other", manager)
        other.on("pushed", id)
        manager.backend.feed.loop.stop(TIMEOUT)
        rows = manager.backend.db.rows
        monkeypatch.setattr(manager.backend.db, "rows", read_slowly)
        write_events("earlier", BATCH)
        if is_unsubscribing:
            unsubscribed = thread.submit(other.close)
            until(lambda: pages, "another thread reads")
    if is_unsubscribing:
        unsubscribed.result()
    assert len(seen) == BATCH


def test_a_manager_closes_while_the_table_of_events_is_locked(
    storage, address, schema, monkeypatch, caplog
):
    monkeypatch.setattr(f"{PACKAGE}.database.CLOSING_S", 0.2)
    with QueueManager(storage) as manager, psycopg.connect(address) as other:
        manager.events.subscribe(id)
        other.execute(f"lock table {schema}.event")
        job = manager.push("q")
        assert manager.close(TIMEOUT)
    assert caplog.text.count("closed without notifying the server") == 1
    with QueueManager(storage) as manager:
        assert manager.get_job(job.id).state == "waiting"


def test_a_close_tries_only_once_to_read_the_last_events(storage, monkeypatch):
    closing_thread = threading.current_thread()
    errors = []

    def time_out(**limits):
        if threading.current_thread() is not closing_thread:
            return 0
        errors.append(StorageError("the table of events is locked"))
        raise errors[-1]

    manager = QueueManager(storage)
    manager.events.subscribe(id)
    manager.push("mail")
    monkeypatch.setattr(manager.backend.feed, "read", time_out)
    assert manager.close(TIMEOUT)
    assert len(errors) == 1


def test_the_last_read_does_not_limit_the_time_for_listeners(storage, monkeypatch):
    limits = []
    monkeypatch.setattr(
        "bunqueue_py.core.api.closing.wait_for_listeners", lambda _, seconds: limits.append(seconds)
    )
    with QueueManager(storage) as manager:
        manager.events.subscribe(id)
    assert limits == [float("inf")]
