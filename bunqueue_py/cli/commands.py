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
from bunqueue_py._util.sync import wait_for_event
from bunqueue_py.cli.output import (
    DONE,
    NO,
    Alert,
    clear_screen,
    confirm,
    print_json,
    print_lines,
    print_table,
    say,
)
from bunqueue_py.cli.place import Place, database_at, find_place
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
MAX_FOUND = 1_000_000
MAX_STDIN = 64 * 1024 * 1024

STATES = {
    "waiting": ("waiting", "prioritized"),
    **{name: (name,) for name in ("delayed", "waiting-children", "active", "completed", "failed")},
}
"""The values of `--state`. Jobs with a priority count as waiting, as they do in `status`."""

# -- status ----------------------------------------------------------------------------------------


def show_status(given: Namespace) -> int:
    place = find_place(given)
    if not given.watch:
        queues = _read_queues(given, place)
        _print_queues(given, place, queues)
        return _check_bounds(given, queues)
    with suppress(KeyboardInterrupt):
        while _print_queues(given, place, queues := _read_queues(given, place)):
            _check_bounds(given, queues)
            wait_for_event(threading.Event(), WATCH_SECONDS)
    return DONE


def _read_queues(given: Namespace, place: Place) -> list[QueueOverview]:
    with place.reading() as manager:
        queues = manager.overview()
    _require_queues(given.queues, [queue.name for queue in queues])
    return [queue for queue in queues if not given.queues or queue.name in given.queues]


def _print_queues(given: Namespace, place: Place, queues: list[QueueOverview]) -> bool:
    """Returns whether stdout still has a reader."""
    if given.json:
        has_reader = print_json([_queue_fields(queue) for queue in queues])
    else:
        if given.watch:
            clear_screen()
        head = ["queue", "waiting", "oldest", "running", "later", "dead", "last hour"]
        has_reader = print_table(head, [_queue_row(queue) for queue in queues], head[1:-1])
    if place.not_joined is not None:
        say(f"read from the file: {place.not_joined}")
    return has_reader


def _check_bounds(given: Namespace, queues: list[QueueOverview]) -> int:
    code = DONE
    for queue in queues:
        # a pause is somebody's decision, and no reason to restart a container
        waited = 0 if queue.paused else queue.oldest_ready_age or 0
        if given.max_wait is not None and waited > given.max_wait:
            say(f"{queue.name}: a job has waited {time_span(waited)}, more than --max-wait")
            code = NO
        if given.max_failed is not None and queue.counts.failed > given.max_failed:
            dead = counted(queue.counts.failed, "dead letter")
            say(f"{queue.name}: {dead}, more than --max-failed")
            code = NO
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


def _require_queues(names: Sequence[str], known: Sequence[str]) -> None:
    for name in names:
        if name not in known:
            some = ", ".join([*known[:10], *["..."] * (len(known) > 10)]) or "none"
            raise BunqueueError(f"there is no queue {name!r}; the queues are: {some}")


# -- jobs and job ----------------------------------------------------------------------------------


def show_jobs(given: Namespace) -> int:
    with find_place(given).reading() as manager:
        now = manager.now
        found = manager.find_jobs(
            given.queue,
            STATES.get(given.state),
            limit=given.limit,
            look_at=max(given.look_at, given.limit),
            **_search_terms(given),
        )
        if not found.total:
            _require_queues([given.queue], manager.queues())
    if given.json:
        print_json([_job_fields(job) for job in found.jobs])
    elif found.jobs:
        rows = [
            [
                job.id,
                job.name,
                Alert(job.state) if job.state == "failed" else str(job.state),
                _age(job, now),
                one_line(job.error or ""),
            ]
            for job in found.jobs
        ]
        print_table(["id", "name", "state", "since", "last error"], rows, ["since"])
    if not found.matches:
        say("no job was found")
    elif given.limit < found.matches:
        say(f"{len(found.jobs):,} of {found.matches:,} are shown; --limit shows more")
    if found.looked_at < found.total:
        say(f"searched the newest {found.looked_at:,} of {found.total:,}; --look-at searches more")
    return DONE if found.matches else NO


