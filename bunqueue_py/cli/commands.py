"""The commands. Each takes the parsed arguments and returns an exit code."""

from __future__ import annotations

import json
import sys
import threading
from argparse import Namespace
from collections.abc import Callable, Sequence
from contextlib import suppress
from datetime import datetime, timedelta
from typing import Any, NoReturn

from bunqueue_py._util.display import as_json_value, counted, time_span, with_error_type
from bunqueue_py._util.durations import to_ms
from bunqueue_py._util.json_tags import for_display
from bunqueue_py._util.sync import wait_for_event
from bunqueue_py.cli.location import Location, database_at, find_location
from bunqueue_py.cli.output import (
    EXIT_NEGATIVE,
    EXIT_OK,
    Alert,
    clear_screen,
    confirm,
    print_json,
    print_lines,
    print_table,
    say,
)
from bunqueue_py.client.base_manager import BaseManager
from bunqueue_py.errors import (
    BunqueueError,
    DuplicateJobError,
    JobNotFoundError,
    JobStateError,
    ResultExpiredError,
    SerializationError,
    ValidationError,
)
from bunqueue_py.job import Job
from bunqueue_py.model.failure import one_line
from bunqueue_py.model.figures import QueueOverview
from bunqueue_py.model.search import SearchTerms
from bunqueue_py.model.tracebacks import as_text, has_details
from bunqueue_py.storage.postgres import is_postgres_address

WATCH_SECONDS = 2
MAX_MATCHES = 1_000_000
MAX_STDIN = 64 * 1024 * 1024

STATES = {
    "waiting": ("waiting", "prioritized"),
    **{name: (name,) for name in ("delayed", "waiting-children", "active", "completed", "failed")},
}
"""The values of `--state`. Jobs with a priority count as waiting, as they do in `status`."""

# -- status ----------------------------------------------------------------------------------------


def show_status(args: Namespace) -> int:
    location = find_location(args)
    if not args.watch:
        queues = _read_queues(args, location)
        _print_queues(args, location, queues)
        return _check_thresholds(args, queues)
    with suppress(KeyboardInterrupt):
        while _print_queues(args, location, queues := _read_queues(args, location)):
            _check_thresholds(args, queues)
            wait_for_event(threading.Event(), WATCH_SECONDS)
    return EXIT_OK


def _read_queues(args: Namespace, location: Location) -> list[QueueOverview]:
    with location.open_for_reading() as manager:
        queues = manager.overview()
    _require_queues(args.queues, [queue.name for queue in queues])
    return [queue for queue in queues if not args.queues or queue.name in args.queues]


def _print_queues(args: Namespace, location: Location, queues: list[QueueOverview]) -> bool:
    """Returns whether stdout still has a reader."""
    if args.json:
        has_reader = print_json([_queue_fields(queue) for queue in queues])
    else:
        if args.watch:
            clear_screen()
        head = ["queue", "waiting", "oldest", "running", "later", "dead", "last hour"]
        has_reader = print_table(head, [_queue_row(queue) for queue in queues], head[1:-1])
    if location.why_not_connected is not None:
        say(f"read from the file: {location.why_not_connected}")
    return has_reader


def _check_thresholds(args: Namespace, queues: list[QueueOverview]) -> int:
    code = EXIT_OK
    for queue in queues:
        # a pause is deliberate, and no reason to restart a container
        waited = 0 if queue.paused else queue.oldest_ready_age or 0
        if args.max_wait is not None and waited > args.max_wait:
            say(f"{queue.name}: a job has waited {time_span(waited)}, more than --max-wait")
            code = EXIT_NEGATIVE
        if args.max_failed is not None and queue.counts.failed > args.max_failed:
            dead = counted(queue.counts.failed, "dead letter")
            say(f"{queue.name}: {dead}, more than --max-failed")
            code = EXIT_NEGATIVE
    return code


def _queue_fields(queue: QueueOverview) -> dict[str, Any]:
    return {
        "queue": queue.name,
        "waiting": queue.ready,
        "oldest_s": queue.oldest_ready_age,
        "running": queue.counts.active,
        "concurrency": queue.concurrency,
        "later": queue.counts.delayed + queue.counts.waiting_children,
        "dead": queue.counts.failed,
        "completed_last_hour": sum(queue.completed_by_minute),
        "failed_last_hour": sum(queue.failed_by_minute),
        "paused": queue.paused,
        "paused_since": queue.paused_since,
    }


