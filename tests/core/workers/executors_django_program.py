"""Sets up a Django test, reads its databases on every executor, and prints the results as JSON.

`default` has a test database in a file, `memory` has one in memory, and `real` has none.
"""

import json
import sys
from contextlib import closing
from sqlite3 import connect

import django
from asgiref.sync import sync_to_async
from django.conf import settings
from django.db import connections
from django.test.utils import setup_databases, setup_test_environment

from bunqueue_py import JobFailedError, QueueManager, Tasks
from bunqueue_py.testing import Harness

SQLITE = {"ENGINE": "django.db.backends.sqlite3"}
settings.configure(
    DATABASES={
        "default": {**SQLITE, "NAME": "default.db", "TEST": {"NAME": "test.db"}},
        "memory": {**SQLITE, "NAME": "memory.db"},
        "real": {**SQLITE, "NAME": "real.db"},
    }
)
django.setup()
tasks = Tasks(attempts=1)


def read(alias):
    if alias == "mail":
        return settings.EMAIL_BACKEND
    # The driver's own cursor bypasses Django's hooks for queries, as `copy` and `callproc` do.
    with connections[alias].cursor() as cursor:
        return cursor.cursor.execute("select name from origin").fetchone()[0]


@tasks.task(queue="thread")
def plain(alias):
    return read(alias)


@tasks.task(queue="loop")
async def coroutine(alias):
    return await sync_to_async(read)(alias)


@tasks.task(queue="process", executor="process")
def plain_apart(alias):
    return read(alias)


@tasks.task(queue="async_process", executor="process")
async def coroutine_apart(alias):
    return await sync_to_async(read)(alias)


def outcomes(task, manager):
    seen = {}
    with tasks.on(manager), tasks.workers(task.queue):
        for alias in ("default", "memory", "real", "mail"):
            try:
                seen[alias] = task.delay(alias).result(timeout=30)
            except JobFailedError as failure:
                seen[alias] = failure.error
    return seen


if __name__ == "__main__":
    for alias in settings.DATABASES:
        with closing(connect(f"{alias}.db")) as database:
            database.execute("create table origin as select 'real' as name")
    setup_test_environment()
    setup_databases(verbosity=0, interactive=False, aliases={"default", "memory"})
    for alias in ("default", "memory"):
        connections[alias].cursor().execute("create table origin as select 'test' as name")
    seen = {}
    for task in (plain, coroutine, plain_apart, coroutine_apart):
        with QueueManager() as manager:
            seen[task.queue.replace("_", " ")] = outcomes(task, manager)
    for name, task in {"harness": plain, "async harness": coroutine}.items():
        with Harness(immediate=True) as harness:
            seen[name] = outcomes(task, harness.manager)
    json.dump(seen, sys.stdout)
