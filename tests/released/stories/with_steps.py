"""Jobs that were stored between two steps."""

from datetime import timedelta

import bunqueue_py as bq
from bunqueue_py import steps
from tests.released.stories.by_id import shown
from tests.released.stories.opening import START

tasks = bq.Tasks(attempts=1)
effects = []
"""The steps whose functions were called. A step that is stored must not appear here again."""


def act(what):
    effects.append(f"{bq.current_job().custom_id}: {what}")
    return (what, START)


@tasks.task(queue="steps")
def label(text: str) -> str:
    return f"label {text}"


@tasks.task(queue="steps")
def sleeps() -> list:
    before = steps.run("before", act, "before")
    steps.sleep("in transit", timedelta(hours=5))
    return [before, steps.run("after", act, "after")]


@tasks.task(queue="steps")
def waits(hours: int) -> list:
    before = steps.run("before", act, "before")
    try:
        return [before, steps.wait("approval", timedelta(hours=hours))]
    except bq.StepFailedError as error:
        return [before, error.name, steps.run("refund", act, "refund")]


@tasks.task(queue="steps")
def has_children() -> list:
    early = steps.start("early", label.node("early"))
    late = steps.start("late", label.using(delay=timedelta(hours=4)).node("late"))
    return [early.result(), late.result()]


@tasks.task(queue="steps")
async def does_all() -> list:
    child = await steps.aio.start("child", label.node("of a coroutine"))
    result = await child
    await steps.aio.sleep("short", 1)
    return [result, await steps.aio.wait("approval", timedelta(days=3))]


@tasks.task(queue="steps")
def loops() -> int:
    def turn(page):
        act(f"page {page}")
        return page + 1 if page < 3 else None

    return steps.loop("pages", turn, 0)


@tasks.task(queue="steps")
def fails() -> list:
    """It was stored as a dead letter, after its second step had failed."""
    return [steps.run("before", act, "before"), steps.run("ship", act, "ship")]


def run_steps(h):
    effects.clear()
    with tasks.on(h.manager), tasks.workers():
        for custom_id in ("is signalled", "does_all"):
            assert h.queue("steps").get_job(custom_id=custom_id).signal("approval", True)
        h.queue("steps").get_job(custom_id="fails").retry()
        h.advance(hours=12)
    jobs = h.manager.iter_jobs("steps")
    ended = [
        f"{job.custom_id or job.name} {job.finished_at} {job.result(timeout=0)}" for job in jobs
    ]
    return {"ended": sorted(ended), "effects": sorted(effects)}


def ship(job):
    def charge():
        effects.append(job.name)
        return ("charged", START)

    if job.name == "sleeps":
        return steps.sleep("in transit", timedelta(hours=5))
    if job.name == "is signalled":
        return steps.wait("approval", timedelta(days=3))
    return steps.run("charge", charge)


def run_shipments(h):
    """Runs the jobs whose steps were only in a journal."""
    effects.clear()
    h.worker("steps", ship)
    h.advance(hours=12)
    results = {job.name: shown(job.result(timeout=0), None) for job in h.manager.iter_jobs("steps")}
    return {"steps": results, "effects": list(effects)}
