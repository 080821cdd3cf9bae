"""Hooks around the runs of handlers and tasks."""

import asyncio
import sys
import threading
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from functools import partial, wraps

import pytest

from bunqueue_py import (
    BatchOptions,
    DelayJob,
    JobFailedError,
    Tasks,
    ValidationError,
    Worker,
    current_job,
)
from tests.support.waiting import TIMEOUT

PLACE = ContextVar("place")


def plain(job):
    if job.data:
        raise {"key": KeyError, "stop": StopIteration}[job.data]("from the handler")
    return "done"


async def coroutine(job):
    return plain(job)


HANDLERS = pytest.mark.parametrize("handler", [plain, coroutine])


def run(h, handler, hook, data=None):
    job = h.queue("q").add("n", data, attempts=1)
    h.worker("q", handler, around=[hook])
    h.run_until_idle(raise_errors=False)
    return job.refresh()


def test_hooks_run_around_each_run_of_a_task_from_the_outside_in(h):
    tasks, seen = Tasks(h.manager), []

    def make(name):
        def hook(job):
            seen.append(f"{name} {job.attempt}")
            try:
                yield
            finally:
                seen.append(f"/{name}")

        return hook

    @tasks.task(attempts=2, backoff=0)
    def flaky():
        if current_job(required=True).attempt == 1:
            raise ConnectionError

    tasks.around(make("a"))
    flaky.delay()
    with tasks.workers(around=[make("b")]):
        h.drain()
    assert seen == ["a 1", "b 1", "/b", "/a", "a 2", "b 2", "/b", "/a"]


@HANDLERS
def test_a_hook_sees_the_exception_and_cannot_swallow_it(h, handler):
    seen = []

    def swallow(job):
        try:
            yield
        except KeyError as error:
            seen.append(error)
        return "no result"

    job = run(h, handler, swallow, "key")
    assert (job.state, job.error, len(seen)) == ("failed", "KeyError: 'from the handler'", 1)
    assert "swallow" not in "".join(job.stacktrace)


@dataclass(frozen=True)
class Declined(Exception):
    code: int


@pytest.mark.parametrize("is_async", [False, True])
def test_a_frozen_exception_passes_through_a_hook_unchanged(h, is_async):
    def charge(job):
        raise Declined(51)

    async def charge_async(job):
        charge(job)

    def timing(job):
        yield

    job = h.queue("q").add("n")
    h.worker("q", charge_async if is_async else charge, around=[timing], no_retry_on=Declined)
    h.run_until_idle(raise_errors=False)
    assert (job.refresh().attempts_made, job.error_type.endswith("Declined")) == (1, True)
    assert "in timing" not in "".join(job.stacktrace)


def test_stop_iteration_passes_through_a_hook_unchanged(h):
    def hook(job):
        yield

    assert run(h, plain, hook, "stop").error == "StopIteration: from the handler"


@HANDLERS
def test_a_hook_may_postpone_the_job(h, handler):
    def later(job):
        try:
            yield
        except KeyError:
            raise DelayJob(60) from None

    job = run(h, handler, later, "key")
    assert (job.state, job.attempts_made) == ("delayed", 0)


def never(job):
    yield from ()


def twice(job):
    yield
    yield


async def never_async(job):
    for _ in ():
        yield


async def twice_async(job):
    yield
    yield


def raises_before(job):
    raise OSError("no session")
    yield


async def raises_after(job):
    yield
    raise OSError("no commit")


@pytest.mark.parametrize(
    ("hook", "error"),
    [
        (never, "never has ended without a yield"),
        (twice, "twice has yielded twice"),
        (never_async, "never_async has ended without a yield"),
        (twice_async, "twice_async has yielded twice"),
        (raises_before, "OSError: no session"),
        (raises_after, "OSError: no commit"),
    ],
)
def test_a_faulty_hook_fails_the_run_and_is_named(h, hook, error):
    job = run(h, coroutine, hook)
    assert error in job.error
    assert f"hook {hook.__name__}" in "".join([job.error, *job.stacktrace])


def test_a_plain_handler_must_not_return_a_coroutine_past_its_hooks(h):
    def hook(job):
        yield

    assert "async def" in run(h, lambda job: coroutine(job), hook).error


