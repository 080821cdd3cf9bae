"""A worker process asks its parent whether the commit of a transaction step has succeeded."""

from contextlib import closing, contextmanager

import psycopg
import pytest

from bunqueue_py import QueueManager, Worker, steps
from tests.support.waiting import TIMEOUT

pytestmark = pytest.mark.slow


class LosesReplies(psycopg.Connection):
    @contextmanager
    def transaction(self):
        with super().transaction():
            yield
        raise psycopg.OperationalError("the reply was lost")


def sell(job):
    with closing(LosesReplies.connect(job.data)) as db:
        return steps.transaction("sell", db, lambda db: "sold")


def test_a_committed_step_does_not_fail_its_job_in_a_process(storage, address):
    with QueueManager(storage) as manager, Worker("q", sell, manager=manager, executor="process"):
        assert manager.push("q", address, attempts=1).result(TIMEOUT) == "sold"
