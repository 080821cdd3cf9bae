"""The command `sequences`, and what `status` says about held sequences."""

from __future__ import annotations

from argparse import Namespace
from collections.abc import Iterator, Sequence

from bunqueue_py.cli.job_details import job_fields
from bunqueue_py.cli.location import find_location
from bunqueue_py.cli.output import EXIT_OK, print_json, print_table, say
from bunqueue_py.cli.typed_inputs import require_queues
from bunqueue_py.core.api.manager import Manager
from bunqueue_py.core.model.failure import one_line
from bunqueue_py.core.model.figures import QueueOverview
from bunqueue_py.core.model.search import SHORT_ID
from bunqueue_py.core.util.display import time_span
from bunqueue_py.reports.sequences import holding_letters

MAX_LISTED = 1000
"""How many held sequences of each queue the command lists."""


def show_sequences(args: Namespace) -> int:
    with find_location(args).open_for_reading() as manager:
        queues = manager.overview()
        if args.queue is not None:
            require_queues([args.queue], [queue.name for queue in queues])
        chosen = (queue for queue in queues if args.queue in (None, queue.name))
        jobs = holding_letters(manager, chosen, MAX_LISTED)
        now = manager.now
    if args.json:
        print_json([job_fields(job) for job in jobs])
    elif jobs:
        rows = [
            [
                job.queue,
                job.sequence or "",
                job.id[-SHORT_ID:],
                job.name,
                time_span((now - job.entered_at).total_seconds()),
                one_line(job.error or ""),
            ]
            for job in jobs
        ]
        print_table(["queue", "sequence", "held by", "name", "for", "error"], rows, ["for"])
        say("`retry JOB` continues a sequence in order, and `remove JOB` skips that job")
    else:
        say("no sequence is held")
    if len(jobs) >= MAX_LISTED:
        say(f"there may be more: one call lists the oldest {MAX_LISTED:,} of each queue")
    return EXIT_OK


def notes_on_holds(manager: Manager, queues: Sequence[QueueOverview]) -> Iterator[str]:
    """Yields a line for each queue that has a held sequence."""
    for queue in queues:
        if jobs := holding_letters(manager, [queue], 2):
            others = ", and `sequences` lists others" if jobs[1:] else ""
            yield (
                f"{queue.name}: sequence {jobs[0].sequence!r} is held by the dead letter "
                f"{jobs[0].id[-SHORT_ID:]}{others}"
            )
