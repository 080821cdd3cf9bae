"""`queue.stalls`: the settings for stalled jobs."""

from __future__ import annotations

from bunqueue_py.core.api.queue_part import QueuePart
from bunqueue_py.core.model.queue_settings import stall_config, stall_settings
from bunqueue_py.types import Duration, StallConfig


class StallCheck(QueuePart):
    """`queue.stalls`: detects jobs whose run was lost, for example because the process died."""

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
