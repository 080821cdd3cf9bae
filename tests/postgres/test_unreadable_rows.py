"""Versions up to 0.12 stored back-offs that no version can read. Each harms only its own job."""

import json

import pytest

from bunqueue_py import Backoff, JobSpec, Queue, Worker
from bunqueue_py.testing import Harness

pytestmark = pytest.mark.slow


@pytest.fixture
def spoil(sql, schema):
    options = json.dumps({"backoff": [5, 0, 0, 0.0]})
    return lambda: sql(f"update {schema}.job set options = %s where name = 'odd'", [options])


def test_a_pull_makes_dead_letters_of_unreadable_jobs_and_takes_the_next(queue, manager, spoil):
    for name in ("odd", "odd", "good"):
        queue.add(name, "data")
    spoil()
    assert len(queue.get_jobs()) == 3
    assert manager.pull(queue).name == "good"
    dead = [(entry.reason, entry.job.data) for entry in queue.dlq.entries()]
    assert dead == [("undecodable", "data")] * 2


@pytest.mark.threads
@pytest.mark.parametrize("prefetch", [1, 8])
def test_a_worker_runs_the_rest_of_its_claim(queue, spoil, prefetch):
    for name in ["odd", "good", "good", "odd", "good"] * 4:
        queue.add(name)
    spoil()
    ran = []
    with Worker(queue, lambda job: ran.append(job.name), prefetch=prefetch):
        queue.wait_until_empty(20)
    assert ran == ["good"] * 12
    assert len(queue.dlq) == 8


def test_locks_expire_beside_an_unreadable_job(storage, spoil):
    with Harness(storage) as h:
        jobs = [h.queue(name).add(name) for name in ("odd", "good")]
        for job in jobs:
            h.manager.pull(job.queue, lock_duration=5)
        spoil()
        h.advance(seconds=20)
        assert [job.refresh().state for job in jobs] == ["waiting", "waiting"]


def test_schedulers_fire_beside_one_with_an_unreadable_backoff(storage, sql, schema):
    with Harness(storage) as h:
        queue = Queue("q", h.manager)
        queue.schedulers.upsert("odd", every=60, job=JobSpec("odd", backoff=Backoff.fixed(7)))
        queue.schedulers.upsert("good", every=60)
        sql(f"""update {schema}.schedule set definition = replace(definition, '7000', '"7"')""")
        h.advance(seconds=61)
        assert [each.runs for each in queue.schedulers.list()] == [1, 1]
