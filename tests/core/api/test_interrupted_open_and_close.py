"""Ctrl-C while a manager is opened or closed leaves no thread, and frees the file."""

from __future__ import annotations

import signal
import threading
from collections.abc import Callable
from contextlib import suppress
from itertools import count
from pathlib import Path
from types import FrameType
from typing import Any

import pytest

from bunqueue_py import (
    ManagerConfig,
    Queue,
    QueueManager,
    SqliteStorage,
    StorageError,
    StorageLockedError,
)
from bunqueue_py.core.memory import engine as engine_module
from bunqueue_py.core.memory.persistence import opening_and_closing
from bunqueue_py.core.writer import Writer
from bunqueue_py.managers.local_engine import LocalEngine
from bunqueue_py.sqlite import storage as storage_module
from bunqueue_py.testing.pytest_plugin import no_thread_left
from tests.support.faulty_disk import Disk
from tests.support.internals import memory_engine
from tests.support.waiting import TIMEOUT, until
from tests.threads.interruption import Trap

JOBS = 5


@pytest.fixture
def path(tmp_path: Path) -> Path:
    with QueueManager(tmp_path / "jobs.db", background=False) as manager:
        Queue("q", manager).add_bulk([("n", n) for n in range(JOBS)])
    return tmp_path / "jobs.db"


def breaks(*args: object, **options: object) -> Any:
    raise KeyboardInterrupt


def then_breaks(call: Callable[..., object]) -> Callable[..., None]:
    def both(*args: Any, **options: Any) -> None:
        call(*args, **options)
        raise KeyboardInterrupt

    return both


PLACES: dict[str, tuple[Any, str, Callable[..., Any]]] = {
    "before the storage hands over": (storage_module, "Recovered", breaks),
    "while the session is made": (storage_module, "stored_jobs", breaks),
    "in the recovery": (opening_and_closing, "restore", breaks),
    "when the writer has begun": (Writer, "start", then_breaks(Writer.start)),
    "before the add-ons are there": (LocalEngine, "_offer_add_ons", breaks),
    "at the very end": (engine_module.forks, "on_fork", breaks),
}


@pytest.mark.parametrize("background", [True, False])
@pytest.mark.parametrize("place", PLACES)
def test_an_interrupted_opening_leaves_no_thread_and_frees_the_file(
    path: Path, monkeypatch: pytest.MonkeyPatch, place: str, background: bool
) -> None:
    with no_thread_left(TIMEOUT):
        storage = SqliteStorage(path)
        with monkeypatch.context() as patched:
            patched.setattr(*PLACES[place])
            with pytest.raises(KeyboardInterrupt):
                QueueManager(storage, background=background)
        for again in (storage, path):
            with QueueManager(again, background=background) as manager:
                assert manager.counts("q").waiting == JOBS


def test_a_refused_opening_does_not_close_the_storage_of_another_manager(path: Path) -> None:
    storage = SqliteStorage(path)
    with QueueManager(storage, background=False) as manager:
        with pytest.raises(StorageLockedError):
            QueueManager(storage, background=False)
        manager.push("q", durable=True)
        assert manager.counts("q").waiting == JOBS + 1


@pytest.mark.posix
@pytest.mark.parametrize("fails", [False, True])
def test_an_interrupted_close_can_be_repeated_and_loses_nothing(
    path: Path, disk: Disk, fails: bool
) -> None:
    with no_thread_left(TIMEOUT):
        manager = QueueManager(path)
        writer = memory_engine(manager).state.writer
        go, held = threading.Event(), threading.Event()

        def hold() -> None:
            with writer._write_lock:  # This simulates a slow disk.
                held.set()
                assert go.wait(TIMEOUT)

        def press() -> None:
            until(lambda: writer._coordinator.closing, "the last flush is waited for")
            signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGINT)

        # A program that was started in the background ignores SIGINT by default.
        before = signal.signal(signal.SIGINT, signal.default_int_handler)
        others = [threading.Thread(target=hold), threading.Thread(target=press)]
        others[0].start()
        assert held.wait(TIMEOUT)
        for n in range(JOBS):
            manager.push("q", n)
        others[1].start()
        with pytest.raises(KeyboardInterrupt):
            manager.close()
        signal.signal(signal.SIGINT, before)
        with pytest.raises(StorageLockedError):
            QueueManager(path)
        if fails:
            disk.fail()
        go.set()
        for other in others:
            other.join()
        if fails:
            with pytest.raises(StorageError, match="which the next opening applies"):
                manager.close()
            disk.mend()
        assert manager.close()
        assert manager.close()
        with QueueManager(path) as again:
            assert again.counts("q").waiting == 2 * JOBS
            assert manager.close(), "closing again must work while another manager has the file"
            again.push("q", durable=True)


def test_a_storage_that_was_left_open_is_closed_when_the_interpreter_exits(
    path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    manager = QueueManager(path)
    manager.push("q", 1)
    with monkeypatch.context() as patched:
        patched.setattr(Writer, "close", breaks)
        with pytest.raises(KeyboardInterrupt):
            manager.close()
    manager._at_exit()
    with QueueManager(path) as again:
        assert again.counts("q").waiting == JOBS + 1


class Everywhere(Trap):
    """Throws in functions of the standard library that the engine calls, too."""

    def _call(self, frame: FrameType, event: str, arg: Any) -> Any:
        if self.hit is None and frame.f_code.co_filename.endswith("contextlib.py"):
            return self._line
        return super()._call(frame, event, arg)


@pytest.mark.parametrize(
    "call",
    [
        opening_and_closing.close_shards,
        lambda state: opening_and_closing.collect(state, list),
    ],
)
@pytest.mark.slow
def test_an_interrupted_call_over_all_shards_releases_every_lock(
    call: Callable[[Any], object],
) -> None:
    for at in count(1):
        manager = QueueManager(background=False, config=ManagerConfig(shards=4))
        state = memory_engine(manager).state
        for n in range(8):
            manager.push(f"q{n}", n)
        trap = Everywhere(at, KeyboardInterrupt)
        with suppress(KeyboardInterrupt), trap:
            call(state)
        assert not any(shard.lock.locked() for shard in state.shards.shards), trap.hit
        manager.close()
        if trap.hit is None:
            break
