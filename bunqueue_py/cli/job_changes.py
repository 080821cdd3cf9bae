"""The commands that change jobs. Each takes the parsed arguments and returns an exit code."""

from __future__ import annotations

import sys
from argparse import Namespace
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from datetime import timedelta
from functools import cache, partial
from typing import Any, cast

from bunqueue_py._arguments import datetime_to_ms, to_ms
from bunqueue_py.cli.application import App, tasks_by_queue
from bunqueue_py.cli.bulk_changes import cancel_selected, remove_selected, select, selected_queues
from bunqueue_py.cli.flows import retry
from bunqueue_py.cli.job_details import search_terms
from bunqueue_py.cli.location import find_location
from bunqueue_py.cli.output import (
    EXIT_NEGATIVE,
    EXIT_OK,
    command_line,
    confirm,
    is_terminal,
    report,
    say,
)
from bunqueue_py.cli.progress_line import showing_decrease, showing_progress
from bunqueue_py.cli.typed_inputs import look_up, parse_json, read_text, require_queues, some_of
from bunqueue_py.cli.typed_values import STATES
from bunqueue_py.core.api.listing import causes_of
from bunqueue_py.core.api.manager import Manager
from bunqueue_py.core.api.queue import queue_without_creating
from bunqueue_py.core.engine.error_texts import retry_error
from bunqueue_py.core.engine.operation_values import Refusal
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.failure import CANCELLED_REASONS
from bunqueue_py.core.model.queue_settings import dead_letter_filter
from bunqueue_py.core.model.search import JobFilter
from bunqueue_py.core.model.selection import Scope
from bunqueue_py.core.model.states import UNSUCCESSFUL_STATES
from bunqueue_py.core.util.display import counted
from bunqueue_py.errors import (
    BunqueueError,
    DuplicateJobError,
    JobNotFoundError,
    JobStateError,
    ValidationError,
)
from bunqueue_py.reports.changes import Changes, changed_error, skipped_text
from bunqueue_py.reports.flow_status import FirstFailures
from bunqueue_py.reports.hung_jobs import RETRY_WARNING, HungJob, hung_jobs, hung_of_tasks
from bunqueue_py.reports.seen import Seen, is_as_seen
from bunqueue_py.types import DlqCause, JobState

_DEAD = (JobState.FAILED,)
MAX_CAUSES = 10


def retry_jobs(args: Namespace) -> int:
    if args.include_cancelled and not args.flow:
        raise ValidationError("--include-cancelled needs --flow")
    if args.flow and args.fresh:
        raise ValidationError("give --flow or --fresh, not both")
    if _is_for_all(args):
        return _retry_all(args)
    if args.flow:
        return _change_each(args, _named_jobs(args), partial(retry, args), "retried")
    return _retry_each(args, _named_jobs(args))


def _retry_all(args: Namespace) -> int:
    if args.fresh:
        raise ValidationError(
            "--fresh repeats finished steps, so it needs the jobs' ids, not --all"
        )
    if args.one and args.spread is not None:
        raise ValidationError("give --one or --spread, not both")
    states = UNSUCCESSFUL_STATES if args.skip_cancelled is False else _DEAD
    filters, causes = _select_dead_letters(args, states)
    newest = max(causes, key=lambda cause: cause.newest)
    if args.one:
        causes = [replace(newest, count=1)]
    location = find_location(args)
    if args.one:
        _warn_of_single_calls(location.app, causes)
        newest_id = newest.newest_id
        check = command_line(args, "job", newest_id)
        say(f"retrying the newest job; check its outcome with: {check}")
        state = "cancelled" if newest.cause in CANCELLED_REASONS else "failed"
        return _retry_each(args, [newest_id], Seen(state, _last_failure_ms(causes)))
    with location.open_for_reading() as reader:
        _warn_of_hung_jobs(reader, causes)
    if not (args.yes or confirm("Retry them?")):
        return EXIT_NEGATIVE
    with location.open_for_writing(_total(causes)) as manager:
        with showing_decrease(
            "retried", _total(causes), partial(manager.backend.count, args.all, states)
        ):
            # `--all-queues` passes `None`. In that one call, a job waits for dependencies in other
            # queues.
            done = manager.backend.retry_dead_letters(
                args.all,
                _filter_of(args, filters),
                states=states,
                spread_ms=to_ms(args.spread or 0, "--spread"),
                until_ms=_last_failure_ms(causes),
            )
        remaining = _causes(manager, Scope(args.all, states), _filter_of(args, filters))
    if remaining:
        count = _total(remaining)
        command = command_line(args, "retry", remaining[0].newest_id)
        say(
            f"{counted(count, 'dead letter')} could not be retried; a job with at_most_once, or an "
            f"expired one, needs its id. To retry one, or to see why not: {command}"
        )
    return _report(args, "retried", done, {"changed": _total(causes) - done - _total(remaining)})


