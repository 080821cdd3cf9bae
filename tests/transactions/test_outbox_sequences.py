"""No add overtakes a committed job of its sequence that still waits in an outbox."""

import sqlite3
from contextlib import closing, contextmanager

import pytest

from bunqueue_py import JobSpec, Queue, QueueManager, ValidationError
from tests.support.sequences import complete_all


@pytest.fixture
def queue(path, clock):
    """Without threads, so that rows stay in their outboxes until a call takes them."""
    with QueueManager(path, clock=clock, background=False) as manager:
        yield Queue("q", manager)


@pytest.fixture
def transaction(queue, tmp_path):
    @contextmanager
    def transaction(name="shop.db"):
        database = sqlite3.connect(tmp_path / name)
        with closing(database), database, queue.manager.joining(database):
            yield

    return transaction


def test_direct_adds_wait_for_the_outbox(queue, transaction):
    with transaction():
        assert queue.add("apply", 0, sequence="a").sequence == "a"
        queue.add_bulk([JobSpec("apply", n, sequence="a") for n in (1, 2)])
    queue.add("apply", 3, sequence="a")
    with transaction():
        queue.add("apply", 4, sequence="a")
    queue.add_bulk([JobSpec("apply", 5, sequence="a")])
    assert complete_all(queue) == list(range(6))


def test_the_outboxes_of_two_databases_keep_the_order_of_their_commits(queue, transaction):
    for number, name in enumerate(["shop.db", "billing.db", "shop.db", "billing.db"]):
        with transaction(name):
            queue.add("apply", number, sequence="a")
    queue.add("apply", 4, sequence="a")
    assert complete_all(queue) == list(range(5))


def test_a_conflicting_option_is_refused_before_the_commit(queue, transaction):
    with transaction(), pytest.raises(ValidationError, match="sequence"):
        queue.add("apply", sequence="a", delay=5)
