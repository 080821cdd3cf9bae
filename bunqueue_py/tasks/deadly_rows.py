"""Finds the row that kills the process of a map with a checkpoint, so that the other rows can run.

The engine's rules for lost jobs are not enough: a queue in memory forgets a crash, and a resumed
map gives a failed row a new job. So an open map keeps a small file beside its checkpoint. If the
next map finds that file, the last one was killed, and the map notes there which rows are running. A
row that was running in two kills runs alone. If the process then dies again, the row fails without
being run. A map that was never killed notes nothing.
"""

from __future__ import annotations

import json
import os
from collections.abc import Callable
from contextlib import suppress

from bunqueue_py.core.job import Job
from bunqueue_py.core.util.locks import unranked_lock
from bunqueue_py.core.workers.map_rows import was_retried
from bunqueue_py.errors import UnrecoverableError

SUSPECT, DEADLY = 2, 3
"""After this many kills, a row runs alone, or fails."""
_TURN_MS = 10_000
"""For how long the other rows keep back for a suspect whose job has not returned, as it may have
been removed."""
#: The file is never truncated, or a kill at that moment would erase the counts.
_FLAGS = os.O_WRONLY | os.O_CREAT | getattr(os, "O_BINARY", 0)


class DeadlyRows:
    """The `RowWatch` of one map. Rows are known by their custom ids, which begin with `id_prefix`.
    Another `version` of the code may run them all again."""

    def __init__(
        self, path: str, id_prefix: str, version: str | None, now_ms: Callable[[], int]
    ) -> None:
        self._path = path
        self._version = version
        self._now_ms = now_ms
        self._lock = unranked_lock()
        #: by token
        self._running: dict[str | None, Job] = {}
        self._kills: dict[str, int] = {}
        self._turn_until_ms = 0
        #: whether an earlier map was killed, so that the workers must report their rows
        self.is_needed = os.path.exists(path)
        if self.is_needed:
            with suppress(OSError, ValueError, TypeError, AttributeError):  # as after a power cut
                self._kills = self._read(id_prefix)
        self._is_closed = False
        os.close(os.open(path, _FLAGS, 0o600))
        self._write()

    def _read(self, id_prefix: str) -> dict[str, int]:
        with open(self._path, "rb") as file:
            version, running, kills = json.loads(file.readline())
        for row in running:
            kills[row] = min(kills.get(row, 0) + 1, DEADLY if len(running) == 1 else SUSPECT)
        most = DEADLY if version == self._version else SUSPECT
        return {row: min(int(n), most) for row, n in kills.items() if row.startswith(id_prefix)}

    def _write(self) -> None:
        """Overwrites the first line with one call, which a kill cannot divide. The file does not
        stay open, because a forked child would inherit it."""
        if self._is_closed:
            return
        running = [job.custom_id for job in self._running.values()]
        line = f"{json.dumps([self._version, running, self._kills])}\n".encode()
        # A full disk must not fail the rows.
        with suppress(OSError), open(os.open(self._path, _FLAGS, 0o600), "wb", 0) as file:
            file.write(line)

    def is_suspect(self, job: Job) -> bool:
        return self._kills.get(job.custom_id or "", 0) >= SUSPECT

    def enter(self, job: Job) -> bool:
        with self._lock:
            if self._kills.get(job.custom_id or "") == DEADLY and not was_retried(job):
                raise UnrecoverableError(
                    "the process has died several times while this row ran, at last without any "
                    f"other row. To run it again, pass a new version, or delete {self._path}"
                )
            # A handler may go on for ever after its timeout.
            others = list(each for each in self._running.values() if each.cancelled.reason is None)
            if not self.is_suspect(job):
                if self._now_ms() < self._turn_until_ms or any(map(self.is_suspect, others)):
                    return False
            elif others:
                self._turn_until_ms = self._now_ms() + _TURN_MS
                return False
            else:
                self._turn_until_ms = 0
            self._running[job.token] = job
            self._write()
            return True

    def leave(self, job: Job) -> None:
        with self._lock:
            self._running.pop(job.token, None)
            self._kills.pop(job.custom_id or "", None)
            self._write()

    def close(self) -> None:
        """Deletes the file, unless it has a suspect."""
        with self._lock:
            self._running = {}
            # Ctrl-C in a comprehension with a filter could leave the lock held (see locking.md).
            suspects = ((row, kills) for row, kills in self._kills.items() if kills >= SUSPECT)
            self._kills = dict(suspects)
            self._write()
            self._is_closed = True
            if not self._kills:
                with suppress(OSError):  # Another map may have deleted it.
                    os.remove(self._path)
