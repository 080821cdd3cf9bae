"""Reads the jobs, payloads, results and steps that memory no longer has, through `Storage.read` and
`Storage.scan`."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from itertools import count
from typing import Any

from bunqueue_py._arguments import shown
from bunqueue_py.core.model.job_record import COMPLETED, PendingCopy
from bunqueue_py.core.model.rows import INLINE_BYTES, RESULT, RESULT_SIZE, JobRow
from bunqueue_py.core.model.steps import STEP_KIND
from bunqueue_py.core.session import Pager
from bunqueue_py.core.storage import (
    DATA_KIND,
    JOB_KIND,
    RESULT_KIND,
    DecodedJobs,
    StorageRow,
    StorageScan,
    decoded_job,
    decoded_metadata,
    escaped,
)
from bunqueue_py.core.writer import Writer
from bunqueue_py.errors import StorageCorruptError, StorageError

_COPY_ATTEMPTS = 8

_NOT_MARKED: Any = object()


class Reader:
    """Reads from the storage of a writer. Every read may wait for a disk or a network, so the
    caller holds no lock. A failure raises `StorageError`."""

    def __init__(self, writer: Writer) -> None:
        self._writer = writer
        self._storage = writer.storage

    @property
    def pager(self) -> Pager | None:
        """See `Session.pager`."""
        return self._writer.session.pager

    def read_job(self, job_id: str) -> JobRow | None:
        """Returns the job's row, which may lack its payload, or `None` if there is no such job.
        Looks at the writer's uncommitted changes first. The caller must first check whether the
        job's shard has a newer version."""
        row: JobRow | None = _newest((marks.jobs for marks in self._writer.unwritten()), job_id)
        if row is not _NOT_MARKED:
            return row
        if not _can_be_stored(job_id):
            return None
        rows = self._fetch(self._storage.read, JOB_KIND, [job_id])
        if isinstance(rows, DecodedJobs):
            return next(iter(rows.jobs), None)
        return next((decoded_job(row, None, self._writer.session.default) for row in rows), None)

    def read_payload(self, job_id: str, source_id: str | None = None) -> bytes | None:
        """Returns the job's committed payload. If there is none, returns the payload of the job
        `source_id`, or `None`."""
        return self._first_body(DATA_KIND, [job_id] if source_id is None else [job_id, source_id])

    def copy_later(self, source_id: str, job_id: str, size: int) -> PendingCopy:
        """Returns a placeholder for the payload of a new job, which is later copied from the
        committed payload of the job `source_id`. Reads nothing yet.

        The copy works even if the same commit replaces or deletes the source, because this
        connection sees only earlier commits. If the source cannot be read, the copy is filled with
        zeros, because a lasting error would stop all commits.
        """
        attempts = count(1)

        def read(report: Callable[[str], None]) -> bytes:
            try:
                if data := self.read_payload(job_id, source_id):
                    return data
                cause = "its payload is missing"
            except StorageError as error:
                if not isinstance(error, StorageCorruptError) and next(attempts) < _COPY_ATTEMPTS:
                    raise
                cause = str(error)
            text = "the on_failure call %s has no data, since the data of job %s cannot be read: %s"
            report(text % (job_id, source_id, cause))
            return bytes(size)

        return PendingCopy(size, source_id, read)

    def read_result(self, job_id: str) -> bytes | None:
        """Returns the job's encoded result, or `None`. Looks at uncommitted changes first."""
        unwritten = self._writer.unwritten()
        for marks in unwritten:
            marked = marks.jobs.get(job_id, _NOT_MARKED)
            if marked is _NOT_MARKED:
                continue
            row: JobRow | None = marked
            if row is None or row[RESULT_SIZE] < 0:
                return None
            if row[RESULT] is not None:
                return row[RESULT]
            if row[RESULT_SIZE] > INLINE_BYTES:
                data = _newest((marks.results for marks in unwritten), job_id)
                return self._first_body(RESULT_KIND, [job_id]) if data is _NOT_MARKED else data
            # This unwritten version of the row omits the job's short result. Look for the result in
            # an older version, and then on disk.
        return self._first_body(RESULT_KIND, [job_id])

    def completed_ids(
        self, queue: str, until_ms: int, after: tuple[int, int], limit: int
    ) -> list[tuple[int, int, str]]:
        """Returns a sorted page of the queue's jobs that completed by `until_ms`, each as
        (completion time, admission number, id). `after` has the first two values of the previous
        page's last job. Sees only committed changes."""
        scan = StorageScan(JOB_KIND, queue, COMPLETED, *after, until_ms, limit)
        return [(row.entered, row.seq, row.key) for row in self._fetch(self._storage.scan, scan)]

    def read_steps(self, job_id: str) -> list[tuple[str, Any]]:
        """Returns the key and the value of each committed step of the job. Skips damaged rows."""
        steps = []
        for row in self._fetch(self._storage.scan, StorageScan(STEP_KIND, job_id)):
            with suppress(ValueError):
                steps.append(decoded_metadata(row)[1:])
        return steps

    def read_metadata(self, kind: str, keys: Sequence[str]) -> dict[str, Any]:
        """Returns the values of these rows by key. Looks at uncommitted changes first, where a
        deleted row has `None`. Leaves out missing and damaged rows."""
        unwritten = [marks.metadata for marks in self._writer.unwritten()]
        newest = ((key, _newest(unwritten, (kind, key))) for key in keys)
        values = {key: value for key, value in newest if value is not _NOT_MARKED}
        # A key is escaped, and not hashed: only SQLite is asked, which stores it as it is.
        on_disk = [escaped(key) for key in keys if key not in values]
        for row in self._fetch(self._storage.read, kind, on_disk):
            with suppress(ValueError):
                _, key, value = decoded_metadata(row)
                values[key] = value
        return values

    def _first_body(self, kind: str, job_ids: list[str]) -> bytes | None:
        keys = list(filter(_can_be_stored, job_ids))
        bodies = {row.key: row.body for row in self._fetch(self._storage.read, kind, keys)}
        return next((bodies[key] for key in keys if key in bodies), None)

    def _fetch(
        self, method: Callable[..., Iterable[StorageRow]], *arguments: object
    ) -> Iterable[StorageRow]:
        session = self._writer.session
        if session.ended:
            raise StorageError(f"{shown(session.name)} is closed")
        try:
            rows = method(*arguments)
            return rows if isinstance(rows, DecodedJobs) else list(rows)
        except StorageError:
            raise
        except session.own_errors as error:
            name = type(error).__name__
            text = f"{shown(session.name)}: reading failed with {name}: {error}"
            raise StorageError(text) from error


def _can_be_stored(job_id: str) -> bool:
    """Whether a job can have this id. A caller may ask for any text, which a storage may refuse."""
    return job_id.isascii() and "\0" not in job_id


def _newest(changes: Iterable[dict[Any, Any]], key: object) -> Any:
    for values in changes:
        value = values.get(key, _NOT_MARKED)
        if value is not _NOT_MARKED:
            return value
    return _NOT_MARKED
