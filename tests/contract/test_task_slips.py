"""Slips in maps, steps, hooks and `on_failure` get an answer, and correct code gets none."""

import asyncio
from enum import Enum
from functools import partial, wraps
from itertools import count, repeat

import pytest

from bunqueue_py import JsonSerializer, ManagerConfig, Tasks, ValidationError, steps
from bunqueue_py.testing import Harness

ROWS = list(range(8))


@pytest.fixture(autouse=True)
def no_earlier_warnings(monkeypatch):
    monkeypatch.setattr("bunqueue_py._util.setting_warnings._warnings", set())


@pytest.fixture
def tasks(h):
    return Tasks(h.manager)


# -- maps ------------------------------------------------------------------------------------------


@pytest.fixture
def pair():
    with Harness(waits_run_jobs=True) as h:
        tasks = Tasks(h.manager)

        @tasks.task
        def pair(first, second=None):
            return [first, second]

        with tasks.workers():
            yield pair


@pytest.mark.parametrize(
    "inputs",
    [
        lambda: (ROWS, "small"),
        lambda: ("small", ROWS),
        lambda: (iter(ROWS), "small"),
        lambda: (ROWS, {"temperature": 0}),
    ],
    ids=["text", "text first", "after an iterator", "dict"],
)
def test_a_constant_that_ends_a_map_warns_once(pair, inputs, caplog):
    for _ in range(2):
        assert list(pair.map(*inputs())) == list(map(list, zip(*inputs(), strict=False)))
    (warning,) = caplog.messages
    assert "itertools.repeat" in warning


def test_a_constant_that_ends_an_async_map_warns(pair, caplog):
    async def read():
        return [result async for result in pair.amap(ROWS, "ab")]

    assert asyncio.run(read()) == [[0, "a"], [1, "b"]]
    assert "itertools.repeat" in caplog.text


@pytest.mark.parametrize(
    "inputs",
    [
        lambda: ("abc",),
        lambda: ("abc", range(3)),
        lambda: (iter([1, 2, 3]), "abc"),
        lambda: ([1, 2], "abcdef"),
        lambda: (count(), "abc"),
        lambda: ("abc", repeat(1)),
        lambda: ((n for n in count()), {"a": 1}),
        lambda: ({"a": 1, "b": 2}, [1, 2]),
    ],
)
def test_a_map_over_letters_or_keys_does_not_warn(pair, inputs, caplog):
    assert list(pair.map(*inputs()))
    assert caplog.messages == []


def test_a_map_with_one_custom_id_warns_if_its_rows_differ(pair, caplog):
    keyed = pair.using(custom_id="nightly")
    list(keyed.map([1, 1]))
    assert caplog.messages == []
    assert list(keyed.map([1, 2, 3])) == [[1, None]] * 3
    (warning,) = caplog.messages
    assert "the key 'nightly'" in warning


def test_an_exception_class_as_rerun_warns_once(pair, tmp_path, caplog):
    list(pair.map([1], checkpoint=tmp_path / "pairs.db", rerun=bool))
    assert caplog.messages == []
    for _ in range(2):
        list(pair.map([1], checkpoint=tmp_path / "pairs.db", rerun=TimeoutError))
    (warning,) = caplog.messages
    assert "TimeoutError makes every finished row run again" in warning


# -- steps -----------------------------------------------------------------------------------------

STEPS = {
    "run": lambda steps, fn: steps.run("charge", fn),
    "loop": lambda steps, fn: steps.loop("charge", fn, 0),
    "transaction": lambda steps, fn: steps.transaction("charge", None, fn),
}


def run_job(h, handler):
    job = h.queue("q").add("n", attempts=3)
    h.worker("q", handler)
    h.advance(hours=1)
    return job.refresh()


@pytest.mark.parametrize("step", STEPS.values(), ids=STEPS)
@pytest.mark.parametrize("is_async", [False, True])
def test_a_step_that_gets_a_result_in_place_of_a_function_is_not_retried(h, step, is_async):
    async def async_handler(job):
        await step(steps.aio, "payment 7")

    job = run_job(h, async_handler if is_async else lambda job: step(steps, "payment 7"))
    assert (job.state, job.attempts_made) == ("failed", 1)
    assert "step 'charge' needs a function, but got str" in job.error


def test_a_step_that_gets_none_is_retried(h):
    job = run_job(h, lambda job: steps.run("charge", None))
    assert (job.state, job.attempts_made) == ("failed", 3)
    assert "step 'charge' needs a function" in job.error


def test_a_stored_step_needs_no_function(h):
    functions = ["gone", lambda: 7]

    def handler(job):
        result = steps.run("charge", functions.pop())
        steps.sleep("rest", 1)
        return result

    assert run_job(h, handler).result() == 7


def test_a_handler_may_catch_the_error_of_a_step_without_a_function(h):
    def handler(job):
        with pytest.raises(TypeError):
            steps.run("notify", "none")

    h.assert_completed(run_job(h, handler))


# -- hooks and workers -----------------------------------------------------------------------------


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


class Word(str, Enum):
    THREAD = "thread"


def test_a_worker_has_the_value_of_an_enum_as_its_name(h):
    assert type(h.worker("q", print, name=Word.THREAD).name) is str


def test_a_task_may_have_an_enum_as_its_executor(h, tasks):
    job = tasks.task(name="send", executor=Word.THREAD)(work).delay()
    with tasks.workers():
        h.run_until_idle()
    h.assert_completed(job)


# -- on_failure ------------------------------------------------------------------------------------


def alert(job): ...


def work(): ...


@pytest.mark.parametrize("is_async", [False, True])
def test_the_delay_of_a_task_as_on_failure_warns_once(tasks, is_async, caplog):
    alerting = tasks.task(alert)
    tasks.task(name="a", on_failure=alerting)(work)
    tasks.task(name="b", on_failure=lambda job: alerting.delay(job.id))(work)
    tasks.workers().start().close()
    assert caplog.messages == []
    for name in "cd":
        tasks.task(name=name, on_failure=(alerting.aio if is_async else alerting).delay)(work)
    tasks.workers().start().close()
    (warning,) = caplog.messages
    assert "can never enqueue 'alert'" in warning


def test_on_failure_may_be_a_delay_that_could_store_the_job(tasks, caplog):
    class OwnSerializer(JsonSerializer): ...

    with Harness(config=ManagerConfig(serializer=OwnSerializer())) as other:
        for each in (tasks, Tasks(other.manager)):
            each.task(on_failure=each.task(alert).delay)(work)
            tasks.enqueuing(lambda spec: spec)
            each.workers().start().close()
    assert caplog.messages == []
