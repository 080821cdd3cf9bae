"""Leaves each storage of a release in its state. `record.py` calls these functions by their names,
each in a process of its own, since some of them die."""

import os
import sqlite3
import threading
from contextlib import contextmanager
from datetime import timedelta
from unittest import mock

import bunqueue_py as bq
from bunqueue_py.testing import Harness, VirtualClock
from tests.released.record_jobs import (
    HEAD,
    REOPENED,
    add_through_outbox,
    app,
    write_early,
    write_late,
)
from tests.released.stored_names import load
from tests.released.stories.batches import BATCH_WRITTEN
from tests.released.stories.opening import START, by_hand, config, date_set_to
from tests.released.stories.own_storage import TableStorage
from tests.released.stories.webhooks import receiver


def write(kind, where):
    with receiver(503), mock.patch("bunqueue_py.core.memory.shard.tail.HEAD", HEAD):
        globals()[f"write_{kind}"](where)


def write_closed(storage):
    write_early(storage)
    with Harness(storage, start=REOPENED, seed=3, config=config()) as h:
        write_late(h)


def write_own_storage(path):
    write_closed(TableStorage(path))


class LiveHarness:
    """Like a `Harness`, but with threads, without which a manager has no journal."""

    class Clock(VirtualClock):
        is_virtual = False

        def wait(self, lock, timeout_ms):
            return lock.acquire(timeout=0.01)

    def __init__(self, storage):
        self.clock = self.Clock(REOPENED)
        self.manager = bq.QueueManager(storage, config=config(), clock=self.clock)

    @property
    def now(self):
        return self.clock.now

    def queue(self, name):
        return bq.Queue(name, self.manager)

    def run_until_idle(self):
        threading.Event().wait(0.5)

    def advance(self, **parts):
        self.run_until_idle()
        self.clock.advance(seconds=timedelta(**parts).total_seconds())
        self.run_until_idle()

    def send_webhooks(self):
        self.run_until_idle()


def write_killed(path):
    """Most of `write_late` is only in the journal."""
    write_early(path)
    h = LiveHarness(bq.SqliteStorage(path, flush_interval=600, max_lag=3600))
    other = sqlite3.connect(path, isolation_level=None)
    other.execute("BEGIN IMMEDIATE")  # This keeps the manager from committing.
    write_late(h)
    os._exit(0)


def write_models(storage):
    models = load("models_0_20")
    with Harness(storage, start=START, seed=4) as h, models.tasks.on(h.manager):
        models.add_jobs(h)


def write_postgres(address):
    write_closed(bq.PostgresStorage(address))
    write_models(bq.PostgresStorage(address))


def write_outbox(path):
    with by_hand(path, START, config()) as h:
        add_through_outbox(h.manager, sqlite3.connect(f"{path}.shop"))
        os._exit(0)


@contextmanager
def open_batch(where):
    """Yields the manager, and the path that names the checkpoint."""
    if where.startswith("postgres"):
        with bq.QueueManager(bq.PostgresStorage(where, schema="batch")) as manager:
            yield manager, "postgres"
    else:
        with date_set_to(BATCH_WRITTEN), bq.QueueManager(where) as manager:
            yield manager, where


def write_killed_map(where):
    """The first three answers are in the checkpoint, and the other rows wait."""
    with open_batch(where) as (manager, path):
        tasks, answers = app.batch_of(
            manager, path, lambda row: row == 1 and manager.pause("default")
        )
        with tasks.workers(prefetch=1):
            for _ in range(3):
                next(answers)
            manager.flush()
            threading.Event().wait(4)  # The checkpoint is saved every three seconds.
            os._exit(0)


def write_parked_rows(where):
    """A worker without a map leaves the rows to the next map."""
    with open_batch(where) as (manager, _):
        tasks = app.tasks_without_a_map(manager)
        manager.resume("default")
        with tasks.workers():
            while sum(map(is_parked, manager.iter_jobs("default"))) < 3:
                threading.Event().wait(0.5)


def is_parked(job):
    return job.run_at - job.created_at > timedelta(hours=23)
