"""The request that adds one job, and its reply.

Web processes send little else, and packing a `Request` and a `Job` would take more time than the
add itself. So both sides pack this request by hand, and the reply usually has only what the sender
cannot know.
"""

from __future__ import annotations

from typing import Any

from bunqueue_py.engines.shared.codec import Codec
from bunqueue_py.engines.shared.protocol import Packed
from bunqueue_py.job import Job, JobManager
from bunqueue_py.model.codec import cached_options, cached_options_text
from bunqueue_py.model.job import PENDING
from bunqueue_py.model.rows import CREATED, CUSTOM_ID, DATA, OPTIONS, PRIORITY, RUN_AT, JobRow
from bunqueue_py.types import JobState

ADD = "add_one"
"""The name of the request."""

# Reading a member from an enum's class is slow.
_WAITING = JobState.WAITING
_PRIORITIZED = JobState.PRIORITIZED


def pack_add(
    codec: Codec, job_id: str, queue: str, name: str, data: bytes, options: dict[str, Any]
) -> Packed:
    """Like every request, this one begins with its name and mode. The data is the last blob."""
    values = [ADD, "change", job_id, queue, name]
    if not options:
        return values, [data]
    packed_options, blobs = codec.pack((options,))
    return values + packed_options, [*blobs, data]


def unpack_options(codec: Codec, values: list[Any], blobs: list[bytes]) -> dict[str, Any]:
    """The options of a request that `pack_add` has made."""
    options: dict[str, Any] = codec.unpack(values[5:], blobs)[0] if len(values) > 5 else {}
    return options


def pack_added(codec: Codec, job: Job) -> Packed:
    """The reply. It has the whole job only if `job_from_summary` could not build that job."""
    row = job._row
    has_own_values = row[CUSTOM_ID:DATA] != (None, None, None)
    if has_own_values or job.duplicate or row[RUN_AT] != row[CREATED]:
        return codec.pack((True, job))
    summary = f"{row[PRIORITY]} {row[CREATED]} {cached_options_text(row[OPTIONS])}"
    return [True, summary, 0], []


def job_from_summary(manager: JobManager, codec: Codec, request: Packed, summary: str) -> Job:
    """Builds the new job from the request and the short form of the reply."""
    values, blobs = request
    job_id, queue, name = values[2:5]
    priority_text, created_text, options_text = summary.split(" ", 2)
    priority = int(priority_text)
    created_ms = int(created_text)
    row: JobRow = (
        job_id,
        queue,
        0,  # SEQ
        PENDING,
        priority,
        created_ms,  # RUN_AT
        created_ms,  # ENTERED
        created_ms,
        None,  # STARTED
        0,  # ATTEMPTS_MADE
        name,
        cached_options(options_text, codec.max_timeline),
        None,  # CUSTOM_ID
        None,  # DEDUP
        None,  # EXTRAS
        blobs[-1],
        None,  # RESULT
        -1,  # RESULT_SIZE
    )
    return Job.of(manager, row, _PRIORITIZED if priority > 0 else _WAITING)
