"""After a crash, views, commands and backups see the changes in the journal."""

import os
from unittest.mock import patch

import pytest

from bunqueue_py import Deduplication, JobSpec, Queue, QueueManager, SqliteStorage
from bunqueue_py.sqlite.recovery import leftover_in
from tests.support.commands import run_command
from tests.support.journal import copy_as_killed, journal_of, never_committing
from tests.support.sqlite_files import folder, kill_with_a_journal, managed

LONG = "x" * 5000


def everything(reader):
    jobs = sorted(reader.iter_jobs("q"), key=lambda job: job.name)
    return (
        [(job.name, job.state, job.data, reader.get_result(job.id)) for job in jobs],
        [job.name for job in reader.get_jobs("q", "completed")],
        reader.counts("q"),
        reader.is_paused("other"),
        [scheduler.id for scheduler in Queue("other", reader).schedulers.list()],
    )


@pytest.fixture
def crashed(path):
    """A killed file whose journal adds, changes and deletes rows, and what a reader must see."""
    with never_committing(path) as manager:
        key = Deduplication("key", ttl=3600, hold="ttl")
        manager.push("q", name="keeps its result", deduplication=key)
        manager.ack(manager.pull("q"), "stored")
        manager.push("q", name="completes")
        changed, removed = (manager.push("q", LONG, name=name) for name in ("changed", "removed"))
        manager.push("q", name="untouched")
        manager.pause("other")
        manager.flush()
        Queue("q", manager).deduplication.release("key")
        manager.ack(manager.pull("q"), LONG)
        changed.update_data("short")
        removed.remove()
        manager.push("q", LONG, name="new")
        manager.resume("other")
        manager.schedulers.upsert("other", "nightly", every=3600, job=JobSpec("n"))
        return copy_as_killed(path, path.with_name("killed.db")), everything(manager)


def test_a_view_sees_the_journal_and_changes_no_file(crashed):
    killed, expected = crashed
    before = folder(killed.parent)
    with QueueManager.open_readonly(killed) as view:
        assert everything(view) == expected
        assert folder(killed.parent) == before
        managed(killed).close()
        assert everything(view) == expected


def test_a_view_decodes_the_journal_once_for_each_crash(crashed):
    killed, expected = crashed
    decoding = patch("bunqueue_py.sqlite.reader.leftover_in", wraps=leftover_in)
    with decoding as decode, QueueManager.open_readonly(killed) as view:
        assert everything(view) == expected
        assert decode.call_count == 1
        with never_committing(killed) as manager:
            manager.push("later")
            again = copy_as_killed(killed, killed.with_name("again.db"))
        for file in killed.parent.glob(f"{again.name}*"):
            file.replace(killed.with_name(file.name.replace(again.name, killed.name)))
        assert view.counts("later").waiting == 1
        assert decode.call_count == 2


def test_a_backup_has_the_journal_and_is_replaced_by_the_next_one(crashed):
    killed, expected = crashed
    copy = killed.with_name("copy.db")
    for _ in range(2):
        SqliteStorage(killed).backup(copy)
    assert [file.name for file in copy.parent.glob("copy*")] == ["copy.db"]
    assert journal_of(killed).exists()
    with managed(copy) as manager:
        assert everything(manager) == expected


def test_verify_counts_the_jobs_in_the_journal(crashed):
    killed, (jobs, *_) = crashed
    report = SqliteStorage(killed).verify()
    assert (report.problems, report.jobs.total) == ((), len(jobs))


@pytest.mark.posix
def test_a_view_reads_no_journal_that_a_manager_is_using(path):
    with never_committing(path) as manager, QueueManager.open_readonly(path) as view:
        manager.push("q")
        assert view.counts().total == 0


def test_a_view_ignores_the_journal_of_another_file(crashed, path):
    other = path.with_name("other.db")
    QueueManager(other).close()
    os.replace(journal_of(crashed[0]), journal_of(other))
    with QueueManager.open_readonly(other) as view:
        assert view.counts().total == 0


@pytest.mark.slow
def test_commands_see_the_jobs_of_a_killed_process(path, capsys, monkeypatch):
    copy = path.with_name("copy.db")
    kill_with_a_journal(path, copy)
    assert run_command(capsys, monkeypatch, "backup", copy, "--at", path)[0] == 0
    for file in (path, copy):
        code, out, _ = run_command(capsys, monkeypatch, "jobs", "q", "--at", file)
        assert (code, "recent" in out) == (0, True)
