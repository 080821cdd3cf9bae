"""The jobs of one `map`: adds them as the backlog allows, and keeps their results."""

from __future__ import annotations

import re
from collections import OrderedDict, deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Any

from bunqueue_py._util.loggers import get_logger
from bunqueue_py.errors import BacklogFullError, BunqueueError, ValidationError
from bunqueue_py.job import Job
from bunqueue_py.model.events import RawEvent
from bunqueue_py.model.mailbox import DirectMailbox
from bunqueue_py.model.options import WINDOW
from bunqueue_py.model.row_spec import BatchTooLargeError, RowSpec
from bunqueue_py.model.rows import loaded_data_size

if TYPE_CHECKING:
    from bunqueue_py.client.manager import QueueManager
    from bunqueue_py.tasks.task import Task

_log = get_logger("bunqueue_py")

_LARGE_WINDOW_BYTES = 256 << 20


def name_row(error: Exception, position: int) -> None:
    """Begins the message with the row's position in the map, instead of that in its batch."""
    reason = re.sub(r"^jobs\[\d+\]: ", "", str(error))
    error.args = (f"row {position} of the map (counting from 0): {reason}",)


class MapJobs:
    """The jobs that a map currently tracks: at most `size`, the map's window. Each job is kept
    under the number that the caller has given to its call.

    The engine keeps a limited number of results, and later results may evict earlier ones. So a
    listener keeps each result until the caller calls `forget`. With `reports_ends`, the listener
    also appends the number of each finished call to `ended`.
    """

    def __init__(
        self, task: Task[..., Any], manager: QueueManager, size: int, *, reports_ends: bool = False
    ) -> None:
        self._task = task
        self._manager = manager
        self._reports_ends = reports_ends
        # Half of `keep_results` is left to other jobs, so that the map's results do not expire.
        self.size = min(size, max(1, manager._engine.retention.keep_results // 2))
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
        self._may_warn_of_size = size == WINDOW  # Any other window is the caller's own choice.
        self._row_sizes: deque[int] = deque(maxlen=self.size)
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
        return size - count if count <= size // 2 and not self.unadded else 0

    def next_row(self, arguments: tuple[Any, ...]) -> RowSpec:
        position = self._rows_read
        self._rows_read += 1
        try:
            return RowSpec(self._task._spec_to_enqueue(arguments, {}), position)
        except (TypeError, ValidationError) as error:
            if self._task._rules is not None:  # `group_by` and `unique_by` refuse an empty cell.
                name_row(error, position)
            raise

    def should_add(self) -> bool:
        return bool(self.unadded) and len(self.added) <= self._add_threshold

    def add(self) -> None:
        """Adds as many jobs as the backlog takes. The others wait until our own jobs make room."""
        count = len(self.unadded)
        while True:
            try:
                self._push(dict(self.unadded[:count]))
            except (BacklogFullError, BatchTooLargeError) as error:
                if isinstance(error, BatchTooLargeError):
                    self._warn_of_large_rows()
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
        with self.tracking() as jobs:
            try:
                accepted = self._manager.push_batch(self._task.queue, list(specs.values()))
            except BunqueueError as error:
                if isinstance(part := getattr(error, "accepted", None), (list, tuple)):
                    jobs.update(zip(specs, part, strict=False))
                elif (index := error._batch_index) is not None and index < len(specs):
                    name_row(error, list(specs.values())[index].position)
                raise
            jobs.update(zip(specs, accepted, strict=True))
        for number, job in jobs.items():
            if job.duplicate:
                self._task._tasks._key_warnings.check(self._task, specs[number], job)
        self._row_sizes.extend(filter(None, map(loaded_data_size, accepted)))
        if self._may_warn_of_size and sum(self._row_sizes) > _LARGE_WINDOW_BYTES:
            self._warn_of_large_rows()

    def _warn_of_large_rows(self) -> None:
        if self._may_warn_of_size:
            self._may_warn_of_size = False
            _log.warning(
                "a map of %r keeps up to %d rows in memory, and they take over 256 MiB: pass a "
                "smaller window=, such as four times the workers' concurrency",
                self._task.name,
                self.size,
            )

    @contextmanager
    def tracking(self) -> Iterator[dict[int, Job]]:
        """Yields a dict, in which the caller puts the jobs that it adds or finds, by call number.
        Afterwards these jobs are tracked, including any results that arrived during the block."""
        self._listen()
        jobs: dict[int, Job] = {}
        self._early = early = dict[str, bytes | None]()
        try:
            yield jobs
        finally:
            self.added.update(jobs)
            for number, job in jobs.items():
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
        self._numbers.pop(job.id, None)
        self.results.pop(number, None)
        return job

    def close(self) -> None:
        """Removes the jobs that have not started."""
        if self._unsubscribe is not None:
            self._unsubscribe()
        # A closed manager or an outage must not hide the error that has ended the map.
        with suppress(BunqueueError):
            # A duplicate belongs to whoever added it first.
            if ids := [job.id for job in self.added.values() if not job.duplicate]:
                self._manager.backend.remove_unstarted(ids)
