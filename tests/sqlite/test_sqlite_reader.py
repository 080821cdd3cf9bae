"""Reading a file from another process while its owner works, opens and closes it."""

import os
import sqlite3
import tempfile
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from bunqueue_py import QueueManager, SqliteStorage, StorageCorruptError, StorageError
from tests.support.clocks import WallClock
from tests.support.sqlite_files import (
    NOT_FOUND,
    as_root,
    change,
    crash_copy,
    folder,
    look,
    managed,
    mounted,
    names,
    neighbour,
    remount,
    waiting_in,
)

open_readonly = QueueManager.open_readonly


def filled(path: Path, jobs: int = 3) -> list[str]:
    """Creates a cleanly closed file with that many jobs, and returns their ids."""
    with managed(path) as manager:
        return [job.id for job in manager.push_batch("emails", [("welcome", 1)] * jobs)]


def add(path: Path) -> None:
    """Opens the file as its owner, adds a job, and closes the file."""
    with managed(path) as manager:
        manager.push("emails")


class Watched:
    """Watches the connections that read a file without an owner. Records each query in `asked`, and
    then calls the next function in `meanwhile`."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.asked: list[tuple[Any, ...]] = []
        self.meanwhile: list[Callable[[], object]] = []
        self._nested = False
        connect, watched = sqlite3.connect, self

        class Frozen(sqlite3.Connection):
            def execute(self, *query: Any) -> sqlite3.Cursor:
                found = super().execute(*query)
                watched.after(query)
                return found

        def connect_watched(database: Any, **options: Any) -> sqlite3.Connection:
            if "immutable" in str(database):
                options["factory"] = Frozen
            return connect(database, **options)

        monkeypatch.setattr(sqlite3, "connect", connect_watched)

    def after(self, query: tuple[Any, ...]) -> None:
        if self._nested or "FROM jobs" not in query[0]:
            return
        self.asked.append(query)
        if self.meanwhile:
            self._nested = True
            try:
                self.meanwhile.pop()()
            finally:
                self._nested = False


@pytest.fixture
def watched(monkeypatch: pytest.MonkeyPatch) -> Watched:
    return Watched(monkeypatch)


# -- queries ---------------------------------------------------------------------------------------


def plans(path: Path, watched: Watched) -> list[str]:
    """SQLite's plans for the recorded queries."""
    with closing(sqlite3.connect(path)) as connection:
        return [
            row[3].replace(" TABLE", "")  # SQLite before 3.36 includes this word.
            for query, *values in watched.asked
            for row in connection.execute(f"EXPLAIN QUERY PLAN {query}", *values)
        ]


@pytest.mark.parametrize("state", ["completed", "failed"])
@pytest.mark.parametrize("newest_first", [False, True])
def test_finished_jobs_are_read_by_the_index_without_sorting(
    path: Path, watched: Watched, state: str, newest_first: bool
) -> None:
    filled(path)
    open_readonly(path).get_jobs("emails", state, newest_first=newest_first)
    steps = plans(path, watched)
    assert f"SEARCH jobs USING INDEX {state} (queue=?)" in steps
    assert not any("TEMP B-TREE" in step for step in steps)


def test_iterating_all_jobs_uses_the_primary_key(path: Path, watched: Watched) -> None:
    ids = filled(path)
    assert [job.id for job in open_readonly(path).iter_jobs("emails")] == ids
    steps = plans(path, watched)
    assert "SEARCH jobs USING INDEX sqlite_autoindex_jobs_1 (id>?)" in steps
    assert not any("TEMP B-TREE" in step for step in steps)


def test_ids_are_values_and_never_part_of_a_query(path: Path) -> None:
    filled(path)
    view = open_readonly(path)
    for odd in ("' OR 1=1 --", '"; DROP TABLE jobs', ":now", "emails\0"):
        assert view.get_job(odd) is None
    assert view.counts().waiting == 3


# -- beside an owner -------------------------------------------------------------------------------


def test_a_reader_follows_its_owner_through_checkpoints_closing_and_opening(path: Path) -> None:
    filled(path, 0)
    view, number = open_readonly(path, clock=WallClock()), 0
    for _ in range(2):
        with managed(path) as manager:
            for _ in range(2):
                manager.push("emails")
                number += 1
                assert view.counts().waiting == number
                assert look(path, "PRAGMA wal_checkpoint(TRUNCATE)")[0][0] == 0
                assert view.counts().waiting == number
        assert names(path.parent) == ["jobs.db"]
        assert view.counts().waiting == number
        assert names(path.parent) == ["jobs.db"]


def test_a_replaced_file_is_read_again(path: Path, tmp_path: Path) -> None:
    filled(path, 3)
    view = open_readonly(path, clock=WallClock())
    assert view.counts().waiting == 3
    filled(tmp_path / "other.db", 5)
    os.replace(tmp_path / "other.db", path)
    assert view.counts().waiting == 5


def test_reading_leaves_no_trace(path: Path, tmp_path: Path) -> None:
    with managed(path) as manager:
        job = manager.push("emails")
        cut = crash_copy(path, tmp_path / "cut.db")
    crashed = {name: (tmp_path / name).read_bytes() for name in ("cut.db", "cut.db-wal")}
    before = folder(path.parent)
    for each in (path, cut):
        view = open_readonly(each)
        assert view.counts().waiting == 1
        assert [found.id for found in view.iter_jobs("emails")] == [job.id]
    assert folder(path.parent) == before
    assert {name: (tmp_path / name).read_bytes() for name in crashed} == crashed


