"""The lines of the logger `bunqueue_py.runs`."""

import pytest

from bunqueue_py import DelayJob, Queue, QueueManager, Worker
from bunqueue_py.testing import Harness
from tests.support.waiting import until

LOGGER = "bunqueue_py.runs"


@pytest.fixture
def lines(caplog):
    caplog.set_level("INFO", LOGGER)
    return lambda: [record.getMessage() for record in caplog.records if record.name == LOGGER]


def test_a_completed_job_is_logged_with_its_wait_and_duration(lines, caplog):
    with Harness() as harness:
        queue = Queue("q", harness.manager)
        job = queue.add("mail", "secret", delay=10)
        harness.advance(seconds=13)
        with Worker(queue, lambda job: harness.manager.backend.clock.advance(seconds=0.25)):
            harness.advance(seconds=1)
    assert lines() == [f"queue 'q': job 'mail' ({job.id}) completed in 250 ms, after waiting 3.0 s"]
    assert (caplog.records[0].queue, caplog.records[0].job_id) == ("q", job.id)


def test_a_summary_replaces_the_lines_above_twenty_in_a_second(lines):
    with Harness() as harness:
        queue = Queue("q", harness.manager)
        with Worker(queue, lambda job: None):
            for name in "a" * 21 + "bb":
                queue.add(name)
            harness.advance(seconds=1)
            for n in range(42):
                queue.add(f"task {n}")
            harness.advance(seconds=0.5)
            assert len(lines()) == 41
        assert lines()[20] == (
            "queue 'q': 3 more jobs completed: 2 of 'b' (mean 0 ms), 1 of 'a' (mean 0 ms)"
        )
        (at_close,) = lines()[41:]
        assert "22 more jobs" in at_close
        assert at_close.endswith("and 2 other tasks")


def test_debug_has_every_start_and_end_but_no_data(lines, caplog):
    def handler(job):
        if job.name == "later":
            raise DelayJob(60)
        if job.name == "bad":
            raise ValueError(job.data)
        return job.data

    caplog.set_level("DEBUG", LOGGER)
    with Harness() as harness:
        queue = Queue("q", harness.manager)
        for name in ["good"] * 22 + ["later", "bad"]:
            queue.add(name, "secret", attempts=1)
        with Worker(queue, handler):
            harness.advance(seconds=1, raise_errors=False)
    text = "\n".join(lines())
    assert text.count("started attempt 1") == 24
    assert text.count("completed in") == 22
    assert text.count("was postponed after 0 ms (DelayJob)") == 1
    assert text.count("failed after 0 ms (ValueError)") == 1
    assert "secret" not in text


async def do_nothing(job):
    pass


@pytest.mark.slow
@pytest.mark.parametrize("handler", [lambda job: None, do_nothing], ids=["thread", "async"])
def test_an_idle_worker_has_accounted_for_every_job(lines, handler):
    def logged():
        return sum(int(line.split()[2]) if "more job" in line else 1 for line in lines())

    with QueueManager() as manager:
        queue = Queue("q", manager)
        for _ in range(60):
            queue.add("a")
        with Worker(queue, handler, concurrency=4):
            until(lambda: logged() == 60, "the summary")
