"""The fixtures that all folders have. A module changes `manager` by overriding `storage`, `config`
or `clock`, or with the marker `threads`."""

import itertools
import os
import sys
from functools import cache

import pytest

from bunqueue_py import Queue, QueueManager
from bunqueue_py.testing import Harness, SeededIds, VirtualClock
from bunqueue_py.testing.pytest_plugin import no_thread_left
from tests.support import ROOT
from tests.support.checks import check, is_open
from tests.support.clocks import StandingClock
from tests.support.faulty_disk import Disk
from tests.support.old_releases import export_release
from tests.support.postgres_server import VARIABLE, any_server, is_available, own_database
from tests.support.waiting import TIMEOUT

_schema_numbers = itertools.count()


@pytest.fixture(autouse=True)
def no_leaked_threads():
    """Fails the test after which a thread of ours does not end."""
    with no_thread_left(TIMEOUT):
        yield


@pytest.fixture
def clock():
    return VirtualClock()


@pytest.fixture
def standing_clock():
    return StandingClock()


@pytest.fixture
def storage():
    return None


@pytest.fixture
def config():
    return None


@pytest.fixture
def manager(request, storage, config):
    """A manager on `clock`, without threads; with the marker `threads`, one with threads on the
    real clock, or on `standing_clock` if the test has that. Its indexes are checked at the end."""
    options = {}
    if not request.node.get_closest_marker("threads"):
        clock = request.getfixturevalue("clock")
        options = {"clock": clock, "background": False, "_ids": SeededIds()}
    elif "standing_clock" in request.fixturenames:
        options = {"clock": request.getfixturevalue("standing_clock")}
    with QueueManager(storage, config=config, **options) as opened:
        yield opened
        if is_open(opened):
            check(opened)


@pytest.fixture
def queue(manager):
    return Queue("q", manager)


@pytest.fixture
def events(manager):
    """All events of `manager` that were delivered so far."""
    received = []
    manager.events.subscribe(received.append)
    return received


@pytest.fixture
def h():
    with Harness() as harness:
        yield harness


@pytest.fixture
def path(tmp_path):
    return tmp_path / "jobs.db"


@pytest.fixture
def disk(monkeypatch):
    """A disk that fails on demand, and works again at the end."""
    disk = Disk(monkeypatch)
    yield disk
    disk.mend()
    disk.gate.set()


@pytest.fixture
def busy_switching():
    """Has Python switch between threads as often as it can, so that races show."""
    before = sys.getswitchinterval()
    sys.setswitchinterval(1e-5)
    yield
    sys.setswitchinterval(before)


@pytest.fixture
def unmeasured(monkeypatch):
    """Keeps coverage.py out of the test's child processes, where it would import modules such as
    `multiprocessing`, and use SQLite at the exit."""
    monkeypatch.delenv("COVERAGE_PROCESS_CONFIG", raising=False)


@pytest.fixture(scope="session")
def package_of(tmp_path_factory):
    """`package_of(release)`: a folder with that release's package. Tests share the folder and must
    not change it, because each new copy would have to be compiled."""
    return cache(lambda release: export_release(release, tmp_path_factory.mktemp("release")))


@pytest.fixture(params=[ROOT / "docs", ROOT / "tests/released/0.20/pages"], ids=["docs", "0.20"])
def manual(request):
    """The folder of today's pages, then that of 0.20, whose programs must keep working."""
    return request.param


@pytest.fixture(scope="session")
def slow_rounds():
    """`slow_rounds(short, long)`: how many rounds a slow test does, by BUNQUEUE_SLOW."""
    return lambda short, long: short if os.environ.get("BUNQUEUE_SLOW") == "short" else long


# -- PostgreSQL ------------------------------------------------------------------------------------


@pytest.fixture(scope="session")
def address():
    """The address of a database that only this test process uses."""
    if not is_available():
        pytest.skip(f"no PostgreSQL: install it, or set {VARIABLE}")
    with any_server(fsync="off") as server, own_database(server) as database:
        yield database


@pytest.fixture(scope="session")
def sql(address):
    """`sql(statement, values)` returns a cursor."""
    import psycopg  # Import psycopg only here, because the import fails on a machine without libpq.

    with psycopg.connect(address, autocommit=True, prepare_threshold=None) as connection:
        yield connection.execute


@pytest.fixture
def schema(sql):
    """The name of a schema that does not exist yet, and is dropped afterwards."""
    name = f"bunqueue_test_{os.getpid()}_{next(_schema_numbers)}"
    yield name
    sql(f"drop schema if exists {name} cascade")


@pytest.fixture(scope="session")
def schemas(sql):
    from tests.support.engines import Schemas  # The step `core` lacks what this imports.

    made = Schemas(sql)
    yield made
    made.drop()
