"""Settings of queues and groups in the file: each change writes only the changed setting."""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Iterator
from contextlib import closing
from datetime import timedelta
from pathlib import Path

import pytest

from bunqueue_py import ManagerConfig, Queue, QueueManager
from bunqueue_py.testing import SeededIds, VirtualClock
from tests.support.checks import break_off, check
from tests.support.internals import memory_engine
from tests.support.storage_check import check_storage


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "jobs.db"


@pytest.fixture
def manager(path: Path, clock: VirtualClock) -> Iterator[QueueManager]:
    with opened(path, clock) as manager:
        yield manager


def opened(path: Path, clock: VirtualClock) -> QueueManager:
    config = ManagerConfig(shards=1)
    return QueueManager(path, config=config, clock=clock, background=False, _ids=SeededIds())


def rows(path: Path) -> list[str]:
    """The rows in the file that are not jobs; the parts of a name are separated by a slash."""
    with closing(sqlite3.connect(path)) as connection:
        found = connection.execute("SELECT kind, key FROM rest ORDER BY kind, key").fetchall()
    return [f"{kind} {key}".replace("\0", "/") for kind, key in found]


CHANGES: dict[str, Callable[[Queue], object]] = {
    "pause": lambda q: q.pause(),
    "resume": lambda q: q.resume(),
    "concurrency": lambda q: q.limits.set_concurrency(3),
    "rate": lambda q: q.limits.set_rate_limit(5, 60),
    "rate cleared": lambda q: q.limits.clear_rate_limit(),
    "cool-down": lambda q: q.limits.cool_down(30),
    "stalls": lambda q: q.stalls.configure(interval=60),
    "dead letters": lambda q: q.dlq.configure(max_retries=7),
    "group paused": lambda q: q.groups["a"].pause(),
    "group concurrency": lambda q: q.groups["a"].set_concurrency(2),
    "group cool-down": lambda q: q.groups["a"].cool_down(30),
}


@pytest.mark.parametrize("change", CHANGES.values(), ids=CHANGES)
def test_changing_a_setting_waits_for_a_writer_that_is_far_behind(
    manager: QueueManager, change: Callable[[Queue], object]
) -> None:
    queue = Queue("q", manager)
    queue.pause()
    queue.resume()
    queue.pause()
    storage = memory_engine(manager).state.storage
    assert storage is not None
    change(queue)
    # This manager has no writer thread, so the call itself has written the change.
    assert storage._session.writer.health().rows_waiting == 0
    check_storage(manager, storage._path)  # type: ignore[attr-defined]


def test_a_change_of_one_group_writes_only_that_group(manager: QueueManager, path: Path) -> None:
    queue = Queue("q", manager)
    queue.pause()
    for name in "abc":
        queue.groups[name].set_concurrency(1)
    with closing(sqlite3.connect(path, isolation_level=None)) as outside:
        outside.execute("CREATE TABLE written (kind, key)")
        outside.execute(
            "CREATE TRIGGER watched AFTER UPDATE ON rest "
            "BEGIN INSERT INTO written VALUES (NEW.kind, NEW.key); END"
        )
        queue.groups["b"].pause()
        assert outside.execute("SELECT * FROM written").fetchall() == [("group", "q\0b")]
    assert rows(path) == ["group q/a", "group q/b", "group q/c", "queue q"]


def test_a_group_without_settings_never_gets_a_row(manager: QueueManager, path: Path) -> None:
    queue = Queue("q", manager)
    queue.add("work", group="a")
    queue.groups["a"].resume()
    job = manager.pull("q", group="a")
    assert job is not None
    manager.ack(job)
    manager.flush()
    assert rows(path) == []


def test_cleared_settings_are_deleted_from_the_file(manager: QueueManager, path: Path) -> None:
    queue = Queue("q", manager)
    queue.groups["a"].set_concurrency(1)
    queue.groups["b"].pause()
    queue.groups["a"].set_concurrency(None)
    assert rows(path) == ["group q/b"]
    queue.groups["b"].resume()
    assert rows(path) == []


def test_a_group_whose_only_setting_expired_is_deleted_from_the_file(
    manager: QueueManager, clock: VirtualClock, path: Path
) -> None:
    queue = Queue("q", manager)
    queue.groups["a"].cool_down(5)
    queue.groups["b"].cool_down(50)
    clock.advance(seconds=10)
    queue.add("work", group="c")
    job = manager.pull("q", group="c")
    assert job is not None
    manager.ack(job)
    manager.flush()
    assert rows(path) == ["group q/b"]
    check_storage(manager, str(path))


def test_a_setting_that_expired_while_closed_is_gone_after_the_next_opening(
    path: Path, clock: VirtualClock
) -> None:
    with opened(path, clock) as manager:
        queue = Queue("q", manager)
        queue.groups["a"].cool_down(5)
        queue.groups["b"].set_rate_limit(2, timedelta(minutes=1))
    clock.advance(seconds=10)
    with opened(path, clock) as manager:
        manager.flush()
        assert rows(path) == ["group q/b"]
        assert list(Queue("q", manager).groups) == ["b"]
        check_storage(manager, str(path))


def test_a_group_whose_change_was_interrupted_is_written_again(
    manager: QueueManager, path: Path
) -> None:
    queue = Queue("q", manager)
    queue.groups["a"].set_concurrency(1)
    groups = memory_engine(manager).state.queues["q"].groups
    assert groups is not None
    # Simulate an exception between a change and its mark.
    groups.by_name["a"].limits.concurrency = None
    break_off(manager)
    assert list(queue.groups) == []
    manager.flush()
    assert rows(path) == []
    check(manager)
    check_storage(manager, str(path))
