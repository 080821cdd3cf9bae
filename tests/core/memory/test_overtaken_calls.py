"""Many calls choose their jobs first, and take the lock afterwards. These tests make another call
in between, as a second thread could."""

import sys
from contextlib import contextmanager
from traceback import extract_stack

import pytest

from bunqueue_py import (
    FlowNode,
    FlowProducer,
    JobNotFoundError,
    JobSpec,
    KeepJobs,
    ManagerConfig,
    ValidationError,
)
from bunqueue_py.core.memory.ops.dead_processes import end_runs_of_dead
from tests.support.checks import pass_time
from tests.support.internals import memory_engine


@pytest.fixture
def config():
    return ManagerConfig(shards=1)


@pytest.fixture
def before_lock(manager):
    """`with before_lock(function, *calls):` makes the calls once, just before the shard's lock is
    first taken within, or for, the function of that name."""
    (shard,) = memory_engine(manager).state.shards.shards
    lock = shard.lock
    planned = {}

    class Lock:
        def __enter__(self):
            change = getattr(sys._getframe(1).f_locals.get("change"), "func", None)
            names = {getattr(change, "__name__", None), *(frame.name for frame in extract_stack())}
            for function in planned.keys() & names:
                for call in planned.pop(function):
                    call()
            lock.__enter__()

        def __exit__(self, *error):
            lock.__exit__(*error)

    @contextmanager
    def before_lock(function, *calls):
        planned[function] = calls
        shard.lock = Lock()
        try:
            yield
        finally:
            shard.lock = lock
        assert not planned, f"{function} did not take the lock"

    return before_lock


def dead_letter(manager, **options):
    job = manager.push("q", attempts=1, **options)
    manager.fail(manager.pull("q"), "no")
    return job


# -- deleted jobs ----------------------------------------------------------------------------------

CHANGES = {
    "_change_in_memory": lambda job: job.retry(),
    "update_data": lambda job: job.update_data(1),
    "signal": lambda job: job.signal("go"),
}


@pytest.mark.parametrize("function", CHANGES)
def test_a_change_does_not_bring_back_a_job_that_was_just_removed(manager, before_lock, function):
    job = dead_letter(manager)
    with before_lock(function, job.remove), pytest.raises(JobNotFoundError):
        CHANGES[function](job)
    assert manager.counts("q").total == 0


def test_the_ack_of_a_job_that_was_just_deleted_is_not_applied(manager, before_lock):
    manager.push("q")
    job = manager.pull("q")
    with before_lock("ack", lambda: manager.obliterate("q", force=True)):
        assert manager.ack(job).reason == "gone"
    assert manager.counts("q").total == 0


def test_a_wait_for_a_job_that_was_just_removed_ends_at_once(manager, before_lock):
    job = manager.push("q")
    with before_lock("_watch", job.remove), pytest.raises(JobNotFoundError):
        manager.wait_for(job.id, 0)


def test_a_child_that_has_just_started_is_not_removed_as_unprocessed(manager, before_lock):
    FlowProducer(manager).add(FlowNode("parents", "parent", children=[FlowNode("q", "child")]))
    (parent,) = manager.get_jobs("parents")
    started = []
    with before_lock("remove_unprocessed_children", lambda: started.append(manager.pull("q"))):
        assert parent.remove_unprocessed_children() == []
    assert started[0].refresh().parent_id == parent.id
    assert manager.pull("parents") is None
    assert manager.ack(started[0]).applied
    assert manager.pull("parents").id == parent.id


# -- dead letters ----------------------------------------------------------------------------------


@pytest.mark.parametrize("call", ["purge", "retry_all"])
def test_a_bulk_call_skips_a_dead_letter_that_runs_again(manager, queue, before_lock, call):
    job = dead_letter(manager)
    with before_lock("_change_in_memory", job.retry, lambda: manager.pull("q")):
        assert getattr(queue.dlq, call)() == 0
    assert job.refresh().state == "active"


def test_a_dead_letter_is_kept_if_its_maximum_age_was_just_raised(
    manager, queue, clock, before_lock
):
    queue.dlq.configure(max_age=10)
    job = dead_letter(manager)
    with before_lock("_apply_due", lambda: queue.dlq.configure(max_age=100)):
        pass_time(manager, clock, 11)
    assert job.refresh().state == "failed"