@pytest.mark.engine_independent
@pytest.mark.parametrize("around", [[plain], [contextmanager(twice)], twice, [twice_async]])
def test_a_worker_with_an_unusable_hook_is_refused(h, around):
    with pytest.raises(ValidationError, match="hook"):
        h.worker("q", {"a": coroutine, "b": plain}, around=around)


def place():
    try:
        task = id(asyncio.current_task())
    except RuntimeError:
        task = None
    return [threading.get_ident(), task]


def in_place(job):
    token = PLACE.set(place())
    yield
    PLACE.reset(token)


async def in_place_async(job):
    await asyncio.sleep(0)
    PLACE.set(place())
    yield


def is_in_place(job):
    return PLACE.get() == place()


async def is_in_place_async(job):
    await asyncio.sleep(0)
    return is_in_place(job)


MIXED = {"a": is_in_place, "b": is_in_place_async}


@pytest.mark.threads
@pytest.mark.parametrize(
    ("handler", "hook", "executor"),
    [
        (is_in_place, in_place, "thread"),
        (MIXED, in_place, "thread"),
        (is_in_place_async, in_place_async, "thread"),
        pytest.param(is_in_place_async, in_place_async, "process", marks=pytest.mark.slow),
        pytest.param(MIXED, in_place, "process", marks=pytest.mark.slow),
    ],
)
def test_a_hook_runs_in_the_thread_task_and_context_of_the_handler(queue, handler, hook, executor):
    with Worker(queue, handler, around=[hook], executor=executor):
        assert [queue.add(name, attempts=1).result(TIMEOUT) for name in "ab"] == [True, True]


@pytest.mark.threads
def test_the_hook_of_a_batch_gets_the_list(queue):
    def refuse(jobs):
        yield
        raise OSError(f"{len(jobs)} jobs")

    jobs = [queue.add("n", attempts=1) for _ in range(2)]
    with (
        Worker(queue, lambda jobs: [1, 2], batch=BatchOptions(2), around=[refuse]),
        pytest.raises(JobFailedError, match="2 jobs"),
    ):
        jobs[1].result(TIMEOUT)


@pytest.mark.skipif(sys.version_info < (3, 11), reason="needs ExceptionGroup")
@pytest.mark.parametrize("is_async", [False, True])
def test_an_exception_group_passes_through_hooks_unchanged(h, is_async):
    class Refused(ExceptionGroup):  # noqa: F821
        pass

    raised, seen = Refused("two fields", [KeyError("a"), StopIteration()]), []

    def hook(job):
        try:
            yield
        except Exception as error:
            seen.append(error)
            raise

    def refuse(job):
        raise raised

    async def refuse_async(job):
        raise raised

    job = h.queue("q").add("n", attempts=3)
    h.worker("q", refuse_async if is_async else refuse, around=[hook, hook], no_retry_on=Refused)
    h.run_until_idle(raise_errors=False)
    assert seen == [raised, raised]
    assert job.refresh().state == "failed"
    assert "Raised by the hook" not in "".join(job.stacktrace)


@HANDLERS
def test_a_hook_gets_the_result_from_its_yield(h, handler):
    seen = []

    def hook(job):
        seen.append((yield))

    async def async_hook(job):
        seen.append((yield))

    job = h.queue("q").add("n")
    h.worker("q", handler, around=[hook, async_hook if handler is coroutine else hook])
    h.run_until_idle()
    assert seen == ["done", "done"] == [job.result()] * 2


@pytest.fixture
def tasks(h):
    return Tasks(h.manager)


def work(): ...


def session():
    yield


def test_a_hook_without_the_job_is_refused_before_a_job_is_taken(h, tasks):
    tasks.around(session)  # A program that only enqueues keeps working.
    job = tasks.task(name="send")(work).delay()
    with pytest.raises(ValidationError, match="the job, but session takes"), tasks.workers():
        h.run_until_idle()
    assert job.refresh().state == "waiting"


def test_a_hook_may_get_its_parameters_from_a_decorator_or_a_partial(h):
    @wraps(session)
    def decorated(job):
        yield from session()

    def named(name, job):
        yield

    job = h.queue("q").add("n")
    h.worker("q", lambda job: None, around=[decorated, partial(named, "a")])
    h.run_until_idle()
    h.assert_completed(job)
