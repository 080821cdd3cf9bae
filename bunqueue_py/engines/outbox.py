"""Adding jobs inside a transaction of the application, through an outbox table in its database."""

from __future__ import annotations

import json
from base64 import b64encode
from collections.abc import Iterable

from bunqueue_py.model.codec import row_parts
from bunqueue_py.model.options import ONLY_NAMES, PerJobOptions
from bunqueue_py.model.rows import DATA, JobRow

FORMAT = 1


def describe_jobs(jobs: Iterable[tuple[JobRow, PerJobOptions]], *, flow: bool) -> str:
    """The body of a row with one job, or with the jobs of a flow."""
    described = [
        {
            "job": row_parts(row),
            "options": {k: v for k, v in own._asdict().items() if v != getattr(ONLY_NAMES, k)},
            "data": b64encode(row[DATA] or b"").decode(),
        }
        for row, own in jobs
    ]
    return json.dumps({"format": FORMAT, "flow": flow, "jobs": described}, separators=(",", ":"))
