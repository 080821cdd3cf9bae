"""What the engines know about the rows of a map."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from bunqueue_py.core.model.options import JobSpec, copied_options
from bunqueue_py.errors import ValidationError


class BatchTooLargeError(ValidationError):
    """A batch has too much data for one call. `Task.map` catches this, and adds smaller batches."""


class RowSpec(JobSpec):
    """The job for one row of `Task.map`, with the row's `position` in the input, and its encoded
    `size`. Its data may contain whatever a result may, such as NaN or numeric arrays. The data of a
    plain `JobSpec` is checked as strictly as for `push`.

    The row is kept as `encoded`, because the input may change it when the next row is read. Whoever
    reads `data` may change that copy, so `encoded` is `None` from then on."""

    __slots__ = ("_data", "_decode", "encoded", "position", "size")

    def __init__(
        self, spec: JobSpec, position: int, encoded: bytes, decode: Callable[[bytes], Any]
    ) -> None:
        self.name = spec.name
        self.options = spec.options
        self.origin = None
        self.position = position
        self.size = len(encoded)
        self.encoded: bytes | None = encoded
        self._decode = decode

    @property
    def data(self) -> Any:
        if self.encoded is not None:
            self.data = self._decode(self.encoded)
        return self._data

    @data.setter
    def data(self, value: Any) -> None:
        self._data = value
        self.encoded = None

    def __reduce__(self) -> tuple[Any, ...]:
        # A deep copy or a pickle gets the data itself, because the decoder belongs to a manager.
        slots = {"data": self.data, "size": self.size}
        return RowSpec, (super()._copy(), self.position, b"", bytes), (None, slots)

    def _copy(self) -> RowSpec:
        row = RowSpec(self, self.position, self.encoded or b"", self._decode)
        if self.encoded is None:
            row.data = self._data
        row.options = copied_options(self.options)
        return row