def show_job(given: Namespace) -> int:
    with find_place(given).reading() as manager:
        job, now = _look_up(manager, given.job), manager.now
        log, values = job.logs().entries, {}
        for title, attribute in (("data", "data"), ("result", "return_value")):
            try:
                values[title] = as_json_value(getattr(job, attribute))
            except (SerializationError, ResultExpiredError) as error:
                say(f"its {title} cannot be shown: {error}")
    if given.json:
        more = {"attempts": job.failed_attempts, "stacktrace": job.stacktrace, "log": log}
        print_json({**_job_fields(job), **more, **values})
        return DONE
    lines, before = [f"{job.name} of {job.queue}: {_summary(job, now)}"], None
    for run in job.failed_attempts:
        took = "-" if run.duration is None else time_span(run.duration)
        named = with_error_type(run.error, run.error_type)
        text = "the same" if named == before else named
        lines.append(
            f"  {run.attempt}  {_local(run.failed_at)}  {took}  {run.worker or '-'}  {text}"
        )
        before = named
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
    return DONE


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


def _local(moment: datetime) -> str:
    return f"{moment.astimezone():%Y-%m-%d %H:%M:%S}"


def _search_terms(given: Namespace) -> SearchTerms:
    return {"name": given.name, "error": given.error, "text": given.find}


def _look_up(manager: BaseManager, text: str) -> Job:
    queue, slash, custom_id = text.partition("/")
    job = None
    with suppress(ValidationError):  # no job has such a name
        job = manager.get_job(queue=queue, custom_id=custom_id) if slash else manager.get_job(text)
    if job is None:
        raise JobNotFoundError(f"there is no job {one_line(text)!r}", job_id=text)
    return job


# -- add -------------------------------------------------------------------------------------------


def add_job(given: Namespace) -> int:
    if given.timeout is not None and not given.wait:
        raise ValidationError("--timeout needs --wait")
    place = find_place(given)
    data = _parse_json(_read_stdin() if given.data == "-" else given.data)
    names = ("delay", "priority", "attempts", "custom_id")
    options = {name: getattr(given, name) for name in names if getattr(given, name) is not None}
    with place.changing() as manager:
        job = manager.push(given.queue, data, name=given.name, **options)
        if job.duplicate:
            say(f"nothing was added: job {job.id} has this custom id, and is unfinished")
        if given.wait:
            if not any(job.queue in worker.queues for worker in manager.workers.list()):
                say(f"{job.queue} has no worker now; job {job.id} waits for one")
            print_json(job.result(given.timeout))
            return DONE
    # after the close, when the job is on disk
    if given.json:
        print_json(_job_fields(job))
    else:
        print_lines([job.id])
    return DONE


def _read_stdin() -> str:
    data = b"" if sys.stdin is None else sys.stdin.buffer.read(MAX_STDIN + 1)
    if len(data) > MAX_STDIN:
        raise ValidationError(f"stdin is longer than {MAX_STDIN:,} bytes")
    try:
        # PowerShell writes UTF-16, and editors put a mark before UTF-8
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


def retry_jobs(given: Namespace) -> int:
    if not _is_for_all(given):
        return _change_each(given, _named_jobs(given), Job.retry, "retried")
    if given.one and given.spread is not None:
        raise ValidationError("give --one or --spread, not both")
    filters, newest_id = _select_dead_letters(given)
    if given.one:
        say(f"retrying the newest job; check its outcome with: bunqueue-py job {newest_id}")
        return _change_each(given, [newest_id], Job.retry, "retried")
    if not (given.yes or confirm("Retry them?")):
        return NO
    with find_place(given).changing() as manager:
        done = manager.dlq_retry_all(given.all, spread=given.spread or 0, **filters)
        left = manager.dlq_causes(given.all, **filters)
    if left:
        say(
            f"{counted(sum(cause.count for cause in left), 'dead letter')} could not be retried; "
            f"to see why: bunqueue-py retry {left[0].newest_id}"
        )
    return _report(given, "retried", done)


def remove_jobs(given: Namespace) -> int:
    if not _is_for_all(given):
        return _change_each(given, _named_jobs(given), Job.remove, "removed")
    if given.state is None:
        raise ValidationError("--all needs --state, such as --state failed")
    if given.state != "failed":
        return _remove_found(given)
    filters, _ = _select_dead_letters(given)
    if not (given.yes or confirm("Remove them permanently?")):
        return NO
    with find_place(given).changing() as manager:
        done = manager.dlq_purge(given.all, **filters)
    return _report(given, "removed", done)


