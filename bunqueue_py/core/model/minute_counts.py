"""How many jobs ended in each minute: the counts of an hour, and how a file stores them."""

from __future__ import annotations

import binascii
import struct
import zlib
from collections.abc import Iterable

from bunqueue_py.core.model.codec import LIMIT

MINUTES_KIND = "minutes"

MINUTE_MS = 60_000

HOUR_MINUTES = 60

HOUR_MS = MINUTE_MS * HOUR_MINUTES

_PACKED = struct.Struct("<120I")

_MAX_COUNT = 0xFFFFFFFF


def last_two_hours(now: int) -> tuple[int, int]:
    """The numbers of the previous and the current hour."""
    return now // HOUR_MS - 1, now // HOUR_MS


def last_hour(hours: dict[int, list[int]], now: int) -> list[int]:
    """Returns the numbers of completed and failed jobs in each of the last 60 minutes, oldest
    first, as a flat list: `[completed, failed, completed, failed, ...]`."""
    before, current = [hours.get(hour) or [0] * (2 * HOUR_MINUTES) for hour in last_two_hours(now)]
    end = 2 * (now // MINUTE_MS % HOUR_MINUTES + 1)
    return before[end:] + current[:end]


def sum_by_hour(counts: Iterable[tuple[int, list[int]]], first: int, hours: int) -> list[list[int]]:
    """Returns two lists: the numbers of completed and of failed jobs in each of `hours` hours, from
    the hour `first` on. `counts` has pairs of an hour and its counts by minute."""
    completed = [0] * hours
    failed = [0] * hours
    for hour, minutes in counts:
        if first <= hour < first + hours:
            completed[hour - first] += sum(minutes[::2])
            failed[hour - first] += sum(minutes[1::2])
    return [completed, failed]


def minute_points(kind: int, hour: int, minutes: list[int]) -> list[tuple[int, int]]:
    return [
        ((hour * HOUR_MINUTES + i) * MINUTE_MS, minutes[2 * i + kind])
        for i in range(len(minutes) // 2)
        if minutes[2 * i + kind]
    ]


def packed(minutes: list[int]) -> str:
    """Packs the counts of an hour into a short text, because hundreds of hours of many queues are
    kept."""
    bounded = minutes if max(minutes) <= _MAX_COUNT else [min(n, _MAX_COUNT) for n in minutes]
    return binascii.b2a_base64(zlib.compress(_PACKED.pack(*bounded), 1), newline=False).decode()


def unpacked(text: str) -> list[int]:
    """Reverses `packed`. Raises `ValueError` if the text is damaged."""
    try:
        return list(_PACKED.unpack(zlib.decompress(binascii.a2b_base64(text))))
    except (zlib.error, struct.error) as error:
        raise ValueError(f"the counts of an hour are damaged: {error}") from error


def minutes_name(queue: str, hour: int) -> str:
    """Returns the key in the storage of the counts of one hour."""
    return f"{queue}\0{hour}"


def read_hour(which: int, key: str, body: object) -> list[tuple[int, int]]:
    """The (time, count) pairs of a stored row. Raises `ValueError`."""
    if not isinstance(body, str):
        raise ValueError("the counts of an hour are a text")
    return minute_points(which, parse_hour(key.partition("\0")[2]), unpacked(body))


def parse_hour(text: str) -> int:
    hour = int(text)
    if not 0 <= hour * HOUR_MS < LIMIT:
        raise ValueError("an hour that no clock has shown")
    return hour
