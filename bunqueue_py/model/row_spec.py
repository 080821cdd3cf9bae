"""What the engines know about the rows of a map."""

from __future__ import annotations

from bunqueue_py.errors import ValidationError
from bunqueue_py.model.options import JobSpec


class BatchTooLargeError(ValidationError):
    """A batch has too much data for one call. `Task.map` catches this, and adds smaller batches."""


class RowSpec(JobSpec):
    """The job for one row of `Task.map`, with the row's `position` in the input, and its encoded
    `size`. Its data may contain whatever a result may, such as NaN or numeric arrays. The data of a
    plain `JobSpec` is checked as strictly as for `push`."""

    __slots__ = ("position", "size")

    def __init__(self, spec: JobSpec, position: int, size: int) -> None:
        self.name = spec.name
        self.data = spec.data
        self.options = spec.options
        self.origin = None
        self.position = position
        self.size = size
