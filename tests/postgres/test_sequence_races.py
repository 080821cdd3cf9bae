"""Sequences beside open transactions, in forced orders, and after a move. A call that waits for the
open transaction raises `StorageError`."""

import psycopg
import pytest

from bunqueue_py import PostgresStorage, Queue, QueueManager, WaitTimeoutError
from bunqueue_py.postgres.move import move
from tests.support.checks import check
from tests.support.sequences import add_numbers, complete_all, findings, kill_head

pytestmark = pytest.mark.slow


@pytest.fixture
def queue(address, schema, clock):
    storage = PostgresStorage(address, schema=schema, timeout=4)
    with QueueManager(storage, clock=clock, background=False) as manager:
        yield Queue("q", manager)
        check(manager)


@pytest.fixture(params=[None, psycopg.IsolationLevel.SERIALIZABLE])
def other(request, address, queue):
    with psycopg.connect(address, options="-c lock_timeout=2000") as connection:
        connection.isolation_level = request.param
        yield connection


def add_in(connection, queue, data, sequence="a", **options):
    with queue.manager.joining(connection):
        return queue.add("apply", data, sequence=sequence, **options)


def test_an_add_that_commits_after_the_heads_end_runs(queue, other):
    add_numbers(queue, 1)
    add_in(other, queue, "late")
    assert complete_all(queue) == [0]
    other.commit()
    assert complete_all(queue) == ["late"]


def test_a_head_whose_end_commits_after_an_add_is_followed(queue, other, schema):
    add_numbers(queue, 1)
    head = queue.manager.pull(queue)
    runs = psycopg.types.json.Jsonb({head.id: [head.token, 1, None, None]})
    other.execute(f'select "{schema}".complete(%s, %s)', [runs, b""])
    queue.add("apply", "next", sequence="a")
    assert complete_all(queue) == []
    other.commit()
    assert complete_all(queue) == ["next"]


def test_an_earlier_turn_that_commits_late_does_not_displace_the_head(queue, other):
    add_in(other, queue, "late")
    add_numbers(queue, 2)
    head = queue.manager.pull(queue)
    other.commit()
    assert complete_all(queue) == []
    queue.manager.ack(head)
    assert complete_all(queue) == ["late", 1]


def test_two_transactions_may_add_to_sequences_in_opposite_orders(queue, other, address):
    with psycopg.connect(address, options="-c lock_timeout=2000") as second:
        for connection, name in ((other, "a"), (second, "b"), (other, "b"), (second, "a")):
            add_in(connection, queue, name, name)
    other.commit()
    assert sorted(complete_all(queue)) == list("aabb")


@pytest.mark.parametrize("place", [0, 1])
def test_a_job_that_a_transaction_has_locked_is_neither_awaited_nor_skipped(queue, other, place):
    for number in range(3):
        queue.add("apply", number, sequence="a", custom_id=str(number))
    assert add_in(other, queue, None, custom_id=str(place)).duplicate
    assert complete_all(queue) == [0][:place]
    with pytest.raises(WaitTimeoutError):
        queue.wait_until_empty(0)
    other.commit()
    assert complete_all(queue) == [0, 1, 2][place:]


def test_a_poll_finds_a_sequence_that_no_claim_has_seen(queue):
    add_numbers(queue, 1)
    assert queue.manager.backend.db.read("queues_with_work", ["q"], 0) == ["q"]


def test_notices_for_a_held_sequence_hide_no_other_job(queue, sql, schema):
    add_numbers(queue, 1)
    kill_head(queue)
    notices = "select 'q', 'a' from generate_series(1, 11000)"
    sql(f'insert into "{schema}".sequence_change (queue, name) {notices}')
    queue.add("apply", "other", sequence="b")
    assert complete_all(queue) == ["other"]


def test_a_move_keeps_heads_holds_and_turns(path, storage, clock):
    with QueueManager(path, clock=clock, background=False) as manager:
        queue = Queue("q", manager)
        held = add_numbers(queue, 3, "held", group="acme")
        kill_head(queue)
        free = [queue.add("apply", letter, sequence="free") for letter in "wxyz"]
        free[1].cancel()
        free[1].retry()
        free[3].cancel()
        manager.fail(manager.pull(queue), OSError())
    move(path, storage, clock)
    with QueueManager(storage, clock=clock, background=False) as manager:
        queue = Queue("q", manager)
        check(manager)
        assert (queue.counts().waiting, complete_all(queue)) == (4, [])
        assert held[0].id in findings(manager, "sequence_held")[0]
        queue.add("apply", "new", sequence="free")
        queue.retry_all("cancelled")
        clock.advance(minutes=1)
        assert complete_all(queue) == ["w", "y", "x", "new", "z"]
        queue.retry(held[0].id)
        assert complete_all(queue) == [0, 1, 2]
