"""Steps in the asyncio tasks that a handler creates, and inside hooks."""

import asyncio
import sys

import pytest

from bunqueue_py import FlowNode, RunEnded, StepFailedError, UnrecoverableError, steps

needs_task_groups = pytest.mark.skipif(sys.version_info < (3, 11), reason="needs TaskGroup")


def run(h, handler, **options):
    h.worker("q", handler, **options)
    job = h.queue("q").add("n", attempts=1)
    h.run_until_idle(raise_errors=False)
    return job.refresh()


async def in_task_group(*coroutines):
    async with asyncio.TaskGroup() as group:
        for coroutine in coroutines:
            group.create_task(coroutine)


async def refuse():
    raise UnrecoverableError("fraud")


@needs_task_groups
def test_a_group_of_permanent_errors_fails_its_step_permanently(h):
    async def handler(job):
        try:
            await steps.aio.run("check", lambda: in_task_group(refuse(), refuse()))
        except StepFailedError as error:
            return error.reason

    assert run(h, handler).return_value == "fraud"


@needs_task_groups
@pytest.mark.parametrize("is_cancelled", [True, False])
def test_compensating_is_refused_only_after_a_cancelled_step(h, is_cancelled):
    refunds = []

    async def handler(job):
        shipped = asyncio.Event()

        async def ship():
            await steps.aio.run("ship", asyncio.Event().wait if is_cancelled else int)
            shipped.set()

        async def check():
            await (asyncio.sleep(0) if is_cancelled else shipped.wait())
            await refuse()

        [error] = await asyncio.gather(
            in_task_group(ship(), steps.aio.run("check", check)), return_exceptions=True
        )
        await steps.aio.run("refund", refunds.append, len(error.exceptions))

    job = run(h, handler)
    assert refunds == ([] if is_cancelled else [1])
    assert ("after step 'ship' had been cancelled" in (job.error or "")) == is_cancelled


@pytest.mark.parametrize("inside_a_step", [False, True])
def test_a_cancelled_step_may_be_called_again_or_given_up_inside_a_step(h, inside_a_step):
    async def give_up():
        task = asyncio.ensure_future(steps.aio.run("slow", asyncio.Event().wait))
        await asyncio.sleep(0)
        task.cancel()
        await asyncio.wait([task])

    async def handler(job):
        if inside_a_step:
            await steps.aio.run("outer", give_up)
        else:
            await give_up()
            await steps.aio.run("slow", int)
        return await steps.aio.run("next", int, 7)

    assert run(h, handler).return_value == 7


@pytest.mark.parametrize(
    "both",
    [
        asyncio.gather,
        lambda *waits: asyncio.gather(*waits, return_exceptions=True),
        lambda *waits: asyncio.wait(list(map(asyncio.ensure_future, waits))),
        pytest.param(in_task_group, marks=needs_task_groups),
    ],
)
def test_a_handler_does_not_go_on_before_all_its_waits_are_over(h, both):
    seen = []

    async def hook(job):
        try:
            yield
        except BaseException as error:
            await asyncio.sleep(0)
            seen.append(type(getattr(error, "exceptions", [error])[0]))

    async def handler(job):
        await both(steps.aio.wait("a", 60), steps.aio.wait("b", 60))
        seen.append("went on")

    job = run(h, handler, around=[hook])
    assert (job.state, seen) == ("delayed", [RunEnded])
    job.signal("a")
    job.signal("b")
    h.run_until_idle()
    assert (job.refresh().state, seen) == ("completed", [RunEnded, "went on"])


@pytest.mark.skipif(sys.version_info < (3, 12), reason="needs eager tasks")
@pytest.mark.parametrize("wait", ["sleep", "signal", "child"])
@pytest.mark.parametrize("is_nested", [False, True])
def test_a_handler_stops_at_a_wait_in_a_task_that_starts_eagerly(h, wait, is_nested):
    seen = []

    async def gather(waiting):
        await asyncio.sleep(0)
        seen.append(await asyncio.gather(waiting, return_exceptions=True))

    async def handler(job):
        asyncio.get_running_loop().set_task_factory(asyncio.eager_task_factory)
        if wait == "child":
            waiting = await steps.aio.start("part", FlowNode("parts", "part"))
        elif wait == "sleep":
            waiting = steps.aio.sleep("pause", 60)
        else:
            waiting = steps.aio.wait("answer", 60)
        await (asyncio.create_task(gather(waiting)) if is_nested else gather(waiting))

    job = run(h, handler)
    assert (job.finished_at, seen) == (None, [])


def test_a_race_is_refused_even_if_a_signal_has_come(h):
    async def handler(job):
        h.manager.signal(job.id, "yes")
        h.manager.signal(job.id, "no")
        waits = [asyncio.ensure_future(steps.aio.wait(name, 60)) for name in ("yes", "no")]
        await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)

    assert "FIRST_COMPLETED" in run(h, handler).error


def test_hooks_end_after_the_running_steps_and_may_call_a_step(h):
    order = []

    def hook(job):
        try:
            yield
        finally:
            steps.run("report", order.append, "hook")

    async def handler(job):
        begun = asyncio.Event()

        async def pay():
            begun.set()
            await asyncio.sleep(0.01)
            order.append("paid")

        async def fail():
            await begun.wait()
            raise OSError

        await asyncio.gather(steps.aio.run("pay", pay), fail())

    run(h, handler, around=[hook])
    assert order[:2] == ["paid", "hook"]