def _queue_row(queue: QueueOverview) -> list[str]:
    counts, failed = queue.counts, sum(queue.failed_by_minute)
    return [
        queue.name + (" (paused)" if queue.paused else ""),
        f"{queue.ready:,}",
        "-" if queue.oldest_ready_age is None else time_span(queue.oldest_ready_age),
        f"{counts.active:,}" + ("" if queue.concurrency is None else f" / {queue.concurrency:,}"),
        f"{counts.delayed + counts.waiting_children:,}",
        Alert(f"{counts.failed:,}") if counts.failed else "0",
        f"{sum(queue.completed_by_minute):,} completed"
        + (f", {failed:,} failed" if failed else ""),
    ]


def _require_queues(names: Sequence[str], existing: Sequence[str]) -> None:
    for name in names:
        if name not in existing:
            some = ", ".join([*existing[:10], *["..."] * (len(existing) > 10)]) or "none"
            raise BunqueueError(f"there is no queue {name!r}; the queues are: {some}")


# -- jobs and job ----------------------------------------------------------------------------------


def show_jobs(args: Namespace) -> int:
    with find_location(args).open_for_reading() as manager:
        now = manager.now
        search = manager.find_jobs(
            args.queue,
            STATES.get(args.state),
            limit=args.limit,
            look_at=max(args.look_at, args.limit),
            **_search_terms(args),
        )
        if not search.total:
            _require_queues([args.queue], manager.queues())
    if args.json:
        print_json([_job_fields(job) for job in search.jobs])
    elif search.jobs:
        rows = [
            [
                job.id,
                job.name,
                Alert(job.state) if job.state == "failed" else str(job.state),
                _age(job, now),
                one_line(job.error or ""),
            ]
            for job in search.jobs
        ]
        print_table(["id", "name", "state", "since", "last error"], rows, ["since"])
    if not search.matches:
        say("no job was found")
    elif args.limit < search.matches:
        say(f"{len(search.jobs):,} of {search.matches:,} are shown; --limit shows more")
    if search.looked_at < search.total:
        say(
            f"searched the newest {search.looked_at:,} of {search.total:,}; --look-at searches more"
        )
    return EXIT_OK if search.matches else EXIT_NEGATIVE


def show_job(args: Namespace) -> int:
    with find_location(args).open_for_reading() as manager:
        job, now = _look_up(manager, args.job), manager.now
        log, values = job.logs().entries, {}
        for title, attribute in (("data", "data"), ("result", "return_value")):
            try:
                with for_display():
                    values[title] = as_json_value(getattr(job, attribute))
            except (SerializationError, ResultExpiredError) as error:
                say(f"its {title} cannot be shown: {error}")
    if args.json:
        more = {"attempts": job.failed_attempts, "stacktrace": job.stacktrace, "log": log}
        print_json({**_job_fields(job), **more, **values})
        return EXIT_OK
    lines, previous = [f"{job.name} of {job.queue}: {_summary(job, now)}"], None
    for run in job.failed_attempts:
        took = "-" if run.duration is None else time_span(run.duration)
        named = with_error_type(run.error, run.error_type)
        text = "the same" if named == previous else named
        lines.append(
            f"  {run.attempt}  {_local(run.failed_at)}  {took}  {run.worker or '-'}  {text}"
        )
        previous = named
    if job.error is not None and job.error not in [run.error for run in job.failed_attempts[-1:]]:
        lines.append(f"  {job.error}")
    if has_details(job.stacktrace):
        lines += [f"  {line}" for line in as_text(job.stacktrace).split("\n")]
    else:
        lines += [line for line in job.stacktrace if line.startswith("  File ")][-1:]
    lines += [f"log     {_local(line.at)}  {line.level}  {line.text}" for line in log]
    for title, value in values.items():
        if value is not None:
            lines.append(f"{title:8}{json.dumps(value, ensure_ascii=False)}")
    print_lines(lines)
    if job.state == "failed":
        say(f"again with: bunqueue-py retry {job.id}")
    return EXIT_OK


def _summary(job: Job, now: datetime) -> str:
    age, attempt = _age(job, now), f"attempt {job.attempt} of {job.max_attempts}"
    if job.state == "failed":
        attempts = f"{job.attempts_made} of {counted(job.max_attempts, 'attempt')}"
        return f"failed permanently {age} ago ({job.failed_reason}), after {attempts}"
    if job.state == "completed":
        return f"completed {age} ago, in {attempt}"
    if job.state == "delayed":
        return f"delayed, {attempt} in {time_span((job.run_at - now).total_seconds())}"
    progress = f", {job.progress:g} % done" if job.progress else ""
    return f"{job.state} for {age}, {attempt}{progress}"


def _job_fields(job: Job) -> dict[str, Any]:
    names = (
        "id queue name custom_id state priority progress attempts_made max_attempts created_at "
        "run_at started_at finished_at failed_reason error"
    )
    return {name: getattr(job, name) for name in names.split()}


