"""A file keeps any number of undelivered events, and memory only the first of each line."""

import random  # noqa: TID251 - It is seeded.
import sqlite3
from contextlib import closing

import pytest

from bunqueue_py import ManagerConfig, QueueManager, StorageError
from bunqueue_py.core.memory.shard import tail
from bunqueue_py.reports.webhooks import list_webhooks
from bunqueue_py.sqlite.reader import OwnerReader
from tests.support.internals import memory_engine
from tests.support.journal import never_committing
from tests.support.own_storage import TableStorage
from tests.support.storage_check import check_storage
from tests.support.waiting import until
from tests.support.webhook_server import SECRET, URL, FakeReceiver

HEAD, PAGE = 4, 3


@pytest.fixture(autouse=True)
def receiver(monkeypatch):
    monkeypatch.setattr(tail, "HEAD", HEAD)
    monkeypatch.setattr(tail, "PAGE", PAGE)
    return FakeReceiver(monkeypatch)


@pytest.fixture
def open_file(path, clock):
    config = ManagerConfig(disable_failing_webhooks=False)
    return lambda: QueueManager(path, config=config, clock=clock, background=False)


def complete(manager, results):
    for result in results:
        manager.push("q")
        manager.ack(manager.pull("q"), result)


def results_of(count):
    """Some are tiny, some stay in the row of their delivery, and some have a row of their own."""
    return [[number, "x" * (0, 300, 5_000)[number % 3]] for number in range(count)]


def in_memory(manager):
    return len(memory_engine(manager).state.reserved.records)


def counts(manager):
    return [(hook.pending, hook.dead) for hook in list_webhooks(manager)]


def test_untried_events_wait_in_the_file_and_arrive_in_order(open_file, receiver):
    with open_file() as manager:
        hook = manager.webhooks.add(URL, "job.completed")
        complete(manager, results_of(20))
        assert (in_memory(manager), manager.stats().memory["webhook_deliveries"]) == (HEAD, 20)
        manager.webhooks.disable(hook)
    with open_file() as manager:
        assert (in_memory(manager), counts(manager)) == (HEAD, [(20, 0)])
        manager.webhooks.enable(hook)
        manager.run_pending()
        assert counts(manager) == [(0, 0)]
    assert [post.body["data"] for post in receiver.posts] == results_of(20)


def test_retries_and_dead_letters_stay_in_the_file_too(path, open_file, receiver, clock):
    receiver.answers(503)
    with open_file() as manager:
        hook = manager.webhooks.add(URL, "job.completed")
        complete(manager, results_of(30))
        manager.run_pending()
        assert (len(receiver.posts), in_memory(manager)) == (30, HEAD)
    clock.advance(days=3)
    with open_file() as manager:
        for _ in range(20):
            clock.advance(minutes=5)
            manager.run_pending()
        assert len(receiver.posts) == 50, "an event in the file is not tried as a new one"
    with QueueManager.open_readonly(path) as view:
        assert counts(view) == [(10, 20)]
    receiver.answers(200)
    with open_file() as manager:
        assert in_memory(manager) <= 2 * HEAD
        assert manager.webhooks.retry(hook) == 20
        assert in_memory(manager) <= 2 * HEAD
        clock.advance(minutes=5)
        manager.run_pending()
        assert (counts(manager), manager.verify().problems) == ([(0, 0)], ())
    assert sorted(post.body["data"] for post in receiver.posts[50:]) == results_of(30)
    assert len({post.id for post in receiver.posts}) == 30


def test_a_retry_in_the_file_keeps_its_back_off(open_file, receiver, clock):
    receiver.answer = lambda post: 200 if post.body["data"] == "good" else 500
    with open_file() as manager:
        manager.webhooks.add(URL, "job.completed")
        for _ in range(4):
            complete(manager, [*range(HEAD), "good"])
        manager.run_pending()
    receiver.answers(200)
    with open_file() as manager:
        clock.advance(seconds=0.9)
        manager.run_pending()
        assert len(receiver.posts) == 4 * (HEAD + 1)


@pytest.mark.parametrize("has_heir", [False, True])
def test_removing_a_webhook_passes_its_tails_on_or_deletes_them(path, open_file, has_heir):
    with open_file() as manager:
        old = manager.webhooks.add(URL, "job.completed")
        complete(manager, results_of(20))
        if has_heir:
            manager.webhooks.add(URL, "job.completed", secret=SECRET)
        assert manager.webhooks.remove(old)
        assert (counts(manager), in_memory(manager)) == ([(20, 0)] * has_heir, HEAD * has_heir)
        check_storage(manager, str(path))


