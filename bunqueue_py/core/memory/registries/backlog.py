"""`Backlog`: notices when the unfinished jobs and the dead letters grow too large."""

from __future__ import annotations

from functools import partial
from math import inf

from bunqueue_py.core.engine.alarms import DueTime
from bunqueue_py.core.engine.context import Context
from bunqueue_py.core.engine.health import NORMAL_SHARE
from bunqueue_py.core.memory.registries.job_logs import LogStore
from bunqueue_py.core.memory.shard.shard import Shard, ShardMap
from bunqueue_py.core.util.locks import LEAF, make_lock
from bunqueue_py.core.util.logs import get_logger

_log = get_logger("bunqueue_py.manager")


class Backlog:
    """Compares the size of all unfinished jobs, dead letters and undelivered events with
    `backlog_alarm_bytes`. It has its own lock, under which no other lock is taken.

    Adding a job should not have to sum up all shards. So the bytes that remain below the threshold
    are divided equally among the shards, and a shard calls `review` only when it has used up its
    share.
    """

    def __init__(self, context: Context, shards: ShardMap, logs: LogStore) -> None:
        self._context = context
        self._logs = logs
        self._shards = shards
        self._lock = make_lock("backlog", LEAF)
        self._is_large = False
        #: When the health checks run next. They call `review`, which notices when a large backlog
        #: has shrunk again.
        self.due = DueTime(context.alarm)

    def size(self) -> int:
        """The bytes of the data and steps of all unfinished jobs."""
        return sum(shard.backlog_bytes for shard in self._shards.shards)

    def dead_size(self) -> int:
        """The bytes that all dead letters hold, with their errors and logs."""
        return sum(shard.dead_bytes for shard in self._shards.shards) + self._logs.held_size

    def total_size(self) -> int:
        """The bytes that count towards the alarm, including those of the reserved queues."""
        return self.size() + self.dead_size() + self._shards.deliveries.backlog_bytes

    def review(self, held: Shard | None = None) -> str | None:
        """Returns a text for `health()` if the backlog is too large, and logs a warning when it
        becomes so. Also sets the size at which each shard asks for the next review.

        `held` is the shard whose lock the caller holds, if any. The warning is then logged after
        the release of that lock.
        """
        context = self._context
        bound = context.config.backlog_alarm_bytes
        with self._lock:
            sizes = [shard.backlog_bytes for shard in self._shards.stored]
            dead_size = self.dead_size()
            size = sum(sizes) + dead_size
            was_large = self._is_large
            is_large = self._is_large = size > (bound * NORMAL_SHARE if was_large else bound)
            part = inf if is_large else (bound - size) // len(sizes)
            for shard, own in zip(self._shards.stored, sizes, strict=True):
                shard.review_above = own + part
        if not is_large:
            return None
        self.due.arm(context.now() + context.periods.check_interval)
        *of_jobs, of_events = sizes
        others = f", and dead letters {dead_size:,} bytes" if dead_size else ""
        if of_events:
            others += f", and undelivered events of webhooks {of_events:,} bytes"
        problem = (
            f"the backlog is large: unfinished jobs hold {sum(of_jobs):,} bytes of data{others} "
            f"(backlog_alarm_bytes is {bound:,})"
        )
        if not was_large:
            advice = "Add workers, keep large data outside the jobs, or set max_backlog_bytes"
            if dead_size > size // 2:
                advice = "Retry or remove the dead letters"
            elif of_events > size // 2:
                advice = "Repair or remove the webhooks whose events wait"
            warn = partial(_log.warning, "%s. %s", problem, advice)
            if held is None:
                warn()
            else:
                held.after.append(warn)
        return problem
