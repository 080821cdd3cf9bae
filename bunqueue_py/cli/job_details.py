"""The command `job`, which shows one job."""

from __future__ import annotations

import json
from argparse import Namespace
from collections.abc import Iterator, Sequence
from contextlib import suppress
from datetime import datetime
from typing import Any

from bunqueue_py.cli.flows import Relatives
from bunqueue_py.cli.location import find_location
from bunqueue_py.cli.output import EXIT_OK, in_local_zone, local_time, print_json, print_lines, say
from bunqueue_py.cli.typed_inputs import look_up
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.failure import one_line
from bunqueue_py.core.model.failure_calls import ON_FAILURE_TAG
from bunqueue_py.core.model.rows import step_state_of
from bunqueue_py.core.model.search import SearchTerms
from bunqueue_py.core.model.steps import WAITS, Step
from bunqueue_py.core.model.tracebacks import as_text, has_details
from bunqueue_py.core.util.display import (
    MAX_CHARACTERS,
    as_json_value,
    counted,
    exact_time,
    time_span,
    with_error_type,
)
from bunqueue_py.core.util.json_tags import for_display
from bunqueue_py.errors import ResultExpiredError, SerializationError
from bunqueue_py.reports.hung_jobs import hung_jobs
from bunqueue_py.reports.job_details import options_of, run_time_of, schedule_of, times_of
from bunqueue_py.tasks.registry import PERIODIC_PREFIX


def show_job(args: Namespace) -> int:
    location = find_location(args)
    with location.open_for_reading() as manager:
        job = look_up(manager, args.job)
        now = manager.now
        log = job.logs().entries
        why = job.why_waiting()
        hung = [each.description for each in hung_jobs(manager, job.id)]
        steps = list(map(_step_fields, job.steps()))
        relatives = Relatives(manager, job)
        values = _data_and_result(job)
        schedule = schedule_of(manager, job)
    if args.json:
        more = {"attempts": job.failed_attempts, "stacktrace": job.stacktrace, "log": log}
        fields = {**job_fields(job), **more, **values, "why_waiting": why, "steps": steps}
        facts = {"hung": hung, "run_time": run_time_of(job), "schedule": schedule}
        print_json(fields | relatives.fields() | facts)
        return EXIT_OK
    lines = [f"{job.name} of {job.queue}: {_summary(job, now)}"]
    lines += [f"hung    {text}" for text in hung]
    if why is not None:
        lines.append(f"why     {why}")
    if job.group is not None:
        lines.append(f"group   {job.group}")
    if job.sequence is not None:
        lines.append(f"{'holds' if job.holds_sequence else 'in':8}sequence {job.sequence}")
    if tags := [tag for tag in job.tags if tag != ON_FAILURE_TAG]:
        lines.append(f"tags    {', '.join(tags)}")
    lines += [*_attempt_lines(job), *_stack_lines(job.stacktrace), *map(_step_line, steps)]
    lines += relatives.lines()
    lines += [f"log     {local_time(line.at)}  {line.level}  {line.text}" for line in log]
    for title, value in values.items():
        if value is not None:
            lines.append(f"{title:8}{json.dumps(value, ensure_ascii=False)}")
    lines += _fact_lines(job, schedule)
    print_lines([_shortened(line) for line in lines])
    for advice in relatives.advice(args):
        say(advice)
    if job.finished_at is None and location.why_not_connected is not None:
        say(f"read from the file: {location.why_not_connected}")
    return EXIT_OK


def _fact_lines(job: Job, schedule: str | None) -> Iterator[str]:
    if schedule is not None:
        yield f"from    the schedule {job.queue}/{schedule.removeprefix(PERIODIC_PREFIX)}"
    for title, time in times_of(job).items():
        local = in_local_zone(time)
        yield f"{title:8}{exact_time(local)} {local:%z}"
    if (seconds := run_time_of(job)) is not None:
        yield f"ran for {seconds:,.3f} s"
    options = {**options_of(job), "custom_id": job.custom_id, "key": job.deduplication_key}
    yield from (f"option  {name} {text}" for name, text in options.items() if text)


