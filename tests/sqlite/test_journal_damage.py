"""Damage in the journal is reported, and costs only the changes that depend on it."""

import random  # noqa: TID251 - seeded
import sqlite3
from contextlib import closing

import pytest

from bunqueue_py import FlowNode, FlowProducer, QueueManager, SqliteStorage
from bunqueue_py.sqlite import journal, recovery
from bunqueue_py.sqlite.journal_records import HEAD_BYTES
from tests.support.checks import check
from tests.support.journal import copy_as_killed, journal_of, never_committing
from tests.support.sqlite_files import managed

LONG = "x" * 5000


@pytest.fixture(autouse=True)
def small_journal(monkeypatch):
    monkeypatch.setattr(journal, "HALF", 1 << 15)


def killed_after(path, *calls):
    """Returns a file that has the calls only in its journal, and the range of bytes that each call
    has written there."""
    spans = []
    with never_committing(path) as manager:
        log = manager.backend.current().state.writer.session.journal
        for call in calls:
            start = log._offset
            call(manager)
            spans.append(range(start, log._offset))
        return copy_as_killed(path, path.with_name("killed.db")), spans


def flip(path, at):
    content = bytearray(journal_of(path).read_bytes())
    content[at] ^= 1
    journal_of(path).write_bytes(content)


def add(name, data=None, **options):
    return lambda manager: manager.push("q", data, name=name, custom_id=name, **options)


def add_after(name, *others):
    def call(manager):
        ids = [job.id for job in manager.iter_jobs("q") if job.name in others]
        manager.push("q", name=name, depends_on=ids)

    return call


def states(manager):
    return {job.name: job.state for job in manager.iter_jobs("q")}


def errors(caplog):
    return [record.getMessage() for record in caplog.records if record.levelname == "ERROR"]


@pytest.mark.parametrize("offset", [0, 4, 6, 8, 16, HEAD_BYTES + 3])
@pytest.mark.parametrize("lost", [0, 1])
def test_the_records_behind_a_damaged_one_are_applied_and_the_file_is_kept(
    path, caplog, lost, offset
):
    killed, spans = killed_after(path, *map(add, "abc"))
    flip(killed, spans[lost][offset])
    content = journal_of(killed).read_bytes()
    with managed(killed) as manager:
        assert set(states(manager)) == set("abc") - {"abc"[lost]}
    (error,) = errors(caplog)
    assert f"1 of its last 3 records cannot be read ({lost + 1})" in error
    assert killed.with_name("killed.db.recent.damaged").read_bytes() == content


def test_an_incomplete_last_record_is_what_a_kill_leaves_and_no_damage(path, caplog):
    killed, spans = killed_after(path, add("a"), add("b"))
    flip(killed, spans[1][-1])
    with managed(killed) as manager:
        assert list(states(manager)) == ["a"]
    assert not errors(caplog)
    assert not list(path.parent.glob("killed.db.*"))


def test_a_journal_that_is_cut_off_is_reported(path, caplog):
    killed, spans = killed_after(path, add("a"), add("b"))
    journal_of(killed).write_bytes(journal_of(killed).read_bytes()[: spans[1].start])
    with managed(killed) as manager:
        assert list(states(manager)) == ["a"]
    assert "cut off" in errors(caplog)[0]


def run_next(manager):
    manager.ack(manager.pull("q"), "result")


def add_flow(manager):
    FlowProducer(manager).add(FlowNode("q", "parent", children=[FlowNode("q", "child")]))


def pull(manager):
    manager.pull("q")


MANY = [f"d{number}" for number in range(40)]


@pytest.mark.parametrize(
    ("before", "lost", "behind"),
    [
        pytest.param([], add("a", LONG), pull, id="data"),
        pytest.param([], add("a"), add_after("b", "a"), id="dependency"),
        pytest.param(list(map(add, MANY)), add("a"), add_after("b", "a", *MANY), id="many"),
        pytest.param([], add_flow, pull, id="parent"),
    ],
)
def test_a_record_that_needs_the_lost_one_is_left_out(path, caplog, before, lost, behind):
    killed, spans = killed_after(path, *before, lost, behind, add("z"))
    flip(killed, spans[len(before)][0])
    with managed(killed) as manager:
        assert states(manager).keys() - MANY == {"z"}
        assert manager.verify().ok
    assert "1 are left out because they need a lost change" in errors(caplog)[0]


