"""What has happened to the jobs of a harness. A test may simulate a year, so older entries are
packed, which takes a fraction of the memory."""

from __future__ import annotations

import marshal
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from bunqueue_py.core.job import Job
from bunqueue_py.core.model.events import JobEvent, RawEvent, shown_field
from bunqueue_py.core.model.rows import EXTRAS, ID, NAME, OPTIONS, QUEUE


@dataclass(frozen=True)
class RunReport:
    """What one call did. A job that has been deleted since is shown as it was when it ran.

    - `completed`: the jobs that completed, in the order in which they ended.
    - `failed`: the jobs that failed permanently, in the order in which they ended.
    - `waits`: the first 1,000 jobs that are pending or active afterwards.
    - `waiting`: the number of all such jobs.
    - `runs`: the number of calls of handlers, including those that failed and are retried.
    - `text`: what the first jobs in `waits` wait for. `str(report)` includes this text.
    """

    completed: list[Job]
    failed: list[Job]
    waits: list[Job]
    waiting: int
    runs: int
    text: str = field(default="", repr=False)

    def __str__(self) -> str:
        summary = (
            f"runs: {self.runs}, completed: {len(self.completed)}, failed permanently: "
            f"{len(self.failed)}, waiting: {self.waiting}"
        )
        return f"{summary}\n{self.text}" if self.text else summary


@dataclass(frozen=True)
class CrashReport:
    """What is left after a crash.

    - `kept`: the ids of the jobs that were recovered from the storage.
    - `lost`: the ids of the jobs that were pending or active and are gone.
    - `in_memory`: whether the harness has memory storage, from which no job is recovered.
    """

    kept: list[str]
    lost: list[str]
    in_memory: bool

    def __str__(self) -> str:
        if self.in_memory:
            return (
                "this harness keeps everything in memory, so all jobs are lost; jobs that had not "
                f"ended: {len(self.lost)}. Harness(path) keeps them in a file"
            )
        return f"jobs recovered: {len(self.kept)}, lost: {len(self.lost)}"


class Timeline(list[JobEvent]):
    """All events of one job, also from before a crash, and after it was deleted. `str` gives a line
    for each."""

    def __str__(self) -> str:
        return "\n".join(f"{event.timestamp.isoformat()} {_event_text(event)}" for event in self)


def _event_text(event: JobEvent) -> str:
    parts: list[str] = [event.type]
    if event.state is not None:
        parts.append(f"as {event.state}")
    if event.attempt is not None:
        parts.append(f"in attempt {event.attempt}")
    if event.percent is not None:
        parts.append(f"{event.percent:g}%")
    if event.type == "failed" and event.terminal:
        parts.append("permanently")
    text = " ".join(parts)
    if event.error is not None:
        text += f": {event.error}"
    if event.retry_at is not None:
        text += f", to run again at {event.retry_at.isoformat()}"
    if (result := shown_field(event, "result")) is not None:
        text += f": {result!r}"
    return text


class AddedJobs(list[Job]):
    """The jobs that `Harness.added` found, in the order in which they were added. If there are
    none, its `repr` says what was added instead, so that a failed `assert harness.added(...)`
    explains itself."""

    def __init__(self, jobs: Sequence[Job], explanation: str) -> None:
        super().__init__(jobs)
        self._explanation = explanation

    def __repr__(self) -> str:
        return super().__repr__() if self else f"<{self._explanation}>"


def matches(actual: Any, wanted: Any) -> bool:
    """Whether the payload has the wanted content. Of a mapping only the wanted keys are compared,
    at any depth; sequences must match item by item; everything else must be equal.

    >>> matches({"to": {"name": "ada", "id": 7}, "n": 1}, {"to": {"id": 7}})
    True
    """
    if isinstance(wanted, Mapping):
        return isinstance(actual, Mapping) and all(
            key in actual and matches(actual[key], value) for key, value in wanted.items()
        )
    if isinstance(wanted, (list, tuple)):
        return (
            type(actual) is type(wanted)
            and len(actual) == len(wanted)
            and all(map(matches, actual, wanted))
        )
    return bool(actual == wanted)


CHUNK = 1 << 10
"""Number of events that are packed together."""

PREFIX = len("00000000-00")
"""Jobs are packed together if this many characters of their ids are equal. `SeededIds` begins an id
with a running number, such as `00000000-00ff`, so a chunk has 256 jobs. Finding the chunk by the id
needs no index with an entry for each job."""

MAX_UNPACKED = 64
"""Number of chunks of jobs that stay unpacked."""


