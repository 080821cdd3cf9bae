"""Which job stands for which of a scheduler's times. All engines follow these rules.

With `catch_up`, no time is lost. It gets a job of its own, or a waiting job stands in for it, or it
is *owed* until the job that blocks it has ended. A job that makes up for times must follow the
present definition. So a change withdraws such a job unless it has started, which makes its times
owed again, and the new definition then decides on them.

All times are on the clock of the scheduler's timing.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from bunqueue_py.core.engine.schedules import LATE_MS, Firing, changed_progress
from bunqueue_py.core.model.schedule import MAX_HISTORY, CatchUp, Definition, Progress
from bunqueue_py.core.model.timing import Timing


class UnfinishedJob(NamedTuple):
    """An unfinished job of a scheduler.

    - `is_waiting`: whether it is ready or delayed, and has never started.
    - `overlaps`: whether it is the last scheduled job, or `run_now` has added it since.
    """

    id: str
    planned_ms: int
    is_waiting: bool
    overlaps: bool


class Situation(NamedTuple):
    """What an engine knows when a scheduler is due.

    - `firing`: `None` if only an owed time is due.
    - `obstacle`: a reason to add no job, such as `no_worker`.
    - `clock`, `now`: the time on the scheduler's clock, and on the timeline.
    - `uptime_ms`: for how long this process has been firing schedulers.
    - `new_id`: the id for a new job.
    """

    firing: Firing | None
    jobs: Sequence[UnfinishedJob]
    obstacle: str | None
    clock: int
    now: int
    uptime_ms: int
    new_id: str


class Turn(NamedTuple):
    """What an engine must do for a scheduler that is due, in one transaction.

    - `progress`: the new progress.
    - `skipped`: the reason and the time for the event `cron_skipped`.
    - `stand_in`: the id of a waiting job, and the time to which its creation moves.
    - `withdrawn`: the ids of the jobs to remove.
    - `planned_ms`: the scheduled time of the job to add.
    - `before_add`: the progress without that job, for `after_skip` if the queue refuses the job.
    """

    progress: Progress
    skipped: tuple[str, int] | None = None
    stand_in: tuple[str, int] | None = None
    withdrawn: Sequence[str] = ()
    planned_ms: int | None = None
    before_add: Progress | None = None


def take_turn(definition: Definition, progress: Progress, situation: Situation) -> Turn:
    """Decides what a scheduler does for its times that are due."""
    firing = situation.firing
    first_ms = progress.owed_ms
    if first_ms is None:
        assert firing is not None
        first_ms = firing.planned_ms
        if not firing.fires:
            return Turn(_advanced(progress, firing))
    blockers = _blockers(definition, situation.jobs)
    # An obstacle must not drop an owed time while its job could not be added anyway.
    if situation.obstacle is not None and not (blockers and progress.owed_ms is not None):
        return Turn(after_skip(progress, firing), skipped=(situation.obstacle, first_ms))
    if not blockers:
        return _add_job(definition, progress, situation, first_ms)
    if not definition.catch_up:
        return Turn(after_skip(progress, firing), skipped=("overlap", first_ms))
    return _block(definition, progress, situation, first_ms, _stand_in(blockers, first_ms))


def after_skip(progress: Progress, firing: Firing | None) -> Progress:
    """Returns the progress of a scheduler that gives up the times that are due."""
    return _advanced(progress, firing)._replace(
        skipped=progress.skipped + 1, owed_ms=None, is_blocked=False
    )


def _advanced(progress: Progress, firing: Firing | None) -> Progress:
    if firing is None:
        return progress
    return progress._replace(planned_ms=firing.next_ms, resume_ms=None)


def _blockers(definition: Definition, jobs: Sequence[UnfinishedJob]) -> Sequence[UnfinishedJob]:
    return [job for job in jobs if job.overlaps] if jobs and definition.prevent_overlap else ()


def _stand_in(blockers: Sequence[UnfinishedJob], first_ms: int) -> UnfinishedJob | None:
    """Returns the job that can make up for the times from `first_ms` on. A job with a later
    `planned_at` cannot, because its handler would not learn of the earlier times."""
    return next((job for job in blockers if job.is_waiting and job.planned_ms <= first_ms), None)


def _add_job(
    definition: Definition, progress: Progress, situation: Situation, planned_ms: int
) -> Turn:
    firing, jobs, _, clock, now, uptime_ms, job_id = situation
    since_ms = progress.covered_before(planned_ms, definition.timing)
    catch_ups = progress.catch_ups
    if catch_ups:
        unfinished = {job.id for job in jobs}
        catch_ups = tuple(each for each in catch_ups if each.job_id in unfinished)
    is_late = clock - planned_ms > min(uptime_ms, LATE_MS)
    if firing is None or firing.missed or is_late or progress.owed_ms is not None:
        catch_ups = (*catch_ups, CatchUp(job_id, since_ms, is_counted=True))[-MAX_HISTORY:]
    runs = progress.runs + 1
    next_ms = progress.planned_ms if firing is None else firing.next_ms
    after = Progress(
        planned_ms=None if definition.limit is not None and runs >= definition.limit else next_ms,
        runs=runs,
        skipped=progress.skipped,
        last_ms=planned_ms,
        fired_ms=now,
        job_id=job_id,
        covered_ms=clock,
        since_ms=since_ms,
        catch_ups=catch_ups,
    )
    return Turn(after, planned_ms=planned_ms, before_add=progress)


def _block(
    definition: Definition,
    progress: Progress,
    situation: Situation,
    first_ms: int,
    stand_in: UnfinishedJob | None,
) -> Turn:
    """Leaves the times from `first_ms` on to the waiting job `stand_in`, or else owes them."""
    firing = situation.firing
    if stand_in is not None:
        progress = _with_catch_up(progress, stand_in, definition.timing)
        if stand_in.id in progress.outdated:
            others = [job for job in situation.jobs if job is not stand_in]
            progress = _without_jobs(progress, [stand_in])
            turn = take_turn(definition, progress, situation._replace(jobs=others))
            return turn._replace(withdrawn=[stand_in.id, *turn.withdrawn])
    skipped = None
    if firing is not None:
        progress = _advanced(progress, firing)._replace(skipped=progress.skipped + 1)
        skipped = "overlap", firing.planned_ms
    if stand_in is None:
        return Turn(progress._replace(owed_ms=first_ms, is_blocked=True), skipped)
    progress = progress._replace(covered_ms=situation.clock, owed_ms=None, is_blocked=False)
    latest_ms = situation.clock
    if firing is not None:
        latest_ms = _latest_time(definition.timing, firing, situation.clock)
    return Turn(progress, skipped, stand_in=(stand_in.id, latest_ms))


def _latest_time(timing: Timing, firing: Firing, clock: int) -> int:
    """Returns the last of the firing's times. Bisects, since a long downtime can have millions."""
    latest_ms = firing.planned_ms
    if timing.every_ms is not None:
        assert firing.next_ms is not None
        return max(latest_ms, firing.next_ms - timing.every_ms)
    bound_ms = clock
    while firing.missed and latest_ms < bound_ms:
        middle_ms = (latest_ms + bound_ms) // 2
        time_ms = timing.next_ms(middle_ms)
        if time_ms is not None and time_ms <= clock:
            latest_ms = time_ms
        else:
            bound_ms = middle_ms
    return latest_ms


