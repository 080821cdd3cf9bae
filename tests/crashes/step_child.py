"""A process of `step_rounds.py`: a worker, or the sender of jobs and signals.

    python -m tests.crashes.step_child STORAGE ROLE

All processes append to one ledger, so its lines are in the order in which things happened.
"""

import asyncio
import json
import logging
import multiprocessing
import os
import random
import sys
import time
from functools import partial
from uuid import uuid4

from bunqueue_py import FlowNode, ManagerConfig, QueueManager, Worker, current_job, steps

LEDGER, VERSION, BANK = "STEP_ROUNDS_LEDGER", "STEP_ROUNDS_VERSION", "STEP_ROUNDS_BANK"
"""Variables of the environment, which handler processes inherit. `BANK` is the address of a
database with two accounts, and is set only if the queues are in that database."""

CONFIG = ManagerConfig(keep_completed=None, keep_results=1_000_000)
ROLES = ("thread", "coroutine", "process", "sender")
#: A job gets more attempts than the kills can use up.
STURDY = {"attempts": 1000, "backoff": 0.01}
#: Seconds. No lock expires and no wait times out, however busy the machine is.
NEVER = 86_400
TURNS, BACKLOG, TRANSFERS = 3, 4, 2
MOVE_MONEY = """
with moved as (update account set balance = balance + case name when 'to' then 1 else -1 end)
insert into transfer select %s, %s from pg_sleep(0.005)
"""
LOCK_ACCOUNTS = "select from account order by name for update"


def note(what, job=None, step=None, value=None):
    """Appends to the ledger. A handler process writes under the id of its worker's process."""
    parent = multiprocessing.parent_process()
    process = os.getpid() if parent is None else parent.pid
    entry = json.dumps([process, what, job, step, value])
    file = os.open(os.environ[LEDGER], os.O_WRONLY | os.O_APPEND)
    try:
        os.write(file, f"\n{entry};".encode())
    finally:
        os.close(file)


class Ledger:
    """Reads the ledger while it grows."""

    def __init__(self, path):
        self.path, self.offset = path, 0

    def new_entries(self):
        with open(self.path, "rb") as file:
            file.seek(self.offset)
            text = file.read()
        text = text[: text.rfind(b";") + 1]
        self.offset += len(text)
        # Skip lines without the final semicolon, which a kill has cut short.
        return [json.loads(line[:-1]) for line in text.splitlines() if line.endswith(b";")]


# -- the handlers ----------------------------------------------------------------------------------


def deployed_steps():
    """The (kind, name) of the steps in this version of the code. Each version has another
    selection, in another order."""
    chance = random.Random(os.environ[VERSION])
    plan = [("run", f"call {n}") for n in chance.sample(range(6), 4)]
    plan += [("start", f"child {n}") for n in chance.sample(range(3), chance.randint(1, 2))]
    plan += [("loop", "pages"), ("sleep", "pause"), ("wait", "early"), ("wait", "late")]
    if os.environ.get(BANK):
        plan += [("transaction", f"transfer {n}") for n in range(TRANSFERS)]
    chance.shuffle(plan)
    return plan


def effect(name):
    """Returns a value that no other execution of the step returns."""
    value = uuid4().hex
    note("effect", current_job().id, name, value)
    return value


def returned(name, value):
    note("returned", current_job().id, name, value)


def call(name):
    value = effect(name)
    time.sleep(0.005)  # so that kills often hit a step
    return value


async def call_async(name):
    value = effect(name)
    await asyncio.sleep(0.005)
    return value


def turn(name, cursor):
    """A turn that gets a cursor proves that the turn before it was stored."""
    number, value = cursor
    if number:
        returned(f"{name} {number - 1}", value)
    return [number + 1, call(f"{name} {number}")] if number < TURNS else None


def transfer(name):
    import psycopg

    def move_money(db):
        note("transfers", current_job().id, name)
        db.execute(LOCK_ACCOUNTS)
        db.execute(MOVE_MONEY, [current_job().id, name])

    with psycopg.connect(os.environ[BANK]) as db:
        steps.transaction(name, db, move_money)


