"""The jobs of one `map`: adds them as the backlog allows, and keeps their results."""

from __future__ import annotations

import re
from collections import OrderedDict, deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from math import inf
from typing import TYPE_CHECKING, Any, cast

from bunqueue_py._util.concurrency import forks
from bunqueue_py.client.joining import ignoring_atomic
from bunqueue_py.errors import BacklogFullError, BunqueueError, SerializationError, ValidationError
from bunqueue_py.job import Job
from bunqueue_py.model.events import RawEvent
from bunqueue_py.model.mailbox import DirectMailbox
from bunqueue_py.model.options import MAP_PROCESS, WINDOW
from bunqueue_py.model.row_spec import BatchTooLargeError, RowSpec
from bunqueue_py.model.rows import current_snapshot
from bunqueue_py.tasks.maps.arguments import check_no_custom_id

if TYPE_CHECKING:
    from bunqueue_py.manager import QueueManager
    from bunqueue_py.tasks.task import Task
    from bunqueue_py.workers.worker import Worker

_DEFAULT_WINDOW_BYTES = 64 << 20
_IMMUTABLE = frozenset({str, int, float, bool, bytes, type(None)})


def name_row(error: Exception, position: int) -> None:
    """Begins the message with the row's position in the map, instead of that in its batch."""
    reason = re.sub(r"^jobs\[\d+\]: ", "", str(error))
    error.args = (f"row {position} of the map (counting from 0): {reason}",)


def has_worker(manager: QueueManager, task: Task[..., Any]) -> bool:
    """Whether this process has a running worker for the task."""
    sharing = manager._sharing
    engines = [manager.backend] if sharing is None else sharing.engines_in_this_process()
    workers = (cast("Worker", worker) for engine in engines for worker in engine.attached())
    running = [worker for worker in workers if worker.is_running]
    if not running:
        return False
    with forks.barrier:  # A program that only declares tasks must not import the workers.
        from bunqueue_py.workers.control import WorkerControl

    controls = map(WorkerControl, running)
    return any(each.queue == task.queue and task.name in each.handler_names for each in controls)


