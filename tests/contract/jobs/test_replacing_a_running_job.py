"""A job that is replaced through its key after it has begun, and the job that replaces it."""

import threading

import pytest

from bunqueue_py import Deduplication, DelayJob, Worker, steps
from bunqueue_py.testing import Harness

KEY = Deduplication("price", mode="replace")


@pytest.mark.parametrize("group", [None, "shop"])
def test_a_replacement_waits_for_the_run_and_lets_other_jobs_pass(manager, queue, group):
    queue.add("old", deduplication=KEY, group=group)
    old = manager.pull(queue)
    new = queue.add("new", deduplication=KEY, group=group)
    other = queue.add("other", group=group)
    assert manager.pull(queue).id == other.id
    assert manager.pull(queue) is None
    assert new.refresh().state == "waiting"
    manager.ack(old)
    assert old.refresh().state == "completed"
    assert manager.pull(queue).id == new.id


def test_a_later_job_with_the_key_waits_too(manager, queue):
    queue.add("old", deduplication=KEY)
    old = manager.pull(queue)
    queue.add("new", deduplication=KEY).remove()
    later = queue.add("later", deduplication=Deduplication("price"))
    assert manager.pull(queue) is None
    manager.ack(old)
    assert manager.pull(queue).id == later.id


def test_a_released_key_keeps_no_job_waiting(manager, queue):
    queue.add("old", deduplication=KEY)
    old = manager.pull(queue)
    queue.deduplication.release("price")
    new = queue.add("new", deduplication=KEY)
    assert manager.pull(queue).id == new.id
    manager.fail(old, "busy")
    assert old.refresh().state == "delayed"


@pytest.mark.parametrize("attempts", [1, 3])
def test_a_replaced_job_that_fails_is_cancelled(manager, queue, attempts):
    queue.add("old", deduplication=KEY, attempts=attempts)
    old = manager.pull(queue)
    new = queue.add("new", deduplication=KEY)
    manager.fail(old, "the shop is busy")
    old = old.refresh()
    assert (old.state, old.failed_attempts[0].error) == ("cancelled", "the shop is busy")
    assert "replaced" in old.error
    assert manager.pull(queue).id == new.id


def test_a_replaced_job_is_an_ordinary_job_after_a_manual_retry(manager, queue):
    queue.add("old", deduplication=KEY)
    old = manager.pull(queue)
    queue.add("new", deduplication=KEY).remove()
    manager.fail(old, "busy")
    old.retry()
    manager.fail(manager.pull(queue), "busy")
    assert old.refresh().state == "delayed"


def test_a_replaced_job_that_postpones_itself_is_cancelled(h):
    prices, ran = h.queue("prices"), []

    def save(job):
        ran.append(job.name)
        if job.name == "old":
            prices.add("new", deduplication=KEY)
            raise DelayJob(60)

    old = prices.add("old", deduplication=KEY)
    h.worker(prices, save)
    h.advance(seconds=1)
    assert (ran, old.refresh().state) == (["old", "new"], "cancelled")


def test_a_replaced_job_that_was_only_prefetched_never_starts(h):
    prices, ran = h.queue("prices"), []

    def save(job):
        ran.append(job.name)
        if job.name == "first":
            prices.add("new", deduplication=KEY)
            worker.pause()

    prices.add("first")
    old = prices.add("old", deduplication=KEY)
    worker = h.worker(prices, save, prefetch=2)
    h.advance(seconds=1)
    worker.resume()
    h.advance(seconds=1)
    assert (ran, old.refresh().state) == (["first", "new"], "cancelled")


def test_a_replaced_job_with_a_step_runs_to_its_end():
    with Harness(raise_errors=False) as h:
        prices = h.queue("prices")

        def save(job):
            steps.run("reserve", int)
            if (job.name, job.attempt) == ("old", 1):
                prices.add("new", deduplication=KEY)
                raise ValueError("the shop is busy")

        old = prices.add("old", deduplication=KEY)
        h.worker(prices, save)
        h.advance(minutes=1)
        assert (old.refresh().state, prices.counts().completed) == ("completed", 2)


def test_a_replaced_job_is_not_retried_after_a_crash(path):
    with Harness(path, raise_errors=False) as h:
        prices, ran = h.queue("prices"), []
        old = prices.add("old", deduplication=KEY)
        h.manager.pull(prices)
        prices.add("new", deduplication=KEY)
        h.crash_and_restart()
        h.worker(prices, lambda job: ran.append(job.name))
        h.advance(minutes=5)
        assert (ran, old.refresh().state) == (["new"], "cancelled")


@pytest.mark.threads
@pytest.mark.parametrize("group", [None, "shop"])
def test_idle_threads_start_the_replacement_when_the_run_has_ended(queue, group):
    has_begun, may_return, order = threading.Event(), threading.Event(), []

    def save(job):
        if job.name == "old":
            has_begun.set()
            may_return.wait(30)
        order.append(job.name)

    with Worker(queue, save, concurrency=4):
        queue.add("old", deduplication=KEY, group=group)
        assert has_begun.wait(30)
        new = queue.add("new", deduplication=KEY, group=group)
        queue.add("other", group=group).result(timeout=30)
        may_return.set()
        new.result(timeout=30)
    assert order == ["other", "old", "new"]
