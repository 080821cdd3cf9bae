"""The complete state machines: all rules together, in memory and on a file."""

from __future__ import annotations

import os

from tests.stateful.control_rules import (
    DeadLetterRules,
    JobControlRules,
    LimitRules,
    LookRules,
    QueueControlRules,
)
from tests.stateful.count_rules import CountRules
from tests.stateful.run_rules import CancelRules, LogRules, PushRules
from tests.stateful.schedule_machine import ScheduleMachine, SqliteScheduleMachine
from tests.stateful.storage_rules import StorageRules
from tests.stateful.time_rules import TimeRules, WatchRules


class MemoryMachine(
    PushRules,
    JobControlRules,
    QueueControlRules,
    LimitRules,
    LookRules,
    DeadLetterRules,
    LogRules,
    CountRules,
    TimeRules,
    WatchRules,
    CancelRules,
):
    """Runs the rules on a manager in memory."""


class SqliteMachine(StorageRules, MemoryMachine):
    """Runs the rules on a manager with a file."""


MACHINES = (MemoryMachine, SqliteMachine, ScheduleMachine, SqliteScheduleMachine)

SHORT = os.environ.get("BUNQUEUE_SLOW") == "short"

PARTS = 1 if SHORT else 10
