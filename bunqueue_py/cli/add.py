"""The command `add`."""

from __future__ import annotations

from argparse import Namespace
from contextlib import suppress
from typing import Any

from bunqueue_py.cli.application import App, tasks_by_queue
from bunqueue_py.cli.job_details import job_fields
from bunqueue_py.cli.location import find_location, known_queues
from bunqueue_py.cli.output import EXIT_OK, command_line, print_json, print_lines, say
from bunqueue_py.cli.task_arguments import build_arguments
from bunqueue_py.cli.typed_inputs import parse_json, read_text, some_of
from bunqueue_py.core.api.on_failure import with_failure_tag
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.failure import describe
from bunqueue_py.core.model.options import MAX_BATCH, JobSpec, merged_options
from bunqueue_py.core.util.display import counted
from bunqueue_py.core.util.json_tags import for_display
from bunqueue_py.errors import BulkAddError, BunqueueError, ValidationError
from bunqueue_py.managers.queue_manager import QueueManager
from bunqueue_py.tasks import Task


def add_jobs(args: Namespace) -> int:
    if args.timeout is not None and not args.wait:
        raise ValidationError("--timeout needs --wait")
    if args.lines and args.custom_id is not None:
        raise ValidationError("--custom-id names one job, and cannot be used with --lines")
    location = find_location(args)
    task = _find_task(args, location.app)
    payloads = _read_lines(args, task) if args.lines else {1: _read_one(args, task)}
    specs = {number: _spec_of(args, task, data, number) for number, data in payloads.items()}
    with location.open_for_writing() as manager:
        if task is None:
            _refuse_task_as_queue(args, location.app, known_queues(location, manager))
        jobs = _add(args, manager, specs)
        if task is None:
            _mention_attempts(args, jobs[0], has_app=location.app is not None)
        if args.wait:
            _print_results(args, manager, jobs)
            return EXIT_OK
    # Print the jobs only after the manager has closed, when they are on disk.
    if args.json:
        print_json(list(map(job_fields, jobs)) if args.lines else job_fields(jobs[0]))
    else:
        print_lines([job.id for job in jobs])
    return EXIT_OK


def _spec_of(args: Namespace, task: Task[..., Any] | None, data: Any, line: int) -> JobSpec:
    is_checked = args.group is None and args.sequence is None  # Those replace computed names.
    try:
        declared = {} if task is None else task._options_for(data, check=is_checked)  # noqa: SLF001
    except Exception as error:  # A rule of the task may be a function that raises anything.
        place = f"line {line}: " if args.lines else ""
        raise ValidationError(f"{place}{describe(error)[0]}; nothing was added") from None
    options = merged_options(declared, _given_options(args))
    if task is not None and task._on_failure is not None:  # noqa: SLF001
        options = with_failure_tag(options)  # --tag has replaced the task's tags.
    return JobSpec(args.name, data, **options)


def _given_options(args: Namespace) -> dict[str, Any]:
    names = ("delay", "priority", "attempts", "custom_id", "tags", "group", "sequence")
    return {name: getattr(args, name) for name in names if getattr(args, name) is not None}


def _mention_attempts(args: Namespace, job: Job, *, has_app: bool) -> None:
    if args.attempts is None and not job.duplicate:
        attempts = counted(job.max_attempts, "attempt")
        remedy = "--attempts" if has_app else "--attempts, or --app for the options of a task"
        say(f"{'each' if args.lines else 'the'} job gets {attempts}; to change that, give {remedy}")


def _add(args: Namespace, manager: QueueManager, specs: dict[int, JobSpec]) -> list[Job]:
    """Adds the jobs. The keys of `specs` are line numbers, which the messages name."""
    if not args.lines:
        job = manager.push(args.queue, specs[1].data, name=args.name, **specs[1].options)
        if job.duplicate:
            say(f"nothing was added: job {job.id} has this custom id or key, and is unfinished")
        return [job]
    numbers = list(specs)
    try:
        jobs = manager.push_batch(args.queue, list(specs.values()))
    except BunqueueError as error:
        index, outcome = error._batch_index, "; nothing was added"  # noqa: SLF001
        if isinstance(error, BulkAddError):
            say("the jobs of the lines before the refused one were added")
            index, outcome = error.index, ""
        if index is not None:
            reason = str(error).removeprefix(f"jobs[{index}]: ")
            error.args = (f"line {numbers[index]}: {reason}{outcome}",)
        raise
    if duplicates := [str(n) for n, job in zip(numbers, jobs, strict=True) if job.duplicate]:
        say(
            f"added {counted(len(jobs) - len(duplicates), 'job')}, and skipped "
            f"{counted(len(duplicates), 'line')} whose deduplication key another job has: "
            f"{some_of(duplicates)}"
        )
    return jobs


