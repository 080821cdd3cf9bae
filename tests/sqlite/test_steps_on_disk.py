"""Steps in a file: restarts, commits, failing disks, clean-up, backups and checks."""

import sqlite3
from contextlib import closing

import pytest

from bunqueue_py import (
    FlowNode,
    ManagerConfig,
    Queue,
    QueueManager,
    SqliteStorage,
    UnrecoverableError,
    Worker,
    steps,
)
from bunqueue_py.testing import Harness
from tests.support import step_handlers as handlers
from tests.support.step_handlers import effects
from tests.support.waiting import TIMEOUT, until


def stored_steps(path):
    with closing(sqlite3.connect(path)) as connection:
        return connection.execute("SELECT COUNT(*) FROM rest WHERE kind = 'step'").fetchone()[0]


def test_steps_signals_children_and_waits_survive_crashes(path):
    calls = []

    def handler(job):
        steps.run("charge", calls.append, "charge")
        child = steps.start("label", FlowNode("labels", "print"))
        steps.sleep("nap", 100)
        return steps.wait("go", 1_000), child.id

    with Harness(path) as h:
        h.worker("q", handler)
        job = h.queue("q").add("n")
        for seconds, signal in ((60, False), (40, True), (0, False)):
            h.advance(seconds=seconds)
            if signal:
                assert job.signal("go", 7)
            h.crash_and_restart()
            h.worker("q", handler)
        [child] = h.queue("labels").get_jobs()
        assert (job.result(), calls) == ((7, child.id), ["charge"])


def test_which_failed_step_a_retry_redoes_survives_a_restart(path):
    def ship():
        if errors:
            raise errors.pop()

    errors = [UnrecoverableError("no stock")]
    with Harness(path) as h:
        h.worker("q", lambda job: steps.run("ship", ship))
        job = h.queue("q").add("n")
        h.run_until_idle(raise_errors=False)
    with QueueManager(path) as manager:
        manager.retry(job.id)
    assert stored_steps(path) == 0


def test_the_job_is_on_disk_before_its_first_step_and_each_step_is_one_commit(path):
    def handler(job):
        view, commits = QueueManager.open_readonly(path), []
        assert steps.run("first", lambda: view.get_job(job.id) is not None)
        for n in range(3):
            commits.append(h.manager.stats().storage.commits)
            steps.run(str(n), int, n)
            assert view.get_job(job.id).steps()[-1].value == n
        return [count - commits[0] for count in commits]

    with Harness(path) as h:
        h.worker("q", handler)
        job = h.queue("q").add("n", attempts=1)
        h.drain()
        assert job.result() == [0, 1, 2]


@pytest.mark.parametrize("when", ["before the job", "in a step", "before a child"])
@pytest.mark.usefixtures("as_if_journaled")
def test_a_failing_disk_uses_no_attempt_and_no_step_runs_ahead_of_it(path, disk, when):
    calls = []

    def handler(job):
        steps.run("charge", lambda: calls.append("charge") or (when == "in a step" and disk.fail()))
        if when == "before a child" and "once" not in calls:
            calls.append("once")
            disk.fail()
        steps.start("label", FlowNode("labels", "print"))
        steps.run("ship", calls.append, "ship")

    with Harness(path) as h:
        h.worker("q", handler)
        job = h.queue("q").add("n", attempts=1)
        if when == "before the job":
            disk.fail()
        h.advance(seconds=5)
        assert "ship" not in calls
        disk.mend()
        h.advance(seconds=5)
        assert (job.refresh().state, calls.count("charge"), calls[-1]) == ("completed", 1, "ship")
        assert len(h.queue("labels").get_jobs()) == 1


@pytest.mark.threads
@pytest.mark.parametrize("executor", ["thread", pytest.param("process", marks=pytest.mark.slow)])
@pytest.mark.parametrize("handler", [handlers.gated, handlers.async_gated])
def test_a_step_waits_for_the_disk_in_the_same_run(path, tmp_path, disk, handler, executor):
    ledger = tmp_path / "ledger"
    with QueueManager(path) as manager, Worker(Queue("q", manager), handler, executor=executor):
        job = manager.push("q", str(ledger), attempts=1)
        until(lambda: "charge" in effects(ledger), "the step runs")
        disk.fail()
        ledger.with_suffix(".open").touch()
        until(lambda: not manager.health().ok, "the step's commit has failed")
        assert "ship" not in effects(ledger)
        disk.mend()
        job.result(TIMEOUT)
    assert effects(ledger) == ["run", "charge", "ship"]


@pytest.mark.threads
def test_a_closing_worker_does_not_wait_for_the_disk_with_a_step(path, disk, caplog):
    with QueueManager(path) as manager:
        with Worker(Queue("q", manager), lambda job: steps.run("charge", disk.fail)):
            job = manager.push("q", attempts=1)
            until(lambda: "waits for the storage" in caplog.text, "the step waits")
        disk.mend()
        assert (job.refresh().state, job.attempts_made) == ("waiting", 0)


@pytest.mark.parametrize("end", ["remove", "retry", "clean"])
def test_a_completed_job_that_is_only_in_the_file_keeps_its_steps_until_it_goes(path, end):
    config = ManagerConfig(keep_completed=None, max_completed_bytes=10_000)
    with Harness(path, config=config) as h:
        queue = h.queue("q")
        h.worker(queue, lambda job: len(steps.run("big", str, "x" * 6_000)))
        first, *others = [queue.add("n") for _ in range(3)]
        for _ in range(2):
            h.advance(minutes=1)
            h.manager.flush()
        assert first not in queue.get_jobs(), "its steps count towards max_completed_bytes"
        assert ([step.name for step in first.steps()], first.signal("late")) == (["big"], False)
        queue.pause()
        queue.clean(0, state="completed", limit=1) if end == "clean" else getattr(first, end)()
    assert stored_steps(path) == len(others)


def test_a_backup_has_the_steps_and_verify_checks_them(path, tmp_path):
    with QueueManager(path) as manager:
        job = manager.push("q")
        job.signal("go", 7)
        job.signal("other")
        manager.backup(copy := tmp_path / "copy.db")
        assert manager.verify().ok
    assert QueueManager.open_readonly(copy).get_job(job.id).steps()[0].value == 7
    with closing(sqlite3.connect(copy)) as connection, connection:
        connection.execute("UPDATE rest SET body = '[1]' WHERE body LIKE '%null]'")
        connection.execute("DELETE FROM jobs")
    orphans, damaged = SqliteStorage(copy).verify().problems
    assert orphans == f"2 steps that belong to no job, for example {job.id}"
    assert "cannot be read" in damaged
    QueueManager(copy).close()
    assert stored_steps(copy) == 1
