"""Calls that hold different shards can overlap. Each test stops one call at every point where
threads can switch, and makes a second call there. The outcome must be that of a serial order.

One call changes a job, the *input*. The other call works in another shard, mostly on a dependent of
the input. To cover a new operation, add a method to `Scene`, and name it in `CHANGES` or `OTHERS`.
"""

import logging
import os
from functools import partial
from itertools import count, product
from typing import NamedTuple

import pytest

from bunqueue_py import BunqueueError, ManagerConfig, QueueManager
from bunqueue_py.testing import VirtualClock
from tests.support.checks import check
from tests.support.interleaving import interleave
from tests.support.internals import memory_engine

IS_LONG = os.environ.get("BUNQUEUE_SLOW") != "short"
QUEUES = INPUTS, EARLY, LATE, UNRELATED = "abcd"

# The calls that change the input, by the input's state. A transient input is active, and is deleted
# when it ends. A void input has completed without a result. A deleted input had completed.
CHANGES = {
    "waiting": ["remove", "cancel", "drain", "obliterate"],
    "active": ["ack", "fail", "cancel"],
    "transient": ["ack", "fail"],
    "completed": ["remove", "retry", "trim", "clean", "obliterate"],
    "void": ["remove", "trim"],
    "failed": ["remove", "retry"],
    "deleted": ["add_dependent", "add_and_remove_dependent"],
}

# The calls in other shards, by the state of the dependent that the input has at the start.
OTHERS = {
    "none": ["add_dependent", "add_patient_dependent", "read_result"],
    "pending": ["ack_unrelated", "read_inputs", "remove_dependent", "cancel_dependent", "detach"],
    "failed": ["retry_dependent"],
    "active": ["ack_dependent"],
}


class Case(NamedTuple):
    input: str
    dependent: str
    first: str
    second: str


class Scene:
    """The jobs of a case, and the calls on them."""

    def __init__(self, manager, case):
        self.manager = manager
        if "ack_unrelated" in case:
            manager.push(LATE, name="unrelated", depends_on=[manager.push(UNRELATED)])
            self.unrelated = manager.pull(UNRELATED)
        goes = case.input in ("transient", "deleted")
        self.input = manager.push(
            INPUTS, name="input", remove_on_complete=goes, remove_on_fail=goes
        )
        if case.dependent != "none":
            self.dependent = manager.push(
                EARLY, name="early", depends_on=[self.input], on_dependency_failure="wait"
            )
        if case.input != "waiting":
            self.input = manager.pull(INPUTS)
        if case.input in ("completed", "deleted"):
            self.ack()
        elif case.input == "void":
            manager.ack(self.input)
        elif case.input == "failed":
            self.fail()
        if case.dependent == "failed":
            self.cancel_dependent()
        elif case.dependent == "active":
            self.dependent = manager.pull(EARLY)
        if "trim" in case:
            manager.push(INPUTS, name="newer")
            self.newer = manager.pull(INPUTS)

    def ack(self):
        return self.manager.ack(self.input, "result")

    def fail(self):
        return self.manager.fail(self.input, "error", unrecoverable=True)

    def remove(self):
        return self.input.remove()

    def cancel(self):
        return self.input.cancel()

    def retry(self):
        return self.input.retry()

    def drain(self):
        return self.manager.drain(INPUTS)

    def obliterate(self):
        return self.manager.obliterate(INPUTS)

    def clean(self):
        return len(self.manager.clean(INPUTS, 0, state="completed"))

    def trim(self):
        """Completes a newer job, so that `keep_completed` deletes the input."""
        return self.manager.ack(self.newer)

    def add_dependent(self):
        self.manager.push(LATE, name="late", depends_on=[self.input])

    def add_and_remove_dependent(self):
        """Unpins the input's tombstone, if the other call has just removed the last dependent."""
        return self.manager.push(LATE, name="brief", depends_on=[self.input]).remove()

    def add_patient_dependent(self):
        self.manager.push(
            UNRELATED, name="patient", depends_on=[self.input], on_dependency_failure="wait"
        )

    def read_result(self):
        return self.manager.get_result(self.input)

    def ack_unrelated(self):
        """Applies all noted effects, including the other call's, and evicts an unpinned result."""
        return self.manager.ack(self.unrelated, "unrelated result")

    def read_inputs(self):
        return inputs_of(self.dependent)

    def remove_dependent(self):
        return self.dependent.remove()

    def cancel_dependent(self):
        return self.dependent.cancel()

    def detach(self):
        return self.dependent.remove_dependency(self.input)

    def retry_dependent(self):
        return self.dependent.retry()

    def ack_dependent(self):
        return self.manager.ack(self.dependent)


def inputs_of(job):
    return list(job.children_values().values())


def answer_of(call):
    try:
        return call()
    except BunqueueError as error:
        return type(error).__name__


def jobs_of(manager):
    """The state of each job, with its inputs if the job is ready to run. Leaves out completed
    jobs other than the input, because two overlapping acks may trim more of them."""
    check(manager)
    return {
        job.name: (str(job.state), job.state == "waiting" and answer_of(partial(inputs_of, job)))
        for queue in QUEUES
        for job in manager.get_jobs(queue)
        if job.state != "completed" or job.name == "input"
    }


