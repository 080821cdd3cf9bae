"""`executor` may be a member of an application's enum."""

import os
from enum import Enum

import pytest

from bunqueue_py import QueueManager, Worker
from tests.support.process_handlers import process_id
from tests.support.waiting import TIMEOUT

pytestmark = [pytest.mark.threads, pytest.mark.slow]


class Executor(str, Enum):
    PROCESS = "process"


def test_a_member_of_an_enum_gets_processes():
    with (
        QueueManager() as manager,
        Worker("q", process_id, manager=manager, executor=Executor.PROCESS),
    ):
        assert manager.push("q").result(TIMEOUT) != os.getpid()
