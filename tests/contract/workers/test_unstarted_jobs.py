"""Once a control has returned, no worker of its process starts a job that it would have stopped."""

import random
import threading

import pytest

from bunqueue_py import Backoff, BatchOptions, JobSpec, Queue, Worker
from tests.support.waiting import TIMEOUT, until

HOUR = 3_600
GROUPS = ("north", "south")
JOBS = 12


class Controls:
    """Adds jobs in rounds. In each round, one of their handlers makes a random call. `allowed` says
    how many jobs of each group may start after it, where `None` stands for all groups together."""

    def __init__(self, queue, seed):
        self.queue = queue
        self.random = random.Random(seed)
        self.called = threading.Event()

    def begin_round(self):
        self.called.clear()
        self.allowed = {}
        self.late = []
        self.callers_place = self.random.randrange(1, JOBS // 2)
        self.started = 0
        groups = [self.random.choice(GROUPS) for _ in range(JOBS)]
        self.queue.add_bulk([JobSpec("n", n, group=group) for n, group in enumerate(groups)])

    def handle(self, given):
        for job in given if isinstance(given, list) else [given]:
            self.started += 1
            for scope in self.allowed.keys() & {None, job.group}:
                self.allowed[scope] -= 1
                if self.allowed[scope] < 0:
                    self.late.append((job.data, self.call))
        if self.started >= self.callers_place and not self.called.is_set():
            self.make_call()
            self.called.set()

    def make_call(self):
        queue = self.queue
        group = self.random.choice([None, *GROUPS])
        limits = queue.limits if group is None else queue.groups[group]
        self.call = self.random.choice(["pause", "drain", "clean", "cool_down", "rate"])
        if self.call == "pause":
            (queue if group is None else limits).pause()
        elif self.call == "cool_down":
            limits.cool_down(HOUR)
        elif self.call == "rate":
            limits.set_rate_limit(2, HOUR)
        else:
            group = None
            queue.drain() if self.call == "drain" else queue.clean(0, state="waiting")
        self.allowed[group] = 2 if self.call == "rate" else 0

    def end_round(self):
        assert self.late == []
        self.queue.drain()
        self.queue.resume()
        for limits in self.queue.limits, *(self.queue.groups[name] for name in GROUPS):
            limits.cool_down(0)
            limits.clear_rate_limit()
        for name in GROUPS:
            self.queue.groups[name].resume()


OPTIONS = [{"prefetch": JOBS}, {"batch": BatchOptions(3, max_wait=0.01)}]


@pytest.mark.parametrize("options", OPTIONS, ids=["prefetch", "batch"])
def test_random_calls_on_the_harness(h, options):
    controls = Controls(h.queue("q"), seed=1)
    h.worker("q", controls.handle, **options)
    for _ in range(25):
        controls.begin_round()
        h.run_until_idle()
        assert controls.called.is_set()
        controls.end_round()


@pytest.mark.threads
@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize("options", OPTIONS, ids=["prefetch", "batch"])
def test_random_calls_with_threads(queue, options, is_async):
    async def handle_async(given):
        controls.handle(given)

    controls = Controls(queue, seed=2)
    if is_async and "prefetch" in options:
        options = {}
    with Worker(queue, handle_async if is_async else controls.handle, **options) as worker:
        for _ in range(15):
            controls.begin_round()
            assert controls.called.wait(TIMEOUT)
            until(lambda: not queue.counts().active, "each claimed job has run or is requeued")
            worker.pause()
            queue.pause()
            until(lambda: not queue.counts().active, "the worker is idle")
            controls.end_round()
            worker.resume()


@pytest.mark.threads
@pytest.mark.parametrize("call", [Queue.pause, Queue.drain])
def test_a_call_applies_to_a_claim_that_is_under_way(manager, queue, monkeypatch, call):
    def slow_claim(wanted, handle, *rest):
        jobs = claim(wanted, handle, *rest)
        if jobs:
            has_claimed.set()
            # A drain cancels the claim, and waits for its reply.
            until(lambda: handle.cancelled or has_returned.is_set(), "the call is made")
        return jobs

    def handle(job):
        assert has_returned.wait(TIMEOUT)
        started.append(job.data)

    claim = manager.backend.claim
    has_claimed, has_returned, started = threading.Event(), threading.Event(), []
    monkeypatch.setattr(manager.backend, "claim", slow_claim)
    queue.add_bulk([("n", n) for n in range(JOBS)])
    with Worker(queue, handle, prefetch=JOBS):
        assert has_claimed.wait(TIMEOUT)
        call(queue)
        has_returned.set()
        until(lambda: not queue.counts().active, "each claimed job has run or is requeued")
    assert started == [0]


@pytest.mark.threads
def test_an_idle_worker_goes_on_after_a_drain(queue):
    with Worker(queue, lambda job: job.data, prefetch=JOBS):
        for number in range(5):
            assert queue.add("n", number).result(TIMEOUT) == number
            assert queue.drain() == 0


def test_clean_judges_a_prefetched_job_by_the_time_that_it_has_waited(h):
    queue = h.queue("q")
    old = queue.add_bulk([("n", "old")] * 3)
    h.advance(minutes=10)
    queue.add_bulk([("n", "new")] * 2)
    ran = []

    def handle(job):
        ran.append(job.data)
        if job == old[0]:
            assert queue.clean(300, state="waiting") == [old[1].id, old[2].id]

    h.worker("q", handle, prefetch=JOBS)
    h.run_until_idle()
    assert ran == ["old", "new", "new"]


def test_clean_deletes_older_jobs_before_the_prefetched_ones_that_have_overtaken_them(h):
    queue = h.queue("q")
    jobs = []
    for _ in range(6):
        jobs.append(queue.add("n", lifo=True))
        h.advance(seconds=10)

    def handle(job):
        if job == jobs[5]:
            assert set(queue.clean(5, state="waiting", limit=4)) == {each.id for each in jobs[:4]}

    h.worker("q", handle, prefetch=3)
    assert h.run_until_idle().completed == [jobs[5], jobs[4]]


def test_clean_keeps_a_prefetched_job_that_has_just_been_released(h):
    queue = h.queue("q")
    jobs = queue.add_bulk([("n", n) for n in range(3)])
    h.advance(minutes=10)
    for job in h.manager.pull_batch("q", 3):
        h.manager.release(job)
    h.worker("q", lambda job: queue.clean(300, state="waiting"), prefetch=JOBS)
    assert h.run_until_idle().completed == jobs


def test_clean_deletes_a_prefetched_retry_that_has_waited_long(h):
    queue = h.queue("q")
    jobs = queue.add_bulk([JobSpec("n", n, backoff=Backoff.fixed(1)) for n in range(3)])
    for job in h.manager.pull_batch("q", 3):
        h.manager.fail(job, "no")
    h.advance(minutes=10)
    h.worker("q", lambda job: queue.clean(300, state="waiting"), prefetch=JOBS)
    assert len(h.run_until_idle().completed) == len(jobs) - 2


def test_cleaning_finished_jobs_leaves_the_prefetched_jobs_alone(h):
    queue = h.queue("q")
    queue.add_bulk([("n", n) for n in range(JOBS)])
    active = []

    def handle(job):
        queue.clean(HOUR, state="completed")
        active.append(queue.counts().active)

    h.worker("q", handle, prefetch=JOBS)
    h.run_until_idle()
    assert active[0] == JOBS
