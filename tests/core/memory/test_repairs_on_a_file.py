"""A file after an interrupted call, a failing disk, or a clock that was set back."""

import sqlite3
from contextlib import closing
from datetime import datetime, timedelta, timezone
from unittest.mock import patch

import pytest

from bunqueue_py import (
    Deduplication,
    FlowNode,
    FlowProducer,
    JobSpec,
    Queue,
    QueueManager,
    StorageError,
)
from bunqueue_py.core.memory.ops import admit, job_logs, schedule, step_rows
from bunqueue_py.core.memory.persistence import opening_and_closing
from bunqueue_py.core.memory.registries.outboxes import Outboxes
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.model.links import INLINE_EDGES
from bunqueue_py.testing import VirtualClock
from tests.support.checks import pass_time

START = datetime(2030, 1, 1, tzinfo=timezone.utc)


def opened(storage, clock):
    return QueueManager(storage, clock=clock, background=False)


def interrupt(owner, name, call):
    with patch.object(owner, name, side_effect=KeyboardInterrupt), pytest.raises(KeyboardInterrupt):
        call()


@pytest.fixture
def shop(tmp_path):
    with closing(sqlite3.connect(tmp_path / "shop.db")) as connection:
        connection.execute("PRAGMA synchronous = OFF")
        yield connection


def test_close_saves_the_log_line_and_the_signal_of_interrupted_calls(path, clock):
    with opened(path, clock) as manager:
        manager.push("q")
        job = manager.pull("q")
        interrupt(job_logs, "mark_log_line", lambda: job.log("line"))
        interrupt(step_rows, "mark_step", lambda: job.signal("go", 7))
    with opened(path, clock) as manager:
        job = manager.pull("q")
        assert [step.value for step in job.steps()] == [7]
        assert job.logs().total == 1


def test_a_job_that_a_regular_close_left_active_uses_no_attempt(path, clock):
    with patch.object(opening_and_closing, "_requeue_active_jobs"), opened(path, clock) as manager:
        manager.push("q", attempts=1)
        manager.pull("q")
    with opened(path, clock) as manager:
        assert manager.pull("q").attempts_made == 0


def test_an_outbox_row_whose_receipt_was_interrupted_adds_one_job(path, clock, shop):
    with opened(path, clock) as manager:
        with shop, manager.joining(shop):
            manager.push("q", 1)
        interrupt(Outboxes, "add_receipt", manager.run_pending)
        manager.run_pending()
        assert [job.data for job in manager.pull_batch("q", 2)] == [1]


def test_outbox_rows_wait_and_scheduled_runs_are_skipped_while_pushes_are_refused(
    path, clock, shop, disk
):
    with opened(path, clock) as manager:
        manager.schedulers.upsert("q", "s", every=60, job=JobSpec("scheduled"))
        with shop, manager.joining(shop):
            manager.push("q", name="joined")
        disk.fail()
        with pytest.raises(StorageError) as raised:
            manager.push_batch("other", [JobSpec("n", durable=True)] * 2)
        assert raised.value.accepted
        clock.advance(seconds=60)
        manager.run_pending()
        assert manager.counts("q").total == 0
        assert manager.schedulers.get("q", "s").skipped == 1
        disk.mend()
        manager.flush()
        clock.advance(seconds=60)
        manager.run_pending()
        assert sorted(job.name for job in manager.get_jobs("q")) == ["joined", "scheduled"]


def test_a_clock_set_back_during_a_restart_lengthens_no_ttl_and_moves_no_run_at(path):
    key = Deduplication("key", ttl=10)
    with opened(path, VirtualClock(START)) as manager:
        retried = manager.push("retried", ttl=10)
        retried.discard()
        retried.retry()
        manager.push("q", deduplication=key)
        dated = manager.push("q", run_at=START + timedelta(seconds=5))
        Queue("q", manager).limits.set_rate_limit(1, per=3600, ttl=10)
    clock = VirtualClock(START - timedelta(days=1))
    with opened(path, clock) as manager:
        assert manager.push("q", deduplication=key).duplicate
        clock.advance(seconds=11)
        manager.run_pending()
        assert manager.get_job(retried.id).failed_reason == "ttl_expired"
        assert not manager.push("q", deduplication=key).duplicate
        assert len(manager.pull_batch("q", 3)) == 2
        assert manager.get_job(dated.id).run_at == dated.run_at


@pytest.mark.parametrize(
    "place",
    [(admit, "begin_waiting"), (admit, "mark_edges"), (QueueState, "block")],
    ids=lambda place: place[1],
)
def test_a_job_whose_push_was_interrupted_waits_for_its_many_dependencies(path, clock, place):
    with opened(path, clock) as manager:
        inputs = manager.push_batch("inputs", [JobSpec("n")] * (INLINE_EDGES + 1))
        interrupt(*place, lambda: manager.push("q", depends_on=inputs))
    with opened(path, clock) as manager:
        for job in manager.pull_batch("inputs", len(inputs)):
            assert manager.pull("q") is None
            manager.ack(job)
        assert len(manager.pull("q").depends_on) == len(inputs)


def test_a_parent_of_many_children_remembers_the_failure_that_let_it_continue(path, clock):
    children = [
        FlowNode("children", "n", attempts=1, on_failure="continue_parent")
        for _ in range(INLINE_EDGES + 1)
    ]
    with opened(path, clock) as manager:
        FlowProducer(manager).add(FlowNode("q", "parent", children=children))
        child = manager.pull("children")
        manager.fail(child, "no")
        child.remove()
    with opened(path, clock) as manager:
        assert list(manager.pull("q").failed_children()) == [child.id]


def interrupt_a_scheduled_run(manager, clock):
    """Interrupts a scheduler just after it has added its job, and returns the job."""

    def admit_and_interrupt(*arguments):
        admit.admit(*arguments)
        raise KeyboardInterrupt

    manager.schedulers.upsert("q", "s", every=60, prevent_overlap=True)
    with patch.object(schedule, "admit", admit_and_interrupt), pytest.raises(KeyboardInterrupt):
        pass_time(manager, clock, 60)
    (job,) = manager.get_jobs("q")
    return job


@pytest.mark.parametrize("is_removed", [False, True])
def test_an_interrupted_scheduler_adds_its_job_once_and_continues(path, clock, is_removed):
    with opened(path, clock) as manager:
        job = interrupt_a_scheduled_run(manager, clock)
        if is_removed:
            job.remove()
        manager.run_pending()
        if not is_removed:
            manager.ack(manager.pull("q"))
        assert manager.pull("q") is None
        pass_time(manager, clock, 60)
        assert manager.counts("q").waiting == 1


def test_the_removed_job_of_an_interrupted_scheduler_does_not_return_at_a_restart(path, clock):
    with opened(path, clock) as manager:
        interrupt_a_scheduled_run(manager, clock).remove()
    with opened(path, clock) as manager:
        assert manager.pull("q") is None