def _remove_found(given: Namespace) -> int:
    states = STATES[given.state]
    with find_place(given).reading() as manager:
        _require_queues([given.all], manager.queues())
        found = manager.find_jobs(
            given.all, states, limit=MAX_FOUND, look_at=MAX_FOUND, **_search_terms(given)
        )
        now, age = manager.now, timedelta(seconds=given.older_than or 0)
    ids = [job.id for job in found.jobs if not age or now - job.entered_at >= age]
    say(f"found {counted(len(ids), f'{given.state} job')} in {given.all}")
    if found.looked_at < found.total:
        say(f"there may be more: one call searches the newest {MAX_FOUND:,}")
    if not ids or not (given.yes or confirm("Remove them permanently?")):
        return NO
    # a job may have run while the question was open
    return _change_each(given, ids, lambda job: job.state in states and job.remove(), "removed")


def _is_for_all(given: Namespace) -> bool:
    if bool(given.jobs) == (given.all is not None):
        raise ValidationError("give either jobs or --all QUEUE")
    for option in ("name", "error", "find", "older_than", "one", "spread", "state"):
        if given.jobs and getattr(given, option, None) not in (None, False):
            raise ValidationError(f"--{option.replace('_', '-')} needs --all QUEUE")
    return not given.jobs


def _named_jobs(given: Namespace) -> list[str]:
    names = (
        filter(None, map(str.strip, _read_stdin().splitlines()))
        if given.jobs == ["-"]
        else given.jobs
    )
    return list(dict.fromkeys(names))


def _select_dead_letters(given: Namespace) -> tuple[dict[str, Any], str]:
    """Says which dead letters the options select. Returns filters that find those and no later
    ones, and the id of the newest."""
    filters: dict[str, Any] = {**_search_terms(given)}
    with find_place(given).reading() as manager:
        _require_queues([given.all], manager.queues())
        age = to_ms(given.older_than or 0, "--older-than")
        until = manager.now - timedelta(milliseconds=age) if age else None
        causes = manager.dlq_causes(given.all, older_than=until, **filters)
    if not causes:
        raise BunqueueError(f"no dead letter of {given.all} was found")
    say(f"found {counted(sum(cause.count for cause in causes), 'dead letter')} in {given.all}")
    for cause in causes[:10]:
        say(f"  {cause.count:,} {cause.name}: {one_line(cause.error)}")
    newest = max(causes, key=lambda cause: cause.newest)
    return {**filters, "older_than": until or newest.newest}, newest.newest_id


def _change_each(
    given: Namespace, names: Sequence[str], change: Callable[[Job], bool], verb: str
) -> int:
    done, code = 0, DONE
    with find_place(given).changing() as manager:
        for name in names:
            try:
                done += change(_look_up(manager, name))
            except (JobNotFoundError, JobStateError, DuplicateJobError) as error:
                say(str(error))
                code = NO
    return max(code, _report(given, verb, done))


def _report(given: Namespace, verb: str, done: int) -> int:
    if given.json:
        print_json({verb: done})
    else:
        say(f"{verb} {counted(done, 'job')}")
    return DONE if done else NO


# -- pause and resume ------------------------------------------------------------------------------


def pause_queues(given: Namespace) -> int:
    return _change_queues(given, BaseManager.pause, "paused")


def resume_queues(given: Namespace) -> int:
    return _change_queues(given, BaseManager.resume, "resumed")


def _change_queues(given: Namespace, change: Callable[[BaseManager, str], None], verb: str) -> int:
    with find_place(given).changing() as manager:
        _require_queues(given.queues, manager.queues())
        for name in given.queues:
            change(manager, name)
    if given.json:
        print_json({verb: given.queues})
    else:
        say(f"{verb} {', '.join(given.queues)}")
    return DONE


# -- move ------------------------------------------------------------------------------------------


def move_queues(given: Namespace) -> int:
    if given.at or given.serializer:
        raise ValidationError(
            "move takes no --at, and no --serializer: it does not decode job data"
        )
    if is_postgres_address(given.file) or not is_postgres_address(given.address):
        raise ValidationError("move goes from a file to a database: move jobs.db postgresql://...")
    storage = database_at(given.address)
    from bunqueue_py.engines.postgres.move import move

    moved = move(given.file, storage)
    if given.json:
        print_json(moved._asdict())
    else:
        say(
            f"moved {counted(moved.jobs, 'job')}, {counted(moved.schedules, 'schedule')} and "
            f"{counted(moved.webhooks, 'webhook')} of {counted(moved.queues, 'queue')}"
        )
    say("the file is unchanged: do not run workers on it again, or its jobs will run twice")
    return DONE
