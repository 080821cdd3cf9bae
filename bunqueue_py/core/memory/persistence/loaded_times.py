"""Puts stored times on the engine's timeline while a file is loaded. Writes nothing.

A row that was written later than now shows that the date was wrong then, or is wrong now. In
memory, such a row counts as written now. So a ready job is ready, and a wait neither ends early
nor lasts longer than it was meant to. Each row is judged alone, so that it cannot affect the
others.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any

from bunqueue_py.core.engine.schedules import first_progress, template_of
from bunqueue_py.core.memory.persistence.marks import arm_schedule, mark_progress
from bunqueue_py.core.memory.registries.schedules import Schedule
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.job_record import PENDING
from bunqueue_py.core.model.limits import Limits
from bunqueue_py.core.model.moved_times import moved, moved_row
from bunqueue_py.core.model.rows import CREATED, ENTERED, ID, QUEUE, RUN_AT, SEQ, STATE, JobRow
from bunqueue_py.core.model.schedule import definition_from, progress_from, timeline_gap_ms
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.errors import StorageError

_schedules_log = get_logger("bunqueue_py.schedules")


def jobs_on_timeline(
    rows: Iterable[JobRow | StorageError], lead_ms: int, now: int, ahead: dict[str, int]
) -> Iterator[JobRow | StorageError]:
    """Yields the rows with their times converted. Notes in `ahead` by how much each job that was
    written later than now has been moved."""
    #: for each queue, the admission number and the time of the last job that was added as ready
    last: dict[str, tuple[int, int]] = {}
    for row in rows:
        if not isinstance(row, tuple):
            yield row
            continue
        entered_ms = row[ENTERED] - lead_ms
        time_ms = now if entered_ms > now else entered_ms
        if row[STATE] == PENDING and row[RUN_AT] == row[CREATED] == row[ENTERED]:
            # If the clock was set back between two adds, the later job must not run first.
            last_seq, last_ms = last.get(row[QUEUE], (0, 0))
            if time_ms < last_ms and last_seq < row[SEQ]:
                time_ms = last_ms
            last[row[QUEUE]] = row[SEQ], time_ms
        if time_ms < entered_ms:
            ahead[row[ID]] = entered_ms - time_ms
        yield row if time_ms == row[ENTERED] else moved_row(row, time_ms - row[ENTERED])


def settle_limits(limits: Limits, now: int) -> None:
    """Makes a cool-down or a rate limit that was set later than now count as set now."""
    if limits.cool_from_ms > now:
        limits.cool_until_ms += now - limits.cool_from_ms
        limits.cool_from_ms = now
    window = limits.window
    if window is None or window.set_ms is None:
        return
    limits.window_ends_ms = moved(limits.window_ends_ms, min(0, now - window.set_ms))
    if max(window.set_ms, window.oldest_ms) > now:
        # The jobs' starts are moved to before now too, and must still count.
        window.set_ms = window.oldest_ms = max(0, now - window.per_ms)


def restore_schedule(
    state: State, queue: QueueState, schedule_id: str, body: Any, stored_progress: Any
) -> None:
    """Restores a scheduler from its stored definition and progress. Raises `ValueError` and the
    like for a malformed row."""
    definition = definition_from(body)
    schedule = Schedule(queue, schedule_id, definition, template_of(state, definition))
    timing = definition.timing
    if (problem := timing.problem()) is not None:
        _schedules_log.warning(
            "scheduler %r of queue %r does not run: %s", schedule_id, queue.name, problem
        )
    if stored_progress is None:
        progress = first_progress(definition, state.wall() if timing.by_wall else state.now())
    else:
        progress, then_ms, written_ms = progress_from(stored_progress)
        gap_ms = timeline_gap_ms(then_ms, written_ms, state.system_lead_ms())
        progress = progress.moved(min(gap_ms, state.now() - then_ms), timing)
        if timing.by_wall and progress.due_ms is not None:
            state.schedules.note_stored(written_ms, state.now(), state.wall())
    # The restart may end the job that blocks the scheduler, so the scheduler must look again.
    schedule.progress = progress._replace(is_blocked=False)
    state.schedules.add(schedule)
    if stored_progress is None or progress.is_blocked:
        mark_progress(state, queue, schedule)
    arm_schedule(state, schedule, schedule.progress.due_ms)
