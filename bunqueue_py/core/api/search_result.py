"""`SearchResult`: one page of the jobs that a search has found."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Generic

from typing_extensions import TypeVar

from bunqueue_py.core.job import Job

Data = TypeVar("Data", default=Any, covariant=True)
Result = TypeVar("Result", default=Any, covariant=True)


@dataclass(frozen=True)
class SearchResult(Generic[Data, Result]):
    """The result of a search.

    - `jobs`: one page of the matching jobs. Large data is read on first access.
    - `matches`: the number of matching jobs among those that were searched.
    - `looked_at`: how many jobs were searched. It equals `total` if the search has reached the
      oldest job.
    - `total`: the number of jobs in the given states.
    - `cursor`: pass it to the same search to go on after this page. `None` if no match and no job
      to search is left.
    """

    jobs: Sequence[Job[Data, Result]]
    matches: int
    looked_at: int
    total: int
    cursor: str | None = None