def _age(job: Job, now: datetime) -> str:
    return time_span((now - job.entered_at).total_seconds())


def _local(timestamp: datetime) -> str:
    return f"{timestamp.astimezone():%Y-%m-%d %H:%M:%S}"


def _search_terms(args: Namespace) -> SearchTerms:
    return {"name": args.name, "error": args.error, "text": args.find}


def _look_up(manager: BaseManager, text: str) -> Job:
    queue, slash, custom_id = text.partition("/")
    job = None
    with suppress(ValidationError):  # no job has such a name
        job = manager.get_job(queue=queue, custom_id=custom_id) if slash else manager.get_job(text)
    if job is None:
        raise JobNotFoundError(f"there is no job {one_line(text)!r}", job_id=text)
    return job


# -- add -------------------------------------------------------------------------------------------


def add_job(args: Namespace) -> int:
    if args.timeout is not None and not args.wait:
        raise ValidationError("--timeout needs --wait")
    location = find_location(args)
    data = _parse_json(_read_stdin() if args.data == "-" else args.data)
    names = ("delay", "priority", "attempts", "custom_id")
    options = {name: getattr(args, name) for name in names if getattr(args, name) is not None}
    with location.open_for_writing() as manager:
        job = manager.push(args.queue, data, name=args.name, **options)
        if job.duplicate:
            say(f"nothing was added: job {job.id} has this custom id, and is unfinished")
        if args.wait:
            if not any(job.queue in worker.queues for worker in manager.workers.list()):
                say(f"{job.queue} has no worker now; job {job.id} waits for one")
            print_json(job.result(args.timeout))
            return EXIT_OK
    # after the close, when the job is on disk
    if args.json:
        print_json(_job_fields(job))
    else:
        print_lines([job.id])
    return EXIT_OK


def _read_stdin() -> str:
    data = b"" if sys.stdin is None else sys.stdin.buffer.read(MAX_STDIN + 1)
    if len(data) > MAX_STDIN:
        raise ValidationError(f"stdin is longer than {MAX_STDIN:,} bytes")
    try:
        # PowerShell writes UTF-16, and some editors put a byte order mark before UTF-8
        return data.decode(json.detect_encoding(data))
    except UnicodeDecodeError as error:
        raise ValidationError(f"stdin is not valid text: {error}") from None


def _parse_json(text: str) -> Any:
    def refuse(constant: str) -> NoReturn:
        raise ValueError(f"{constant} is not a number")

    try:
        return json.loads(text, parse_constant=refuse)
    except (ValueError, RecursionError) as error:
        example = """'{"to": "ada"}' or '"some text"'"""
        raise ValidationError(
            f"the data is not valid JSON ({error}); write, for example, {example}"
        ) from None


# -- retry and remove ------------------------------------------------------------------------------


def retry_jobs(args: Namespace) -> int:
    if not _is_for_all(args):
        return _change_each(args, _named_jobs(args), Job.retry, "retried")
    if args.one and args.spread is not None:
        raise ValidationError("give --one or --spread, not both")
    filters, newest_id = _select_dead_letters(args)
    if args.one:
        say(f"retrying the newest job; check its outcome with: bunqueue-py job {newest_id}")
        return _change_each(args, [newest_id], Job.retry, "retried")
    if not (args.yes or confirm("Retry them?")):
        return EXIT_NEGATIVE
    with find_location(args).open_for_writing() as manager:
        done = manager.dlq_retry_all(args.all, spread=args.spread or 0, **filters)
        remaining = manager.dlq_causes(args.all, **filters)
    if remaining:
        count = sum(cause.count for cause in remaining)
        say(
            f"{counted(count, 'dead letter')} could not be retried; "
            f"to see why: bunqueue-py retry {remaining[0].newest_id}"
        )
    return _report(args, "retried", done)


def remove_jobs(args: Namespace) -> int:
    if not _is_for_all(args):
        return _change_each(args, _named_jobs(args), Job.remove, "removed")
    if args.state is None:
        raise ValidationError("--all needs --state, such as --state failed")
    if args.state != "failed":
        return _remove_matching(args)
    filters, _ = _select_dead_letters(args)
    if not (args.yes or confirm("Remove them permanently?")):
        return EXIT_NEGATIVE
    with find_location(args).open_for_writing() as manager:
        done = manager.dlq_purge(args.all, **filters)
    return _report(args, "removed", done)