def test_the_tails_count_towards_the_alarm_after_a_restart(path, open_file, clock):
    with open_file() as manager:
        hook = manager.webhooks.add(URL, "job.completed")
        complete(manager, ["x" * 1_000] * 20)
        manager.webhooks.disable(hook)
    config = ManagerConfig(backlog_alarm_bytes=20_000, max_backlog_bytes=1_000)
    with QueueManager(path, config=config, clock=clock, background=False) as manager:
        assert "the backlog is large" in manager.health().problems[0]
        manager.push("q", "is accepted")


def test_a_tail_that_cannot_be_read_stops_no_other_webhook(open_file, receiver, clock, monkeypatch):
    def fail(*arguments):
        raise StorageError("disk I/O error")

    with open_file() as manager:
        manager.webhooks.add(URL, "job.completed")
        complete(manager, range(10))
        manager.webhooks.add(URL + "other", "job.completed")
        complete(manager, range(2))
        with monkeypatch.context() as patch:
            patch.setattr(OwnerReader, "scan_tail", fail)
            manager.run_pending()
        assert counts(manager) == [(12 - HEAD, 0), (0, 0)]
        assert "cannot be read: disk I/O error" in manager.health().problems[0]
        clock.advance(seconds=1)
        manager.run_pending()
        assert (counts(manager), manager.health().problems) == ([(0, 0), (0, 0)], ())


@pytest.mark.parametrize(
    ("damage", "sent"), [("UPDATE jobs SET meta = '['", 10), ("DELETE FROM jobs", 9)]
)
def test_a_damaged_row_costs_at_most_its_event(path, open_file, receiver, caplog, damage, sent):
    with open_file() as manager:
        manager.webhooks.add(URL, "job.completed")
        complete(manager, range(10))
        with closing(sqlite3.connect(path)) as connection, connection:
            connection.execute(f"{damage} WHERE queue LIKE '%/untried' AND seq = 2")
        manager.run_pending()
        assert (len(receiver.posts), counts(manager)) == (sent, [(0, 0)])
        assert ("1 undelivered events of webhook" in caplog.text) == (sent == 9)
        check_storage(manager, str(path))


def test_another_storage_has_no_tails_and_so_keeps_the_limit(tmp_path, clock, monkeypatch):
    monkeypatch.setattr("bunqueue_py.webhooks.deliveries.MAX_UNDELIVERED", 8)
    with QueueManager(TableStorage(tmp_path / "rows.db"), clock=clock, background=False) as manager:
        manager.webhooks.add(URL, "job.completed")
        complete(manager, range(10))
        assert (in_memory(manager), manager.webhooks.list()[0].lost) == (8, 2)


def test_the_sender_gets_rows_that_are_not_committed_yet(path, receiver):
    with never_committing(path) as manager:
        manager.webhooks.add(URL, "job.pushed")
        manager.push_batch("q", [("job", number) for number in range(30)])
        until(lambda: len(receiver.posts) == 30, "all events arrive")


@pytest.mark.parametrize("seed", range(8))
def test_every_event_arrives_once_whatever_happens(path, open_file, receiver, clock, seed):
    dice = random.Random(seed)
    accepted, events = [], 0

    def answer(post):
        if dice.random() < failing_share:
            return 500
        accepted.append(post.body["data"][0])
        return 200

    receiver.answer, failing_share = answer, 1
    manager = open_file()
    hook = manager.webhooks.add(URL, "job.completed")
    for step in range(50):
        match dice.choice(["add", "add", "wait", "wait", "restart", "retry", "replace", "weather"]):
            case "add":
                results = results_of(events + dice.randrange(12))[events:]
                complete(manager, results)
                events += len(results)
            case "wait":
                for _ in range(dice.randrange(12)):
                    clock.advance(seconds=dice.choice([1, 300, 200_000]))
                    manager.run_pending()
            case "restart":
                manager.close()
                manager = open_file()
            case "retry":
                dead = manager.webhooks.list()[0].dead
                assert manager.webhooks.retry(hook) == dead
            case "replace":
                old, hook = (
                    hook,
                    manager.webhooks.add(URL, "job.completed", secret=f"{SECRET}{step}"),
                )
                manager.webhooks.remove(old)
            case "weather":
                failing_share = dice.choice([0.3, 1, 1])
        assert sum(counts(manager)[0]) == events - len(accepted)
        assert in_memory(manager) <= 3 * (HEAD + PAGE)
        check_storage(manager, str(path))
    failing_share = 0
    with manager:
        manager.webhooks.retry(hook)
        clock.advance(minutes=5)
        manager.run_pending()
    assert sorted(accepted) == list(range(events))
