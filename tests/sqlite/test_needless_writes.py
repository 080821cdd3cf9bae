"""Small and repeated changes write little to the disk."""

import io

import pytest

from bunqueue_py import LockError, QueueManager
from bunqueue_py.sqlite import journal
from tests.support.journal import copy_as_killed, journal_of, never_committing


@pytest.fixture
def manager(path):
    with never_committing(path) as manager:
        manager.push("q", attempts=3, backoff=0)
        yield manager


@pytest.fixture
def is_saved(manager, path):
    def report(job, *progress):
        before = journal_of(path).read_bytes()
        manager.update_progress(job, *progress)
        return journal_of(path).read_bytes() != before

    return report


def test_progress_is_saved_only_when_it_changes(manager, path, is_saved):
    job = manager.pull("q", owner="worker")
    for progress in [(0,), (5,), (5.0,), (5.0, "reading"), (5.0, "writing")]:
        assert is_saved(job, *progress)
        assert not is_saved(job, *progress)
    with QueueManager(copy_as_killed(path, path.with_name("killed.db"))) as reopened:
        assert reopened.get_job(job.id).progress_message == "writing"


def test_the_same_progress_is_saved_for_a_retry_and_refused_for_the_old_run(manager, is_saved):
    first = manager.pull("q", owner="worker")
    assert is_saved(first, 5)
    manager.fail(first, "try again")
    assert is_saved(manager.pull("q", owner="worker"), 5)
    with pytest.raises(LockError):
        manager.update_progress(first, 5)


def test_the_journal_is_created_with_small_writes(path, monkeypatch):
    sizes = []

    class CountingFile(io.FileIO):
        def __init__(self, name, mode, buffering=0, opener=None):
            super().__init__(name, mode, opener=opener)

        def write(self, data):
            sizes.append(len(data))
            return super().write(data)

    monkeypatch.setattr(journal, "open", CountingFile, raising=False)
    with QueueManager(path):
        assert sum(sizes) == journal_of(path).stat().st_size
    assert max(sizes) <= 32 * 1024
