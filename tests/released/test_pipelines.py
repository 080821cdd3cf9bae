"""Pipelines beside a process of 0.7, which does not know `result_of`."""

import os
import sqlite3
import subprocess
import sys
from contextlib import closing

import pytest

from bunqueue_py import JobFailedError, QueueManager, StorageError, Tasks, result_of
from tests.support.waiting import TIMEOUT

pytestmark = [pytest.mark.slow, pytest.mark.posix]

#: Owns the file. After a line on stdin, it also runs the jobs and prints each call.
OLDER_PROCESS = """
import sys
import bunqueue_py as bq

assert not hasattr(bq, "result_of")
with bq.QueueManager("jobs.db", share=True) as manager:
    tasks = bq.Tasks(manager)

    @tasks.task(name="total")
    def total(numbers):
        print(numbers, flush=True)
        return sum(numbers)

    print("open", flush=True)
    if sys.stdin.readline():
        with tasks.workers():
            sys.stdin.read()
"""


@pytest.fixture(scope="module")
def package(package_of):
    return package_of("0.7")


@pytest.fixture
def older(package, tmp_path):
    with subprocess.Popen(
        [sys.executable, "-c", OLDER_PROCESS],
        cwd=tmp_path,
        env=os.environ | {"PYTHONPATH": str(package)},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as process:
        assert process.stdout.readline() == "open\n"
        yield process
        process.kill()


@pytest.fixture
def tasks(older, tmp_path):
    with QueueManager(tmp_path / "jobs.db", share="join") as manager:
        assert manager.health().owner == older.pid
        yield Tasks(manager, attempts=3, backoff=0)


@pytest.fixture
def total(tasks):
    @tasks.task(name="total")
    def total(numbers):
        return sum(numbers)

    return total


@pytest.fixture
def shop(tmp_path):
    with closing(sqlite3.connect(tmp_path / "shop.db")) as connection:
        yield connection


def add_without_shared_input(total):
    return total.delay([total.result_of([1, 2]), total.result_of([10, 20])])


def add_with_shared_input(total):
    shared = total.result_of([1, 2])
    return total.delay([total.result_of([shared, 10]), total.result_of([shared, 20])])


@pytest.mark.parametrize("is_new_input", [True, False])
def test_an_older_worker_never_calls_a_function_with_a_result_argument(older, total, is_new_input):
    first = total.result_of([1, 2]) if is_new_input else result_of(total.delay([1, 2]))
    job = total.delay([first, 10])
    print("work", file=older.stdin, flush=True)
    with pytest.raises(JobFailedError, match="ResultOf"):
        job.result(TIMEOUT)
    assert job.refresh().state == "failed"
    assert older.communicate(timeout=TIMEOUT)[0] == "[1, 2]\n"


def test_an_older_owner_takes_a_pipeline_without_a_shared_input(tasks, total):
    job = add_without_shared_input(total)
    with tasks.workers():
        assert job.result(TIMEOUT) == 33
    assert job.flow().counts().completed == 3


def test_an_older_owner_refuses_a_shared_input_and_adds_nothing(older, tasks, total):
    with pytest.raises(StorageError, match=f"process {older.pid}, .* restart that process"):
        add_with_shared_input(total)
    assert tasks.manager.counts().total == 0


@pytest.mark.parametrize(
    ("add", "result", "jobs"), [(add_without_shared_input, 33, 3), (add_with_shared_input, 36, 4)]
)
def test_an_older_owner_relays_any_pipeline_from_an_outbox(tasks, total, shop, add, result, jobs):
    """The caller links the jobs of an outbox row, so the owner need not know shared inputs."""
    with shop, tasks.manager.joining(shop):
        job = add(total)
    counts = job.flow().counts()
    assert counts.total == tasks.manager.counts().total == jobs
    assert counts.waiting_children == jobs - counts.waiting > 0
    with tasks.workers():
        assert job.result(TIMEOUT) == result
    assert tasks.manager.verify().problems == ()


def test_a_shared_input_from_an_outbox_fails_all_its_receivers(tasks, total, shop):
    with shop, tasks.manager.joining(shop):
        shared = total.result_of(["no number"])
        job = total.delay([total.result_of([shared, 10]), total.result_of([shared, 20])])
    with tasks.workers():
        tasks.manager.wait_until_empty(job.queue, timeout=TIMEOUT)
    assert job.flow().counts().failed == 4
