"""The ways to open stored data. A *teller* takes a `Place`, and returns a part of its story."""

import sqlite3
from contextlib import ExitStack, closing, contextmanager
from datetime import datetime, timedelta, timezone
from pathlib import Path
from types import SimpleNamespace
from typing import NamedTuple
from unittest import mock

import bunqueue_py as bq
from bunqueue_py.testing import Harness, VirtualClock
from tests.released.stored_names import load

DAY = 86_400
#: The data up to 0.18 was written from this time on, and the later data until this time.
START = datetime(2030, 1, 1, tzinfo=timezone.utc)
#: When the data up to 0.18 is opened again
LATER = START + timedelta(hours=1)
#: When the later data is opened again
SOON = START + timedelta(minutes=30)
#: The writers run here, because tracebacks and outboxes store absolute paths.
WRITTEN_IN = "/tmp/bunqueue-released"


class Place(NamedTuple):
    #: The copy of the file. Its checkpoint and its outbox are beside it.
    path: Path
    #: Where the jobs are: that path, or a storage
    storage: object
    #: The database into which a dump was loaded
    address: str | None = None


def config(**options):
    return bq.ManagerConfig(allow_private_webhooks=True, **options)


@contextmanager
def by_hand(storage, start, config):
    """Opens a manager without threads and without a harness. It sends webhooks in `run_pending`."""
    clock = VirtualClock(start)
    with bq.QueueManager(storage, clock=clock, background=False, config=config) as manager:
        yield SimpleNamespace(manager=manager, clock=clock)


class Visit:
    """A teller that opens the storage at `start`, and calls each part with the harness.

    A part is a function that returns entries of the story, or a dict with a function per entry.
    `config` makes the manager's settings. `models` is a module of `named/` whose tasks register the
    classes of the payloads.
    """

    def __init__(self, start, *parts, opener=Harness, config=None, models=None, **options):
        self.start, self.parts, self.opener = start, parts, opener
        self.config, self.models, self.options = config, models, options

    def __call__(self, place):
        options = self.options | ({"config": self.config()} if self.config else {})
        found = {}
        with ExitStack() as stack:
            h = stack.enter_context(self.opener(place.storage, start=self.start, **options))
            if self.models:
                stack.enter_context(load(self.models).tasks.on(h.manager))
            for part in self.parts:
                found |= part(h) if callable(part) else {key: part[key](h) for key in part}
        return found


def with_outbox(teller, shown):
    """Adds the rows that `teller` leaves in the file's outbox, as `shown` gives them."""

    def tell(place):
        # An outbox and its queue store each other's paths.
        moved = {"old": WRITTEN_IN, "new": str(place.path.resolve().parent)}
        with closing(sqlite3.connect(f"{place.path}.shop")) as shop, shop:
            shop.execute("UPDATE bunqueue_outbox SET target = replace(target, :old, :new)", moved)
        with closing(sqlite3.connect(place.path)) as connection, connection:
            connection.execute(
                "UPDATE rest SET key = replace(key, :old, :new), body = replace(body, :old, :new)"
                " WHERE kind IN ('outbox', 'receipt')",
                moved,
            )
        found = teller(place)
        with closing(sqlite3.connect(f"{place.path}.shop")) as shop:
            rows = shop.execute("SELECT id FROM bunqueue_outbox").fetchall()
        return found | {"rows left": shown(rows)}

    return tell


def date_set_to(moment):
    return mock.patch("time.time_ns", return_value=int(moment.timestamp()) * 10**9)
