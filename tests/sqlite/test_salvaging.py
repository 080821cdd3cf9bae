"""The commands of "Salvaging jobs" in docs/addons/sqlite.md save the readable jobs of a
damaged file.

`BUNQUEUE_TEST_SQLITE_FOLDER` names the folder of the SQLite shell that the page recommends.
"""

import os
import subprocess

import pytest

from bunqueue_py import FlowNode, FlowProducer, QueueManager, StorageCorruptError
from bunqueue_py.testing import Harness
from tests.support.manual import code_with
from tests.support.sqlite_files import change, damage, kill_with_a_journal
from tests.support.waiting import TIMEOUT

pytestmark = [pytest.mark.slow, pytest.mark.posix]

PAGE = 4096
PARTS = 1200


@pytest.fixture
def shell(monkeypatch):
    folder = os.environ.get("BUNQUEUE_TEST_SQLITE_FOLDER")
    if folder is None:
        pytest.skip("needs an SQLite shell with `.recover`, which the step slow installs")
    monkeypatch.setenv("PATH", folder, prepend=os.pathsep)


def salvage(path):
    for line in code_with("addons/sqlite.md", ".recover").splitlines():
        command = line.removeprefix("$ ")
        subprocess.run(command, shell=True, cwd=path.parent, check=True, timeout=TIMEOUT)


def test_the_commands_keep_the_journal_and_the_pauses_of_a_cut_file(shell, path):
    with QueueManager(path) as manager:
        manager.pause("q")
        manager.push_batch("mail", [("welcome", "x" * 200)] * 500)
    kill_with_a_journal(path, path.with_name("unused.db"))
    change(path, "PRAGMA wal_checkpoint(TRUNCATE)")
    os.truncate(path, path.stat().st_size - 2 * PAGE)
    salvage(path)
    with QueueManager(path) as manager:
        assert manager.is_paused("q")
        assert "recent" in [job.name for job in manager.iter_jobs("q")]


def test_the_commands_keep_jobs_dependencies_schedules_and_pauses(shell, path):
    with Harness(path) as h:
        h.manager.push_batch("mail", [("welcome", f"customer {n}") for n in range(500)])
        parts = [FlowNode("parts", "count") for _ in range(PARTS)]
        total = FlowProducer(h.manager).fan_in(parts, FlowNode("totals", "add up")).job
        h.queue("reports").schedulers.upsert("hourly", every=3600)
        h.advance(minutes=61)
        h.manager.pause("mail")
        now = h.now
    damage(path, path.read_bytes().index(b"customer 250") // PAGE * PAGE, bytes(PAGE))
    with pytest.raises(StorageCorruptError, match="Salvaging jobs"):
        Harness(path, start=now)

    salvage(path)

    with Harness(path, start=now, seed=1) as h:
        assert h.manager.verify().problems == ()
        assert h.manager.is_paused("mail")
        assert 400 < h.manager.counts("mail").total < 500
        for _ in range(PARTS):
            assert h.manager.get_state(total.id) == "waiting-children"
            h.manager.ack(h.manager.pull("parts"))
        assert h.manager.get_state(total.id) == "waiting"
        (scheduler,) = h.queue("reports").schedulers.list()
        assert (scheduler.runs, h.manager.counts("reports").total) == (1, 1)
