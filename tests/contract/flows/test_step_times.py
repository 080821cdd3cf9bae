"""Steps that sleep or wait until a given time."""

from datetime import datetime, timedelta

import pytest

from bunqueue_py import StepFailedError, steps

DAY = timedelta(days=1)


def start(h, handler):
    job = h.queue("q").add("n", attempts=1)
    h.worker("q", handler)
    h.run_until_idle(raise_errors=False)
    return job.refresh()


def wait_in_vain(name, timeout):
    with pytest.raises(StepFailedError):
        steps.wait(name, timeout)


@pytest.mark.parametrize("wait", [steps.sleep, wait_in_vain])
@pytest.mark.parametrize("form", ["datetime", "timedelta", "seconds"])
def test_a_job_that_waits_until_a_time_may_wake_late(h, wait, form):
    due = h.now + DAY

    def handler(job):
        left = due - job.now
        wait("due", {"datetime": due, "timedelta": left, "seconds": left.total_seconds()}[form])

    job = start(h, handler)
    assert (job.state, job.run_at) == ("delayed", due)
    h.queue("q").pause()
    h.advance(days=2)
    h.queue("q").resume()
    h.run_until_idle()
    h.assert_completed(job)


def test_a_time_in_the_past_continues_in_the_same_run(h):
    runs = []

    async def handler(job):
        runs.append(job.now)
        await steps.aio.sleep("past", job.now - DAY)
        await steps.aio.sleep("negative", -1)
        with pytest.raises(StepFailedError):
            await steps.aio.wait("never sent", job.now)
        return await steps.aio.wait("sent early", -DAY)

    job = h.queue("q").add("n")
    job.signal("sent early", 7)
    h.worker("q", handler)
    h.run_until_idle()
    assert (job.result(), len(runs), len(job.steps())) == (7, 1, 4)


def test_the_stored_due_time_stands_when_the_code_names_a_past_time(h):
    times = [h.now + DAY]
    job = start(h, lambda job: steps.sleep("due", times[0]))
    times[0] = h.now - DAY
    h.advance(hours=23)
    assert job.refresh().state == "delayed"


def test_a_datetime_needs_a_time_zone(h):
    assert "time zone" in start(h, lambda job: steps.sleep("due", datetime(2031, 1, 1))).error
