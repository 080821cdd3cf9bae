"""The command `tasks`."""

import json
import re
from functools import partial

import pytest

from bunqueue_py import Queue, QueueManager
from bunqueue_py.core.engine import task_overview
from tests.support.commands import clock_in_the_past, run_command


@pytest.fixture
def tasks(path, capsys, monkeypatch):
    clock = clock_in_the_past(days=1)
    with QueueManager(path, clock=clock, background=False) as manager:
        queue = Queue("default", manager)
        for name, seconds in [("resize", 2), *[("mail", 0.05)] * 4]:
            queue.add(name)
            job = manager.pull("default")
            clock.advance(seconds=seconds)
            manager.ack(job)
        queue.add_bulk([("zip\x1b[2J", None)] * 3)
        Queue("empty", manager).pause()
    return partial(run_command, capsys, monkeypatch, "--at", path, "tasks")


def test_the_backlog_comes_first_and_short_runs_are_estimates(tasks):
    code, out, err = tasks()
    rows = [re.split(" {2,}", line) for line in out.splitlines()[1:]]
    assert code == 0
    assert [(row[0], row[2], *row[-3:]) for row in rows] == [
        ("zip\\x1b[2J", "3", "-", "-", "-"),
        ("resize", "0", "2.0 s", "2.0 s", "2.0 s"),
        ("mail", "0", "<0.1 s", "<0.1 s", "~0.2 s"),
    ]
    assert "cover the jobs kept since" in err
    assert "partial" not in err


def test_a_task_that_only_fails_has_a_total(path, capsys, monkeypatch):
    clock = clock_in_the_past(days=1)
    with QueueManager(path, clock=clock, background=False) as manager:
        Queue("default", manager).add("sync")
        job = manager.pull("default")
        clock.advance(seconds=6)
        manager.fail(job, ConnectionError("no answer"))
    _, out, _ = run_command(capsys, monkeypatch, "--at", path, "tasks")
    assert re.split(" {2,}", out.splitlines()[1])[-3:] == ["-", "-", "6.0 s"]


def test_json_has_the_fields_of_each_row(tasks):
    row = json.loads(tasks("default", "--json")[1])[1]
    keys = "queue name waiting running later completed dead oldest run_p50 run_p95 run_total"
    assert list(row) == [*keys.split(), "since", "partial"]
    assert (row["name"], row["run_total"], row["partial"]) == ("resize", 2, False)


def test_partial_counts_and_summed_names_are_marked(tasks, monkeypatch):
    monkeypatch.setattr(task_overview, "MAX_JOBS", 2)
    monkeypatch.setattr(task_overview, "MAX_NAMES", 1)
    _, out, err = tasks()
    assert "(other names)" in out
    assert "default: the counts are partial" in err


def test_an_unknown_queue_is_an_error_but_an_empty_queue_is_not(tasks):
    assert tasks("empty", "--json")[:2] == (0, "[]\n")
    code, _, err = tasks("defualt")
    assert code == 1
    assert "there is no queue 'defualt'" in err