def test_a_read_starts_again_if_a_manager_opens_and_closes_the_file_meanwhile(
    path: Path, watched: Watched
) -> None:
    # A file without an owner is read without locks, so a checkpoint can change pages during the
    # read.
    filled(path)
    view = open_readonly(path)
    watched.meanwhile = [lambda: add(path)]
    assert len(view.get_jobs("emails")) == 4
    assert watched.meanwhile == []


def test_a_read_starts_again_if_a_manager_opens_the_file_meanwhile(
    path: Path, watched: Watched
) -> None:
    filled(path)
    view = open_readonly(path)
    owners: list[QueueManager] = []

    def come() -> None:
        owners.append(managed(path))
        owners[0].push("emails")

    watched.meanwhile = [come]
    assert len(view.get_jobs("emails")) == 4
    owners[0].close()


def test_an_error_caused_by_a_concurrent_change_is_not_raised(path: Path, watched: Watched) -> None:
    def nonsense() -> None:
        add(path)
        raise ValueError("half old and half new")

    def mine() -> None:
        raise ValueError("mine")

    filled(path)
    view = open_readonly(path)
    watched.meanwhile = [nonsense]
    assert len(view.get_jobs("emails")) == 4
    watched.meanwhile = [mine]
    with pytest.raises(ValueError, match="mine"):
        view.get_jobs("emails")


def test_a_read_of_a_file_that_changes_at_every_attempt_raises(
    path: Path, watched: Watched, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("bunqueue_py.sqlite.connection._MAX_READ_ATTEMPTS", 3)
    filled(path)
    view = open_readonly(path)
    watched.meanwhile = [lambda: add(path)] * 20
    with pytest.raises(StorageError, match="again and again"):
        view.get_jobs("emails")


@pytest.mark.posix
@pytest.mark.slow
def test_readers_see_only_whole_commits_while_owners_change(
    path: Path, slow_rounds: Callable[[int, int], int]
) -> None:
    # Each batch adds two jobs, so an odd count would show a part of a commit. The reader keeps
    # counting until the owner's process has finished.
    filled(path, 0)
    rounds = slow_rounds(30, 300)
    done, copied = path.parent.parent / "done", path.parent.parent / "copy.db"

    def own() -> None:
        for _ in range(rounds):
            with managed(path) as manager:
                for _ in range(5):
                    manager.push_batch("emails", [("welcome", "x" * 3000)] * 2)
        done.touch()

    def read() -> None:
        view, before, after, asked = open_readonly(path), 0, False, 0
        while not after:
            after = done.exists()
            seen = view.counts().waiting
            assert seen % 2 == 0
            assert seen >= before
            before, asked = seen, asked + 1
            if asked % 10 == 0:
                assert SqliteStorage(path).verify().problems == ()
                SqliteStorage(path).backup(copied)
                assert SqliteStorage(copied).verify().ok
        assert before == rounds * 10

    with neighbour(lambda: None, read) as reading, neighbour(lambda: None, own) as owning:
        reading.go_on()
        assert owning.finish() == 0
        assert reading.finish() == 0


# -- files that cannot be read ---------------------------------------------------------------------


@pytest.mark.parametrize(
    ("make", "kind", "says"),
    [
        (Path.touch, StorageError, "no manager has opened it yet"),
        (Path.mkdir, StorageError, "is not a file"),
        (
            lambda path: path.write_text("hello " * 1000),
            StorageCorruptError,
            "not an SQLite database",
        ),
    ],
)
def test_a_foreign_or_missing_file_is_refused_and_nothing_created(
    path: Path, make: Callable[[Path], None], kind: type[StorageError], says: str
) -> None:
    make(path)
    with pytest.raises(kind, match=says) as caught:
        open_readonly(path)
    assert type(caught.value) is kind
    assert repr(str(path)) in str(caught.value)
    assert names(path.parent) == ["jobs.db"]


def test_a_file_deleted_after_its_opening_is_reported(path: Path) -> None:
    filled(path)
    view = open_readonly(path)
    os.unlink(path)
    with pytest.raises(StorageError, match=NOT_FOUND):
        view.counts()
    assert names(path.parent) == []


def test_the_error_for_an_older_version_says_how_to_migrate(path: Path) -> None:
    filled(path)
    change(path, "PRAGMA user_version = 1")
    with pytest.raises(StorageError, match="migrates"):
        open_readonly(path)


# -- without permission to write -------------------------------------------------------------------


@as_root
def test_a_reader_on_a_read_only_file_system_reads_a_closed_file(tmp_path: Path) -> None:
    with mounted(tmp_path / "disk") as disk:
        filled(disk / "jobs.db")
        remount(disk, "ro")
        assert open_readonly(disk / "jobs.db").counts().waiting == 3


@as_root
def test_a_user_with_read_permission_only_can_read_with_and_without_an_owner() -> None:
    # not in tmp_path, which other users cannot read
    with tempfile.TemporaryDirectory() as name:
        place = Path(name)
        os.chmod(place, 0o755)
        path = place / "jobs.db"
        path.touch(0o644)

        def read() -> None:
            os.setgid(65534)
            os.setuid(65534)
            with pytest.raises(PermissionError):
                (place / "file").touch()
            assert open_readonly(path).counts().waiting == 1

        with neighbour(lambda: None, read) as other, managed(path) as manager:
            job = manager.push("emails")
            assert other.finish() == 0
        with neighbour(read):
            pass
        assert names(place) == ["jobs.db"]
        assert waiting_in(path) == [job.id]
