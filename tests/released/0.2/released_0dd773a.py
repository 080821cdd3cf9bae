"""A program written against version 0.2, and the data that it left.

Run with that version, Django 6 and PostgreSQL installed, it writes the files beside this one and
what it then finds in them. The suite opens copies with today's package and must find the same.

    *.sqlite*, stories.json        files of schema 3
    postgres.sql, postgres.json    a dump of PostgreSQL schema 1
    public.pickle                  every public class and function
"""

import contextlib
import importlib
import inspect
import json
import os
import pickle
import shutil
import sqlite3
import subprocess
import sys
from datetime import timedelta
from pathlib import Path

import bunqueue_py as bq
from bunqueue_py.testing import Harness, VirtualClock

FOLDER = Path(__file__).resolve().parent
sys.path.insert(0, str(FOLDER.with_name("0.1")))
import released_0965dc8 as first  # its jobs and values serve this release too

sys.path.pop(0)

START, LATER = first.START, first.LATER
WRITTEN_IN = "/tmp/bunqueue-released"
"""An outbox and its queue name each other by absolute paths."""


# -- tasks -----------------------------------------------------------------------------------------

tasks = bq.Tasks(attempts=2, backoff=bq.Backoff.fixed(5, jitter=0))


@tasks.task(queue="emails")
def send(to: str, subject: str = "Hello") -> str:
    return f"{subject}, {to}"


@tasks.task(queue="reports")
async def report(year: int, **filters) -> list:
    return [year, filters, sorted(bq.current_job().children_values().values())]


@tasks.periodic(cron="30 2 * * *", tz="Europe/Rome", queue="upkeep")
def clean_up() -> str:
    return "clean"


def add_tasks(h):
    with tasks.on(h.manager):
        with tasks.workers():  # stores the schedule
            send.delay("ada")
            h.run_until_idle()
        send.delay("bob", subject="Again")
        send.using(priority=5, custom_id="urgent").delay("eve")
        send.after(7200, "cy")
        report.at(START + timedelta(hours=9), 2029, region=("north", 1))
        parts = [send.node("a"), send.node("b")]
        bq.FlowProducer(h.manager).fan_in(parts, final=report.node(2030))


def run_tasks(h):
    with tasks.on(h.manager), tasks.workers():
        h.advance(hours=12)
    jobs = [job for queue in ("emails", "reports", "upkeep") for job in h.manager.iter_jobs(queue)]
    return sorted(f"{job.name} {job.data} {job.state} {job.result(timeout=0)}" for job in jobs)


# -- writing ---------------------------------------------------------------------------------------


def write_tasks(path):
    with Harness(path) as h:
        add_tasks(h)


def write_outbox(path):
    """One row was taken and is not deleted yet, others are committed and not taken. Then the
    process dies."""
    manager, _ = first.open_manager(path, START)
    orders = bq.Queue("orders", manager)
    shop = sqlite3.connect(f"{path}.shop")
    with shop, manager.joining(shop):
        orders.add("taken", 0)
    manager.flush()
    with shop, manager.joining(shop):
        plain = orders.add("plain", first.PLAIN["tuple"], priority=3, tags=("t",))
        orders.add("long", first.LONG, delay=60, attempts=5, backoff=bq.Backoff.fixed(9))
        orders.add("dependent", 1, depends_on=[plain])
        orders.add_bulk([bq.JobSpec("named", n, custom_id="once") for n in (2, 3)])
        orders.add("keyed", 4, deduplication=bq.Deduplication("k", ttl=60), group="g")
        child = bq.FlowNode("orders", "child", 5)
        bq.FlowProducer(manager).add(bq.FlowNode("orders", "parent", children=[child]))
    os._exit(0)


def write_postgres(address):
    with Harness(bq.PostgresStorage(address)) as h:
        first.finish_jobs(h)
        first.fail_jobs(h)
        first.add_flows(h)
        add_tasks(h)
        h.advance(to=START + timedelta(minutes=30))
        first.add_waiting_jobs(h)
        first.configure_queues(h)
        h.queue("running").add("held", attempts=2, backoff=bq.Backoff.fixed(60, jitter=0))
        h.manager.pull("running", owner="somebody")
    manager, _ = open_postgres(bq.PostgresStorage(address), START + timedelta(minutes=31))
    with manager:
        # for a queue that never has a job, so that nothing is sent
        manager.webhooks.add("http://127.0.0.1/hooks", ["job.failed"], queue="nobody", secret="s")


def public_objects():
    """Every public class and function, by the name under which a program imports it."""
    found = {}
    for name in ("", ".testing", ".web", ".django"):
        module = importlib.import_module(f"bunqueue_py{name}")
        names = getattr(module, "__all__", None) or dir(module)
        found |= {f"{module.__name__}.{each}": getattr(module, each) for each in names}
    for page in sorted((Path(bq.__file__).parents[1] / "docs" / "reference").glob("*.md")):
        for line in page.read_text().splitlines():
            if line.startswith("::: "):
                module, _, name = line[4:].rpartition(".")
                found[line[4:]] = getattr(importlib.import_module(module), name)
    return {
        name: value
        for name, value in found.items()
        if inspect.isclass(value) or inspect.isfunction(value)
    }


