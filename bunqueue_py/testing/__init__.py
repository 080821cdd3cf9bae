"""Test queues and workers on a virtual clock that the test controls."""

from .clock import SeededIds as SeededIds
from .clock import VirtualClock as VirtualClock
from .harness import Harness as Harness
from .harness import handler_context as handler_context
from .harness import hang as hang
from .history import CrashReport as CrashReport
from .history import RunReport as RunReport
