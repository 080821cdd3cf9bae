"""`JobRecord` and `Delivery` as the memory engine names them: for the type checker, `record.queue`
is a `QueueState`. At run time, they are the classes of `model/job.py`."""

from __future__ import annotations

from typing import TYPE_CHECKING, TypeAlias

from bunqueue_py.model import job

if TYPE_CHECKING:
    from bunqueue_py.engines.memory.shard.queue_state import QueueState

    JobRecord: TypeAlias = job.JobRecord[QueueState]
    Delivery: TypeAlias = job.Delivery[QueueState]
else:
    JobRecord = job.JobRecord
    Delivery = job.Delivery