def _print_results(args: Namespace, manager: QueueManager, jobs: list[Job]) -> None:
    if not any(args.queue in worker.queues for worker in manager.workers.list()):
        say(f"{args.queue} has no worker now; job {jobs[0].id} waits for one")
    began = manager.now
    for job in jobs:
        waited = (manager.now - began).total_seconds()
        with for_display():
            print_json(job.result(None if args.timeout is None else max(0, args.timeout - waited)))


def _refuse_task_as_queue(args: Namespace, app: App | None, queues: list[str]) -> None:
    """Recognizes `add TASK JSON`, which would store a job that no worker ever takes."""
    is_data = args.name == "-" or args.name.lstrip().startswith("{")
    if args.queue in queues or not is_data:
        return
    for queue, tasks in tasks_by_queue(app).items():
        if args.queue in tasks:
            line = command_line(args, "add", queue, args.queue, args.name)
            has_options = _given_options(args) or args.wait or args.lines
            advice = "add your other options to" if has_options else "write"
            raise ValidationError(f"{args.queue!r} is a task, not a queue; {advice}: {line}")


def _find_task(args: Namespace, app: App | None) -> Task[..., Any] | None:
    """Returns the task that the arguments name. Returns `None` if the queue has no tasks, since a
    plain `Worker` may run its jobs."""
    by_queue = tasks_by_queue(app)
    if args.name in by_queue.get(args.queue, ()):
        return by_queue[args.queue][args.name]
    homes = [queue for queue, tasks in by_queue.items() if args.name in tasks]
    if homes:
        raise ValidationError(
            f"the task {args.name!r} is in queue {homes[0]!r}, not {args.queue!r}"
        )
    if args.queue in by_queue:
        names = some_of(sorted(by_queue[args.queue]))
        raise ValidationError(f"queue {args.queue!r} has no task {args.name!r}; it has: {names}")
    return None


def _read_one(args: Namespace, task: Task[..., Any] | None) -> Any:
    text = "null" if args.data is None else args.data
    return _checked(read_text() if text == "-" else text, task)


def _read_lines(args: Namespace, task: Task[..., Any] | None) -> dict[int, Any]:
    """Returns the data of each line, by line number. All lines are read before any job is added, so
    that an invalid line adds nothing."""
    text = read_text(args.data or "-")
    payloads = {}
    line_end = "\r" if "\r" in text.strip() and "\n" not in text.strip() else "\n"
    # not `splitlines`, which also splits at characters that a JSON string may contain
    for number, line in enumerate(text.split(line_end), 1):
        if line.strip():
            try:
                payloads[number] = _checked(line, task)
            except ValidationError as error:
                cause = _wrong_layout(text, line) or f"line {number}: {error}"
                raise ValidationError(f"{cause}; nothing was added") from None
    if not 0 < len(payloads) <= MAX_BATCH:
        raise ValidationError(f"--lines takes 1 to {MAX_BATCH:,} lines, not {len(payloads):,}")
    return payloads


def _wrong_layout(text: str, bad_line: str) -> str | None:
    """Explains an input that is one JSON document rather than JSON Lines."""
    with suppress(ValidationError):
        if isinstance(parse_json(text), list):
            return "the input is a JSON array, but --lines takes one job per line (jq -c '.[]')"
        if bad_line.strip() != text.strip():
            return "one JSON value spans several lines, but --lines takes one job per line (jq -c)"
    return None


def _checked(text: str, task: Task[..., Any] | None) -> Any:
    return parse_json(text) if task is None else build_arguments(task, text)
