"""A result lasts as long as its job, and an explicit removal erases it."""

import pytest

from bunqueue_py import (
    JobNotFoundError,
    JobSpec,
    KeepJobs,
    ManagerConfig,
    Queue,
    QueueManager,
    ResultExpiredError,
    ValidationError,
)
from tests.support.pulling import pulled

REMOVALS = {
    "remove": lambda queue, job: job.remove(),
    "clean": lambda queue, job: queue.clean(0, state="completed"),
    "obliterate": lambda queue, job: queue.obliterate(),
}
removals = pytest.mark.parametrize("remove", REMOVALS.values(), ids=REMOVALS)


def opened(clock, **config):
    return QueueManager(clock=clock, background=False, config=ManagerConfig(**config))


def completed(queue, result, **options):
    job = queue.add("job", **options)
    queue.manager.ack(pulled(queue.manager, queue.name), result)
    return job


def assert_erased(manager, job):
    with pytest.raises((ResultExpiredError, JobNotFoundError)):
        manager.wait_for(job.id, timeout=0)


@pytest.mark.parametrize("keep_results", [0, 2])
def test_every_kept_job_has_its_result(clock, keep_results):
    with opened(clock, keep_results=keep_results) as manager:
        jobs = [completed(Queue("q", manager), n) for n in range(10)]
        assert [job.result(timeout=0) for job in jobs] == list(range(10))


def test_a_result_outlasts_a_job_that_retention_has_deleted(queue):
    first = completed(queue, "first", remove_on_complete=KeepJobs(count=1))
    completed(queue, "second", remove_on_complete=KeepJobs(count=1))
    assert queue.manager.get_job(first.id) is None
    assert first.result(timeout=0) == "first"


@removals
def test_an_explicit_removal_erases_the_result(manager, queue, remove):
    job = completed(queue, "address")
    remove(queue, job)
    assert_erased(manager, job)


def test_an_erased_result_is_not_mistaken_for_none(manager, queue):
    job = completed(queue, "address")
    job.remove()
    with pytest.raises(ResultExpiredError):
        manager.get_result(job.id)
    queue.add("late", depends_on=[job.id])
    with pytest.raises(ResultExpiredError):
        pulled(manager, queue.name).children_values()


@removals
@pytest.mark.parametrize("is_dead_letter", [False, True])
def test_a_removed_result_stays_only_while_a_dependent_needs_it(clock, remove, is_dead_letter):
    with opened(clock, keep_results=1) as manager:
        inputs = Queue("inputs", manager)
        job = completed(inputs, "address")
        dependent = Queue("letters", manager).add("letter", depends_on=[job.id], attempts=1)
        if is_dead_letter:
            manager.fail(pulled(manager, "letters"), "no paper")
        remove(inputs, job)
        if is_dead_letter:
            dependent.retry()
        running = pulled(manager, "letters")
        assert running.children_values() == {job.id: "address"}
        manager.ack(running)
        assert_erased(manager, job)


def test_obliterate_erases_results_of_deleted_jobs_and_inputs_only_in_its_queue(manager, queue):
    other = completed(Queue("other", manager), "kept", remove_on_complete=True)
    deleted = completed(queue, "address", remove_on_complete=True)
    needed = completed(queue, "address")
    queue.add("letter", depends_on=[needed.id])
    queue.obliterate()
    assert_erased(manager, deleted)
    assert_erased(manager, needed)
    assert other.result(timeout=0) == "kept"


def test_keep_jobs_must_not_exceed_a_keep_completed_that_is_set(clock):
    beyond = KeepJobs(count=11)
    with opened(clock, keep_completed=10) as manager:
        queue = Queue("q", manager)
        with pytest.raises(ValidationError, match="exceeds keep_completed=10"):
            queue.add("job", remove_on_complete=beyond)
        with pytest.raises(ValidationError, match="exceeds keep_completed=10"):
            queue.add_bulk([JobSpec("job", remove_on_complete=beyond)])
        queue.add("job", remove_on_complete=KeepJobs(count=10), remove_on_fail=beyond)


@pytest.mark.parametrize("config", [{}, {"keep_completed": None}])
def test_keep_jobs_may_exceed_the_default_limit(clock, config):
    with opened(clock, **config) as manager:
        Queue("q", manager).add("job", remove_on_complete=KeepJobs(count=60_000))
