"""Functions in `retry_on` and `no_retry_on`, and the type and the message of a job's error."""

import asyncio
import builtins
import os
from concurrent.futures import Future
from typing import Union

import pytest

from bunqueue_py import (
    BatchOptions,
    DelayJob,
    Queue,
    Tasks,
    UnrecoverableError,
    ValidationError,
    Worker,
    as_completed,
)
from bunqueue_py.testing import hang
from tests.support.waiting import TIMEOUT


class HttpError(Exception):
    def __init__(self, status):
        super().__init__(f"status: {status}")
        self.status = status


def is_permanent(error):
    return error.status < 500


def is_temporary(error):
    return error.status >= 500


def error_for(what):
    if isinstance(what, list):
        return builtins.ExceptionGroup("several", [error_for(each) for each in what])
    return HttpError(what) if isinstance(what, int) else getattr(builtins, what)()


def throw(job):
    if job.data == "die":
        os._exit(1)
    raise error_for(job.data)


async def throw_async(job):
    throw(job)


def throw_for_each(jobs):
    return [error_for(job.data) for job in jobs]


def throw_for_all(jobs):
    throw(jobs[0])


def attempts_on(h, errors, **options):
    queue = h.queue("q")
    h.worker(queue, throw, **options)
    jobs = [queue.add("n", error) for error in errors]
    h.drain(raise_errors=False)
    return [job.refresh().attempts_made for job in jobs]


@pytest.mark.parametrize(
    ("options", "attempts"),
    [
        ({"retry_on": is_temporary}, [1, 3, 3]),
        ({"no_retry_on": is_permanent}, [1, 3, 3]),
        ({"no_retry_on": [is_permanent, KeyError]}, [1, 3, 1]),
        ({"retry_on": HttpError, "no_retry_on": is_permanent}, [1, 3, 1]),
        ({"retry_on": lambda error: True, "no_retry_on": HttpError}, [1, 1, 3]),
    ],
)
def test_a_function_decides_whether_an_error_is_retried(h, options, attempts):
    assert attempts_on(h, [404, 503, "KeyError"], **options) == attempts


@pytest.mark.parametrize("fn", [is_permanent, lambda error: asyncio.sleep(0)])
def test_a_function_that_fails_is_logged_and_the_job_is_retried(h, caplog, fn):
    assert attempts_on(h, ["KeyError"], no_retry_on=fn) == [3]
    assert f"{fn.__name__} of retry_on or no_retry_on failed for a KeyError" in caplog.text


@pytest.mark.skipif(not hasattr(builtins, "ExceptionGroup"), reason="needs Python 3.11")
@pytest.mark.parametrize(
    ("options", "mixed"), [({"no_retry_on": is_permanent}, 3), ({"retry_on": is_temporary}, 1)]
)
def test_a_function_gets_each_member_of_a_group(h, caplog, options, mixed):
    groups = [[404, [410]], [503, 502], [404, 503], [503, 404]]
    assert attempts_on(h, groups, **options) == [1, 3, mixed, mixed]
    assert "retry_on" not in caplog.text


def test_a_function_is_not_asked_about_timeouts_and_the_errors_of_the_library(h):
    def outlast(job):
        h.advance(seconds=2)
        raise KeyError

    def delay_then_give_up(job):
        raise errors.pop()

    asked, errors, queue = [], [UnrecoverableError(), DelayJob(1)], h.queue("q")
    h.worker(queue, {"late": outlast, "own": delay_then_give_up}, retry_on=asked.append)
    jobs = [queue.add("late", timeout=1), queue.add("own")]
    h.drain(raise_errors=False)
    assert [job.refresh().attempts_made for job in jobs] == [3, 1]
    assert asked == []


@pytest.mark.engine_independent
@pytest.mark.parametrize("bad", [throw_async, [KeyError, int], Union[KeyError, OSError]])  # noqa: UP007
def test_other_callables_are_refused(bad):
    with pytest.raises(ValidationError, match="no_retry_on"):
        Tasks(no_retry_on=bad)