def _warn_of_single_calls(app: App | None, causes: Sequence[DlqCause]) -> None:
    """Warns for each task with `at_most_once` how many of its jobs would be retried, because a
    retry calls the task's function again."""
    by_queue = tasks_by_queue(app)
    counts = Counter[str]()
    for cause in causes:
        task = by_queue.get(cause.queue, {}).get(cause.name)
        if task is not None and task._at_most_once:  # noqa: SLF001
            counts[cause.name] += cause.count
    for name, count in counts.items():
        say(
            f"warning: this retries {counted(count, 'job')} of {name!r}, which has at_most_once "
            "and may have done its work already"
        )


def _warn_of_hung_jobs(manager: Manager, causes: Sequence[DlqCause]) -> None:
    for hung in hung_of_tasks(manager, causes):
        say(f"warning: {hung} {RETRY_WARNING}")


def _filter_of(args: Namespace, filters: dict[str, Any]) -> JobFilter:
    return dead_letter_filter(0, None, filters["older_than"], None, None, search_terms(args))


def _last_failure_ms(causes: Sequence[DlqCause]) -> int:
    """When the last of the shown jobs failed. A job that fails later has not been confirmed, even
    if it was a dead letter before an automatic retry."""
    return datetime_to_ms(max(cause.newest for cause in causes), "newest")


def _retry_each(args: Namespace, names: Sequence[str], seen: Seen | None = None) -> int:
    """`seen`: how the command has shown the jobs."""
    hung_in: Callable[[Any], list[HungJob]] = cache(hung_jobs)  # one request for all named jobs

    def retry(job: Job) -> bool:
        manager = cast(Manager, job._manager)  # noqa: SLF001
        if not is_as_seen(job, seen):
            raise changed_error(job.id)
        if job.finished_at is None:
            raise retry_error(job.id, Refusal(job.state))
        hung = [each for each in hung_in(manager) if each.run.job_id == job.id]
        if hung and not _agrees_to_retry(args, hung[0]):
            return False
        Changes(manager.backend, Seen.of(job).entered_ms).retry_one(job, fresh=args.fresh)
        return True

    return _change_each(args, names, retry, "retried")


def _agrees_to_retry(args: Namespace, hung: HungJob) -> bool:
    """Warns that the job's handler still runs, and returns whether to retry the job anyway.

    Asks only if stdin and stderr are terminals, because scripts retry jobs by id without `--yes`. A
    script that captures stderr would hide the question, and wait for an answer forever."""
    say(f"warning: {hung} {RETRY_WARNING}")
    can_ask = is_terminal(sys.stdin) and is_terminal(sys.stderr)
    return args.yes or not can_ask or confirm("Retry it anyway?")


def remove_jobs(args: Namespace) -> int:
    if not _is_for_all(args):
        return _change_each(args, _named_jobs(args), Job.remove, "removed")
    if args.state is None:
        raise ValidationError("--all needs --state, such as --state failed")
    if STATES[args.state] != ("failed",):
        return _remove_matching(args)
    filters, causes = _select_dead_letters(args)
    if not (args.yes or confirm("Remove them permanently?")):
        return EXIT_NEGATIVE
    with find_location(args).open_for_writing() as manager:
        dlq = queue_without_creating(args.all, manager).dlq
        with showing_decrease("removed", _total(causes), partial(len, dlq)):
            done = manager.backend.purge_dead_letters(
                args.all, _filter_of(args, filters), until_ms=_last_failure_ms(causes)
            )
    return _report(args, "removed", done, {"changed": _total(causes) - done})


def cancel_jobs(args: Namespace) -> int:
    reason = args.reason or "from the command line"
    if _is_for_all(args):
        selected = select(args, search_terms(args))
        if not selected.queue_by_id or not (args.yes or confirm("Cancel them?")):
            return EXIT_NEGATIVE
        changes = cancel_selected(args, selected, reason)
        return _report(args, "cancelled", changes.done, changes.skipped)

    def cancel(job: Job) -> int:
        cancelled = job.flow().cancel(reason) if args.flow else job.cancel(reason)
        if not cancelled:
            what = f"the flow of job {job.id}" if args.flow else f"job {job.id}"
            raise JobStateError(f"{what} has finished already", job_id=job.id)
        return cancelled

    return _change_each(args, _named_jobs(args), cancel, "cancelled")


def send_signal(args: Namespace) -> int:
    value = parse_json(read_text() if args.value == "-" else args.value)
    with find_location(args).open_for_writing() as manager:
        is_delivered = look_up(manager, args.job).signal(args.name, value)
    late = "too late: the job has finished, its wait has timed out, or another value came first"
    message = f"sent the signal {args.name!r}" if is_delivered else late
    report(args, {"signalled": is_delivered}, message)
    return EXIT_OK if is_delivered else EXIT_NEGATIVE


