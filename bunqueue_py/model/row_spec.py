"""`RowSpec`, which is never sent to the owner of a shared file."""

from __future__ import annotations

from bunqueue_py.model.options import JobSpec


class RowSpec(JobSpec):
    """A row of a map. Engines encode its data as leniently as a result."""

    __slots__ = ("position",)

    def __init__(self, spec: JobSpec, position: int) -> None:
        self.name = spec.name
        self.data = spec.data
        self.options = spec.options
        self.origin = None
        self.position = position
