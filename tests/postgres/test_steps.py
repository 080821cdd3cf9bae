"""What the contract does not show of steps: races between managers, and the rows in the table."""

import random
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from bunqueue_py import ManagerConfig, QueueManager, StepFailedError, Worker, steps
from bunqueue_py.postgres import database
from bunqueue_py.testing import Harness
from tests.support.checks import check
from tests.support.waiting import TIMEOUT

pytestmark = pytest.mark.slow

DAY = 86_400


def test_no_signal_is_missed_in_a_race_with_suspensions_and_timeouts(storage, monkeypatch, caplog):
    def handler(job):
        try:
            # a missed signal makes the first wait last for a day
            return [steps.wait("first", DAY), steps.wait("second", 0.01)]
        except StepFailedError:
            return "timed out"

    def signal_and_compare(n):
        dice, sender = random.Random(n), (a, b)[n % 2]
        job = sender.push("q")
        time.sleep(dice.uniform(0, 0.02))
        assert job.signal("first", n)
        time.sleep(dice.uniform(0, 0.15))
        expected = [n, -n] if job.signal("second", -n) else "timed out"
        assert job.result(TIMEOUT) == expected

    # Stop the engine from retrying after a deadlock (40P01), so that one is raised or logged.
    monkeypatch.setattr(database, "_COLLISIONS", database._COLLISIONS - {"40P01"})
    with (
        QueueManager(storage) as a,
        QueueManager(storage) as b,
        Worker("q", handler, manager=a, concurrency=3),
        Worker("q", handler, manager=b, concurrency=3),
        ThreadPoolExecutor(6) as threads,
    ):
        list(threads.map(signal_and_compare, range(100)))
        check(a)
    assert "deadlock" not in caplog.text


def test_steps_count_towards_max_completed_bytes_and_go_with_their_job(storage, sql, schema):
    with Harness(storage, config=ManagerConfig(max_completed_bytes=1_500)) as h:
        h.worker("q", lambda job: len(steps.run("long", "x".__mul__, 1_000)))
        _, newer = h.queue("q").add("n"), h.queue("q").add("n")
        h.run_until_idle()
        h.advance(minutes=1)
        assert sql(f"select job from {schema}.step").fetchall() == [(newer.id,)]
        check(h.manager)


def test_verify_finds_steps_that_do_not_match_their_job(storage, sql, schema):
    with QueueManager(storage, background=False) as manager:
        job = manager.push("q")
        job.signal("go", 1)
        sql(f"update {schema}.step set job = 'lost'")
        assert manager.verify().problems == (
            f"job {job.id} has the wrong totals of its steps",
            "deleted job lost has left rows behind",
        )
