"""Which jobs a worker prefetches, when their timeouts begin, and when their acks are sent."""

import pytest

from bunqueue_py import Deduplication, JobFailedError, JobSpec, Tasks, Worker, current_job
from bunqueue_py.core.engine.interface import ClaimSpec
from bunqueue_py.core.model.cancellation import Holder
from bunqueue_py.testing import Harness, hang
from tests.support.waiting import TIMEOUT


@pytest.fixture
def h():
    with Harness(raise_errors=False) as harness:
        yield harness


@pytest.mark.parametrize(
    ("options", "by_default", "on_request"),
    [
        ({}, 3, 3),
        ({"timeout": 1}, 1, 3),
        ({"ttl": 60}, 1, 3),
        ({"timeout": 0.999}, 1, 1),
        ({"ttl": 4.9}, 1, 1),
        ({"durable": True, "attempts": 1}, 1, 1),
    ],
)
def test_only_a_claim_that_asks_for_it_prefetches_jobs_with_deadlines(
    manager, options, by_default, on_request
):
    engine, sizes = manager.backend, []
    for queue, with_deadlines in ("default", False), ("asked", True):
        manager.push_batch(queue, [JobSpec("job", **options)] * 3)
        claim = ClaimSpec(queue, 10, 30_000, "w", prefetch=True, with_deadlines=with_deadlines)
        sizes.append(len(engine.claim(claim, engine.wait_handle(), 0)))
    assert sizes == [by_default, on_request]


def test_the_timeout_of_a_prefetched_job_counts_from_its_handlers_start(h):
    engine, holder = h.manager.backend, Holder("w")
    holder.on_end = lambda *ended: None
    h.queue("q").add_bulk([JobSpec("job", timeout=10, attempts=1)] * 2)
    claim = ClaimSpec("q", 2, 3_600_000, holder, prefetch=True, with_deadlines=True)
    first, second = engine.claim(claim, engine.wait_handle(), 0)
    h.manager.ack(first)
    h.advance(seconds=12)
    assert engine.begin(second.id, second.token)
    h.advance(seconds=3)
    assert engine.mark_begun([(second.id, second.token, 3_000)])
    h.advance(seconds=6.9)
    assert second.refresh().state == "active"
    h.advance(seconds=0.2)
    h.assert_failed(second, "timeout")


def test_a_prefetched_handler_that_hangs_times_out_on_time(h):
    held = []

    def handle(job):
        held.append(h.queue("q").counts().active)
        return hang() if job.data == 2 else None

    jobs = h.queue("q").add_bulk([JobSpec("job", n, timeout=10, attempts=1) for n in range(4)])
    h.worker("q", handle, prefetch=8, concurrency=2)
    h.advance(seconds=9.9)
    assert held[0] == 4
    assert [job.refresh().state for job in jobs] == [
        "completed",
        "completed",
        "active",
        "completed",
    ]
    h.advance(seconds=0.2)
    h.assert_failed(jobs[2], "timeout")


@pytest.mark.threads
def test_the_last_job_of_a_claim_times_out_on_a_thread(queue):
    *_, last = queue.add_bulk([JobSpec("job", n, timeout=1, attempts=1) for n in range(3)])
    worker = Worker(queue, lambda job: job.data == 2 and job.cancelled.wait(TIMEOUT), prefetch=8)
    with worker, pytest.raises(JobFailedError, match="timeout"):
        last.result(TIMEOUT)


@pytest.mark.parametrize(
    ("options", "state"),
    [
        ({}, "active"),
        ({"custom_id": "page"}, "completed"),
        ({"deduplication": Deduplication("page")}, "completed"),
    ],
)
def test_a_job_with_a_key_is_acked_before_the_next_job_starts(h, options, state):
    first, _ = h.queue("q").add_bulk([JobSpec("rebuild", **options), JobSpec("look")])
    seen = []
    handlers = {"rebuild": print, "look": lambda job: seen.append(first.refresh().state)}
    h.worker("q", handlers, prefetch=8)
    h.run_until_idle()
    assert seen == [state]


@pytest.mark.threads
def test_the_rows_of_a_map_share_their_acks_although_they_have_keys(manager, monkeypatch):
    tasks, sizes, ack_batch = Tasks(manager), [], manager.backend.ack_batch
    monkeypatch.setattr(manager.backend, "batch_ms", 3_600_000)
    monkeypatch.setattr(manager.backend, "watched", lambda queue: ())
    monkeypatch.setattr(
        manager.backend, "ack_batch", lambda items: sizes.append(len(items)) or ack_batch(items)
    )

    @tasks.task(unique_by="n")
    def double(n):
        assert current_job().deduplication_key
        return 2 * n

    with tasks.workers(prefetch=50):
        assert list(double.map(range(200))) == [2 * n for n in range(200)]
    assert max(sizes) > 1
