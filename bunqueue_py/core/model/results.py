"""Reads a job's stored result, which may be a stand-in for a value that could not be stored."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from bunqueue_py.errors import ResultNotStoredError, SerializationError

_STAND_IN = b"\x00\xffbunqueue_py: result not stored\x00"
"""Begins a stand-in, and is followed by the reason. This is a stored format. No serializer sees a
stand-in, so storages, events and messages carry it like any other result."""

_MAX_REASON = 300


def stand_in(reason: str) -> bytes:
    """Returns what a completed job stores in place of a result that cannot be stored."""
    return _STAND_IN + reason[:_MAX_REASON].encode(errors="replace")


def is_stand_in(data: bytes) -> bool:
    return data.startswith(_STAND_IN)


def decode(loads: Callable[[bytes], Any], data: bytes, what: str) -> Any:
    """Decodes a result. Raises `ResultNotStoredError` for a stand-in. Any error of the serializer
    becomes a `SerializationError`."""
    if is_stand_in(data):
        reason = data.removeprefix(_STAND_IN).decode(errors="replace")
        raise ResultNotStoredError(f"{what} could not be stored, but the job completed: {reason}")
    try:
        return loads(data)
    except (SerializationError, MemoryError):
        raise
    except Exception as error:  # the application's serializer may raise anything
        raise SerializationError(f"{what} cannot be decoded: {error!r}") from error
