"""`@tasks.task(setup=...)`. The test of the recipe for a model covers worker processes."""

import threading
from contextlib import closing
from queue import SimpleQueue
from unittest.mock import Mock, patch

import pytest

from bunqueue_py import Tasks, ValidationError
from tests.support.waiting import TIMEOUT, until


def plain(): ...


async def coroutine(): ...


def generator():
    yield


@pytest.mark.threads
@pytest.mark.parametrize("fn", [plain, coroutine])
def test_a_shared_setup_runs_once_and_holds_back_only_its_queues(manager, fn):
    tasks = Tasks(manager)
    may_end = threading.Event()
    load = Mock(side_effect=lambda: may_end.wait(TIMEOUT))
    jobs = [tasks.task(queue=name, setup=load)(fn).delay() for name in "ab"]
    other = tasks.task(queue="other")(coroutine)
    with closing(tasks.workers(concurrency=2).start()):
        other.delay().result(TIMEOUT)
        assert [job.refresh().state for job in jobs] == ["waiting"] * 2
        may_end.set()
        for job in jobs:
            job.result(TIMEOUT)
    load.assert_called_once_with()


@pytest.mark.threads
@pytest.mark.parametrize("fn", [plain, coroutine])
def test_a_failed_setup_stops_the_worker_and_fails_no_job(manager, fn):
    tasks = Tasks(manager)
    job = tasks.task(setup=Mock(side_effect=[OSError("no model"), None]))(fn).delay()
    with pytest.raises(OSError, match="no model"):
        tasks.workers().run()
    assert (job.refresh().state, job.attempts_made) == ("waiting", 0)
    with tasks.workers():
        job.result(TIMEOUT)


@pytest.mark.threads
def test_no_setup_begins_after_the_close(manager):
    tasks = Tasks(manager)
    threads = SimpleQueue()
    may_end = threading.Event()
    second = Mock()

    def first():
        threads.put(threading.current_thread())
        may_end.wait(TIMEOUT)

    tasks.task(setup=first)(plain)
    tasks.task(setup=second)(coroutine)
    workers = tasks.workers().start()
    thread = threads.get(timeout=TIMEOUT)
    workers.close()
    may_end.set()
    thread.join(TIMEOUT)
    second.assert_not_called()


@pytest.mark.parametrize("error", [OSError, SystemExit])
def test_the_harness_runs_a_setup_before_the_first_real_job(h, error, monkeypatch):
    tasks = Tasks(h.manager, attempts=1)
    load = Mock(side_effect=[error("no model"), None])
    task = tasks.task(setup=load, executor="process")(plain)
    other = tasks.task(coroutine)
    monkeypatch.setitem(globals(), "plain", task)  # A process imports each task by its name.
    monkeypatch.setitem(globals(), "coroutine", other)
    other.delay()
    with tasks.workers():
        with patch.object(task, "fn", return_value=1):
            task.delay()
            h.drain()
        load.assert_not_called()
        jobs = [task.delay(), task.delay()]
        with pytest.raises(error, match="no model"):
            h.drain()
        h.drain()
    assert [job.refresh().state for job in jobs] == ["completed"] * 2
    assert load.call_count == 2


@pytest.mark.engine_independent
@pytest.mark.parametrize("setup", [coroutine, generator, "load"])
def test_a_setup_must_be_a_plain_function(h, setup):
    with pytest.raises(ValidationError, match="plain function"):
        Tasks(h.manager).periodic(every=60, setup=setup)(plain)


@pytest.mark.threads
def test_a_setup_that_hangs_is_logged_once(manager, monkeypatch, caplog):
    monkeypatch.setattr("bunqueue_py.core.workers.worker.SLOW_SETUP_S", 0.01)
    tasks = Tasks(manager)
    task = tasks.task(setup=lambda: until(lambda: "not returned" in caplog.text, "the line"))(plain)
    with tasks.workers(concurrency=3):
        task.delay().result(TIMEOUT)
    assert caplog.text.count("has not returned") == 1
