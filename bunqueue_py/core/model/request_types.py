"""Annotations that bound the values of a request from another process.

Each names a type and a container of the allowed values. The owner of a shared file refuses other
values; see `check_for`. Use them for each parameter or field whose value is stored.
"""

from typing import Annotated

from bunqueue_py._arguments import MAX_DURATION_MS
from bunqueue_py.core.model.checks import LOG_LEVELS, checked_name
from bunqueue_py.core.model.options import MAX_PRIORITY
from bunqueue_py.errors import ValidationError


class _Names:
    def __contains__(self, value: object) -> bool:
        try:
            checked_name(value, "name")
        except ValidationError:
            return False
        return True


Name = Annotated[str, _Names()]
Level = Annotated[str, LOG_LEVELS]
DurationMs = Annotated[int, range(MAX_DURATION_MS + 1)]
IntervalMs = Annotated[int, range(1, MAX_DURATION_MS + 1)]
Count = Annotated[int, range(1 << 44)]
Bound = Annotated[int, range(1, 1 << 44)]
Priority = Annotated[int, range(-MAX_PRIORITY, MAX_PRIORITY + 1)]
