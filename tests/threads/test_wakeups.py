"""Ctrl-C at any line of a call that wakes a thread does not leave that thread asleep."""

from __future__ import annotations

import linecache
import os
import sys
import threading
from collections.abc import Callable
from typing import Any

import pytest

from bunqueue_py.core.clock import SystemClock
from bunqueue_py.core.commit_coordinator import CommitCoordinator
from bunqueue_py.core.engine.alarms import Alarm
from bunqueue_py.core.engine.maintenance_loop import MaintenanceLoop, MaintenanceTask, PassResult
from bunqueue_py.core.model.mailbox import Mailbox
from bunqueue_py.core.util.threads import spawn

HERE = tuple(
    map(
        os.path.normpath,
        (
            "core/engine/maintenance_loop.py",
            "core/engine/alarms.py",
            "core/model/mailbox.py",
            "core/commit_coordinator.py",
            "core/writer.py",
        ),
    )
)


def broken_off_at(n: int, call: Callable[[], object]) -> bool:
    """Raises KeyboardInterrupt at the n-th traced line of `call`. Returns whether that line was
    reached."""
    left = n

    def trace(frame: Any, event: str, argument: Any) -> Any:
        nonlocal left
        if not frame.f_code.co_filename.endswith(HERE):
            return None
        line = linecache.getline(frame.f_code.co_filename, frame.f_lineno)
        if event == "line" and "with self._lock" not in line:
            # Lines that take the lock are skipped, since a real signal cannot raise between taking
            # a lock and entering its block.
            left -= 1
            if left == 0:
                raise KeyboardInterrupt
        return trace

    before = sys.gettrace()
    sys.settrace(trace)
    try:
        call()
    except KeyboardInterrupt:
        return True
    finally:
        sys.settrace(before)
    return False


def steps_of(make: Callable[[], tuple[Any, Callable[[], object]]]) -> list[Any]:
    """The objects after an interruption at each step."""
    found = []
    for n in range(1, 50):
        thing, call = make()
        if not broken_off_at(n, call):
            break
        found.append(thing)
    assert len(found) > 3
    return found


def rings(bell: threading.Lock) -> bool:
    """Whether the waiting thread is woken."""
    return not bell.locked()


def test_an_interrupted_change_of_the_alarm_still_wakes_its_thread() -> None:
    def make() -> tuple[Alarm, Callable[[], object]]:
        alarm = Alarm()
        return alarm, lambda: alarm.set(500)

    for alarm in steps_of(make):
        assert rings(alarm._wakeup) or alarm.due_ms > 500
        assert not alarm._lock.locked()
        alarm.set(400)
        assert rings(alarm._wakeup)
        alarm.sleep(SystemClock())
        alarm.set(300)
        assert rings(alarm._wakeup), "later changes must wake the thread too"


def test_an_interrupted_event_does_not_block_the_next_ones() -> None:
    def make() -> tuple[Mailbox, Callable[[], object]]:
        mailbox = Mailbox("m", lambda item: None, lambda: 0)
        return mailbox, lambda: mailbox.offer(1)

    for mailbox in steps_of(make):
        assert rings(mailbox._wakeup) or not mailbox.awake
        mailbox.offer(2)
        assert rings(mailbox._wakeup)


def test_an_interrupted_mark_still_wakes_the_writer() -> None:
    def make() -> tuple[CommitCoordinator, Callable[[], object]]:
        coordinator = CommitCoordinator(0.01, 0.1)
        coordinator.next_action(0.0)
        assert coordinator._idle
        return coordinator, lambda: coordinator.marked(1.0)

    for coordinator in steps_of(make):
        assert rings(coordinator._wake_up) or coordinator.marked_since is None
        coordinator.marked(2.0)
        assert rings(coordinator._wake_up)


@pytest.fixture
def interrupted(monkeypatch: pytest.MonkeyPatch) -> None:
    """The next start of a thread is interrupted after the thread runs."""
    start = threading.Thread.start

    def start_and_raise(thread: threading.Thread) -> None:
        monkeypatch.setattr(threading.Thread, "start", start)
        start(thread)
        raise KeyboardInterrupt

    monkeypatch.setattr(threading.Thread, "start", start_and_raise)


def test_a_thread_whose_start_was_interrupted_does_nothing(interrupted: None) -> None:
    before = set(threading.enumerate())
    ran = []
    with pytest.raises(KeyboardInterrupt):
        spawn("one", lambda: ran.append("one"))
    for thread in set(threading.enumerate()) - before:
        thread.join(10)
    spawn("two", lambda: ran.append("two")).join(10)
    assert ran == ["two"]


def test_a_loop_whose_start_was_interrupted_ends_up_with_one_thread(interrupted: None) -> None:
    clock, alarm = SystemClock(), Alarm()
    loop = MaintenanceLoop("loop", clock, alarm, threaded=True)
    ran = threading.Event()
    loop.add(MaintenanceTask("t", lambda: (ran.set(), PassResult(0, None))[1]))
    alarm.set(clock.timeline_ms())
    before = set(threading.enumerate())
    with pytest.raises(KeyboardInterrupt):
        loop.start()
    for thread in set(threading.enumerate()) - before:
        thread.join(10)
    loop.start()
    assert ran.wait(10)
    assert len(set(threading.enumerate()) - before) == 1
    # A slightly later interrupt would leave a thread that the loop has not recorded. Such a thread
    # must exit by itself.
    again = threading.Thread(target=loop._run, daemon=True)
    again.start()
    again.join(10)
    assert not again.is_alive()
    assert loop.stop(10)
    assert set(threading.enumerate()) == before


class Bell:
    """A mailbox's wake-up lock. The thread that releases it is delayed until the reader has run."""

    def __init__(self, real: threading.Lock, been_through: Callable[[], bool]) -> None:
        self.acquire, self.locked = real.acquire, real.locked
        self._real, self._been_through, self._looks = real, been_through, 300

    def release(self) -> None:
        self._real.release()
        while self._looks and not self._been_through():
            self._looks -= 1
            threading.Event().wait(0.0002)
        self._looks = 0


def test_a_delayed_wake_up_does_not_leave_a_listener_asleep() -> None:
    received: list[int] = []
    second = threading.Event()

    def deliver(item: int) -> None:
        received.append(item)
        if item == 2:
            second.set()

    box = Mailbox("held-up", deliver, SystemClock().timeline_ms)
    bell: Any = Bell(box._wakeup, lambda: received == [1] and not box.awake)
    box._wakeup = bell
    box.start()
    box.offer(1)
    box.offer(2)
    try:
        assert second.wait(5), "the listener was not woken"
    finally:
        box.ring()
        assert box.close(5)