def promote_jobs(args: Namespace) -> int:
    if not _is_for_all(args):
        return _change_each(args, _named_jobs(args), Job.promote, "promoted")
    with find_location(args).open_for_writing() as manager:
        require_queues([args.all], manager.queues())
        total = manager.counts(args.all).delayed
        with showing_decrease("promoted", total, lambda: manager.counts(args.all).delayed):
            done = manager.promote_all(args.all)
    return _report(args, "promoted", done)


def _remove_matching(args: Namespace) -> int:
    selected = select(args, search_terms(args))
    if not selected.queue_by_id or not (args.yes or confirm("Remove them permanently?")):
        return EXIT_NEGATIVE
    changes = remove_selected(args, selected)
    code = _report(args, "removed", changes.done, changes.skipped)
    return EXIT_NEGATIVE if changes.skipped["gone"] else code


def _is_for_all(args: Namespace) -> bool:
    all_queues = getattr(args, "all_queues", False)
    if all_queues and (args.jobs or args.all is not None):
        raise ValidationError("--all-queues takes neither jobs nor --all QUEUE")
    if not all_queues and bool(args.jobs) == (args.all is not None):
        raise ValidationError("give either jobs or --all QUEUE")
    if not args.jobs and getattr(args, "flow", False):
        raise ValidationError("--flow needs the id of the flow's last job, not --all")
    filters = ("name", "tag", "group", "sequence", "error", "find", "older_than")
    for option in (*filters, "one", "spread", "state"):
        if args.jobs and getattr(args, option, None) not in (None, False):
            raise ValidationError(f"--{option.replace('_', '-')} needs --all QUEUE")
    if args.jobs and getattr(args, "skip_cancelled", None) is not None:
        raise ValidationError("--skip-cancelled needs --all QUEUE")
    return not args.jobs


def _named_jobs(args: Namespace) -> list[str]:
    names = args.jobs
    if names == ["-"]:
        names = filter(None, map(str.strip, read_text().splitlines()))
    return list(dict.fromkeys(names))


def _select_dead_letters(
    args: Namespace, states: Sequence[JobState] = _DEAD
) -> tuple[dict[str, Any], list[DlqCause]]:
    """Prints which dead letters the options select. Returns the filters that match those dead
    letters but none that fail later, and the causes of their failures."""
    filters: dict[str, Any] = {**search_terms(args)}
    with find_location(args).open_for_reading() as manager:
        selected_queues(args, manager)
        age = to_ms(args.older_than or 0, "--older-than")
        until = manager.now - timedelta(milliseconds=age) if age else None
        causes = _causes(manager, Scope(args.all, states), _filter_of(args, {"older_than": until}))
        failures = FirstFailures(manager)
        errors = [failures.summary(each.cause, each.error) for each in causes[:MAX_CAUSES]]
    if not causes:
        raise BunqueueError(f"no dead letter of {args.all or 'any queue'} was found")
    queues = _queues_of(causes)
    kind = "dead letter" if states == _DEAD else "failed or cancelled job"
    say(f"found {counted(_total(causes), kind)} in {some_of(queues)}")
    for cause, error in zip(causes[:MAX_CAUSES], errors, strict=True):
        place = f" of {cause.queue}" if len(queues) > 1 else ""
        say(f"  {cause.count:,} {cause.name}{place}: {error}")
    if others := _total(causes[MAX_CAUSES:]):
        say(f"  {others:,} with other causes")
    newest = max(causes, key=lambda cause: cause.newest)
    return {**filters, "older_than": until or newest.newest}, causes


def _causes(manager: Manager, scope: Scope, wanted: JobFilter) -> list[DlqCause]:
    return causes_of(manager._engine.dead_letter_causes(scope, wanted))  # noqa: SLF001


def _queues_of(causes: Sequence[DlqCause]) -> list[str]:
    return sorted({cause.queue for cause in causes})


def _total(causes: Sequence[DlqCause]) -> int:
    return sum(cause.count for cause in causes)


def _change_each(
    args: Namespace, names: Sequence[str], change: Callable[[Job], int], action: str
) -> int:
    done = 0
    code = EXIT_OK
    with (
        find_location(args).open_for_writing() as manager,
        showing_progress(action, len(names), lambda: done),
    ):
        for name in names:
            try:
                done += change(look_up(manager, name))
            except (JobNotFoundError, JobStateError, DuplicateJobError) as error:
                say(str(error))
                code = EXIT_NEGATIVE
    return max(code, _report(args, action, done))


def _report(
    args: Namespace, action: str, done: int, skipped: Mapping[str, int] | None = None
) -> int:
    if text := skipped_text(skipped or {}):
        say(f"skipped {text}")
    report(args, {action: done}, f"{action} {counted(done, 'job')}")
    return EXIT_OK if done else EXIT_NEGATIVE