# -- reading ---------------------------------------------------------------------------------------


def story(path):
    """What this program finds in a file, and what becomes of its jobs."""
    if path.name == "tasks.sqlite":
        with Harness(path, start=LATER) as h:
            found = {"opened": first.look(h.manager, path), "ran": run_tasks(h)}
    elif path.name == "outbox.sqlite":
        found = outbox_story(path)
    else:
        return first.story(path)
    return json.loads(json.dumps(found, default=str))


def outbox_story(path):
    shop = f"{path}.shop"
    moved = (WRITTEN_IN, str(path.resolve().parent))
    with contextlib.closing(sqlite3.connect(shop)) as connection, connection:
        connection.execute("UPDATE bunqueue_outbox SET target = replace(target, ?, ?)", moved)
    with contextlib.closing(sqlite3.connect(path)) as connection, connection:
        connection.execute(
            "UPDATE rest SET key = replace(key, ?1, ?2), body = replace(body, ?1, ?2)"
            " WHERE kind IN ('outbox', 'receipt')",
            moved,
        )
    manager, clock = first.open_manager(path, LATER)
    with manager:
        manager.flush()
        found = {"opened": first.look(manager, path), "ran": first.run_all(manager, clock)}
    with contextlib.closing(sqlite3.connect(shop)) as connection:
        found["rows left"] = connection.execute("SELECT id FROM bunqueue_outbox").fetchall()
    return found


def open_postgres(storage, moment):
    clock = VirtualClock(moment)
    config = bq.ManagerConfig(allow_private_webhooks=True)
    return bq.QueueManager(storage, clock=clock, background=False, config=config), clock


def postgres_story(address):
    """The same for a database into which the dump was loaded."""
    storage = bq.PostgresStorage(address)
    manager, _ = open_postgres(storage, LATER)
    with manager:
        found = {
            "problems": manager.verify().problems,
            "opened": first.look(manager, Path("postgres")),
            "settings": first.look_further(manager),
        }
        for scheduler in manager.schedulers.list():  # they would run all day
            if scheduler.queue == "planned":
                bq.Queue("planned", manager).schedulers.remove(scheduler.id)
    with Harness(storage, start=LATER) as h:
        found["tasks"] = run_tasks(h)
        queues = ("late", "parents", "running", "waiting")
        for queue in queues:
            h.worker(queue, lambda job: None)
        h.advance(minutes=1)
        found["left"] = {
            queue: first.told(h.manager.counts(queue), "waiting delayed completed failed")
            for queue in queues
        }
    return json.loads(json.dumps(found, default=str))


# -- all of it -------------------------------------------------------------------------------------

WRITERS = {**first.WRITERS, "tasks.sqlite": write_tasks, "outbox.sqlite": write_outbox}


def save(name, found):
    (FOLDER / name).write_text(json.dumps(found, indent=1) + "\n", encoding="utf-8")


def write_all(address):
    stories = {}
    for name in WRITERS:
        shutil.rmtree(WRITTEN_IN, ignore_errors=True)
        os.mkdir(WRITTEN_IN)
        # in a process of its own, since some of them die
        subprocess.run([sys.executable, __file__, "--write", name], cwd=WRITTEN_IN, check=True)
        for file in sorted(Path(WRITTEN_IN).iterdir()):
            if not file.name.endswith((".lock", "-shm")):
                shutil.copy(file, FOLDER)
        stories[name] = story(Path(WRITTEN_IN, name))
    shutil.rmtree(WRITTEN_IN)
    save("stories.json", stories)

    write_postgres(address)
    command = ["pg_dump", "--schema=bunqueue", "--no-owner", "--rows-per-insert=1000", address]
    lines = subprocess.check_output(command, encoding="utf-8").splitlines(keepends=True)
    dump = "".join(line for line in lines if not line.startswith(("\\restrict", "\\unrestrict")))
    (FOLDER / "postgres.sql").write_text(dump, encoding="utf-8")
    save("postgres.json", postgres_story(address))

    pickles = {name: pickle.dumps(value, 4) for name, value in public_objects().items()}
    (FOLDER / "public.pickle").write_bytes(pickle.dumps(pickles, 4))


if __name__ == "__main__":
    program = __import__(Path(__file__).stem)  # imported, so that tasks and classes have names
    if sys.argv[1:2] == ["--write"]:
        program.WRITERS[sys.argv[2]](Path(sys.argv[2]))
    else:
        program.write_all(os.environ["BUNQUEUE_TEST_POSTGRES"])
