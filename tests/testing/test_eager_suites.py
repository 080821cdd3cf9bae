"""What a test suite that comes from an eager mode needs of the Harness."""

import asyncio
from datetime import datetime, timedelta, timezone

import pytest

from bunqueue_py import (
    DelayJob,
    JobFailedError,
    ManagerConfig,
    PickleSerializer,
    Tasks,
    ValidationError,
)
from bunqueue_py.testing import Harness

PICKLE = ManagerConfig(serializer=PickleSerializer(allow_unsafe=True))
FAR = datetime(2999, 1, 1, tzinfo=timezone.utc)


@pytest.fixture
def tasks(tmp_path):
    return Tasks(tmp_path / "jobs.db", backoff=0)


def test_an_add_raises_the_exception_of_the_first_failed_attempt(tasks):
    runs = []

    @tasks.task
    def check(value):
        runs.append(value)
        if value == "later":
            raise DelayJob(60)
        if value == "outer":
            check.delay("bad")
        if value == "bad":
            raise LookupError("a bug")

    with Harness(immediate=True, raise_errors=True) as h, tasks.on(h.manager), tasks.workers():
        with pytest.raises(LookupError, match="a bug"):
            check.delay("bad")
        assert runs == ["bad"]
        assert check.delay("good").refresh().state == "completed"
        assert check.delay("later").refresh().state == "delayed"
        with pytest.raises(LookupError):
            check.delay("outer")
        with pytest.raises(LookupError):
            asyncio.run(check.aio.delay("bad"))
        with pytest.raises(LookupError):
            list(check.map(["bad"]))


def test_an_add_raises_a_timeout_that_leaves_attempts(tasks):
    @tasks.task(timeout=1, backoff=60)
    def slow():
        h.advance(seconds=2)

    with Harness(immediate=True, raise_errors=True) as h, tasks.on(h.manager), tasks.workers():
        with pytest.raises(JobFailedError, match="longer than its timeout") as caught:
            slow.delay()
        assert caught.value.reason == "timeout"


def test_raise_errors_needs_immediate():
    with pytest.raises(ValidationError, match="needs immediate=True"):
        Harness(raise_errors=True)


@pytest.mark.parametrize(("way", "lines"), [("fixed", 1), ("creeping", 1), ("virtual", 0)])
def test_a_task_that_enqueues_itself_by_the_systems_clock_is_logged(tasks, caplog, way, lines):
    hour = timedelta(hours=1)

    @tasks.task
    def poll(runs):
        now = {"fixed": FAR, "creeping": FAR + timedelta(milliseconds=runs), "virtual": h.now}[way]
        if runs < 250:
            poll.at(now + hour, runs + 1)

    with Harness(start=FAR) as h, tasks.on(h.manager), tasks.workers():
        poll.delay(0)
        h.advance(hours=250)
    assert caplog.text.count("task.after(delay)") == lines


@pytest.mark.parametrize(("own", "other"), [(PICKLE, None), (None, PICKLE)])
def test_another_serializer_than_that_of_the_tasks_warns(tmp_path, own, other):
    tasks = Tasks(tmp_path / "jobs.db", config=own)
    with (
        Harness(config=other) as h,
        pytest.warns(RuntimeWarning, match=r"Harness\(config=") as caught,
        tasks.on(h.manager),
    ):
        assert [warning.filename for warning in caught] == [__file__]
    with Harness(config=own) as h, tasks.on(h.manager):
        assert tasks.manager is h.manager
