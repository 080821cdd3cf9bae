"""Pauses, limits and changes of one job apply to the jobs that a local worker has prefetched."""

import threading
from contextlib import ExitStack, contextmanager

import pytest

from bunqueue_py import BatchOptions, JobSpec, JobStateError, LockError, Queue, QueueManager, Worker
from bunqueue_py.core.model.failure import cancellation
from bunqueue_py.core.model.selection import Scope
from bunqueue_py.testing import Harness
from tests.support.checks import check
from tests.support.clocks import StandingClock
from tests.support.internals import claim_with_prefetch
from tests.support.waiting import TIMEOUT, Gate, until

JOBS = 6


@pytest.fixture(params=["memory", "file"])
def h(request, path):
    with Harness(path if request.param == "file" else None) as harness:
        yield harness
        check(harness.manager)


def run_with_control(h, control):
    """The first handler calls `control(queue, jobs)` while all other jobs are prefetched. Returns
    the jobs, and the data of the runs."""
    queue = h.queue("q")
    jobs = queue.add_bulk([JobSpec("n", n, group="shop") for n in range(JOBS)])
    ran = []

    def handler(job):
        ran.append(job.data)
        if job.data == 0:
            assert queue.counts().active == JOBS
            control(queue, jobs)

    h.worker("q", handler, prefetch=JOBS)
    h.run_until_idle()
    assert (jobs[0].refresh().state, jobs[0].refresh().error) == ("completed", None)
    return jobs, ran


@pytest.mark.parametrize(
    ("stop", "started"),
    [
        (lambda queue: queue.pause(), 1),
        (lambda queue: queue.groups["shop"].pause(), 1),
        (lambda queue: queue.limits.cool_down(60), 1),
        (lambda queue: queue.groups["shop"].cool_down(60), 1),
        (lambda queue: queue.limits.set_rate_limit(2, per=60), 3),
        (lambda queue: queue.groups["shop"].set_rate_limit(2, per=60), 3),
    ],
)
def test_a_pause_or_limit_stops_prefetched_jobs(h, stop, started):
    jobs, ran = run_with_control(h, lambda queue, jobs: stop(queue))
    assert ran == list(range(started))
    queue = h.queue("q")
    queue.resume()
    queue.groups["shop"].resume()
    h.advance(seconds=600)
    assert ran == list(range(JOBS))
    assert [job.refresh().attempts_made for job in jobs] == [jobs[0].refresh().attempts_made] * JOBS


@pytest.mark.parametrize("limit", ["queue", "group", "worker"])
def test_prefetched_jobs_do_not_fill_a_new_concurrency_limit(h, limit):
    def control(queue, jobs):
        if limit == "worker":
            h.worker("q", lambda job: None, group_concurrency=1).pause()
        else:
            (queue.limits if limit == "queue" else queue.groups["shop"]).set_concurrency(1)
        assert queue.counts().active == 1

    assert run_with_control(h, control)[1] == list(range(JOBS))


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        (lambda job: job.remove(), [0, 1, 2, 4, 5]),
        (lambda job: job.discard(), [0, 1, 2, 4, 5]),
        (lambda job: job.cancel(), [0, 1, 2, 4, 5]),
        (lambda job: job.change_delay(60), [0, 1, 2, 4, 5]),
        (lambda job: job.change_delay(0), [0, 1, 2, 3, 4, 5]),
        (lambda job: job.change_priority(1), [0, 3, 1, 2, 4, 5]),
        (lambda job: job.update_data("new"), [0, 1, 2, "new", 4, 5]),
    ],
)
def test_a_prefetched_job_is_changed_like_a_waiting_job(h, change, expected):
    assert run_with_control(h, lambda queue, jobs: change(jobs[3]))[1] == expected


def test_a_cancelled_prefetched_job_has_used_no_attempt(h):
    jobs, _ = run_with_control(h, lambda queue, jobs: jobs[3].cancel())
    never_claimed = h.queue("other").add("n")
    never_claimed.cancel()
    for job in (jobs[3].refresh(), never_claimed.refresh()):
        assert (job.state, job.attempts_made, job.started_at) == ("cancelled", 0, None)


def test_a_waiting_job_whose_priority_is_raised_overtakes_prefetched_jobs(h):
    def control(queue, jobs):
        queue.add("n", "urgent", group="shop").change_priority(1)

    assert run_with_control(h, control)[1] == [0, "urgent", 1, 2, 3, 4, 5]


def test_a_change_that_cannot_affect_the_prefetched_jobs_leaves_them_alone(h):
    def control(queue, jobs):
        queue.add("n", delay=60).change_priority(1)
        waiting = queue.add("n", priority=2)
        waiting.change_priority(1)
        waiting.update_data("new")
        waiting.remove()
        assert queue.counts().active == JOBS

    run_with_control(h, control)


