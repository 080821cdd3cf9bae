"""`queue.stalls`: the settings for stalled jobs."""

from __future__ import annotations

from bunqueue_py.core.api.queue_part import QueuePart
from bunqueue_py.core.model.queue_settings import stall_config, stall_settings
from bunqueue_py.types import Duration, StallConfig


class StallCheck(QueuePart):
    """`queue.stalls`: detects jobs whose run was lost, for example because the process died.

    If its process has died, a job keeps its place in the queue, and runs again without a back-off.
    The third stall fails a job even if it has attempts left, unless you raise `max_stalls`.

    A segfault or the out-of-memory killer ends all jobs of a process, and each of them uses an
    attempt. To find the responsible job, workers run a job alone once it has stalled twice, while
    other jobs wait for up to two minutes. Every other job thus loses at most two attempts, provided
    that no handler runs for longer than 60 s. Give longer jobs more `attempts` and a higher
    `max_stalls`, or use worker processes.

    A process can also be frozen, by a long C call that holds the GIL, a debugger or a sleeping
    laptop. In memory and on a file, a frozen worker keeps its jobs for 30 minutes
    (`worker_removed_after`), unless they have a `timeout`. On PostgreSQL, its jobs stall when their
    locks expire.
    """

    def configure(
        self,
        enabled: bool = True,
        interval: Duration = 30,
        max_stalls: int = 3,
        grace: Duration = 5,
    ) -> None:
        """Changes all settings; those not given return to their defaults. Active jobs are affected
        too.

        A job pulled without a lock is suspected when it has sent no heartbeat for `interval` (or
        its own `stall_timeout`), but not in the first `grace` seconds of a run. If there is still
        no heartbeat 5 s later, the job has stalled and runs again. `enabled=False` disables this
        check. A job pulled with a lock has stalled when its lock expires. The `max_stalls`-th stall
        of a job fails it permanently, with the reason `stalled`; 0 means no limit.
        """
        settings = stall_settings(enabled, interval, max_stalls, grace)
        self._engine.configure_stalls(self._queue, settings)

    @property
    def config(self) -> StallConfig:
        """The current settings."""
        return stall_config(self._engine.get_stall_settings(self._queue))