@pytest.mark.parametrize("others", [["a"], MANY])
def test_jobs_with_dependencies_are_applied_if_they_need_nothing_lost(path, others):
    killed, spans = killed_after(path, add("lost"), *map(add, others), add_after("b", *others))
    flip(killed, spans[0][0])
    with managed(killed) as manager:
        assert states(manager) == dict.fromkeys(others, "waiting") | {"b": "waiting-children"}


def test_no_job_starts_before_a_dependency_whose_outcome_is_lost(path):
    calls = add("a"), add_after("b", "a"), run_next, pull
    killed, spans = killed_after(path, *calls)
    content = bytearray(journal_of(killed).read_bytes())
    content[spans[2].start : spans[2].stop] = bytes(len(spans[2]))
    journal_of(killed).write_bytes(content)
    with managed(killed) as manager:
        assert states(manager) == {"a": "waiting", "b": "waiting-children"}


def test_every_reader_reports_the_damage_and_sees_the_same_jobs(path, caplog):
    killed, spans = killed_after(path, *map(add, "abc"))
    flip(killed, spans[1][0])
    with QueueManager.open_readonly(killed) as view:
        assert list(states(view)) == list(states(view)) == ["a", "c"]
    assert len(errors(caplog)) == 1
    (problem,) = SqliteStorage(killed).verify().problems
    assert problem == errors(caplog)[0]
    SqliteStorage(killed).backup(path.with_name("copy.db"))
    assert len(errors(caplog)) == 2
    with managed(path.with_name("copy.db")) as manager:
        assert list(states(manager)) == ["a", "c"]


# -- random damage ---------------------------------------------------------------------------------


def damage(content, used, dice):
    """Overwrites some of the first `used` bytes."""
    before = bytes(content)
    for _ in range(dice.choice([1, 1, 2, 5])):
        at, size = dice.randrange(used), dice.choice([1, 1, 4, 30, 512])
        source = dice.randrange(used)
        flipped = bytes([content[at] ^ 1 << dice.randrange(8)])
        new = dice.choice(
            [flipped, bytes(size), b"\xff" * size, dice.randbytes(size), before[source:][:size]]
        )
        content[at : at + len(new)] = new


@pytest.mark.parametrize("seed", range(4))
def test_random_damage_loses_exactly_the_damaged_adds_and_never_in_silence(path, seed):
    dice = random.Random(seed)
    names = [f"job{number}" for number in range(20)]
    data = [None, "text", [0] * 50, "\0" * 40, "x" * 900]
    killed, spans = killed_after(path, *(add(name, dice.choice(data)) for name in names))
    good = journal_of(killed).read_bytes()
    with closing(sqlite3.connect(killed)) as connection:
        all_jobs = recovery.leftover_in(good, connection, str(killed)).entries
        for _ in range(150):
            content = bytearray(good)
            damage(content, spans[-1].stop, dice)
            is_whole = [good[span.start : span.stop] in content for span in spans]
            found = recovery.leftover_in(bytes(content), connection, str(killed))
            whole = [job for job, is_kept in zip(all_jobs, is_whole, strict=True) if is_kept]
            assert list(found.entries) == whole
            assert (found.loss is None) == (is_whole == sorted(is_whole, reverse=True))


@pytest.mark.parametrize("seed", range(4))
def test_a_file_is_consistent_after_random_damage_to_any_history(path, seed):
    dice = random.Random(seed)

    def act(manager):
        jobs = list(manager.iter_jobs("q"))
        match dice.choice(["add", "long", "depend", "flow", "ack", "ack", "fail", "remove"]):
            case "long" if len(jobs) < 8:
                manager.push("q", LONG)
            case "depend" if jobs := [job for job in jobs if job.state == "waiting"]:
                manager.push("q", depends_on=[dice.choice(jobs).id])
            case "flow":
                add_flow(manager)
            case "ack" | "fail" as end if run := manager.pull("q"):
                getattr(manager, end)(run, "text")
            case "remove" if jobs:
                dice.choice(jobs).remove()
            case _:
                manager.push("q", attempts=1)

    killed, spans = killed_after(path, *[act] * 25)
    database, good = killed.read_bytes(), journal_of(killed).read_bytes()
    for number in range(10):
        content = bytearray(good)
        damage(content, spans[-1].stop, dice)
        copy = path.with_name(f"{number}.db")
        copy.write_bytes(database)
        journal_of(copy).write_bytes(content)
        with QueueManager.open_readonly(copy) as view:
            seen = {job.id for job in view.iter_jobs("q")}
        with managed(copy) as manager:
            assert {job.id for job in manager.iter_jobs("q")} == seen
            assert manager.verify().problems == ()
            check(manager)