def test_the_running_job_is_not_taken_back(h):
    def control(queue, jobs):
        for change in (jobs[0].remove, jobs[0].discard, lambda: jobs[0].change_priority(1)):
            with pytest.raises(JobStateError):
                change()
        with pytest.raises(LockError):
            jobs[0].update_data("new")
        assert queue.counts().active == JOBS

    assert run_with_control(h, control)[1] == list(range(JOBS))


@pytest.mark.parametrize(
    "remove", [lambda queue: queue.drain(), lambda queue: len(queue.clean(0, state="waiting"))]
)
def test_drain_and_clean_count_the_prefetched_jobs(h, remove):
    def control(queue, jobs):
        assert remove(queue) == JOBS - 1

    assert run_with_control(h, control)[1] == [0]


def test_cancelling_the_active_jobs_includes_the_prefetched_ones(h):
    def control(queue, jobs):
        ids = [job.id for job in jobs[1:]]
        assert (
            h.manager.backend.cancel_jobs(ids, Scope("q", ["active"]), cancellation("stop")) == {}
        )

    assert run_with_control(h, control)[1] == [0]


def test_a_fixed_prefetch_shrinks_during_cool_downs_and_grows_again(h):
    queue = h.queue("q")
    queue.add_bulk([("n", n) for n in range(400)])
    held = []

    def handler(job):
        held.append(queue.counts().active)
        if job.data < 20:
            queue.limits.cool_down(1)

    h.worker("q", handler, prefetch=64)
    h.advance(seconds=60)
    assert max(held[1:20]) <= 2
    assert max(held[20:]) == 64


@pytest.mark.threads
def test_a_job_that_is_taken_back_as_it_starts_does_not_start(manager, queue):
    class Token(str):
        def __ne__(self, other):  # `begin` compares the token just before it marks the start.
            queue.limits.cool_down(60)
            return False

    queue.add_bulk([("n", n) for n in range(2)])
    backend = manager.backend
    holder = Worker(queue, print)._executor._holder
    _, second = claim_with_prefetch(backend, "q", 2, holder=holder)
    assert not backend.begin(second.id, Token(second.token))
    assert second.refresh().state == "waiting"
    queue.obliterate(force=True)


# -- real workers --------------------------------------------------------------------------------


@contextmanager
def two_managers(path):
    """The owner of a file and a connected manager. On their clock, no prefetched job returns."""
    clock = StandingClock()
    with ExitStack() as stack:
        managers = (QueueManager(path, share=share, clock=clock) for share in (True, "join"))
        yield [Queue("q", stack.enter_context(manager)) for manager in managers]


def test_a_call_of_a_connected_process_applies_to_the_owners_workers(path):
    gate = Gate()
    with two_managers(path) as (owned, connected):
        jobs = connected.add_bulk([("n", n) for n in range(JOBS)])
        with Worker(owned, gate, prefetch=JOBS):
            gate.await_begun()
            jobs[3].remove()
            connected.limits.cool_down(60)
            assert connected.counts().waiting == JOBS - 2
            gate.open.set()


def test_a_call_applies_to_the_workers_of_another_manager_in_its_process(path):
    gate = Gate()
    with two_managers(path) as (owned, connected):
        jobs = owned.add_bulk([("n", n) for n in range(JOBS)])
        with Worker(connected, gate, prefetch=JOBS):
            gate.await_begun()
            with pytest.raises(JobStateError):
                jobs[3].remove()  # The owner cannot tell whether the job has started.
            owned.limits.cool_down(60)
            assert owned.counts().active == 1
            gate.open.set()


@pytest.mark.threads
@pytest.mark.parametrize(
    ("is_async", "options"),
    [
        (False, {"prefetch": 1}),
        (False, {"prefetch": JOBS}),
        (False, {"batch": BatchOptions(2, 0)}),
        (True, {}),
        (True, {"batch": BatchOptions(2, 0)}),
    ],
)
def test_a_workers_pause_applies_to_a_claim_that_is_under_way(
    manager, queue, monkeypatch, is_async, options
):
    claim, claim_async = manager.backend.claim, manager.backend.claim_async
    claimed, is_paused, ran = threading.Event(), threading.Event(), []

    def after_pause(jobs):
        claimed.set()
        assert is_paused.wait(TIMEOUT)
        return jobs

    async def slow_claim_async(*arguments):
        return after_pause(await claim_async(*arguments))

    def handler(given):
        ran.extend(job.data for job in (given if "batch" in options else [given]))

    async def async_handler(given):
        handler(given)

    monkeypatch.setattr(manager.backend, "claim", lambda *a, **k: after_pause(claim(*a, **k)))
    monkeypatch.setattr(manager.backend, "claim_async", slow_claim_async)
    queue.add_bulk([("n", n) for n in range(JOBS)])
    with Worker(queue, async_handler if is_async else handler, **options) as worker:
        assert claimed.wait(TIMEOUT)
        worker.pause()
        is_paused.set()
        until(lambda: queue.counts().active == 0, "the claimed jobs are back")
        assert ran == []
        worker.resume()
        queue.wait_until_empty(timeout=TIMEOUT)
    assert ran == list(range(JOBS))
