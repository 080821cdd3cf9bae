"""The deliveries of webhooks in a file."""

import sqlite3
from contextlib import closing
from types import SimpleNamespace

import pytest

from bunqueue_py import QueueManager, SqliteStorage
from bunqueue_py.core.memory.ops.locking import hold
from bunqueue_py.core.memory.persistence.journaling import journal_shard
from bunqueue_py.core.memory.shard.dirty import Dirty
from bunqueue_py.core.model.job_record import OnDisk
from bunqueue_py.core.storage import RESERVED
from bunqueue_py.core.writer import Recorder
from bunqueue_py.webhooks.deliveries import StoredEvent
from tests.support.internals import memory_engine
from tests.support.journal import never_committing, rows_after_kill
from tests.support.webhook_server import URL, FakeReceiver


@pytest.fixture
def receiver(monkeypatch):
    return FakeReceiver(monkeypatch)


@pytest.fixture
def open_file(path, clock, receiver):
    return lambda storage=path: QueueManager(storage, clock=clock, background=False)


def leave_undelivered(open_file, receiver, *results):
    """Leaves the events of these results in the file. The receiver has asked for a minute."""
    receiver.answers((503, "60"))
    with open_file() as manager:
        manager.webhooks.add(URL, "job.completed")
        for result in results:
            manager.push("q")
            manager.ack(manager.pull("q"), result)
    receiver.answers(200)


def test_deliveries_and_the_back_off_survive_a_restart(open_file, receiver, clock):
    results = "tried", "long" * 5_000, "untried"
    leave_undelivered(open_file, receiver, *results)
    with open_file() as manager:
        manager.run_pending()
        (hook,) = manager.webhooks.list()
        assert (hook.pending, hook.failures_in_a_row, len(receiver.posts)) == (3, 1, 1)
        assert hook.last_error == "the answer was 503"
        clock.advance(minutes=5)
        assert not manager.health().ok
        manager.run_pending()
    assert [post.body["data"] for post in receiver.posts] == [*results, "tried"]
    assert receiver.posts[0].id == receiver.posts[-1].id
    with open_file() as manager:
        assert manager.webhooks.list()[0].pending == 0
        assert manager.verify().problems == ()


def test_a_request_that_the_close_cuts_short_is_no_failure(open_file, receiver, clock, monkeypatch):
    def time_out(post):
        raise TimeoutError("the request took too long")

    elapsed = SimpleNamespace(monotonic=lambda: 5 * len(receiver.posts))
    monkeypatch.setattr("bunqueue_py.webhooks.sender.elapsed", elapsed)
    receiver.answer = time_out
    with open_file() as manager:
        manager.webhooks.add(URL, "job.pushed")
        manager.push("q").remove()
    receiver.answers(200)
    clock.advance(hours=1)
    with open_file() as manager:
        assert (manager.health().problems, manager.webhooks.list()[0].last_error) == ((), None)
    cut_short, repeated = receiver.posts
    assert cut_short.id == repeated.id


def test_the_events_that_count_against_a_webhook_survive_restarts(open_file, receiver, clock):
    receiver.answers(500)
    for day in range(10):
        with open_file() as manager:
            manager.webhooks.add(URL, "job.pushed")
            manager.push("q").remove()
            manager.run_pending()
            assert manager.webhooks.list()[0].enabled == (day < 9)
        clock.advance(hours=8)


def test_a_view_of_the_file_shows_no_deliveries(path, open_file, receiver):
    leave_undelivered(open_file, receiver, 1, 2)
    with QueueManager.open_readonly(path) as view:
        assert list(view.queues()) == [each.name for each in view.overview()] == ["q"]
        assert view.counts().total == view.counts("q").total == 2


def test_a_command_leaves_deliveries_to_the_application(path, open_file, receiver, clock):
    leave_undelivered(open_file, receiver, 1)
    clock.advance(minutes=1)
    storage = SqliteStorage(path)
    storage._is_for_command = True
    with open_file(storage) as manager:
        manager.run_pending()
    assert len(receiver.posts) == 1


def test_long_results_of_undelivered_events_leave_memory(open_file, receiver, monkeypatch):
    monkeypatch.setattr("bunqueue_py.core.memory.registries.payloads.RECENT_BYTES", 0)
    with open_file() as manager:
        manager.webhooks.add(URL, "job.completed")
        manager.push("q")
        manager.ack(manager.pull("q"), "x" * 5_000)
        manager.flush()
        (record,) = memory_engine(manager).state.reserved.records.values()
        assert isinstance(record.data, OnDisk)
    assert receiver.posts[0].body["data"] == "x" * 5_000


def test_a_damaged_delivery_does_not_stop_the_others(path, open_file, receiver, clock):
    leave_undelivered(open_file, receiver, "intact", "damaged", "intact")
    with closing(sqlite3.connect(path)) as connection, connection:
        connection.execute("UPDATE jobs SET data = x'00' WHERE instr(data, 'damaged')")
    with open_file() as manager:
        for _ in range(2):
            clock.advance(minutes=1)
            manager.run_pending()
        (hook,) = manager.webhooks.list()
    assert (hook.delivered, hook.pending) == (2, 1)


def test_a_delivery_is_in_the_journal_record_of_its_cause(path, receiver, monkeypatch):
    """Another thread's call may write the journal at any time, so try that before each mark."""
    records = []
    write, mark = Recorder.write, Dirty.mark

    def note_and_write(journal, parts):
        records.append([job_id for marks in parts for job_id in marks.jobs])
        return write(journal, parts)

    def mark_after_another_thread(dirty, record):
        if record.id[0] != RESERVED:
            shard = state.shards.deliveries
            hold(shard, lambda: journal_shard(shard.journal, shard))
        mark(dirty, record)

    with never_committing(path) as manager:
        state = memory_engine(manager).state
        monkeypatch.setattr(memory_engine(manager).webhooks, "claim", lambda per_webhook: None)
        manager.webhooks.add(URL, ["job.pushed", "job.started", "job.failed"])
        monkeypatch.setattr(Recorder, "write", note_and_write)
        monkeypatch.setattr(Dirty, "mark", mark_after_another_thread)
        job = manager.push("q", attempts=1)
        manager.fail(manager.pull("q"), "no")
        rows = rows_after_kill(path)["jobs"]
    with_delivery = [ids for ids in records if any(each[0] == RESERVED for each in ids)]
    assert [job.id in ids for ids in with_delivery] == [True] * 3
    kinds = {StoredEvent.unpack(row[8]).kind for row in rows if row[0][0] == RESERVED}
    assert kinds == {"pushed", "active", "failed"}
