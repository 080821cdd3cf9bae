"""`JobRecord` and `Delivery` as the memory engine names them: for the type checker, `record.queue`
is a `QueueState`. At run time, they are the classes of `core/model/job_record.py`."""

from __future__ import annotations

from typing import TYPE_CHECKING, TypeAlias

from bunqueue_py.core.model import job_record

if TYPE_CHECKING:
    from bunqueue_py.core.memory.shard.queue_state import QueueState

    JobRecord: TypeAlias = job_record.JobRecord[QueueState]
    Delivery: TypeAlias = job_record.Delivery[QueueState]
else:
    JobRecord = job_record.JobRecord
    Delivery = job_record.Delivery
