"""`Encoded`: a value that has been through the serializer already."""

from __future__ import annotations


class Encoded:
    """Job data or a result as its bytes, or the error that encoding it raised. An asynchronous add
    passes its data on in this form, and the owner of a shared file sees all data so."""

    __slots__ = ("data", "error")

    def __init__(self, data: bytes, error: BaseException | None = None) -> None:
        self.data = data
        self.error = error

    def dumps(self) -> bytes:
        """Returns the bytes, or raises the error of the sender's serializer."""
        if self.error is not None:
            raise self.error
        return self.data
