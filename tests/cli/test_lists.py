"""The command `jobs`, and tables on a terminal."""

import json
import re
from functools import partial

import pytest

from bunqueue_py import Backoff, Queue, QueueManager
from bunqueue_py.cli import job_list
from tests.support.commands import clock_in_the_past, run_command
from tests.support.failing import dead_letter

LONG_NAME = "shop.billing.tasks.send_subscription_reminder"


@pytest.fixture
def run(path, capsys, monkeypatch):
    return partial(run_command, capsys, monkeypatch, "--at", path)


@pytest.fixture
def owner(path):
    with QueueManager(path, share=True) as manager:
        yield manager


@pytest.fixture
def terminal(monkeypatch):
    def set_width(columns):
        monkeypatch.setattr("bunqueue_py.cli.output.is_terminal", lambda stream: True)
        monkeypatch.setenv("TERM", "xterm")
        monkeypatch.setenv("NO_COLOR", "1")
        monkeypatch.setenv("COLUMNS", str(columns))

    return set_width


def column(table, title):
    head, *rows = (re.split(" {2,}", line) for line in table.splitlines())
    return [row[head.index(title)] for row in rows]


def fail_once(manager, name, wait):
    Queue("q", manager).add(name, backoff=Backoff.fixed(wait, jitter=0))
    manager.fail(manager.pull("q"), ConnectionError("the bank is down"))


def test_states_have_the_words_of_status_except_in_json(run, owner):
    queue = Queue("q", owner)
    queue.add("a").cancel()
    queue.add("b")
    running = owner.pull("q")
    queue.add("c", priority=1)
    queue.add("d", depends_on=[running.id])
    assert sorted(column(run("jobs")[1], "state")) == ["cancelled", "later", "running", "waiting"]
    states = sorted(job["state"] for job in json.loads(run("jobs", "--json")[1]))
    assert states == ["active", "cancelled", "prioritized", "waiting-children"]


def test_cancelled_jobs_are_listed_apart_from_dead_letters(run, owner):
    dead = dead_letter(owner)
    cancelled = owner.push("q")
    cancelled.cancel()
    for state, job in (("cancelled", cancelled), ("dead", dead)):
        listed = json.loads(run("jobs", "--state", state, "--json")[1])
        assert [each["id"] for each in listed] == [job.id]


def test_later_jobs_come_by_due_time(run, owner):
    queue = Queue("q", owner)
    first = queue.add("soon", delay=1.5 * 86_400 + 3000)
    queue.add("blocked", depends_on=[first.id])
    queue.add("late", delay=2.5 * 86_400 + 3000)
    out = run("jobs", "--state", "later")[1]
    assert column(out, "due") == ["in 1 d 12 h", "in 2 d 12 h", "after other jobs"]
    jobs = json.loads(run("jobs", "--state", "later", "--json")[1])
    assert [job["name"] for job in jobs] == ["soon", "late", "blocked"]
    assert run("jobs", "--state", "later", "--limit", "0", "--look-at", "0")[0] == 2


def test_retrying_jobs_are_listed_apart(run, owner):
    assert run("jobs", "--retrying")[0] == 1
    fail_once(owner, "quick", 86_400 + 3000)
    fail_once(owner, "slow", 2 * 86_400 + 3000)
    Queue("q", owner).add("reminder", delay=600)
    out = run("jobs", "--retrying")[1]
    assert column(out, "name") == ["quick", "slow"]
    assert column(out, "attempt") == ["2 of 3", "2 of 3"]
    assert column(out, "due") == ["in 1 d", "in 2 d"]
    assert column(out, "last error")[0] == "ConnectionError: the bank is down"
    (job,) = json.loads(run("jobs", "--retrying", "--name", "slow", "--json")[1])
    assert (job["name"], job["state"]) == ("slow", "delayed")
    assert run("jobs", "--retrying", "--state", "dead")[0] == 2


def test_queue_and_task_can_be_flags_and_older_abbreviations_stay(run, owner):
    for queue, name in [("a", "send"), ("a", "sync"), ("b", "send")]:
        Queue(queue, owner).add(name, tags=[name])
    for flag in ("--task", "--t", "--ta"):
        assert column(run("jobs", "--queue", "a", flag, "send")[1], "name") == ["send"]
    assert column(run("tasks", "--queue", "b")[1], "queue") == ["b"]
    assert run("jobs", "a", "--queue", "b")[0] == 2


@pytest.mark.parametrize("columns", [80, 100])
def test_a_terminal_gets_one_line_for_each_row(run, owner, terminal, columns):
    for number in range(3):
        fail_once(owner, f"{LONG_NAME}_{number}", 86_400 + 3000)
    terminal(columns)
    for command in (["tasks"], ["jobs"], ["jobs", "--retrying"]):
        _, *rows = lines = run(*command)[1].splitlines()
        assert sorted(re.search(r"reminder_(\d)", row)[1] for row in rows) == ["0", "1", "2"]
        assert max(map(len, lines)) <= columns
    assert "ConnectionError: the b" in rows[0]
    short_id = rows[0].split()[0]
    assert (len(short_id), run("job", short_id)[0]) == (8, 0)


def test_omitted_columns_are_named_and_a_pipe_gets_everything(run, owner, terminal, monkeypatch):
    job = Queue("q", owner).add(LONG_NAME)
    monkeypatch.setenv("COLUMNS", "80")
    assert column(run("tasks")[1], "p50") == ["-"]
    assert column(run("jobs")[1], "id") == [job.id]
    terminal(100)
    _, out, err = run("tasks")
    assert column(out, "task") == [LONG_NAME]
    assert "too narrow to show later, completed, p50" in err


def test_the_prefix_of_a_declared_schedule_shows_only_where_it_is_needed(run, path):
    with QueueManager(path, clock=clock_in_the_past(days=1), background=False) as manager:
        for name in ("code:sync", "code:both", "both"):
            manager.schedulers.upsert("q", name, every=60)
    assert sorted(column(run("schedules")[1], "schedule")) == ["q/both", "q/code:both", "q/sync"]
    assert "schedule 'sync' is overdue" in run("status", "--max-wait", "1h")[2]
    assert "q/sync" in run("schedules", "pause", "unknown")[2]
    assert run("schedules", "remove", "q/sync")[2].startswith("removed q/sync\n")


@pytest.mark.parametrize("state", [(), ("--state", "later")])
def test_a_search_goes_on_until_it_has_enough_matches(run, owner, monkeypatch, state):
    monkeypatch.setattr(job_list, "FIRST_PART", 1)
    monkeypatch.setattr(job_list, "MAX_PART", 2)
    for number in range(11):
        owner.push("q", "zoe" if number in (2, 5, 8) else "bob", delay=600 + number)
    search = partial(run, "jobs", *state, "--find", "zoe", "--json")
    code, out, said = search()
    assert (code, len(json.loads(out)), said) == (0, 3, "")
    code, out, said = search("--limit", "2")
    assert (len(json.loads(out)), said) == (2, "more jobs may match; --limit shows more\n")
    assert search("--limit", "0")[0] == 0
    code, out, said = search("--limit", "1", "--look-at", "2")
    assert (code, "2 of 11; --look-at searches more" in said) == (1, True)