def _shortened(line: str) -> str:
    if len(line) <= MAX_CHARACTERS:
        return line
    return f"{line[:MAX_CHARACTERS]} ... (cut; --json prints everything)"


def _data_and_result(job: Job) -> dict[str, Any]:
    values = {}
    for title, attribute in (("data", "data"), ("result", "return_value")):
        try:
            with for_display():
                values[title] = as_json_value(getattr(job, attribute))
        except (SerializationError, ResultExpiredError) as error:
            say(f"its {title} cannot be shown: {error}")
    return values


def _attempt_lines(job: Job) -> Iterator[str]:
    previous = None
    for run in job.failed_attempts:
        took = "-" if run.duration is None else time_span(run.duration)
        named = with_error_type(run.error, run.error_type)
        text = "the same" if named == previous else named
        yield f"  {run.attempt}  {local_time(run.failed_at)}  {took}  {run.worker or '-'}  {text}"
        previous = named
    if job.error is not None and job.error not in [run.error for run in job.failed_attempts[-1:]]:
        yield f"  {job.error}"


def _stack_lines(stack: Sequence[str]) -> list[str]:
    if has_details(stack):
        return [f"  {line}" for line in as_text(stack).split("\n")]
    return [line for line in stack if line.startswith("  File ")][-1:]


def _step_fields(step: Step) -> dict[str, Any]:
    fields = {name: getattr(step, name) for name in ("name", "kind", "status", "at")}
    # Omit a value that cannot be decoded. If the serializer is missing, `_data_and_result` says so
    # for the job's data.
    with suppress(SerializationError), for_display():
        fields["value"] = as_json_value(step.value)
    return fields


def _step_line(step: dict[str, Any]) -> str:
    name = step["name"]
    kind = step["kind"]
    at = local_time(step["at"])
    if step["status"] == "open" and kind in WAITS:
        return f"step    {WAITS[kind]} {name!r} until {at}"
    value = "" if step.get("value") is None else json.dumps(step["value"], ensure_ascii=False)
    return f"step    {at}  {kind} {name!r}  {step['status']}  {one_line(value)}".rstrip()


def _summary(job: Job, now: datetime) -> str:
    age = _age(job, now)
    attempt = f"attempt {job.attempt} of {job.max_attempts}"
    if job.state == "failed":
        attempts = f"{job.attempts_made} of {counted(job.max_attempts, 'attempt')}"
        return f"failed permanently {age} ago ({job.failed_reason}), after {attempts}"
    if job.state == "cancelled":
        return f"{job.failed_reason} {age} ago"
    if job.state == "completed":
        return f"completed {age} ago, in {attempt}"
    if job.state == "delayed":
        left = time_span((job.run_at - now).total_seconds())
        step_state = step_state_of(job)
        if step_state and step_state.awaits:
            kind, name = step_state.awaits
            return f"{WAITS[kind]} {name!r}, {'at most ' * (kind == 'signal')}another {left}"
        return f"delayed, {attempt} in {left}"
    progress = f", {job.progress:g} % done" if job.progress else ""
    return f"{job.state} for {age}, {attempt}{progress}"


def job_fields(job: Job) -> dict[str, Any]:
    names = (
        "id queue name custom_id state priority progress attempts_made max_attempts created_at "
        "run_at started_at finished_at failed_reason error group sequence tags"
    )
    return {name: getattr(job, name) for name in names.split()}


def _age(job: Job, now: datetime) -> str:
    return time_span((now - job.entered_at).total_seconds())


def search_terms(args: Namespace) -> SearchTerms:
    return {
        "name": args.name,
        "tag": args.tag,
        "group": args.group,
        "sequence": args.sequence,
        "error": args.error,
        "text": args.find,
    }
