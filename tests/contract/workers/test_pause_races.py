"""A worker's `pause()` overlaps its `resume()` or its `close()`. A profile function makes the
second call inside the first, as a switch of threads can."""

import sys
import threading
from itertools import count

import pytest

from bunqueue_py import BatchOptions, Worker
from bunqueue_py.core.util.locks import _held
from tests.support.process_handlers import double
from tests.support.waiting import TIMEOUT, until

pytestmark = pytest.mark.threads


async def double_async(job):
    return double(job)


def double_all(jobs):
    return [double(job) for job in jobs]


def call_at(point, call):
    """Returns a profile function that makes the call at that point of its thread. A point under a
    lock does not count, because another thread's call would have to wait there."""
    points = count()

    def profile(frame, event, argument):
        in_workers = frame.f_globals.get("__name__", "").startswith("bunqueue_py.core.workers")
        if event == "call" and in_workers and not _held.locks and next(points) == point:
            call()

    return profile


def overlap(first, second, point):
    """Makes the second call inside the first. Returns False if the first has too few points."""
    results = []
    sys.setprofile(call_at(point, lambda: results.append(second())))
    try:
        first()
    finally:
        sys.setprofile(None)
    return bool(results)


@pytest.mark.parametrize(
    ("handler", "options"),
    [
        pytest.param(double, {}, id="threads"),
        pytest.param(double_all, {"batch": BatchOptions(2, max_wait=0)}, id="batches"),
        pytest.param(double_async, {}, id="coroutines"),
        pytest.param(double, {"executor": "process"}, id="processes", marks=pytest.mark.slow),
    ],
)
def test_a_worker_runs_jobs_after_a_resume_that_overlaps_its_pause(queue, handler, options):
    with Worker(queue, handler, **options) as worker:
        for point in count():
            has_overlapped = overlap(worker.pause, worker.resume, point)
            worker.resume()
            # A claim from before the pause may take the first job.
            for _ in range(2):
                assert queue.add("job", point).result(TIMEOUT) == 2 * point
            if not has_overlapped:
                break
    assert point > 1


def test_a_pause_does_not_delay_a_close(queue):
    is_held, go_on = threading.Event(), threading.Event()

    def hold_before_next_claim(frame, event, argument):
        if event == "call" and frame.f_code.co_name == "_round":
            is_held.set()
            go_on.wait(TIMEOUT)

    def pause_before_waiting(frame, event, argument):
        if event == "call" and frame.f_code.co_name == "shut_down":
            worker.pause()
            go_on.set()

    queue.add("job")
    with Worker(queue, lambda job: sys.setprofile(hold_before_next_claim)) as worker:
        until(is_held.is_set, "the worker's thread has finished its job")
        sys.setprofile(pause_before_waiting)
        try:
            assert worker.close(TIMEOUT)
        finally:
            sys.setprofile(None)
    assert worker.is_paused
