"""Retries of a pipeline's jobs: due times, inputs that run again, and inputs that are gone."""

from datetime import timedelta

import pytest

from bunqueue_py import JobStateError, Tasks

WEEK = timedelta(days=7)


class Press:
    """Two tasks. Each of them fails while its name is in `broken`."""

    def __init__(self, h):
        self.tasks = Tasks(h.manager, attempts=1)
        self.broken = set()
        self.published = []

        @self.tasks.task(queue="render")
        def render():
            assert "render" not in self.broken
            return "text"

        @self.tasks.task
        def publish(text):
            assert "publish" not in self.broken
            self.published.append(text)

        self.render = render
        self.publish = publish


@pytest.fixture
def press(h):
    press = Press(h)
    with press.tasks.workers():
        yield press


def run_while_broken(h, press, name):
    press.broken.add(name)
    h.run_until_idle(raise_errors=False)
    press.broken.clear()


@pytest.mark.parametrize("due", ["at", "after"])
@pytest.mark.parametrize("repair", ["flow", "jobs", "retry_all", "auto_retry"])
def test_a_repaired_job_keeps_its_due_time(h, press, repair, due):
    queues = [h.queue("render"), h.queue("default")]
    for queue in queues:
        queue.dlq.configure(auto_retry=repair == "auto_retry")
    text = press.render.result_of()
    job = press.publish.at(h.now + WEEK, text) if due == "at" else press.publish.after(WEEK, text)
    run_while_broken(h, press, "render")
    if repair == "flow":
        job.flow().retry()
    elif repair == "jobs":
        for each in reversed(job.flow().jobs()):
            each.retry()
    elif repair == "retry_all":
        for queue in queues:
            queue.dlq.retry_all(spread=60)
    h.advance(hours=4)
    repaired = h.manager.get_job(job.id)
    assert (repaired.state, repaired.run_at) == ("delayed", job.run_at)
    assert press.published == []
    repaired.promote()
    h.run_until_idle()
    assert press.published == ["text"]


def test_a_cancelled_job_keeps_its_time_after_a_retry(h, press):
    job = press.publish.after(WEEK, press.render.result_of())
    job.flow().cancel()
    job.flow().retry(include_cancelled=True)
    h.run_until_idle()
    assert press.published == []
    h.advance(days=7)
    assert press.published == ["text"]


@pytest.mark.parametrize("input_fails", [False, True])
def test_a_job_waits_for_an_input_that_runs_again(h, press, input_fails):
    job = press.publish.delay(press.render.result_of())
    run_while_broken(h, press, "publish")
    h.queue("render").pause()
    job.flow().jobs()[1].retry()
    job.flow().retry()
    h.advance(minutes=5)
    waiting = h.manager.get_job(job.id)
    assert (waiting.state, waiting.attempts_made) == ("waiting-children", 0)
    h.queue("render").resume()
    if input_fails:
        run_while_broken(h, press, "render")
    h.advance(minutes=1)
    if input_fails:
        assert h.manager.get_job(job.id).failed_reason == "dependency_failed"
    else:
        assert press.published == ["text"]


def test_a_pipeline_whose_input_was_purged_must_be_enqueued_again(h, press):
    job = press.publish.delay(press.render.result_of())
    run_while_broken(h, press, "render")
    h.queue("render").dlq.purge()
    with pytest.raises(JobStateError, match="enqueue the pipeline again"):
        job.flow().retry()
    with pytest.raises(JobStateError, match="must be enqueued again"):
        job.retry()
