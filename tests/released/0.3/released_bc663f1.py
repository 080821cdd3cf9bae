"""A program written against version 0.3, and the data that it left.

Run with that version, Django 6, pydantic and PostgreSQL installed, it writes the files beside this
one and what it then finds in them. The suite opens copies with today's package and must find the
same.

    *.sqlite*, stories.json        files of schema 4; models.sqlite needs pydantic
    postgres.sql, postgres.json    a dump of PostgreSQL schema 2, which needs pydantic too
    public.pickle                  every public class and function
"""

import importlib
import json
import os
import pickle
import shutil
import subprocess
import sys
from datetime import timedelta
from pathlib import Path

import bunqueue_py as bq
from bunqueue_py import steps
from bunqueue_py.testing import Harness

FOLDER = Path(__file__).resolve().parent


def load(folder, name):
    sys.path.insert(0, str(FOLDER.with_name(folder)))
    try:
        return importlib.import_module(name)
    finally:
        sys.path.pop(0)


second = load("0.2", "released_0dd773a")  # its jobs and values serve this release too
first = second.first
START, LATER = first.START, first.LATER


def models():
    return load("0.3", "models_bc663f1")


# -- jobs with steps -------------------------------------------------------------------------------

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
        if page == 2 and bq.current_job().timeline[-1].at < LATER:
            raise bq.DelayJob(7200)
        act(f"page {page}")
        return page + 1 if page < 3 else None

    return steps.loop("pages", turn, 0)


@tasks.task(queue="steps")
def fails() -> list:
    def ship():
        if bq.current_job().timeline[-1].at < LATER:
            raise bq.UnrecoverableError("no courier")
        return act("ship")

    return [steps.run("before", act, "before"), steps.run("ship", ship)]


def add_steps(h):
    with tasks.on(h.manager):
        with tasks.workers():
            for task in (sleeps, has_children, does_all, loops, fails):
                task.using(custom_id=task.name).delay()
            waits.using(custom_id="is signalled").delay(72)
            waits.using(custom_id="times out").delay(3)
            waits.using(custom_id="has completed").delay(72).signal("approval", first.LONG)
            resumes = waits.using(custom_id="was signalled").delay(72)
            h.advance(seconds=2)
        resumes.signal("approval", None)
        waits.using(custom_id="has not started").delay(72).signal("approval", {"by": ("ada",)})


def run_steps(h):
    effects.clear()
    with tasks.on(h.manager), tasks.workers():
        for custom_id in ("is signalled", "does_all"):
            assert h.queue("steps").get_job(custom_id=custom_id).signal("approval", True)
        h.queue("steps").get_job(custom_id="fails").retry()
        h.advance(hours=12)
    jobs = h.manager.iter_jobs("steps")
    ended = [f"{job.custom_id or job.name} {job.finished_at} {job.result(timeout=0)}" for job in jobs]
    return {"ended": sorted(ended), "effects": sorted(effects)}


def look(manager):
    found = first.look(manager, Path("steps"))
    found["steps"] = {
        job_id: [[s.name, s.kind, s.status, s.at, first.shown(s.value, None)] for s in stored]
        for job_id in found["jobs"]
        if (stored := manager.job_steps(job_id))
    }
    return found


# -- writing ---------------------------------------------------------------------------------------


def write_steps(path):
    with Harness(path) as h:
        add_steps(h)


def write_models(path):
    with Harness(path) as h:
        models().add_jobs(h)


def write_postgres(address):
    second.write_postgres(address)
    with Harness(bq.PostgresStorage(address), start=START + timedelta(minutes=32), seed=1) as h:
        add_steps(h)
        models().add_jobs(h)


# -- reading ---------------------------------------------------------------------------------------


def story(path):
    """What this program finds in a file, and what becomes of its jobs."""
    if path.name == "steps.sqlite":
        return story_of(path, tasks, run_steps)
    if path.name == "models.sqlite":
        return story_of(path, models().tasks, models().run_jobs)
    return second.story(path)


def story_of(storage, its_tasks, run):
    with Harness(storage, start=LATER) as h, its_tasks.on(h.manager):
        found = {"problems": h.manager.verify().problems, "opened": look(h.manager), "ran": run(h)}
    return json.loads(json.dumps(found, default=str))


def postgres_story(address):
    """The same for a database into which the dump was loaded."""
    storage = bq.PostgresStorage(address)
    manager, _ = second.open_postgres(storage, LATER)
    with manager, models().tasks.on(manager):
        found = {
            "problems": manager.verify().problems,
            "opened": look(manager),
            "settings": first.look_further(manager),
        }
        for scheduler in manager.schedulers.list():  # they would run all day
            if scheduler.queue == "planned":
                bq.Queue("planned", manager).schedulers.remove(scheduler.id)
    with Harness(storage, start=LATER, seed=2) as h:
        found["steps"] = run_steps(h)
        found["models"] = models().run_jobs(h)
        found["tasks"] = second.run_tasks(h)
        queues = ("late", "parents", "running", "waiting")
        for queue in queues:
            h.worker(queue, lambda job: None)
        h.advance(minutes=1)
        found["left"] = {
            queue: first.told(h.manager.counts(queue), "waiting delayed completed failed")
            for queue in (*queues, "steps", "models")
        }
    return json.loads(json.dumps(found, default=str))


# -- all of it -------------------------------------------------------------------------------------

WRITERS = {**second.WRITERS, "steps.sqlite": write_steps, "models.sqlite": write_models}


def save(name, found):
    (FOLDER / name).write_text(json.dumps(found, indent=1) + "\n", encoding="utf-8")


def write_all(address):
    stories, scratch = {}, Path(second.WRITTEN_IN)
    for name in WRITERS:
        shutil.rmtree(scratch, ignore_errors=True)
        scratch.mkdir()
        # Each file is written in a process of its own, since some of the writers die.
        subprocess.run([sys.executable, __file__, "--write", name], cwd=scratch, check=True)
        for file in sorted(scratch.iterdir()):
            if not file.name.endswith((".lock", "-shm")):
                shutil.copy(file, FOLDER)
        stories[name] = story(scratch / name)
    shutil.rmtree(scratch)
    save("stories.json", stories)

    write_postgres(address)
    command = ["pg_dump", "--schema=bunqueue", "--no-owner", "--rows-per-insert=1000", address]
    lines = subprocess.check_output(command, encoding="utf-8").splitlines(keepends=True)
    dump = "".join(line for line in lines if not line.startswith(("\\restrict", "\\unrestrict")))
    (FOLDER / "postgres.sql").write_text(dump, encoding="utf-8")
    save("postgres.json", postgres_story(address))

    public = second.public_objects()
    public |= {f"bunqueue_py.steps.{name}": getattr(steps, name) for name in steps.__all__}
    pickles = {name: pickle.dumps(value, 4) for name, value in public.items() if callable(value)}
    (FOLDER / "public.pickle").write_bytes(pickle.dumps(pickles, 4))


if __name__ == "__main__":
    program = __import__(Path(__file__).stem)  # imported, so that tasks and classes have names
    if sys.argv[1:2] == ["--write"]:
        program.WRITERS[sys.argv[2]](Path(sys.argv[2]))
    else:
        program.write_all(os.environ["BUNQUEUE_TEST_POSTGRES"])
