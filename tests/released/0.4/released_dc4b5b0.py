"""A program written against version 0.4, and the data that it left.

Run with that version, Django 6, pydantic and PostgreSQL installed, it writes the files beside this
one and what it then finds in them. The suite opens copies with today's package and must find the
same.

    *.sqlite*, stories.json        files of schema 4; models.sqlite needs pydantic
    journal.sqlite.recent          a journal, without the zeros that fill it to 2 MiB
    postgres.sql, postgres.json    a dump of PostgreSQL schema 2 at revision 3; needs pydantic too
    public.pickle                  every public class and function
"""

import importlib
import json
import os
import pickle
import shutil
import sqlite3
import subprocess
import sys
import threading
import time
from datetime import timedelta
from pathlib import Path
from unittest import mock

import bunqueue_py as bq
from bunqueue_py import steps
from bunqueue_py.testing import Harness

FOLDER = Path(__file__).resolve().parent
sys.path.insert(0, str(FOLDER.with_name("0.3")))
import released_bc663f1 as third  # its jobs and values serve this release too

sys.path.pop(0)

second = third.second
first = third.first
START = first.START
LATER = first.LATER

models = third.models
story_of = third.story_of
postgres_story = third.postgres_story


# -- a file whose last calls are only in its journal -----------------------------------------------

effects = []
"""The steps whose functions were called. A step that is stored must not appear here again."""


def ship(job):
    def charge():
        effects.append(job.name)
        return ("charged", START)

    if job.name == "sleeps":
        return steps.sleep("in transit", timedelta(hours=5))
    if job.name == "is signalled":
        return steps.wait("approval", timedelta(days=3))
    return steps.run("charge", charge)


def write_journal(path):
    """Some jobs are committed. Then another program locks the database, so that the calls after
    that reach only the journal, and the process dies."""
    storage = bq.SqliteStorage(path, flush_interval=600, max_lag=3600)
    # Only a manager with threads has a journal, and such a manager refuses a virtual clock.
    with mock.patch("time.time_ns", return_value=int(START.timestamp()) * 10**9):
        manager = bq.QueueManager(storage, config=first.config(path))
    for name in ("completes", "is removed", "is changed"):
        manager.push("early", 0, name=name, custom_id=name)
    manager.flush()

    other = sqlite3.connect(path, isolation_level=None)
    other.execute("BEGIN IMMEDIATE")
    change_committed_jobs(manager)
    add_jobs(manager)
    run_jobs(manager)
    change_settings(manager)
    begin_steps(manager)
    manager.push("waiting", name="the last call")
    os._exit(0)


def change_committed_jobs(manager):
    early = bq.Queue("early", manager)
    manager.ack(manager.pull(early), first.LONG)
    early.remove(early.get_job(custom_id="is removed"))
    changed = early.get_job(custom_id="is changed")
    early.update_data(changed, "new")
    early.change_priority(changed, 5)


def add_jobs(manager):
    waiting = bq.Queue("waiting", manager)
    for number in range(3):  # The journal has a short form for a job that is like the one before.
        plain = waiting.add("plain", number)
    waiting.add_bulk([("bulk", number) for number in range(3)])
    waiting.add("long", first.LONG)
    waiting.add("text", first.PLAIN["text"], tags=("\u00e9",), custom_id='\u00e9"')
    waiting.add("delayed", 1, delay=7200, priority=3)
    waiting.add("one key", 2, deduplication=bq.Deduplication("k", ttl=86_400), group="g")
    waiting.add("dependent", 3, depends_on=[plain])
    children = [bq.FlowNode("children", "good", 4), bq.FlowNode("late", "late", 5)]
    bq.FlowProducer(manager).add(bq.FlowNode("parents", "parent", children=children))


def run_jobs(manager):
    wait = bq.Backoff.fixed(7200, jitter=0)
    manager.ack(manager.pull("children"), "result")
    manager.push("done", name="gone", remove_on_complete=True)
    manager.ack(manager.pull("done"))
    manager.push("failing", name="again", attempts=3, backoff=wait)
    manager.push("failing", name="dead letter", attempts=1)
    for _ in range(2):
        manager.fail(manager.pull("failing"), "torn \udc80")
    manager.push("running", name="again", attempts=3, backoff=wait)
    manager.push("running", name="last", attempts=1)
    for _ in range(2):
        job = manager.pull("running", owner="somebody")
        manager.add_log(job, "begun")
        manager.update_progress(job, 50)
    manager.push("running", name="released")
    manager.release(manager.pull("running"))