@pytest.mark.slow
@pytest.mark.threads
@pytest.mark.parametrize("executor", ["thread", "process"])
@pytest.mark.parametrize("handler", [throw, throw_async, throw_for_each, throw_for_all])
def test_a_function_gets_the_real_exception_on_every_executor(manager, executor, handler):
    queue = Queue("q", manager)
    errors = [404, 404] if handler is throw_for_all else [404, 503, "KeyError", "OSError"]
    jobs = [queue.add("n", error, backoff=0) for error in errors]
    batch = BatchOptions(4, max_wait=0) if handler in (throw_for_each, throw_for_all) else None
    rules = [KeyError, is_permanent]
    with Worker(queue, handler, executor=executor, batch=batch, no_retry_on=rules):
        list(as_completed(jobs, TIMEOUT))
    expected = [1, 1] if handler is throw_for_all else [1, 3, 1, 3]
    assert [job.refresh().attempts_made for job in jobs] == expected
    assert jobs[0].refresh().error_type == f"{__name__}.HttpError"


IN_PROCESS = Tasks(queue="q", backoff=0)


@IN_PROCESS.task(retry_on=is_temporary, executor="process")
def fetch(status):
    if status is None:
        os._exit(1)
    raise HttpError(status)


@IN_PROCESS.task(retry_on=HttpError)
def fetch_again(status):
    raise HttpError(status)


@pytest.mark.slow
@pytest.mark.threads
def test_the_rules_of_a_task_replace_those_of_the_worker_in_a_process(manager):
    with IN_PROCESS.on(manager), IN_PROCESS.workers(no_retry_on=is_permanent):
        jobs = [fetch.delay(404), fetch.delay(503), fetch_again.delay(404), fetch.delay(None)]
        list(as_completed(jobs, TIMEOUT))
    assert [job.refresh().attempts_made for job in jobs] == [1, 3, 3, 3]
    assert jobs[-1].refresh().error_type is None


@pytest.mark.slow
@pytest.mark.threads
def test_the_answer_of_a_process_does_not_follow_its_error_to_another_job(manager):
    failure = Future()
    with Worker("q", throw, manager=manager, executor="process", no_retry_on=is_permanent) as inner:
        inner.on("failed", lambda job, error, will_retry: failure.set_exception(error))
        manager.push("q", 404)
        job = manager.push("outer", None, backoff=0)
        with Worker("outer", lambda job: failure.result(TIMEOUT), manager=manager):
            list(as_completed([job], TIMEOUT))
    assert (job.refresh().attempts_made, job.error_type) == (3, f"{__name__}.HttpError")


@pytest.mark.threads
def test_a_worker_with_processes_refuses_a_lambda(manager):
    with pytest.raises(ValidationError, match="imports the function of retry_on by its name"):
        Worker("q", throw, manager=manager, executor="process", retry_on=lambda error: True)


@pytest.mark.engine_independent
@pytest.mark.parametrize("on_task", [True, False])
def test_the_harness_refuses_a_lambda_for_processes(h, on_task):
    tasks, rule = Tasks(h.manager), {"no_retry_on": lambda error: True}
    tasks.task(executor="process", **(rule if on_task else {}))(error_for)
    with pytest.raises(ValidationError, match="imports the function of no_retry_on by its name"):
        tasks.workers(**({} if on_task else rule))


# -- error_type and error_message ------------------------------------------------------------------


def parts(job):
    return job.error_type, job.error_message


@pytest.mark.parametrize(
    ("error", "expected"),
    [(404, (f"{__name__}.HttpError", "status: 404")), ("KeyError", ("KeyError", ""))],
)
def test_a_job_has_the_type_and_the_message_of_its_error(h, error, expected):
    tasks, reported = Tasks(h.manager), []

    @tasks.task(backoff=60, on_failure=lambda job: reported.append(parts(job)))
    def fail():
        raise error_for(error)

    job = fail.delay()
    assert parts(job) == (None, None)
    with tasks.workers():
        h.advance(seconds=1)
        assert (job.refresh().state, parts(job.refresh())) == ("delayed", expected)
        h.drain(raise_errors=False)
    assert reported == [parts(job.refresh())] == [expected]


@pytest.mark.parametrize("end", ["timeout", "cancelled", "discarded"])
def test_a_failure_without_an_exception_has_no_type_even_if_an_attempt_raised(h, end):
    queue = h.queue("q")
    h.worker(queue, lambda job: throw(job) if job.attempt == 1 else hang())
    job = queue.add("n", 503, attempts=2, backoff=60, timeout=1)
    dependent = queue.add("n", depends_on=[job.id])
    h.advance(seconds=1)
    if end == "cancelled":
        job.cancel(job.refresh().error)
    elif end == "discarded":
        job.discard()
    h.advance(seconds=200)
    assert job.refresh().failed_reason == end
    for failed in (job.refresh(), dependent.refresh()):
        assert parts(failed) == (None, failed.error)
