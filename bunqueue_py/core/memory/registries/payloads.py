"""`Payloads`: which payloads are still in memory, and which could not be read."""

from __future__ import annotations

from collections.abc import Container

RECENT_BYTES = 32 * 1024 * 1024
"""The newest payloads stay in memory up to this size, so that workers which keep up with
their queue read nothing from the disk."""


class Payloads:
    """Tracks the payloads that were saved most recently and are still in memory, and the
    payloads that could not be read from the file.

    No lock is needed: only the thread that commits uses `recent`, and each use of `unreadable` is
    a single dictionary operation.
    """

    def __init__(self) -> None:
        #: The payloads by the id of their job, oldest first.
        self.recent: dict[str, bytes] = {}
        self._size = 0
        #: The error of each job whose payload could not be read at the last attempt, by its id.
        self.unreadable: dict[str, str] = {}

    def note_commit(self, job_id: str, data: bytes | None) -> None:
        """Records `data`, which has just been committed, as the newest payload in memory. With
        `None`, only forgets the job's earlier payload."""
        self._size -= len(self.recent.pop(job_id, b""))
        if data is not None:
            self.recent[job_id] = data
            self._size += len(data)

    def note_loaded(self, job_id: str, data: bytes) -> bool:
        """Records a payload that was read while the file was opened, and returns whether it may
        stay in memory. Such payloads get a quarter of `RECENT_BYTES`."""
        fits = self._size + len(data) <= RECENT_BYTES // 4
        if fits:
            self.note_commit(job_id, data)
        return fits

    def take_excess(self) -> dict[str, bytes]:
        """Forgets and returns the oldest payloads, if all together exceed `RECENT_BYTES`. Frees a
        little more than necessary, so that most commits have nothing to do here."""
        excess: dict[str, bytes] = {}
        if self._size > RECENT_BYTES:
            to_free = self._size - RECENT_BYTES + RECENT_BYTES // 128
            for job_id, data in self.recent.items():
                excess[job_id] = data
                if (to_free := to_free - len(data)) <= 0:
                    break
            for job_id in excess:
                self.note_commit(job_id, None)
        return excess

    def problems(self, existing_ids: Container[str]) -> list[str]:
        """One text for `health()` if any existing job has an unreadable payload."""
        texts = [text for job_id, text in self.unreadable.copy().items() if job_id in existing_ids]
        if len(texts) > 1:
            return [f"{len(texts):,} jobs have unreadable data. For example, {texts[0]}"]
        return texts