def _remove_matching(args: Namespace) -> int:
    states = STATES[args.state]
    with find_location(args).open_for_reading() as manager:
        _require_queues([args.all], manager.queues())
        search = manager.find_jobs(
            args.all, states, limit=MAX_MATCHES, look_at=MAX_MATCHES, **_search_terms(args)
        )
        now, age = manager.now, timedelta(seconds=args.older_than or 0)
    ids = [job.id for job in search.jobs if not age or now - job.entered_at >= age]
    say(f"found {counted(len(ids), f'{args.state} job')} in {args.all}")
    if search.looked_at < search.total:
        say(f"there may be more: one call searches the newest {MAX_MATCHES:,}")
    if not ids or not (args.yes or confirm("Remove them permanently?")):
        return EXIT_NEGATIVE
    # a job may have run while the command waited for confirmation
    return _change_each(args, ids, lambda job: job.state in states and job.remove(), "removed")


def _is_for_all(args: Namespace) -> bool:
    if bool(args.jobs) == (args.all is not None):
        raise ValidationError("give either jobs or --all QUEUE")
    for option in ("name", "error", "find", "older_than", "one", "spread", "state"):
        if args.jobs and getattr(args, option, None) not in (None, False):
            raise ValidationError(f"--{option.replace('_', '-')} needs --all QUEUE")
    return not args.jobs


def _named_jobs(args: Namespace) -> list[str]:
    names = (
        filter(None, map(str.strip, _read_stdin().splitlines()))
        if args.jobs == ["-"]
        else args.jobs
    )
    return list(dict.fromkeys(names))


def _select_dead_letters(args: Namespace) -> tuple[dict[str, Any], str]:
    """Prints which dead letters the options select. Returns filters that find those and no later
    ones, and the id of the newest."""
    filters: dict[str, Any] = {**_search_terms(args)}
    with find_location(args).open_for_reading() as manager:
        _require_queues([args.all], manager.queues())
        age = to_ms(args.older_than or 0, "--older-than")
        until = manager.now - timedelta(milliseconds=age) if age else None
        causes = manager.dlq_causes(args.all, older_than=until, **filters)
    if not causes:
        raise BunqueueError(f"no dead letter of {args.all} was found")
    say(f"found {counted(sum(cause.count for cause in causes), 'dead letter')} in {args.all}")
    for cause in causes[:10]:
        say(f"  {cause.count:,} {cause.name}: {one_line(cause.error)}")
    newest = max(causes, key=lambda cause: cause.newest)
    return {**filters, "older_than": until or newest.newest}, newest.newest_id


def _change_each(
    args: Namespace, names: Sequence[str], change: Callable[[Job], bool], action: str
) -> int:
    done, code = 0, EXIT_OK
    with find_location(args).open_for_writing() as manager:
        for name in names:
            try:
                done += change(_look_up(manager, name))
            except (JobNotFoundError, JobStateError, DuplicateJobError) as error:
                say(str(error))
                code = EXIT_NEGATIVE
    return max(code, _report(args, action, done))


def _report(args: Namespace, action: str, done: int) -> int:
    if args.json:
        print_json({action: done})
    else:
        say(f"{action} {counted(done, 'job')}")
    return EXIT_OK if done else EXIT_NEGATIVE


# -- pause and resume ------------------------------------------------------------------------------


def pause_queues(args: Namespace) -> int:
    return _change_queues(args, BaseManager.pause, "paused")


def resume_queues(args: Namespace) -> int:
    return _change_queues(args, BaseManager.resume, "resumed")


def _change_queues(args: Namespace, change: Callable[[BaseManager, str], None], action: str) -> int:
    with find_location(args).open_for_writing() as manager:
        _require_queues(args.queues, manager.queues())
        for name in args.queues:
            change(manager, name)
    if args.json:
        print_json({action: args.queues})
    else:
        say(f"{action} {', '.join(args.queues)}")
    return EXIT_OK


# -- move ------------------------------------------------------------------------------------------


def move_queues(args: Namespace) -> int:
    if args.at or args.serializer:
        raise ValidationError(
            "move takes no --at, and no --serializer: it does not decode job data"
        )
    if is_postgres_address(args.file) or not is_postgres_address(args.address):
        raise ValidationError("move goes from a file to a database: move jobs.db postgresql://...")
    storage = database_at(args.address)
    from bunqueue_py.engines.postgres.move import move

    moved = move(args.file, storage)
    if args.json:
        print_json(moved._asdict())
    else:
        say(
            f"moved {counted(moved.jobs, 'job')}, {counted(moved.schedules, 'schedule')} and "
            f"{counted(moved.webhooks, 'webhook')} of {counted(moved.queues, 'queue')}"
        )
    say("the file is unchanged: do not run workers on it again, or its jobs will run twice")
    return EXIT_OK
