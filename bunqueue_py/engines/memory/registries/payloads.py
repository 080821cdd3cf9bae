"""`Payloads`: which long payloads are still in memory, and which could not be read."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Container, Iterator

RECENT_BYTES = 32 * 1024 * 1024
"""The newest long payloads stay in memory up to this size, so that workers which keep up with
their queue read nothing from the disk."""


class Payloads:
    """Tracks the large job payloads that were saved most recently and are still in memory, and the
    payloads that could not be read from the file.

    No lock is needed: only the thread that commits uses `_recent`, and each use of `unreadable` is
    a single dictionary operation.
    """

    def __init__(self) -> None:
        self._recent: OrderedDict[str, bytes] = OrderedDict()
        self._recent_bytes = 0
        #: The error of each job whose payload could not be read at the last attempt, by its id.
        self.unreadable: dict[str, str] = {}

    def note_commit(self, job_id: str, data: bytes | None) -> None:
        """Records `data`, which has just been committed, as the newest large payload in memory.
        With `None`, the job no longer has a large payload, and its entry is only removed."""
        self._recent_bytes -= len(self._recent.pop(job_id, b""))
        if data is not None:
            self._recent[job_id] = data
            self._recent_bytes += len(data)

    def take_excess(self) -> Iterator[tuple[str, bytes]]:
        """Forgets the oldest payloads beyond `RECENT_BYTES`, and yields each with its job's id."""
        while self._recent and self._recent_bytes > RECENT_BYTES:
            job_id, data = self._recent.popitem(last=False)
            self._recent_bytes -= len(data)
            yield job_id, data

    def problems(self, existing_ids: Container[str]) -> list[str]:
        """One text for `health()` if any existing job has an unreadable payload."""
        texts = [text for job_id, text in self.unreadable.copy().items() if job_id in existing_ids]
        if len(texts) > 1:
            return [f"{len(texts):,} jobs have unreadable data. For example, {texts[0]}"]
        return texts
