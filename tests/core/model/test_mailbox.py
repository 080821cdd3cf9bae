"""The buffer between the threads that add events and the thread that calls a listener."""

import threading
from collections import deque
from typing import Any

import pytest

from bunqueue_py import QueueManager
from bunqueue_py.core.model import mailbox
from tests.support.internals import memory_engine
from tests.support.waiting import TIMEOUT, until


def test_every_event_added_by_many_threads_is_delivered_or_counted_as_lost(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Adding takes no lock unless the buffer is full, and wakes the reader only if it sleeps."""
    monkeypatch.setattr(mailbox, "BUFFER_SIZE", 400)
    monkeypatch.setattr(mailbox, "AT_ONCE", 100)
    got: list[int] = []
    box = mailbox.Mailbox("test", got.append, lambda: 0)
    box.start()
    adders, each = 8, 2_000
    start = threading.Barrier(adders)

    def add(number: int) -> None:
        start.wait(TIMEOUT)
        for n in range(each):
            box.offer(number * each + n)
            assert box.backlog <= 400

    threads = [threading.Thread(target=add, args=(n,)) for n in range(adders)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(TIMEOUT)
    assert box.close(TIMEOUT)
    assert len(got) == len(set(got))
    assert len(got) + box.lost == adders * each
    for number in range(adders):
        mine = [n for n in got if n // each == number]
        assert mine == sorted(mine)


def test_an_event_added_while_the_reader_goes_to_sleep_is_delivered() -> None:
    got: list[str] = []

    class Late(mailbox.Mailbox):
        def drain(self) -> int:
            delivered = super().drain()
            if "late" not in got:
                # The reader still counts as awake, so this offer does not wake it.
                self.offer("late")
            return delivered

    box = Late("test", got.append, lambda: 0)
    box.start()
    box.offer("first")
    until(lambda: got == ["first", "late"], "both")
    assert box.close(TIMEOUT)


def test_an_interrupted_wake_up_is_repeated_by_the_next_event() -> None:
    got: list[int] = []
    box = mailbox.Mailbox("test", got.append, lambda: 0)
    # This simulates an exception between waking the reader and setting `awake`.
    box._wakeup.release()
    box.offer(1)
    assert box.awake
    box.start()
    until(lambda: got == [1], "it is delivered")
    assert box.close(TIMEOUT)


def test_a_reader_that_goes_to_sleep_while_an_event_is_added_is_woken(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Operations append directly to a listener's buffer, and must check afterwards whether the
    reader sleeps."""

    class Sleepy(deque[Any]):
        def append(self, item: Any) -> None:
            box.awake = False  # The reader found the buffer empty and went to sleep.
            box._wakeup.acquire(False)
            super().append(item)

    monkeypatch.setattr(mailbox, "deque", Sleepy)
    with QueueManager(background=False) as manager:
        manager.events.subscribe(
            lambda event: None, types=("pushed", "active", "completed", "empty")
        )
        (box,) = memory_engine(manager).state.events.mailboxes()
        assert isinstance(box, mailbox.Mailbox)

        def rung(verb: Any) -> Any:
            before = len(box.items)
            found = verb()
            assert len(box.items) > before
            assert box.awake
            assert not box._wakeup.locked()
            return found

        rung(lambda: manager.push("q"))
        job = rung(lambda: manager.pull("q"))
        rung(lambda: manager.ack(job))
        rung(lambda: manager.push("q", custom_id="c"))
        rung(lambda: manager.push_batch("q", [("a", 1), ("b", 2)]))
        assert [raw[0] for raw in box.items].count("empty") == 1
        box.items.clear()