async def transfer_async(name):
    import psycopg

    async def move_money(db):
        note("transfers", current_job().id, name)
        await db.execute(LOCK_ACCOUNTS)
        await db.execute(MOVE_MONEY, [current_job().id, name])

    async with await psycopg.AsyncConnection.connect(os.environ[BANK]) as db:
        await steps.aio.transaction(name, db, move_money)


def child_node(name):
    return FlowNode("children", "child", [current_job().id, name], **STURDY)


def parent(job):
    children = {}
    for kind, name in deployed_steps():
        if kind == "run":
            returned(name, steps.run(name, call, name))
        elif kind == "loop":
            returned(f"{name} {TURNS - 1}", steps.loop(name, partial(turn, name), [0, None])[1])
        elif kind == "transaction":
            transfer(name)
        elif kind == "sleep":
            steps.sleep(name, 0.02)
        elif kind == "wait":
            note("waits", job.id, name)
            note("received", job.id, name, steps.wait(name, NEVER))
        else:
            children[name] = steps.start(name, child_node(name))
            note("started", job.id, name, children[name].id)
    for child in children.values():
        note("result", child.id, "work", child.result())


async def parent_async(job):
    children = {}
    for kind, name in deployed_steps():
        if kind == "run":
            returned(name, await steps.aio.run(name, call_async, name))
        elif kind == "loop":
            last = await steps.aio.loop(name, partial(turn, name), [0, None])
            returned(f"{name} {TURNS - 1}", last[1])
        elif kind == "transaction":
            await transfer_async(name)
        elif kind == "sleep":
            await steps.aio.sleep(name, 0.02)
        elif kind == "wait":
            note("waits", job.id, name)
            note("received", job.id, name, await steps.aio.wait(name, NEVER))
        else:
            children[name] = await steps.aio.start(name, child_node(name))
            note("started", job.id, name, children[name].id)
    for child in children.values():
        note("result", child.id, "work", await child)


def child(job):
    # Record the start before the first step. The step saves the job, which would hide a child that
    # started before it was on disk.
    note("started", *job.data, job.id)
    value = steps.run("work", call, "work")
    returned("work", value)
    return value


# -- the roles -------------------------------------------------------------------------------------


def work(manager, role):
    handler = parent_async if role == "coroutine" else parent
    executor = "process" if role == "process" else "thread"
    # the driver finds the jobs of a dead worker by this name
    options = {"manager": manager, "name": str(os.getpid()), "lock_duration": NEVER}
    slots = 1 if role == "process" else 3
    for worker in (
        Worker("parents", handler, executor=executor, concurrency=slots, **options),
        Worker("children", child, **options),
    ):
        worker.on("error", lambda error: note("error", value=repr(error)))
        worker.on("failed", lambda job, error, _: note("error", job.id, value=repr(error)))
        worker.start()
    while True:
        yield


def send(manager):
    """Adds jobs, and signals each one right after the add and when it is about to wait. A signal
    whose call has returned is never sent again, so a job that missed it would never complete."""
    ledger, wanted, sent, adds = Ledger(os.environ[LEDGER]), set(), set(), False
    while True:
        for _, what, job_id, name, value in ledger.new_entries():
            if what == "waits":
                wanted.add((job_id, name))
            elif what == "signalled":
                sent.add((job_id, name))
            elif what == "order":
                adds = value == "add"
                if value == "finish":
                    note("finished")
        if adds and manager.counts().waiting < BACKLOG:
            # The push is deliberately not durable: the job's first signal or step must save it to
            # disk.
            wanted.add((manager.push("parents", None, **STURDY).id, "early"))
        for job_id, name in wanted - sent:
            accepted = manager.signal(job_id, name, f"{name} for {job_id}")
            note("signalled", job_id, name, accepted)
            sent.add((job_id, name))
        wanted.clear()
        yield


def main(storage, role):
    logging.disable(logging.WARNING)
    options = {} if storage.startswith("postgresql:") else {"share": True}
    manager, driver = QueueManager(storage, config=CONFIG, **options), os.getppid()
    for n, _ in enumerate(send(manager) if role == "sender" else work(manager, role)):
        if n == 0:
            note("ready")
        if os.getppid() != driver:
            os._exit(1)
        time.sleep(0.01)


if __name__ == "__main__":
    main(*sys.argv[1:])