def change_settings(manager):
    queue = bq.Queue("settings", manager)
    queue.pause()
    queue.limits.set_concurrency(3)
    queue.limits.set_rate_limit(100, 60)
    queue.stalls.configure(interval=60, max_stalls=0, grace=1)
    queue.dlq.configure(max_entries=10)
    queue.groups["paused"].pause()
    bq.Queue("planned", manager).schedulers.upsert("every", every=7200, limit=2)
    # for a queue that never has a job, so that nothing is sent
    manager.webhooks.add("http://127.0.0.1/hooks", ["job.failed"], queue="nobody", secret="s")


def begin_steps(manager):
    """A handler waits for a commit before its first step, and no commit comes. So this function
    makes the engine's calls for `ship`, each in a thread, since they wait for their commits too."""
    queue = bq.Queue("steps", manager)
    for name in ("charges", "sleeps"):
        queue.add(name, attempts=3, backoff=bq.Backoff.fixed(60, jitter=0))
    charges = manager.pull(queue)
    sleeps = manager.pull(queue)
    signalled = queue.add("is signalled", delay=7200)

    engine = manager._engine
    value = bq.JsonSerializer().dumps(("charged", START))
    calls = [
        (engine.save_step, charges.id, charges.token, "run", "charge", "done", value),
        (engine.suspend, sleeps.id, sleeps.token, "sleep", "in transit", 5 * 3_600_000),
        (manager.signal, signalled.id, "approval", first.LONG),
    ]
    for function, job_id, *arguments in calls:
        threading.Thread(target=function, args=(job_id, *arguments)).start()
        while not manager.job_steps(job_id):
            time.sleep(0.001)


def journal_story(path):
    with Harness(path, start=LATER, config=first.config(path)) as h:
        found = {
            "problems": h.manager.verify().problems,
            "opened": third.look(h.manager),
            "settings": first.look_further(h.manager),
        }
        effects.clear()
        h.worker("steps", ship)
        h.advance(hours=12)
        results = {job.name: job.result(timeout=0) for job in h.manager.iter_jobs("steps")}
        found["steps"] = {name: first.shown(results[name], None) for name in sorted(results)}
        found["effects"] = list(effects)
    manager, clock = first.open_manager(path, LATER + timedelta(hours=12))
    with manager:
        found["ran"] = first.run_all(manager, clock)
    return json.loads(json.dumps(found, default=str))


# -- all of it -------------------------------------------------------------------------------------

WRITERS = {**third.WRITERS, "journal.sqlite": write_journal}


def story(path):
    """What this program finds in a file, and what becomes of its jobs."""
    if path.name == "journal.sqlite":
        return journal_story(path)
    return third.story(path)


def save(name, found):
    (FOLDER / name).write_text(json.dumps(found, indent=1) + "\n", encoding="utf-8")


def write_files():
    stories = {}
    scratch = Path(second.WRITTEN_IN)
    for name in WRITERS:
        shutil.rmtree(scratch, ignore_errors=True)
        scratch.mkdir()
        # Each file is written in a process of its own, since some of the writers die.
        subprocess.run([sys.executable, __file__, "--write", name], cwd=scratch, check=True)
        for file in sorted(scratch.iterdir()):
            if file.suffix == ".recent":
                (FOLDER / file.name).write_bytes(file.read_bytes().rstrip(b"\0"))
            elif not file.name.endswith((".lock", "-shm")):
                shutil.copy(file, FOLDER)
        stories[name] = story(scratch / name)
    shutil.rmtree(scratch)
    save("stories.json", stories)


def write_dump(address):
    third.write_postgres(address)
    command = ["pg_dump", "--schema=bunqueue", "--no-owner", "--rows-per-insert=1000", address]
    lines = subprocess.check_output(command, encoding="utf-8").splitlines(keepends=True)
    dump = "".join(line for line in lines if not line.startswith(("\\restrict", "\\unrestrict")))
    (FOLDER / "postgres.sql").write_text(dump, encoding="utf-8")
    save("postgres.json", postgres_story(address))


def write_public_objects():
    public = second.public_objects()
    public |= {f"bunqueue_py.steps.{name}": getattr(steps, name) for name in steps.__all__}
    pickles = {name: pickle.dumps(value, 4) for name, value in public.items() if callable(value)}
    (FOLDER / "public.pickle").write_bytes(pickle.dumps(pickles, 4))


if __name__ == "__main__":
    program = importlib.import_module(Path(__file__).stem)  # so that tasks and classes have names
    if sys.argv[1:2] == ["--write"]:
        program.WRITERS[sys.argv[2]](Path(sys.argv[2]))
    else:
        program.write_files()
        program.write_dump(os.environ["BUNQUEUE_TEST_POSTGRES"])
        program.write_public_objects()
