"""`steps.start` with `task.result_of(...)`: a job adds a pipeline as its child."""

import asyncio
import gc

import pytest

from bunqueue_py import JobFailedError, QueueManager, Tasks, current_job, result_of, steps
from tests.support.waiting import TIMEOUT

tasks = Tasks()
calls = []
enqueued = []
broken = set()


@tasks.enqueuing
def note(spec):
    enqueued.append(spec.name)


@tasks.task(attempts=1)
def part(n):
    assert n not in broken
    calls.append(n)
    return n


@tasks.task
def total(parts):
    return sum(parts)


def diamond(delay=0):
    one = part.result_of(1)
    two = part.using(delay=delay).result_of(2)
    return total.result_of([total.result_of([one, two]), one])


@tasks.task(queue="parents", unique_by="delay")
def whole(delay=0):
    return steps.start("all", diamond(delay)).result()


@tasks.task(queue="coroutines")
async def whole_async():
    return await (await steps.aio.start("all", diamond()))


@tasks.task(queue="coroutines")
async def side_by_side():
    shared = part.result_of(1)
    pipelines = [shared, *(total.result_of([shared, n]) for n in range(8))]
    children = await asyncio.gather(*map(steps.aio.start, "abcdefghi", pipelines))
    return [await child for child in children]


@tasks.task
def sharing(own_step, replay):
    one = part.result_of(1)
    if own_step:
        steps.start("one", one)
    first = steps.start("first", total.result_of([one]))
    if replay:
        first.result()
    return steps.start("second", total.result_of([one, 10])).result()


MISUSES = {
    "needs task.result_of": lambda: part(1),
    "has its job already": lambda: result_of(current_job()),
    "has unique_by": lambda: whole.result_of(),
    "Cannot store": lambda: total.result_of([part.result_of(object())]),
}


@tasks.task
def misusing(how):
    steps.start("child", MISUSES[how]())


@pytest.fixture(autouse=True)
def fresh_records():
    for records in (calls, enqueued, broken):
        records.clear()


@pytest.fixture
def running(h):
    with tasks.on(h.manager), tasks.workers():
        yield h


@pytest.mark.parametrize("parent", [whole, whole_async])
def test_a_replay_adds_nothing_and_repeats_no_hook(running, parent, caplog):
    job = parent.delay()
    running.drain()
    assert (job.result(), sorted(calls)) == (4, [1, 2])
    assert sorted(enqueued) == ["part", "part", "total", "total", parent.name]
    assert job.flow().counts().completed == running.manager.counts().total == 5
    gc.collect()
    assert "total.result_of" not in caplog.text


def test_the_flow_of_the_parent_cancels_and_retries_the_pipeline(running):
    job = whole.delay(60)
    running.run_until_idle()
    assert job.flow().cancel() == 4
    assert job.flow().retry(include_cancelled=True) == 4
    running.drain()
    assert (job.result(), calls) == (4, [1, 2])


def test_a_failed_input_fails_the_parent_until_the_flow_is_retried(running):
    broken.add(2)
    job = whole.delay()
    running.drain(raise_errors=False)
    running.assert_failed(job)
    broken.clear()
    job.flow().retry()
    running.drain()
    assert (job.result(), calls) == (4, [1, 2])


@pytest.mark.parametrize("replay", [False, True])
@pytest.mark.parametrize("own_step", [False, True])
def test_an_input_of_two_steps_runs_once_and_needs_its_own_step(running, own_step, replay):
    job = sharing.delay(own_step, replay)
    running.drain(raise_errors=False)
    assert calls == [1]
    if own_step:
        assert job.result() == 11
    else:
        assert "steps.start of its own" in job.refresh().error


@pytest.mark.parametrize("how", MISUSES)
def test_a_misuse_fails_the_job_at_once(running, how):
    job = misusing.delay(how)
    running.run_until_idle(raise_errors=False)
    running.assert_failed(job)
    assert how in job.refresh().error


def test_a_gather_starts_its_pipelines_in_order():
    with QueueManager() as manager, tasks.on(manager), tasks.workers():
        assert side_by_side.delay().result(TIMEOUT) == [1, *range(1, 9)]
    assert calls == [1]


@pytest.mark.slow
def test_a_job_in_a_process_starts_a_pipeline():
    with QueueManager() as manager, tasks.on(manager):  # noqa: SIM117
        with tasks.workers("default"), tasks.workers("parents", executor="process"):
            assert whole.delay().result(TIMEOUT) == 4
    assert sorted(calls) == [1, 2]


@pytest.mark.slow
def test_a_job_in_a_process_learns_which_argument_cannot_be_stored():
    with QueueManager() as manager, tasks.on(manager), tasks.workers("default", executor="process"):
        job = misusing.delay("Cannot store")
        with pytest.raises(JobFailedError, match=r"Cannot store \$\.n"):
            job.result(TIMEOUT)
