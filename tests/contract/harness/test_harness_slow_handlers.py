"""Handlers that hang or are slow on the harness, and the messages where production differs."""

import sys

import pytest

from bunqueue_py import BatchOptions
from bunqueue_py.testing import Harness, hang


def plain(job):
    jobs = job if isinstance(job, list) else [job]
    return hang() if jobs[0].name == "stuck" else None


async def coroutine(job):
    return plain(job)


KINDS = {
    "thread": {"handler": plain},
    "coroutine": {"handler": coroutine},
    "process": {"handler": f"{__name__}:plain", "executor": "process"},
}


@pytest.fixture
def h():
    with Harness() as harness:
        yield harness


@pytest.mark.parametrize("batch", [None, BatchOptions(size=2)], ids=["single", "batch"])
@pytest.mark.parametrize("end", ["timeout", "cancelled"])
@pytest.mark.parametrize("kind", KINDS)
def test_only_a_thread_keeps_its_slot(h, kind, end, batch):
    h.worker("q", **KINDS[kind], batch=batch)
    stuck = [h.queue("q").add("stuck", timeout=10, attempts=1) for _ in range(2 if batch else 1)]
    following = h.queue("q").add("quick")
    h.run_until_idle()
    if end == "timeout":
        h.advance(seconds=10)
    else:
        for job in stuck:
            assert following.refresh().state == "waiting"
            job.cancel()
            h.run_until_idle()
    for job in stuck:
        h.assert_failed(job, end)
    assert following.refresh().state == ("waiting" if kind == "thread" else "completed")


@pytest.mark.parametrize(("kind", "state"), [("coroutine", "active"), ("process", "completed")])
def test_the_first_timeout_in_a_batch_stops_only_a_process(h, kind, state):
    h.worker("q", **KINDS[kind], batch=BatchOptions(size=2))
    h.queue("q").add("stuck", timeout=10, attempts=1)
    other = h.queue("q").add("quick")
    h.advance(seconds=10)
    assert (other.refresh().state, other.attempts_made) == (state, 0)


def test_the_prefetched_jobs_of_a_cancelled_process_run(h):
    h.worker("q", **KINDS["process"], prefetch=3)
    stuck, *others = [h.queue("q").add(name) for name in ("stuck", "quick", "quick")]
    h.run_until_idle()
    stuck.cancel()
    assert h.run_until_idle().completed == others


def test_a_coroutine_that_hangs_after_its_timeout_is_retried(h):
    async def late(job):
        h.advance(seconds=11)
        return hang()

    h.worker("q", late)
    job = h.queue("q").add("n", timeout=10, attempts=2)
    assert h.drain(raise_errors=False).failed == [job]


def test_a_plain_handler_beside_an_async_one_keeps_its_slot(h):
    h.worker("q", {"stuck": plain, "other": coroutine})
    job = h.queue("q").add("stuck", timeout=10)
    h.advance(seconds=30)
    assert (job.refresh().state, job.attempts_made) == ("waiting", 1)


def test_an_expired_lock_frees_no_slot(h):
    h.worker("q", coroutine)
    job = h.queue("q").add("stuck", backoff=0)
    h.run_until_idle()
    h.expire_lock(job)
    h.advance(seconds=10)
    assert job.refresh().state == "waiting"


@pytest.mark.parametrize(("max_hung", "backoff"), [(None, 10), (2, 0)])
def test_a_healthy_worker_gets_the_retry(h, max_hung, backoff):
    h.worker("q", coroutine, max_hung=max_hung)
    job = h.queue("q").add("stuck", timeout=10, backoff=backoff)
    h.run_until_idle()
    h.worker("q", lambda job: "done")
    h.drain()
    assert (job.result(), job.refresh().attempts_made) == ("done", 1)


@pytest.mark.parametrize("options", [{"concurrency": 2}, {"concurrency": 1, "max_hung": 1}])
def test_a_worker_with_more_slots_still_gets_its_share_after_a_timeout(h, options):
    h.worker("q", coroutine, **options)
    h.queue("q").add("stuck", timeout=10, attempts=1)
    h.advance(seconds=12)
    h.worker("q", lambda job: "second")
    jobs = [h.queue("q").add("quick") for _ in range(4)]
    h.run_until_idle()
    assert [job.result() for job in jobs].count("second") == 2


def test_the_error_of_a_pause_names_the_remedy(h):
    h.worker("q", lambda job: job.cancelled.wait(0.05))
    job = h.queue("q").add("n")
    h.run_until_idle()
    assert "job.cancelled.wait(), mock" in job.refresh().error


@pytest.mark.skipif(sys.version_info < (3, 11), reason="exceptions have no notes")
@pytest.mark.not_on("shared", reason="only an add of the owner runs its job at once")
@pytest.mark.parametrize("eager", [False, True])
def test_only_a_call_that_has_raise_errors_names_it(eager):
    with Harness(immediate=eager, raise_errors=eager or None) as h:
        h.worker("q", lambda job: 1 / 0)
        with pytest.raises(ZeroDivisionError, match=r"max_attempts_exceeded$") as caught:
            h.queue("q").add("n", attempts=1)
            h.drain()
    assert ("raise_errors=False" in caught.value.__notes__[-1]) != eager
