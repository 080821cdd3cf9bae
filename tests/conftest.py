"""For all tests: checks of the lock order, no leaked threads, settings of Hypothesis, `disk`."""

import os
import shutil
import sys
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from hypothesis import HealthCheck, settings

# The package decides at import which locks it makes, so this stands before its first import.
if "bunqueue_py" in sys.modules:
    raise RuntimeError("bunqueue_py was imported before tests/conftest.py could turn its checks on")
os.environ["BUNQUEUE_CHECK_LOCKS"] = "1"
os.environ.pop("BUNQUEUE_DATA_PATH", None)  # or the default manager would open someone's file

# Tests start hundreds of interpreters. Where these may not write beside the sources what they have
# compiled, each would compile the whole package anew, which is half of the time they take.
COMPILED = None
if sys.dont_write_bytecode and "PYTHONPYCACHEPREFIX" not in os.environ:
    COMPILED = sys.pycache_prefix = tempfile.mkdtemp(prefix="bunqueue-compiled-")
    os.environ["PYTHONPYCACHEPREFIX"] = COMPILED
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    sys.dont_write_bytecode = False

SLOW = os.environ.get("BUNQUEUE_SLOW", "long")
if SLOW not in ("short", "long"):
    raise RuntimeError(f"BUNQUEUE_SLOW is {SLOW!r}; it may be 'short' or 'long'")

# `pytest --hypothesis-profile=search` looks elsewhere in each run, and a failure prints the blob
# that brings it back; so does the slow part in its long form. Otherwise the examples are the same
# each time: whether a change may land is not left to chance.
settings.register_profile("search", deadline=None, print_blob=True)
settings.register_profile(
    "fixed",
    settings.get_profile("search"),
    derandomize=True,
    max_examples=30,
    database=None,
    suppress_health_check=[HealthCheck.too_slow],  # says more about the machine than about a test
)
settings.load_profile("fixed")

from bunqueue_py.testing.pytest_plugin import no_thread_left  # noqa: E402 - the settings come first
from tests.faulty_disk import Disk  # noqa: E402 - the same
from tests.postgres.server import has_driver  # noqa: E402 - the same
from tests.wine_gaps import GAPS, IS_WINE  # noqa: E402 - the same

JOIN_GRACE = 2.0
TESTS = Path(__file__).resolve().parent

collect_ignore = [] if has_driver() else ["postgres"]


def pytest_configure(config: pytest.Config) -> None:
    """Picks Hypothesis' profile, before a test module has made its settings."""
    if config.option.markexpr == "slow" and SLOW == "long":
        settings.load_profile(config.getoption("--hypothesis-profile") or "search")


def pytest_runtest_setup(item: pytest.Item) -> None:
    if os.name != "posix" and item.get_closest_marker("posix"):
        pytest.skip("needs POSIX")
    if IS_WINE and (gap := GAPS.get(item.name) or GAPS.get(item.name.partition("[")[0])):
        pytest.skip(f"Wine: {gap}")


def pytest_terminal_summary(terminalreporter: Any) -> None:
    if collect_ignore:
        terminalreporter.write_line(
            "Left out: tests/postgres, which need libpq or pip install -e '.[postgres]'"
        )
    skipped = terminalreporter.stats.get("skipped", ())
    if left_out := [report for report in skipped if "no PostgreSQL" in str(report.longrepr)]:
        terminalreporter.write_line(
            f"Left out: {len(left_out)} tests in tests/postgres, which need `postgres` on the path "
            "or an address in BUNQUEUE_TEST_POSTGRES"
        )


def pytest_unconfigure() -> None:
    if COMPILED is not None:
        shutil.rmtree(COMPILED, ignore_errors=True)


@pytest.fixture(autouse=True)
def no_leaked_threads() -> Iterator[None]:
    """Fails the test after which a thread of ours is still alive, two seconds later."""
    with no_thread_left(JOIN_GRACE):
        yield


@pytest.fixture
def disk(monkeypatch: pytest.MonkeyPatch) -> Iterator[Disk]:
    """A disk that fails on demand, and works again at the end."""
    disk = Disk(monkeypatch)
    yield disk
    disk.mend()
    disk.gate.set()


@pytest.fixture(
    params=[TESTS.parent / "docs", *sorted(TESTS.glob("released/*/pages"))],
    ids=lambda folder: "docs" if folder.name == "docs" else folder.parent.name,
)
def manual(request: pytest.FixtureRequest) -> Path:
    """The folder of today's pages, then that of each release: their programs must all work."""
    return request.param


@pytest.fixture(scope="session")
def slow_rounds() -> Callable[[int, int], int]:
    """`slow_rounds(short, long)`: how many rounds a slow test does, by BUNQUEUE_SLOW."""

    def pick(short: int, long: int) -> int:
        return short if SLOW == "short" else long

    return pick
