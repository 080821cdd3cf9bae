"""Fixtures for pytest. To use them, put `pytest_plugins = ["bunqueue_py.testing.pytest_plugin"]`
into the `conftest.py` at the root.

Each test gets a harness of its own, on memory, on a file in its own `tmp_path`, or on a schema of
its own. Nothing is shared between tests or between the processes of pytest-xdist.
"""

from __future__ import annotations

import os
import threading
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from pathlib import Path

import pytest

from bunqueue_py.core.util.threads import LibraryThread
from bunqueue_py.errors import BunqueueError
from bunqueue_py.managers.addresses import is_postgres_address
from bunqueue_py.testing.harness import Harness
from bunqueue_py.testing.suite import active_suite, current_harness

_GRACE = 1.0
"""Seconds for threads to end after the test."""


@pytest.fixture
def bunqueue() -> Iterator[Harness]:
    """A `Harness` on memory. Fails the test if it leaves a thread of bunqueue_py running. In a
    suite that gives each test a harness, it is `current_harness()`."""
    suite = active_suite()
    # The suite itself closes the real managers that it has opened for a test with the marker.
    checking = nullcontext() if suite is not None and suite.storages.marked else no_thread_left()
    if suite is not None and suite.scope.is_of_test:
        # The suite closes its harness after the other fixtures, which may still use it. The
        # harness has threads until then, so the check must come later.
        suite.scope.after_close.enter_context(checking)
        yield current_harness()
    else:
        with checking, Harness() as harness:
            yield harness


@pytest.fixture
def bunqueue_sqlite(tmp_path: Path) -> Iterator[Harness]:
    """A `Harness` on the file `jobs.db` in `tmp_path`. Fails the test if it leaves a thread of
    bunqueue_py running."""
    with no_thread_left(), Harness(tmp_path / "jobs.db") as harness:
        yield harness


@pytest.fixture
def bunqueue_postgres() -> Iterator[Harness]:
    """A `Harness` on a temporary schema of the database that the environment variable
    `BUNQUEUE_TEST_POSTGRES` names; without that, the test is skipped. Fails the test if it leaves a
    thread of bunqueue_py running."""
    address = os.environ.get("BUNQUEUE_TEST_POSTGRES")
    if not address:
        pytest.skip("BUNQUEUE_TEST_POSTGRES does not name a database")
    if not is_postgres_address(address):
        pytest.fail("BUNQUEUE_TEST_POSTGRES must begin with postgresql://", pytrace=False)
    with no_thread_left():
        try:
            harness = Harness(address)
        except BunqueueError as error:
            # pytest's traceback would show the arguments of each call, and so the password
            raise pytest.fail.Exception(str(error), pytrace=False) from None
        with harness:
            yield harness


@contextmanager
def no_thread_left(grace: float = _GRACE) -> Iterator[None]:
    """Fails the test if a thread of bunqueue_py that was started in its block still runs `grace`
    seconds after it."""
    before = set(threading.enumerate())
    yield
    ours = [
        thread
        for thread in threading.enumerate()
        if isinstance(thread, LibraryThread) and thread not in before
    ]
    for thread in ours:
        thread.join(grace / len(ours))
    running = sorted(thread.name for thread in ours if thread.is_alive())
    if running:
        pytest.fail(
            f"the test leaves {len(running)} thread(s) of bunqueue_py running: "
            f"{', '.join(running)}. Close what it started, QueueManager or Worker, or use the "
            "fixture's own manager",
            pytrace=False,
        )
