"""What the command shows of jobs, schedules and workers when nothing has failed."""

import json
import subprocess
import sys
from datetime import timedelta
from functools import partial
from unittest.mock import patch

import pytest

from bunqueue_py import JobSpec, ManagerConfig, PickleSerializer, QueueManager, Worker
from bunqueue_py.sqlite import readonly_engine
from bunqueue_py.testing import Harness
from tests.support.commands import run_command
from tests.support.waiting import until


@pytest.fixture
def run(capsys, monkeypatch, path):
    return partial(run_command, capsys, monkeypatch, "--at", path)


def test_job_has_the_times_the_options_and_the_schedule(run, path):
    with Harness(path) as h:
        schedulers = h.queue("q").schedulers
        schedulers.upsert("feed", job=JobSpec("load", priority=7, ttl=90), every=3600)
        job = schedulers.run_now("feed")
        pulled = h.manager.pull("q")
        h.advance(seconds=1.234)
        h.manager.ack(pulled)
    out = run("job", job.id)[1]
    assert "from    the schedule q/feed\nadded   " in out
    assert ":01.234 " in out
    assert out.endswith("ran for 1.234 s\noption  priority 7\noption  ttl 90 s\n")
    fields = json.loads(run("job", job.id, "--json")[1])
    assert (fields["schedule"], fields["run_time"]) == ("feed", 1.234)


def test_schedules_show_and_search_their_arguments(run, path):
    with Harness(path) as h:
        for name, seller in [("a", 'the "birch"'), ("b", "cedar\x9b2J")]:
            h.queue("q").schedulers.upsert(name, job=JobSpec("load", [seller]), every=3600)
    assert run("schedules")[1].endswith('load ["cedar\\x9b2J"]\n')
    found = json.loads(run("schedules", "--find", 'the "Birch', "--json")[1])
    assert [each["id"] for each in found] == ["a"]
    assert run("schedules", "--find", "oak") == (1, "", "no schedule matches\n")
    assert run("schedules", "remove", "a", "--find", "oak")[0] == 2


def test_tasks_says_what_it_counts_without_guessing_at_a_cause(run, path):
    with QueueManager(path) as manager:
        manager.push("q", name="poll", remove_on_complete=True)
    message = run("tasks")[2]
    assert "completed counts only the jobs that are still kept" in message
    assert "remove_on_complete" not in message


def test_pickled_schedules_do_not_each_read_all_the_others(run, path):
    config = ManagerConfig(serializer=PickleSerializer(allow_unsafe=True))
    with QueueManager(path, config=config) as manager:
        for n in range(20):
            manager.schedulers.upsert("q", f"feed-{n}", job=JobSpec("load", n), every=3600)
    with patch.object(
        readonly_engine, "list_metadata", wraps=readonly_engine.list_metadata
    ) as scans:
        assert run("schedules")[1].count("(cannot be shown)") == 20
    assert scans.call_count < 10


@pytest.mark.slow
@pytest.mark.parametrize("share", [True, "join"])
def test_the_start_of_a_worker_survives_a_takeover(run, path, share):
    def owner():
        code = "import bunqueue_py as b, sys; m = b.QueueManager(sys.argv[1], share=True); input(1)"
        process = subprocess.Popen(
            [sys.executable, "-c", code, path], stdin=subprocess.PIPE, stdout=subprocess.PIPE
        )
        process.stdout.read(1)
        return process

    with owner() as first, QueueManager(path, share=share) as manager:
        worker = Worker("q", print, manager=manager).start()
        (before,) = manager.workers.list()
        until(lambda: manager.now > before.started_at + timedelta(seconds=1), "an older worker")
        killed_at = manager.now
        first.kill()
        with owner(), worker:
            until(manager.workers.list, "the takeover")
            until(lambda: manager.workers.list()[0].started_at < killed_at, "the earlier start")
            assert run("workers")[1].splitlines()[0].endswith("last seen  started")
