"""Test queues and workers on a virtual clock that the test controls."""

from bunqueue_py.testing.aio import AsyncHarness as AsyncHarness
from bunqueue_py.testing.clock import SeededIds as SeededIds
from bunqueue_py.testing.clock import VirtualClock as VirtualClock
from bunqueue_py.testing.harness import Harness as Harness
from bunqueue_py.testing.harness import handler_context as handler_context
from bunqueue_py.testing.harness import hang as hang
from bunqueue_py.testing.history import CrashReport as CrashReport
from bunqueue_py.testing.history import RunReport as RunReport
from bunqueue_py.testing.history import Timeline as Timeline
from bunqueue_py.testing.storage_contract import StorageContract as StorageContract
from bunqueue_py.testing.suite import current_harness as current_harness
from bunqueue_py.testing.suite import real_storage as real_storage