def test_a_job_that_was_just_retried_is_not_deleted_for_its_age(manager, clock, before_lock):
    job = dead_letter(manager, remove_on_fail=KeepJobs(age=10))
    with before_lock("_apply_due", job.retry):
        pass_time(manager, clock, 11)
    assert job.refresh().state == "waiting"


# -- runs ------------------------------------------------------------------------------------------


@pytest.mark.parametrize("lock_duration", [30, None])
@pytest.mark.parametrize("call", ["heartbeat", "extend_lock"])
def test_a_concurrent_heartbeat_saves_a_run_until_its_next_deadline(
    manager, clock, before_lock, lock_duration, call
):
    manager.push("q", attempts=1)
    job = manager.pull("q", lock_duration=lock_duration)
    renewed = []

    def renew():
        renewed.append(manager.heartbeat(job) if call == "heartbeat" else job.extend_lock(30))

    with before_lock("_apply_due", renew):
        for _ in range(100):
            pass_time(manager, clock, 5)
            if renewed:
                break
    assert manager.get_state(job.id) == "active"
    pass_time(manager, clock, 120)
    assert manager.get_state(job.id) != "active"


def test_releasing_an_owner_leaves_a_job_that_another_has_just_taken(manager, before_lock):
    manager.push("q")
    job = manager.pull("q", owner="first")
    with before_lock("_release_batch", lambda: manager.release(job), lambda: manager.pull("q")):
        assert manager.release_owner("first") == 0
    assert manager.get_state(job.id) == "active"


def test_a_worker_does_not_requeue_a_job_that_another_has_just_taken(manager, before_lock):
    manager.push("q")
    job = manager.pull("q")
    with before_lock("requeue_unstarted", lambda: manager.release(job), lambda: manager.pull("q")):
        manager.backend.release_unstarted([(job.id, job.token)])
    assert manager.get_state(job.id) == "active"


def test_a_worker_does_not_start_an_isolated_job_that_another_has_just_taken(manager, before_lock):
    manager.push("q")
    job = manager.pull("q")
    with before_lock("start_isolated", lambda: manager.release(job), lambda: manager.pull("q")):
        assert not manager.backend.start_isolated(job.id, job.token)


def test_a_sleep_does_not_requeue_a_job_that_another_worker_has_just_taken(manager, before_lock):
    manager.push("q")
    job = manager.pull("q")
    with before_lock("suspend", lambda: manager.release(job), lambda: manager.pull("q")):
        assert not manager.backend.suspend(job.id, job.token, "sleep", "nap", 1_000)
    assert (manager.get_state(job.id), job.steps()) == ("active", [])


def test_a_job_that_was_just_acked_is_not_lost_with_its_process(manager, before_lock):
    manager.push("q")
    job = manager.pull("q")
    with before_lock("change_runs_of", lambda: manager.ack(job)):
        end_runs_of_dead(memory_engine(manager).state, 0, "died")
    assert manager.get_state(job.id) == "completed"


# -- schedulers ------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("change", "names"),
    [
        (lambda schedulers: schedulers.remove("s"), []),
        (lambda schedulers: schedulers.pause("s"), []),
        (lambda schedulers: schedulers.upsert("s", every=10, job=JobSpec("new")), ["new"]),
        (lambda schedulers: schedulers.upsert("s", every=10, skip_if_no_worker=True), []),
    ],
    ids=["removed", "paused", "another job", "needs a worker"],
)
def test_a_due_scheduler_follows_a_concurrent_change(
    manager, queue, clock, before_lock, change, names
):
    queue.schedulers.upsert("s", every=10, job=JobSpec("old"))
    with before_lock("_fire", lambda: change(queue.schedulers)):
        pass_time(manager, clock, 11)
    assert [job.name for job in queue.get_jobs()] == names


@pytest.mark.parametrize(
    ("call", "function"), [("resume", "set_schedule_paused"), ("run_now", "run_schedule_now")]
)
def test_a_scheduler_that_was_just_removed_adds_no_job(
    manager, queue, clock, before_lock, call, function
):
    queue.schedulers.upsert("s", every=10)
    queue.schedulers.pause("s")
    with (
        before_lock(function, lambda: queue.schedulers.remove("s")),
        pytest.raises(ValidationError),
    ):
        getattr(queue.schedulers, call)("s")
    pass_time(manager, clock, 11)
    assert len(queue) == 0
