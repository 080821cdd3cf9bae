"""The measured durations of calls and runs."""

from __future__ import annotations

from collections.abc import Callable

from bunqueue_py.core.model.figures import Distribution, Histogram, distribution
from bunqueue_py.core.model.job_record import JobRecord
from bunqueue_py.core.util.locks import LEAF, holds_engine_locks, make_lock

UNIT_NS = 6_250
BUCKETS = 22
"""The number of histogram buckets. Their bounds double from 6.25 microseconds to 13.1 s, so that
one bound is exactly 0.1 ms."""


def is_sampled(count: int) -> bool:
    """Whether the call with this number is timed. Only one call in 32 is, beginning with the first,
    because timing makes a call about 10 % slower."""
    return count % 32 == 0


@holds_engine_locks
class OperationTimes:
    """A histogram of the durations of one operation's sampled calls."""

    __slots__ = ("_elapsed_ns", "_lock", "_spread")

    def __init__(self, name: str, elapsed_ns: Callable[[], int]) -> None:
        self._elapsed_ns = elapsed_ns
        self._lock = make_lock(f"latencies of {name}", LEAF)
        self._spread = Histogram()

    def end(self, began_ns: int) -> None:
        """Notes the duration of a call that began at `began_ns` and ends now."""
        units = (self._elapsed_ns() - began_ns) // UNIT_NS
        with self._lock:
            self._spread.note(units)

    def read(self) -> Distribution:
        """The distribution of the durations so far."""
        with self._lock:
            pair = list(self._spread.counts), self._spread.total
        return distribution([pair], UNIT_NS / 1e9, BUCKETS)


class Timings:
    """How long push, pull and ack take. Exists only if `ManagerConfig.measure_times` is set."""

    __slots__ = ("ack", "now_ns", "pull", "push")

    def __init__(self, elapsed_ns: Callable[[], int]) -> None:
        self.now_ns = elapsed_ns
        self.push, self.pull, self.ack = (
            OperationTimes(name, elapsed_ns) for name in ("push", "pull", "ack")
        )

    def read(self) -> dict[str, Distribution]:
        """The distributions so far, by operation."""
        return {"push": self.push.read(), "pull": self.pull.read(), "ack": self.ack.read()}


class RunTimes:
    """Histograms of how long finished jobs waited in the queue and how long they ran, in ms."""

    __slots__ = ("runs", "waits")

    def __init__(self) -> None:
        self.waits = Histogram()
        self.runs = Histogram()


def note_run(times: RunTimes, record: JobRecord, now: int) -> None:
    """Adds a run that ends now to `times`: how long the job waited to start, and how long it
    ran."""
    started = record.started_ms
    if started is None:
        return
    waits = times.waits
    runs = times.runs
    waited = started - record.run_at_ms
    took = now - started
    # `Histogram.note` is inlined here for speed, because this code runs for every measured job.
    if waited > 0:
        waits.total += waited
        waits.counts[waited.bit_length()] += 1
    else:
        waits.counts[0] += 1
    if took > 0:
        runs.total += took
        runs.counts[took.bit_length()] += 1
    else:
        runs.counts[0] += 1
