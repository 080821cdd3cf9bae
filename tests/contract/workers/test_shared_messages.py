"""The threads of a worker share their messages to the owner of a file, or to PostgreSQL."""

import threading

import pytest

from bunqueue_py import JobSpec, Worker
from bunqueue_py.core.engine.interface import SendAcksApart
from tests.support.waiting import TIMEOUT, Gate, until

pytestmark = [
    pytest.mark.threads,
    pytest.mark.not_on("memory file", reason="the engine is in the worker's process"),
]


@pytest.fixture
def messages(manager, monkeypatch):
    """For each message that got jobs: its acks, whether it was for prefetching, and its jobs. As on
    a slow network, a claim takes so long that the other threads of the worker finish their jobs."""
    made, engine = [], manager.backend
    claim, ack_and_claim = engine.claim, engine.ack_and_claim

    def are_others_idle():
        (executor,) = [worker._executor for worker in engine.attached()]
        return executor.stopping or len(executor._claim_lock.idle_slots) == len(executor.slots) - 1

    def noted(acks, asked, jobs):
        if jobs:
            until(are_others_idle, "the other threads are idle")
            made.append((acks, asked.prefetch, len(jobs)))
        return jobs

    def ack_and_claim_slowly(items, asked):
        outcomes, problem, jobs = ack_and_claim(items, asked)
        return outcomes, problem, noted(len(items), asked, jobs)

    monkeypatch.setattr(engine, "claim", lambda asked, *rest: noted(0, asked, claim(asked, *rest)))
    monkeypatch.setattr(engine, "ack_and_claim", ack_and_claim_slowly)
    return made


@pytest.mark.parametrize("obstacle", ["timeout", "limit"])
def test_one_message_has_several_acks_and_a_job_for_each_free_slot(queue, messages, obstacle):
    if obstacle == "limit":
        queue.limits.set_concurrency(100)
    queue.add_bulk([JobSpec("job", timeout=3600 if obstacle == "timeout" else None)] * 128)
    with Worker(queue, lambda job: None, concurrency=8, prefetch=20 if obstacle == "limit" else 1):
        queue.wait_until_empty(TIMEOUT)
    assert len(messages) < 96
    assert max(acks for acks, _, _ in messages) > 1
    assert 1 < max(jobs for _, _, jobs in messages) <= 8


def test_prefetching_resumes_after_jobs_that_forbid_it(queue, messages):
    once = JobSpec("job", durable=True, attempts=1)
    queue.add_bulk([once] * 16 + [JobSpec("job")] * 100)
    with Worker(queue, lambda job: None, concurrency=4, prefetch=20):
        queue.wait_until_empty(TIMEOUT)
    assert (True, 20) in [(prefetch, jobs) for _, prefetch, jobs in messages]


@pytest.mark.parametrize("concurrency", [1, 2, 4])
def test_an_ack_is_sent_while_all_threads_run_long_jobs(queue, concurrency):
    gate = Gate()
    jobs = queue.add_bulk([JobSpec(name, timeout=3600) for name in ["short"] * 5 + ["long"] * 5])
    with Worker(queue, {"short": lambda job: None, "long": gate}, concurrency=concurrency):
        try:
            gate.await_begun(concurrency)
            for job in jobs[:5]:
                job.result(TIMEOUT)
            assert queue.counts().active == concurrency
        finally:
            gate.open.set()


def test_an_ack_is_sent_while_another_thread_waits_for_jobs(queue):
    with Worker(queue, lambda job: job.data, concurrency=3):
        assert [queue.add("n", n, timeout=3600).result(TIMEOUT) for n in range(9)] == [*range(9)]


def test_no_more_jobs_are_active_than_the_worker_has_threads(queue):
    counts = []
    queue.add_bulk([JobSpec("job", timeout=3600)] * 60)
    with Worker(queue, lambda job: counts.append(queue.counts().active), concurrency=3):
        queue.wait_until_empty(TIMEOUT)
    assert (len(counts), max(counts)) in [(60, 1), (60, 2), (60, 3)]


def test_acks_that_the_engine_refuses_together_are_sent_apart(manager, queue, monkeypatch):
    def refuse(items, claim):
        raise SendAcksApart("these acks cannot be sent in one call")

    monkeypatch.setattr(manager.backend, "ack_and_claim", refuse)
    ran, together = [], threading.Barrier(3)
    jobs = queue.add_bulk([JobSpec("job", n, timeout=3600) for n in range(9)])
    with Worker(queue, lambda job: (together.wait(TIMEOUT), ran.append(job.data)), concurrency=3):
        for job in jobs:
            job.result(TIMEOUT)
    assert sorted(ran) == [*range(9)]


def test_a_durable_ack_that_waits_for_the_disk_delays_no_other_job(manager, queue, monkeypatch):
    durable, disk = queue.add("job", durable=True), Gate()

    def with_slow_disk(call):
        def send(items, *claim):
            if durable.id in [job_id for job_id, _, _ in items]:
                disk(durable)
            return call(items, *claim)

        return send

    for name in "ack_batch", "ack_and_claim":
        monkeypatch.setattr(manager.backend, name, with_slow_disk(getattr(manager.backend, name)))
    with Worker(queue, lambda job: None, concurrency=2):
        try:
            disk.await_begun(1)
            queue.add("job", timeout=3600).result(TIMEOUT / 6)
        finally:
            disk.open.set()
