"""`Processes`: the other processes that hold runs of a shared file."""

from __future__ import annotations

from collections.abc import Callable

from bunqueue_py.core.engine.alarms import Alarm, DueTime


class Processes:
    """Knows which processes live, by their process numbers (see `sqlite/presence.py`).

    - `connected`: the `Peer` of each process that is connected to this owner.
    - `absent`: the living processes that hold runs from an earlier owner, and have not connected.
    - `due`: when the absent processes are checked next.
    - `is_present`: asks the operating system whether a process lives.
    """

    def __init__(self, alarm: Alarm) -> None:
        self.connected: dict[int, object] = {}
        self.absent: set[int] = set()
        self.due = DueTime(alarm)
        self.is_present: Callable[[int], bool] = lambda number: False

    def is_alive(self, number: int) -> bool:
        """Whether the process lives. The number 0 stands for this process or an earlier owner,
        whose runs do not outlast their engine."""
        return number != 0 and (number in self.connected or self.is_present(number))
