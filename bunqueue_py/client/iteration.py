"""Reads the jobs for a call of `iter_jobs` that has a filter. The engine finds the ids first, so
that only the matching jobs are read."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from bunqueue_py.engines.operations import Queries
from bunqueue_py.job import Job
from bunqueue_py.types import JobState

_PAGE = 100


def load_in_pages(engine: Queries, ids: Sequence[str], states: Sequence[JobState]) -> Iterator[Job]:
    """Reads the jobs with these ids, a page at a time, and yields those still in `states`."""
    for start in range(0, len(ids), _PAGE):
        for job in engine.get_many(ids[start : start + _PAGE]):
            if job._state in states:
                yield job.detach()