def run(case, path, schedule):
    """Passes the case's calls to `schedule`. Returns what `schedule` returns, and the outcome."""
    config = ManagerConfig(shards=4, keep_results=1, keep_completed=1 if "trim" in case else 100)
    open_manager = partial(
        QueueManager, path, config=config, clock=VirtualClock(), background=False
    )
    outcome = {}
    with open_manager() as manager:
        state = memory_engine(manager).state
        assert len({state.shards.of(queue) for queue in QUEUES}) == len(QUEUES)
        scene = Scene(manager, case)

        def call(name):
            outcome[name] = answer_of(getattr(scene, name))

        place = schedule(partial(call, case.first), partial(call, case.second))
        outcome["jobs"] = jobs_of(manager)
        # A missing pin would show only after many more jobs, and a needless pin only as a leak.
        stores = state.results, state.tombstones
        outcome["pinned"] = [scene.input.id in store.pinned for store in stores]
        assert "trim" not in case or manager.get_job(scene.input.id) is None
    if path is not None:
        with open_manager() as manager:
            outcome["jobs after a restart"] = jobs_of(manager)
        for file in path.parent.iterdir():
            file.unlink()
    return place, outcome


def is_documented_exception(case, outcome):
    """Whether the outcome is one of the errors that locking.md allows for overlapping calls."""
    if case.input == "completed" and "obliterate" in case and case.first.startswith("add_"):
        jobs = outcome.get("jobs after a restart", outcome["jobs"])
        return list(jobs.values()) in ([("failed", False)], [("waiting", "ResultExpiredError")])
    return "retry" in case and outcome.get("read_inputs") == "ResultExpiredError"


def check_interleavings(case, path=None, *, lines):
    serial = [
        run(case, path, lambda first, second: (first(), second()))[1],
        run(case, path, lambda first, second: (second(), first()))[1],
    ]
    for stop_at in count():
        place, outcome = run(case, path, partial(interleave, stop_at=stop_at, lines=lines))
        is_right = outcome in serial or is_documented_exception(case, outcome)
        assert is_right, f"a switch at {place} gave {outcome}, not one of {serial}"
        if place is None:
            assert stop_at, "the first call was never stopped"
            return


def all_cases():
    for state, changes in CHANGES.items():
        for dependent, others in OTHERS.items():
            if dependent != "active" or state in ("completed", "void", "deleted"):
                for change, other in product(changes, others):
                    if change != other:
                        yield Case(state, dependent, change, other)
                        yield Case(state, dependent, other, change)


@pytest.fixture(autouse=True)
def _no_logs():
    logging.disable()
    yield
    logging.disable(logging.NOTSET)


# Each of these cases fails without one of the precautions in the engine. Some cases need a switch
# between two lines for that, which the slow test makes.
DELICATE = [
    Case("waiting", "pending", "remove", "ack_unrelated"),
    Case("waiting", "none", "drain", "add_dependent"),
    Case("active", "pending", "ack", "ack_unrelated"),
    Case("active", "pending", "ack", "remove_dependent"),
    Case("transient", "none", "ack", "add_dependent"),
    Case("completed", "pending", "read_inputs", "remove"),
    Case("completed", "none", "obliterate", "add_dependent"),
    Case("completed", "none", "read_result", "trim"),
    Case("completed", "pending", "remove", "detach"),
    Case("completed", "pending", "retry", "read_inputs"),
    Case("void", "pending", "read_inputs", "remove"),
    Case("deleted", "pending", "detach", "add_dependent"),
    Case("deleted", "pending", "detach", "add_and_remove_dependent"),
]
STORING_TOMBSTONES = [case for case in DELICATE if case.input in ("transient", "deleted")]


@pytest.mark.parametrize("case", DELICATE, ids="-".join)
def test_delicate_pairs_of_calls_end_as_in_a_serial_order(case):
    check_interleavings(case, lines=False)


@pytest.mark.slow
@pytest.mark.parametrize("case", list(all_cases()), ids="-".join)
def test_all_pairs_of_calls_end_as_in_a_serial_order(case):
    check_interleavings(case, lines=IS_LONG or case in DELICATE)


@pytest.mark.slow
@pytest.mark.parametrize("case", DELICATE if IS_LONG else STORING_TOMBSTONES, ids="-".join)
def test_a_restart_finds_the_jobs_as_after_a_serial_order(case, tmp_path):
    check_interleavings(case, tmp_path / "jobs.db", lines=False)


def test_a_dependent_learns_of_the_removal_of_a_job_that_was_retried_from_the_file(tmp_path):
    config = ManagerConfig(keep_completed=None, max_completed_bytes=1 << 20)
    with QueueManager(tmp_path / "jobs.db", config=config, background=False) as manager:
        jobs = [manager.push(INPUTS, "x" * 600_000) for _ in range(3)]
        for _ in jobs:
            manager.ack(manager.pull(INPUTS))
            manager.flush()
        assert jobs[0].id not in memory_engine(manager).state.index
        jobs[0].retry()
        dependent = manager.push(LATE, depends_on=[jobs[0]])
        jobs[0].remove()
        assert manager.get_state(dependent) == "failed"
