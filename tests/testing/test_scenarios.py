"""The same scenarios run on the harness and on real threads, coroutines and processes."""

import pytest

from bunqueue_py import QueueManager
from bunqueue_py.testing import Harness
from tests.support.clocks import StandingClock
from tests.support.waiting import until
from tests.testing import scenarios_program as program

TIMEOUT_S = 0.05


class WatchedClock(StandingClock):
    """Timed waits end early, so that the threads soon notice when the test has moved the time."""

    def wait(self, lock, timeout_ms):
        return super().wait(lock, timeout_ms and min(timeout_ms, 10))


class Side:
    """Runs a scenario on a worker with one slot. The subclasses supply the waiting."""

    def __init__(self, kind, folder):
        self.kind = kind
        self.folder = folder
        self.logs = []
        folder.mkdir()

    def call(self, *actions, timeout=None, **inputs):
        """Returns the task and the arguments for a job that has one attempt for each action."""
        log = self.folder / str(len(self.logs))
        log.touch()
        self.logs.append(log)
        task = getattr(program, self.kind).using(attempts=len(actions), timeout=timeout)
        return task, {"log": str(log), "actions": actions, **inputs}

    def add(self, *actions, **inputs):
        task, arguments = self.call(*actions, **inputs)
        return task.delay(**arguments)

    def expect(self, number, line):
        self.wait(lambda: line in self.logs[number].read_text("utf-8"), line)

    def expect_completed(self, job):
        self.wait(lambda: job.refresh().state == "completed", "the job has completed")

    def run(self, scenario, manager):
        program.release.clear()
        options = {"concurrency": 1, "around": [program.hook]}
        with program.tasks.on(manager), program.tasks.workers(self.kind, **options):
            try:
                jobs = [job.refresh() for job in scenario(self)]
                # Hooks also wrap `on_failure`, so its job may still be writing to a log.
                self.wait(lambda: not manager.get_jobs(self.kind, "active"), "no job is active")
                logs = [log.read_text("utf-8").splitlines() for log in self.logs]
                return [outcome_of(job) for job in jobs], logs
            finally:
                program.release.set()


def outcome_of(job):
    result = job.result() if job.state == "completed" else None
    reasons = [attempt.reason for attempt in job.failed_attempts]
    return job.state, job.attempts_made, job.failed_reason, reasons, result


class Simulated(Side):
    hang = "hang"

    def outcome(self, scenario):
        with Harness() as self.harness:
            return self.run(scenario, self.harness.manager)

    def wait(self, condition, what):
        self.harness.run_until_idle(raise_errors=False)
        assert condition(), what

    def skip(self, seconds):
        self.harness.advance(seconds=seconds)


class Real(Side):
    """Only the test moves the time, so that a slow machine cannot cause a timeout."""

    hang = "block"
    wait = staticmethod(until)

    def outcome(self, scenario):
        self.clock = WatchedClock()
        with QueueManager(clock=self.clock) as manager:
            return self.run(scenario, manager)

    def skip(self, seconds):
        self.clock.advance(seconds)


def success(side):
    job = side.add("return")
    side.expect_completed(job)
    return [job]


def retry(side):
    job = side.add("raise", "return")
    side.expect_completed(job)
    return [job]


def failed_child(side):
    task, arguments = side.call("raise", "raise")
    parent = side.add("return", child=task.result_of(**arguments))
    side.expect(0, "on_failure")
    side.expect(1, "on_failure")
    return [parent]


def timeout(side):
    job = side.add(side.hang, side.hang, timeout=TIMEOUT_S)
    side.expect(0, "before 1")
    side.skip(TIMEOUT_S)
    side.wait(lambda: job.refresh().attempts_made == 1, "the first timeout")
    if side.kind != "threads":  # A thread keeps the only slot.
        side.expect(0, "before 2")
        side.skip(TIMEOUT_S)
        side.expect(0, "on_failure timeout")
    return [job]


def cancellation(side):
    job = side.add(side.hang, "return")
    side.expect(0, "before 1")
    following = side.add("return")
    job.cancel()
    side.skip(5)  # A process has this long to end by itself.
    if side.kind != "threads":
        side.expect_completed(following)
        side.expect(0, "on_failure cancelled")
    return [job, following]


@pytest.mark.parametrize("scenario", [success, retry, failed_child, timeout, cancellation])
@pytest.mark.parametrize(
    "kind", ["threads", "coroutines", pytest.param("processes", marks=pytest.mark.slow)]
)
def test_a_scenario_ends_on_the_harness_as_on_a_real_worker(kind, scenario, tmp_path):
    simulated = Simulated(kind, tmp_path / "simulated").outcome(scenario)
    assert simulated == Real(kind, tmp_path / "real").outcome(scenario)
