"""What the engines know about the rows of a map."""

from __future__ import annotations

from bunqueue_py.errors import ValidationError
from bunqueue_py.model.options import JobSpec


class BatchTooLargeError(ValidationError):
    """The jobs would be accepted in several smaller calls, which a map then makes."""


class RowSpec(JobSpec):
    """Engines encode the data of this class as leniently as a result. A plain `JobSpec` with the
    same data is checked as strictly as for `push`."""

    __slots__ = ("position",)

    def __init__(self, spec: JobSpec, position: int) -> None:
        self.name = spec.name
        self.data = spec.data
        self.options = spec.options
        self.origin = None
        self.position = position