class EventHistory:
    """Every event so far, in order. The `EventRecorder` appends new events to `recent`, and the
    simulation calls `pack` from time to time. Reading everything unpacks one chunk after the
    other."""

    def __init__(self) -> None:
        self._packed: list[bytes | list[RawEvent]] = []
        self.recent: list[RawEvent] = []
        self._added: dict[str, dict[str, None]] = {}
        self._read = 0

    def __len__(self) -> int:
        return len(self._packed) * CHUNK + len(self.recent)

    def pack(self) -> None:
        """Packs all whole chunks of `recent`."""
        recent = self.recent
        while len(recent) >= CHUNK:
            try:
                self._packed.append(marshal.dumps(recent[:CHUNK]))
            except ValueError:  # An event has a value that is not of a plain type.
                self._packed.append(recent[:CHUNK])
            # Change the list in place, since the event recorder holds a reference to it.
            del recent[:CHUNK]

    def since(self, first: int) -> Iterator[RawEvent]:
        """The events from number `first` on, counted from 0, including those that are added
        meanwhile."""
        while first < len(self):
            index = min(first // CHUNK, len(self._packed))  # `recent` may be longer than a chunk.
            events = self._chunk(index)[first - index * CHUNK :]
            first += len(events)
            yield from events

    def added(self, queue: str) -> list[str]:
        """The ids of the jobs that were added to the queue, including those of schedulers. Reads
        only the events since the last call."""
        for kind, name, job_id, _, _, _ in self.since(self._read):
            self._read += 1
            if kind == "pushed" and job_id is not None:
                self._added.setdefault(name, {})[job_id] = None
        return list(self._added.get(queue, ()))

    def __iter__(self) -> Iterator[RawEvent]:
        return self.since(0)

    def __reversed__(self) -> Iterator[RawEvent]:
        for index in range(len(self._packed), -1, -1):
            yield from reversed(self._chunk(index))

    def _chunk(self, index: int) -> list[RawEvent]:
        if index == len(self._packed):
            return self.recent
        chunk = self._packed[index]
        return chunk if isinstance(chunk, list) else marshal.loads(chunk)


class JobHistory:
    """Jobs as they were when they were added or last ran, by id. The prefix of its id determines a
    job's chunk. All but the newest chunks are packed, and never repacked: later versions of their
    jobs are kept in `_later`.

    Packing saves about 270 bytes for each job, which is 140 MB in a year with a job a minute.
    """

    def __init__(self) -> None:
        self._unpacked_chunks: dict[str, dict[str, Job]] = {}
        self._packed: dict[str, bytes | dict[str, Job]] = {}
        self._later: dict[str, Job] = {}
        #: the packed chunk that was read last, unpacked
        self._last_read: tuple[str, dict[str, Job]] = ("", {})
        #: values that many jobs share, such as options, and the index of each in this list
        self._shared: list[tuple[Any, ...]] = []
        self._numbers: dict[tuple[Any, ...], int] = {}

    def put(self, job: Job) -> None:
        """Stores the job, replacing its earlier snapshot."""
        chunk = job._id[:PREFIX]
        jobs = self._unpacked_chunks.get(chunk)
        if jobs is None:
            if chunk in self._packed:
                self._later[job._id] = job
                return
            jobs = self._unpacked_chunks[chunk] = {}
            if len(self._unpacked_chunks) > MAX_UNPACKED:
                oldest = next(iter(self._unpacked_chunks))
                self._packed[oldest] = self._pack(self._unpacked_chunks.pop(oldest))
        jobs[job._id] = job

    def get(self, job_id: str) -> Job | None:
        """The job as it was; `None` if there was none."""
        job = self._later.get(job_id)
        if job is not None:
            return job
        chunk = job_id[:PREFIX]
        jobs = self._unpacked_chunks.get(chunk)
        if jobs is None:
            if chunk != self._last_read[0]:
                packed = self._packed.get(chunk)
                if packed is None:
                    return None
                self._last_read = chunk, self._unpack(packed)
            jobs = self._last_read[1]
        return jobs.get(job_id)

    def _pack(self, jobs: dict[str, Job]) -> bytes | dict[str, Job]:
        """Encodes the jobs, with an index into `_shared` in place of their common values."""
        rows = []
        for job in jobs.values():
            row = job._row
            shared = (row[QUEUE], row[NAME], row[OPTIONS], row[EXTRAS], job._state, job._manager)
            # Options are compared by identity, because equality would confuse 1 with True.
            key = (row[QUEUE], row[NAME], id(row[OPTIONS]), id(row[EXTRAS]), *shared[-2:])
            number = self._numbers.get(key)
            if number is None:
                number = self._numbers[key] = len(self._shared)
                # This reference keeps the objects alive, so no other object gets their `id`.
                self._shared.append(shared)
            fields: list[Any] = list(row)
            fields[ID] = job._id
            fields[QUEUE] = fields[NAME] = fields[OPTIONS] = fields[EXTRAS] = None
            rows.append((number, job.token, job.duplicate, fields))
        try:
            return marshal.dumps(rows)
        except ValueError:  # a name may be of a subclass of str
            return jobs

    def _unpack(self, packed: bytes | dict[str, Job]) -> dict[str, Job]:
        if isinstance(packed, dict):
            return packed
        jobs = {}
        for number, token, duplicate, fields in marshal.loads(packed):
            *shared, state, manager = self._shared[number]
            fields[QUEUE], fields[NAME], fields[OPTIONS], fields[EXTRAS] = shared
            jobs[fields[ID]] = Job.of(manager, tuple(fields), state, token, duplicate)
        return jobs