class MapJobs:
    """The jobs that a map currently tracks: at most `size`, the map's window. The default window
    also ends once its rows have 64 MiB. Each job is kept under the number that the caller has given
    to its call.

    The engine keeps a limited number of results, and later results may evict earlier ones. So a
    listener keeps each result until the caller calls `forget`. With `reports_ends`, the listener
    also appends the number of each finished call to `ended`.
    """

    def __init__(
        self,
        task: Task[..., Any],
        manager: QueueManager,
        size: int | None,
        *,
        reports_ends: bool = False,
    ) -> None:
        self._task = task
        self._manager = manager
        self._encode = manager.backend.encode
        self._reports_ends = reports_ends
        # Half of `keep_results` is left to other jobs, so that the map's results do not expire.
        self.size = min(size or WINDOW, max(1, manager._engine.retention.keep_results // 2))
        self._most_bytes = manager._engine.retention.max_completed_bytes // 2
        self.added: OrderedDict[int, Job] = OrderedDict()
        #: the calls that were read, but did not fit into the backlog yet
        self.unadded: list[tuple[int, RowSpec]] = []
        #: the encoded results that have arrived
        self.results: dict[int, bytes] = {}
        #: the calls whose jobs have completed or failed permanently
        self.ended: deque[int] = deque()
        self._numbers: dict[str, int] = {}
        self._rows_read = 0
        self._largest_result = 1
        self._most_row_bytes = _DEFAULT_WINDOW_BYTES if size is None else inf
        #: The bytes of the rows that were read, and of those that have left the window again. Each
        #: has its own counter, because `amap` reads rows while another thread uses the file.
        self.read_bytes = self._released_bytes = 0
        #: the size of each row in `added`, and their sum
        self._sizes: dict[int, int] = {}
        self._added_bytes = 0
        #: whether only the workers of this process may run the rows
        self.is_private = current_snapshot() is None and has_worker(manager, task)
        self._options = {}
        if self.is_private:
            from bunqueue_py.workers.map_rows import this_process  # A worker has imported this.

            self._options[MAP_PROCESS] = this_process()
        #: the calls in `unadded` are tried again once `added` has at most this many jobs
        self._add_threshold = self.size
        #: the jobs that end during an add, when the ids of the new jobs are not known yet
        self._early: dict[str, bytes | None] | None = None
        self._unsubscribe: Callable[[], None] | None = None

    def room(self) -> int:
        """How many inputs to read now. Adding half a window at once is faster than single adds."""
        fitting = self._most_bytes // self._largest_result
        size = max(1, min(self.size, fitting))
        count = len(self.added)
        is_half_empty = count <= size // 2 and self._added_bytes <= self._most_row_bytes / 2
        return size - count if is_half_empty and not self.unadded else 0

    def is_full(self) -> bool:
        """Whether the rows that were read are too large to read another."""
        return self.read_bytes - self._released_bytes >= self._most_row_bytes

    def release(self, row: RowSpec) -> None:
        """Notes that the row needs no job."""
        self._released_bytes += row.size

    def next_row(self, arguments: tuple[Any, ...]) -> tuple[RowSpec, bytes]:
        """Returns the row's job and its encoded data. The input may change `arguments` when the
        next row is read, so the caller must use `fix_data` before it adds the job."""
        position = self._rows_read
        self._rows_read += 1
        try:
            spec = self._task._spec_to_enqueue(arguments, {})
        except (TypeError, ValidationError) as error:
            if self._task._rules is not None:  # `group_by` and `unique_by` refuse an empty cell.
                name_row(error, position)
            raise
        check_no_custom_id(self._task, spec.options)  # A hook may have added one.
        try:
            encoded = self._encode(spec.data, "data")
        except SerializationError as error:
            name_row(error, position)
            raise
        row = RowSpec(spec, position, len(encoded))
        row.options.update(self._options)
        self.read_bytes += len(encoded)
        return row, encoded

    def fix_data(self, row: RowSpec, encoded: bytes) -> None:
        """Replaces the row's data with a copy, unless the input has no way to change it."""
        if type(row.data) is not dict or not _IMMUTABLE.issuperset(map(type, row.data.values())):
            row.data = self._manager.decode(encoded)

    def should_add(self) -> bool:
        return bool(self.unadded) and len(self.added) <= self._add_threshold

    def add(self) -> None:
        """Adds as many jobs as the backlog takes. The others wait until our own jobs make room."""
        count = len(self.unadded)
        while True:
            try:
                self._push(dict(self.unadded[:count]))
            except (BacklogFullError, BatchTooLargeError):
                if count > 1:
                    count //= 2
                    continue
                if not self.added:
                    raise
            else:
                del self.unadded[:count]
            self._add_threshold = len(self.added) // 2 if self.unadded else self.size
            return

    def _push(self, specs: dict[int, RowSpec]) -> None:
        # A map waits for its jobs, so they cannot wait for a commit.
        with self.tracking(specs) as jobs, ignoring_atomic():
            try:
                accepted = self._manager.push_batch(self._task.queue, list(specs.values()))
            except BunqueueError as error:
                if isinstance(part := getattr(error, "accepted", None), (list, tuple)):
                    jobs.update(zip(specs, part, strict=False))
                elif (index := error._batch_index) is not None and index < len(specs):
                    name_row(error, list(specs.values())[index].position)
                raise
            jobs.update(zip(specs, accepted, strict=True))

    @contextmanager
    def tracking(self, rows: dict[int, RowSpec]) -> Iterator[dict[int, Job]]:
        """Yields a dict, in which the caller puts the jobs that it adds or finds for the `rows`.
        Afterwards these jobs are tracked, including any results that arrived during the block."""
        self._listen()
        jobs: dict[int, Job] = {}
        self._early = early = dict[str, bytes | None]()
        try:
            yield jobs
        finally:
            self.added.update(jobs)
            for number, job in jobs.items():
                self._sizes[number] = size = rows[number].size
                self._added_bytes += size
                self._numbers.setdefault(job.id, number)
                if job.id in early:
                    self.note_end(number, early[job.id])
            self._early = None

    def _listen(self) -> None:
        engine = self._manager.backend
        # PostgreSQL evicts no results for their size, so there only `ended` needs a listener.
        if self._unsubscribe is None and (self._reports_ends or not engine.uses_network):
            types = frozenset(
                {"completed", "failed", "cancelled"} if self._reports_ends else {"completed"}
            )
            mailbox = DirectMailbox(self._note_event)
            self._unsubscribe = engine.listen(mailbox, self._task.queue, types)

    def _note_event(self, event: RawEvent) -> None:
        job_id, details = event[2], event[5] or {}
        if job_id is None or details.get("terminal") is False:
            return
        if (early := self._early) is not None:
            early[job_id] = details.get("result")
        if (number := self._numbers.get(job_id)) is not None:
            self.note_end(number, details.get("result"))

    def note_end(self, number: int, result: bytes | None = None) -> None:
        if result is not None:
            self.results[number] = result
            self._largest_result = max(self._largest_result, len(result))
        if self._reports_ends:
            self.ended.append(number)

    def oldest(self) -> int:
        return next(iter(self.added.keys()))

    def forget(self, number: int) -> Job:
        job = self.added.pop(number)
        size = self._sizes.pop(number, 0)
        self._added_bytes -= size
        self._released_bytes += size
        self._numbers.pop(job.id, None)
        self.results.pop(number, None)
        return job

    def add_again(self, number: int, row: RowSpec) -> None:
        """Forgets a job that has given no result, and keeps its row for another add."""
        self.forget(number)
        self._released_bytes -= row.size
        self.unadded.append((number, row))

    def close(self) -> None:
        """Removes the jobs that have not started."""
        if self._unsubscribe is not None:
            self._unsubscribe()
        # A closed manager or an outage must not hide the error that has ended the map.
        with suppress(BunqueueError):
            # A duplicate belongs to whoever added it first.
            if ids := [job.id for job in self.added.values() if not job.duplicate]:
                self._manager.backend.remove_unstarted(ids)