def _with_catch_up(progress: Progress, job: UnfinishedJob, timing: Timing) -> Progress:
    """Notes that a job which was added on time now makes up for later times."""
    if any(each.job_id == job.id for each in progress.catch_ups):
        return progress
    if job.id == progress.job_id:
        since_ms = job.planned_ms - 1 if progress.since_ms is None else progress.since_ms
    else:
        since_ms = progress.covered_before(job.planned_ms, timing)
    entry = CatchUp(job.id, since_ms, is_counted=job.id == progress.job_id)
    return progress._replace(catch_ups=(*progress.catch_ups, entry)[-MAX_HISTORY:])


def _without_jobs(progress: Progress, jobs: Sequence[UnfinishedJob]) -> Progress:
    """Returns the progress after some of its `catch_ups` were withdrawn: their times are owed."""
    ids = {job.id for job in jobs}
    entries = [each for each in progress.catch_ups if each.job_id in ids]
    first_ms = min(job.planned_ms for job in jobs)
    return progress._replace(
        runs=progress.runs - sum(each.is_counted for each in entries),
        covered_ms=min(each.since_ms for each in entries),
        owed_ms=first_ms if progress.owed_ms is None else min(first_ms, progress.owed_ms),
        is_blocked=False,
        catch_ups=tuple(each for each in progress.catch_ups if each.job_id not in ids),
    )


def withdraw_catch_ups(
    definition: Definition, progress: Progress, jobs: Sequence[UnfinishedJob], clock: int
) -> tuple[list[str], Progress]:
    """Returns the ids of the jobs that must be removed because the definition is replaced or
    removed, and the progress without them."""
    due_ms = progress.due_ms
    if definition.catch_up and due_ms is not None and due_ms <= clock:
        # The result must not depend on whether the scheduler has had its turn since a restart.
        stand_in = _stand_in(_blockers(definition, jobs), due_ms)
        if stand_in is not None:
            progress = _with_catch_up(progress, stand_in, definition.timing)
    ids = {each.job_id for each in progress.catch_ups}
    withdrawn = [job for job in jobs if job.is_waiting and job.id in ids]
    if withdrawn:
        progress = _without_jobs(progress, withdrawn)
    return [job.id for job in withdrawn], progress


def redefine(
    old: Definition,
    progress: Progress,
    jobs: Sequence[UnfinishedJob],
    new: Definition,
    now: int,
    wall: int,
) -> tuple[list[str], Progress]:
    """Returns the ids of the jobs that an `upsert` removes, and the progress after it."""
    withdrawn: list[str] = []
    if new != old:
        clock = wall if old.timing.by_wall else now
        withdrawn, progress = withdraw_catch_ups(old, progress, jobs, clock)
        progress = progress._replace(is_blocked=False)  # The new definition may allow overlaps.
    if (new.name, new.data, new.options) != (old.name, old.data, old.options):
        progress = progress._replace(outdated=tuple(job.id for job in jobs if job.overlaps))
    return withdrawn, changed_progress(old, progress, new, now, wall)
