"""The request that adds one job, and its reply.

Web processes send little else, and packing a `Request` and a `Job` would take more time than the
add itself. So both sides pack this request by hand, and the reply usually has only what the
sender cannot know.

Options with plain values are sent as a JSON object, and so are their tags. The reply leaves out
tags that came in that form.
"""

from __future__ import annotations

from typing import Any

from bunqueue_py.core.job import Job, JobManager
from bunqueue_py.core.model.codec import cached_options, cached_options_text, only_tags
from bunqueue_py.core.model.job_record import PENDING, extras_for_tags
from bunqueue_py.core.model.rows import (
    CREATED,
    CUSTOM_ID,
    DEDUP,
    EXTRAS,
    OPTIONS,
    PRIORITY,
    RUN_AT,
    JobRow,
)
from bunqueue_py.share.codec import PLAIN, TEXT, Codec
from bunqueue_py.share.protocol import Packed
from bunqueue_py.types import JobState

ADD = "add_one"
"""The name of the request."""

_OPTIONS = 5
"""The index of the options among the values of the request."""
_LISTS = (list, tuple)

# Reading a member from an enum's class is slow.
_WAITING = JobState.WAITING
_PRIORITIZED = JobState.PRIORITIZED


def pack_add(
    codec: Codec, job_id: str, queue: str, name: str, data: bytes, options: dict[str, Any]
) -> Packed:
    """Packs the request that adds one job. Like every request, it begins with its name and mode.
    The job's data is the last blob."""
    values = [ADD, "change", job_id, queue, name]
    if not options:
        return values, [data]
    if (plain := _as_json_object(options)) is not None:
        return [*values, plain, 0], [data]
    packed_options, blobs = codec.pack((options,))
    return values + packed_options, [*blobs, data]


def _as_json_object(options: dict[str, Any]) -> dict[str, Any] | None:
    """A copy of the options, or `None` if JSON would change them."""
    plain = options.copy()
    tags = plain.pop("tags", ())
    if tags.__class__ not in _LISTS or not TEXT.issuperset(map(type, tags)):
        return None
    if not PLAIN.issuperset(map(type, plain.values())):
        return None
    if tags:
        plain["tags"] = [*tags]
    return plain


def unpack_options(codec: Codec, values: list[Any], blobs: list[bytes]) -> dict[str, Any]:
    """The options of a request that `pack_add` has made."""
    if len(values) == _OPTIONS:
        return {}
    options: dict[str, Any] = values[_OPTIONS]
    if options.__class__ is dict:
        return options.copy()  # The add empties its options, and `pack_added` needs the tags.
    return codec.unpack(values[_OPTIONS:], blobs)[0]  # type: ignore[no-any-return]


def _plain_tags(values: list[Any]) -> list[str] | None:
    """The tags of a request, if they were sent in a JSON object."""
    options = values[_OPTIONS] if len(values) > _OPTIONS else None
    return options.get("tags") if options.__class__ is dict else None


def pack_added(codec: Codec, request_values: list[Any], job: Job) -> Packed:
    """Packs the owner's reply to an add. The reply is a short summary if `job_from_summary` can
    build the job from that summary and the request. Otherwise it has the whole job."""
    row = job._row
    extras = row[EXTRAS]
    is_known = extras is None or (_plain_tags(request_values) and only_tags(extras))
    has_own_values = not is_known or row[CUSTOM_ID] is not None or row[DEDUP] is not None
    if has_own_values or job.duplicate or row[RUN_AT] != row[CREATED] or row[OPTIONS].repeat:
        return codec.pack((True, job))
    created_ms = row[CREATED] + codec.lead_ms()
    summary = f"{row[PRIORITY]} {created_ms} {cached_options_text(row[OPTIONS])}"
    return [True, summary, 0], []


def job_from_summary(manager: JobManager, codec: Codec, request: Packed, summary: str) -> Job:
    """Builds the new job from the request and the short form of the reply."""
    values, blobs = request
    job_id, queue, name = values[2:5]
    priority_text, created_text, options_text = summary.split(" ", 2)
    priority = int(priority_text)
    created_ms = int(created_text) - codec.lead_ms()
    tags = _plain_tags(values)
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
        extras_for_tags(tuple(tags)).common if tags else None,
        blobs[-1],
        None,  # RESULT
        -1,  # RESULT_SIZE
    )
    return Job.of(manager, row, _PRIORITIZED if priority > 0 else _WAITING)
