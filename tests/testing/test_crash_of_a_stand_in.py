"""Memory that stands in for the application's file keeps its jobs in a crash, as the file does."""

import pytest

from bunqueue_py import Queue, Tasks, Worker
from bunqueue_py.testing import Harness, hang


def story(h):
    """Returns what a crash does to jobs in each state, and how they end."""
    queue = Queue("q", h.manager)
    h.worker(queue, lambda job: hang() if (job.name, job.attempt) == ("hangs", 1) else job.attempt)
    jobs = [queue.add("completes"), queue.add("hangs"), queue.add("waits")]
    jobs.append(queue.add("delayed", delay=60))
    jobs.append(queue.add("dependent", depends_on=[jobs[1]]))
    jobs.append(Queue("pulled", h.manager).add("pulled", attempts=1))
    h.manager.pull("pulled")
    h.run_until_idle()
    report = h.crash_and_restart()
    after_crash = [(job.refresh().state, job.attempts_made) for job in jobs]
    workers = len(h.manager.workers.list())
    h.drain()
    ends = [(job.refresh().state, job.attempts_made, job.error) for job in jobs]
    return len(report.kept), report.lost, report.in_memory, after_crash, workers, ends


def test_a_crash_leaves_what_it_leaves_in_a_file(tmp_path):
    with Harness(tmp_path / "real.db") as h:
        expected = story(h)
    with Harness() as h, Tasks(tmp_path / "replaced.db").on(h.manager):
        assert story(h) == expected
    assert expected[:3] == (6, [], False)


def test_an_application_in_memory_loses_its_jobs():
    with Harness() as h, Tasks().on(h.manager):
        job = Queue("q", h.manager).add("job")
        assert h.crash_and_restart().lost == [job.id]


@pytest.fixture(params=["file", "stand-in"])
def h(request, tmp_path):
    if request.param == "file":
        with Harness(tmp_path / "real.db") as harness:
            yield harness
    else:
        with Harness() as harness, Tasks(tmp_path / "replaced.db").on(harness.manager):
            yield harness


def test_a_retry_does_not_wait_for_a_handler_that_has_died(h):
    h.worker("q", lambda job: hang() if job.attempt == 1 else "done")
    job = h.queue("q").add("job", timeout=1, backoff=0.1)
    h.advance(seconds=2)
    h.crash_and_restart()
    h.run_until_idle()
    assert job.result() == "done"


def test_the_group_concurrency_of_a_worker_dies_with_it(h):
    queue = h.queue("q")
    Worker(queue, lambda job: None, group_concurrency=1).start()
    h.crash_and_restart()
    h.worker(queue, lambda job: hang(), concurrency=2)
    jobs = [queue.add("job", group="acme") for _ in range(2)]
    h.run_until_idle()
    assert [job.refresh().state for job in jobs] == ["active", "active"]
