"""An owner that is the library's own process keeps garbage collections off its job records."""

import gc
import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from bunqueue_py import JobSpec, Queue, QueueManager
from bunqueue_py.core.model.job_record import JobRecord
from bunqueue_py.share.keeper import garbage_collection, to_keeper
from tests.share.keepers import APP, service, write_app
from tests.support.commands import COMMAND
from tests.support.waiting import until

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(
        not garbage_collection._allocated_blocks(), reason="this Python freezes nothing"
    ),
]

ROOT = str(Path(__file__).parents[2])
ROUNDS = 400 if os.environ.get("BUNQUEUE_SLOW") == "short" else 2000
REPORT_FREEZES = """
import gc

def freeze(original=gc.freeze):
    original()
    with open("frozen", "a") as file:
        print(gc.get_freeze_count(), file=file)

gc.freeze = freeze
"""


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def examined():
    """The number of job records that each full collection examines."""
    counts = []

    def count(phase, info):
        if phase == "start" and info["generation"] == 2:
            counts.append(sum(type(each) is JobRecord for each in gc.get_objects()))

    gc.callbacks.append(count)
    yield counts
    gc.callbacks.remove(count)
    gc.unfreeze()


def add(queue, count):
    queue.add_bulk([JobSpec("job", n) for n in range(count)])


def test_collections_examine_only_recent_jobs(manager, queue, examined, monkeypatch):
    monkeypatch.setattr(garbage_collection, "MAX_UNFROZEN", 1000)
    tested = garbage_collection.Collector()
    add(queue, 5000)
    examined.clear()
    for _ in range(20):
        tested.tick(manager.backend)
        add(queue, 500)
    gc.collect()
    assert max(examined) <= 1500


def test_a_shrinking_backlog_causes_no_full_collection(manager, queue, examined, monkeypatch):
    monkeypatch.setattr(garbage_collection, "MAX_UNFROZEN", 0)
    monkeypatch.setattr(garbage_collection, "SPARE_JOBS", 100)
    tested = garbage_collection.Collector()
    add(queue, 5000)
    ids = [job.id for job in queue.iter_jobs()]
    tested.tick(manager.backend)
    examined.clear()
    for number, job_id in enumerate(ids):
        manager.remove(job_id)
        if number % 250 == 0:
            tested.tick(manager.backend)
    assert max(examined) == 0


def test_writing_jobs_leaves_no_cycles():
    with QueueManager("jobs.db", background=False) as manager:
        queue = Queue("backlog", manager)
        while gc.collect():
            pass  # Freeing the garbage of earlier tests can make more garbage.
        add(queue, 1)
        manager.flush()
        assert gc.collect() == 0


def test_memory_levels_off():
    command = [sys.executable, "-m", "tests.share.collector_soak", str(ROUNDS)]
    report = json.loads(subprocess.check_output(command, env=os.environ | {"PYTHONPATH": ROOT}))
    # Each round leaves about 900 blocks of frozen garbage, and the peaks are below 90,000.
    assert max(report["blocks"]) < 200_000
    assert report["queues"] < 5
    assert not {"JobRecord", "QueueState", "traceback"} & set(report["garbage"])


def check_that_new_jobs_are_frozen(manager):
    def counts():
        return [int(line) for line in Path("frozen").read_text().split()]

    until(lambda: Path("frozen").exists() and counts(), "the loaded jobs are frozen")
    before = counts()[-1]
    add(Queue("backlog", manager), 25_000)
    until(lambda: counts()[-1] > before + 10_000, "the new jobs are frozen")


def test_a_keeper_freezes_its_jobs_and_its_parent_freezes_nothing(monkeypatch):
    program = Path("program.py").resolve()
    run = f"import runpy; runpy.run_path({to_keeper._PROGRAM!r}, run_name='__main__')"
    program.write_text(REPORT_FREEZES + run, encoding="utf-8")
    monkeypatch.syspath_prepend(to_keeper._package_folder())
    monkeypatch.setattr(to_keeper, "_PROGRAM", str(program))
    monkeypatch.setenv("BUNQUEUE_KEEPER", "1")
    before = gc.get_freeze_count()
    with QueueManager("jobs.db", share=True) as manager:
        check_that_new_jobs_are_frozen(manager)
        assert gc.get_freeze_count() <= before


def test_the_keep_command_freezes_its_jobs():
    write_app(REPORT_FREEZES + APP)
    with service(*COMMAND, "keep", "shop:tasks"), QueueManager("jobs.db", share="join") as manager:
        check_that_new_jobs_are_frozen(manager)
