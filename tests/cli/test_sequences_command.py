"""The commands and the read-only view know the sequences in a file."""

import json
from functools import partial

import pytest

from bunqueue_py import Queue, QueueManager
from bunqueue_py.core.memory.engine import MemoryEngine
from bunqueue_py.core.model import bulk_order
from tests.support.commands import run_command
from tests.support.sequences import add_numbers, complete_all, kill_head


@pytest.fixture
def jobs(path):
    """Three jobs of a sequence, of which the first is a dead letter."""
    with QueueManager(path) as manager:
        added = add_numbers(Queue("q", manager), 3, "account:7")
        kill_head(Queue("q", manager))
    return added


@pytest.fixture
def run(path, capsys, monkeypatch):
    return partial(run_command, capsys, monkeypatch, "--at", str(path))


def run_the_rest(path):
    with QueueManager(path) as manager:
        return complete_all(Queue("q", manager))


@pytest.mark.parametrize(("repair", "expected"), [("retry", [0, 1, 2, 3]), ("remove", [1, 2, 3])])
def test_an_operator_finds_and_repairs_a_held_sequence(run, path, jobs, repair, expected):
    short_id = jobs[0].id[-8:]
    assert f"sequence 'account:7' is held by the dead letter {short_id}" in run("status")[2]
    assert run("sequences")[1].splitlines()[1].split()[:4] == ["q", "account:7", short_id, "apply"]
    (held,) = json.loads(run("sequences", "q", "--json")[1])
    assert (held["id"], held["sequence"]) == (jobs[0].id, "account:7")
    assert "holds   sequence account:7" in run("job", short_id)[1]
    assert f"held by the dead letter {jobs[0].id}" in run("job", jobs[2].id)[1]
    assert run("add", "q", "apply", "3", "--sequence", "account:7")[0] == 0
    assert run(repair, short_id)[0] == 0
    assert "no sequence is held" in run("sequences")[2]
    assert run_the_rest(path) == expected


@pytest.mark.parametrize("command", [["cancel"], ["remove", "--state", "waiting"]])
def test_a_bulk_command_takes_the_last_job_first(run, path, jobs, monkeypatch, command):
    with QueueManager(path) as manager:
        other = manager.push("q", "other", sequence="other")
    changed, name = [], f"{command[0]}_jobs"
    change = getattr(MemoryEngine, name)
    monkeypatch.setattr(bulk_order, "BATCH", 1)

    def recording(engine, *arguments, **options):
        real = change.__get__(engine)
        changed.extend(arguments[0])
        return real(*arguments, **options)

    monkeypatch.setattr(MemoryEngine, name, recording)
    assert run(*command, "--all", "q", "--sequence", "account:7", "--yes")[0] == 0
    assert changed == [jobs[2].id, jobs[1].id]
    assert run_the_rest(path) == [other.data]


def test_the_view_tells_heads_from_the_jobs_behind_them(path, jobs):
    with QueueManager.open_readonly(path) as view:
        assert [job.id for job in Queue("q", view).dlq.holding()] == [jobs[0].id]
        assert (view.counts().waiting, view.overview()[0].oldest_ready_age) == (2, None)
    with QueueManager(path) as manager:
        manager.remove(jobs[0].id)
    with QueueManager.open_readonly(path) as view:
        assert view.why_waiting(jobs[1].id) is None
        assert f"behind job {jobs[1].id}" in view.why_waiting(jobs[2].id)
        assert view.overview()[0].oldest_ready_age is not None
