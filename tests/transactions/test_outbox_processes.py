"""Jobs in a transaction, from programs of their own: one that is killed, and one with Django."""

import sqlite3
import subprocess
import sys
from contextlib import closing
from itertools import count

import pytest

from bunqueue_py import QueueManager
from tests.support.processes import KILLED

# This script kills itself before SQL statement number argv[1]. It counts the statements on the
# shop's and the queue's connections, except PRAGMA and SELECT.
DYING = """
import itertools, os, sqlite3, sys
from bunqueue_py import FlowNode, FlowProducer, QueueManager

steps, connect = None, sqlite3.connect

def step(statement):
    if steps and not statement.startswith(("PRAGMA", "SELECT")) and next(steps) == int(sys.argv[1]):
        os.kill(os.getpid(), 9)

def traced(*args, **options):
    connection = connect(*args, **options)
    connection.set_trace_callback(step)
    return connection

sqlite3.connect = traced
shop = sqlite3.connect("shop.db")
shop.execute("CREATE TABLE orders (id)")
manager = QueueManager("jobs.db", background=False)
steps = itertools.count()
with shop:
    shop.execute("INSERT INTO orders VALUES (17)")
    with manager.joining(shop):
        manager.push("q", "alone")
        child = FlowNode("q", "b", "child")
        FlowProducer(manager).add(FlowNode("q", "a", "parent", children=[child]))
manager.close()
"""

WITH_DJANGO = """
from contextlib import suppress
from django.conf import settings
from django.db import connection, transaction
from bunqueue_py import QueueManager, ValidationError

database = {"ENGINE": "django.db.backends.sqlite3", "NAME": "shop.db"}
settings.configure(DATABASES={"default": database})
with QueueManager("jobs.db") as manager:
    with suppress(ValidationError), manager.joining(connection):
        manager.push("q", "autocommit")
    with suppress(KeyError), transaction.atomic(), manager.joining(connection):
        manager.push("q", "rolled back")
        raise KeyError
    with transaction.atomic(), manager.joining(connection):
        with suppress(KeyError), transaction.atomic():
            manager.push("q", "rolled back to the savepoint")
            raise KeyError
        manager.push("q", "outer")
        with transaction.atomic():
            manager.push("q", "inner")
"""


def run(program, folder, *arguments):
    command = [sys.executable, "-c", program, *arguments]
    return subprocess.run(command, cwd=folder, timeout=120, check=False).returncode


def work_off(folder):
    done = []
    with QueueManager(folder / "jobs.db", background=False) as manager:
        while job := manager.pull("q"):
            done.append(job.data)
            manager.ack(job)
    return done


@pytest.mark.slow
@pytest.mark.usefixtures("unmeasured")
def test_no_job_is_lost_or_duplicated_after_a_kill_at_any_step(tmp_path):
    seen = set()
    for step in count():
        folder = tmp_path / str(step)
        folder.mkdir()
        status = run(DYING, folder, str(step))
        done = work_off(folder) + work_off(folder)
        with closing(sqlite3.connect(folder / "shop.db")) as shop:
            ordered = bool(shop.execute("SELECT * FROM orders").fetchall())
            assert done == (["alone", "child", "parent"] if ordered else []), step
            assert not ordered or not shop.execute("SELECT * FROM bunqueue_outbox").fetchall()
        if status == 0:
            break
        assert status == KILLED
        seen.add(ordered)
    assert seen == {False, True}


@pytest.mark.slow
def test_django(tmp_path):
    pytest.importorskip("django")
    assert run(WITH_DJANGO, tmp_path) == 0
    assert work_off(tmp_path) == ["outer", "inner"]
