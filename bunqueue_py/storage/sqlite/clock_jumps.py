"""Warns when the system clock was set forward while this process uses a file.

Stored timestamps come from the monotonic clock (`timeline_ms`) of the process that owns the file,
and that clock ignores the jump. In a new process, `timeline_ms` starts at the system time, so
after a restart all stored timestamps seem older by the size of the jump.
"""

from __future__ import annotations

import threading
from datetime import timedelta

from bunqueue_py._util.loggers import get_logger
from bunqueue_py.clock import Clock, is_date_set_by_test

_log = get_logger("bunqueue_py.storage")

_MAX_JUMP_MS = 60_000
_TICK_S = 0.02
"""How long to wait before checking an apparent clock jump again. The pause rules out two false
alarms: a wall clock that a test has frozen does not advance during it, and `timeline_ms` has time
to catch up after the machine was suspended."""


class ClockJumps:
    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._is_watching = not getattr(clock, "is_virtual", False) and not is_date_set_by_test()

    def check(self) -> None:
        clock = self._clock
        if not self._is_watching or clock.wall_ms() - clock.timeline_ms() <= _MAX_JUMP_MS:
            return
        is_in_test = is_date_set_by_test()
        before_ms = clock.wall_ms()
        threading.Event().wait(_TICK_S)
        wall_ms = clock.wall_ms()
        jump_ms = wall_ms - clock.timeline_ms()
        if jump_ms <= _MAX_JUMP_MS:
            return
        self._is_watching = False
        if wall_ms != before_ms and not is_in_test:
            text = (
                "the system clock has jumped ahead by %s. After the next restart of the file's "
                "owner, that counts as elapsed time: delayed jobs run that much earlier, and jobs "
                "with a ttl, dead letters and other jobs with an age limit expire that much sooner"
            )
            _log.warning(text, str(timedelta(seconds=round(jump_ms / 1000))))
