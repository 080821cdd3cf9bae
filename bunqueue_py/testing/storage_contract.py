"""`StorageContract`: the tests that every `Storage` must pass."""

from __future__ import annotations

import os
import traceback
import warnings
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from itertools import islice
from pathlib import Path

from bunqueue_py.core.clock import SystemClock
from bunqueue_py.core.config import ManagerConfig
from bunqueue_py.core.model.job_record import COMPLETED, PENDING
from bunqueue_py.core.model.options import Options
from bunqueue_py.core.model.rows import INLINE_BYTES, JobRow, Marks
from bunqueue_py.core.session import Session
from bunqueue_py.core.storage import (
    MAX_KEY_LENGTH,
    Storage,
    StorageChanges,
    StorageRow,
    StorageScan,
)
from bunqueue_py.errors import StorageLockedError
from bunqueue_py.managers.queue_manager import QueueManager

_Rows = dict[tuple[str, str], StorageRow]
_TIME = 1_800_000_000_000
_STEP = [1, 0, _TIME, None]
_ALL_BYTES = bytes(range(256))
_PRINTABLE = [chr(code) for code in range(32, 127)]


class StorageContract:
    """The tests that a `Storage` must pass. Subclass it in a pytest module, under a name that
    begins with `Test`, and define `make_storage`.

    The tests of crashes fork a process, and are skipped on Windows. No test can show that a commit
    survives a power cut.
    """

    def make_storage(self, folder: Path) -> Storage:
        """Returns a new object that is not open. Objects for the same `folder` must have the same
        rows, and those for a new `folder` none. Each test has a new, empty folder."""
        raise NotImplementedError("a subclass of StorageContract must define make_storage")

    @contextmanager
    def _opened(self, folder: Path) -> Iterator[Storage]:
        storage = self.make_storage(folder)
        _open(storage)
        try:
            yield storage
        finally:
            storage.close()

    def _stored(self, folder: Path) -> _Rows:
        with closing(self.make_storage(folder)) as storage:
            return _open(storage)

    def test_the_next_opening_returns_every_row_as_it_was_given(self, tmp_path: Path) -> None:
        """Bodies may be long and have any byte, and keys may differ only in case."""
        long_job = _job("A", data=_ALL_BYTES * 4096)
        changes = _changes(1, _job("a", result=_ALL_BYTES), long_job, steps={"a\0é'%": _STEP})
        with self._opened(tmp_path) as storage:
            storage.commit(changes)
        _expect(self._stored(tmp_path), _after(changes), "the rows of the next opening")

    def test_the_longest_and_the_most_unusual_names_are_kept(self, tmp_path: Path) -> None:
        """Keys may be as long as `StorageRow` says, have any printable character, and differ only
        in their last one. Names in other scripts become such keys."""
        longest = "a\0".ljust(MAX_KEY_LENGTH - 3, "x")[:-1]  # The NUL takes four characters.
        names = [f"{longest}1", f"{longest}2", f"{longest} ", "a\0" + "".join(_PRINTABLE)]
        names += ["a\0Zürich", "a\0" + "東京" * 128, "a\0" + "東京" * 127 + "都"]
        changes = _changes(1, _job("a", queue="q" * 256), steps=dict.fromkeys(names, _STEP))
        with self._opened(tmp_path) as storage:
            with _doing(f"a commit with keys of {MAX_KEY_LENGTH} and a queue of 256 characters"):
                storage.commit(changes)
            _expect(len(list(storage.scan(StorageScan("step", "a")))), len(names), "the steps")
        _expect(self._stored(tmp_path), _after(changes), "the rows with long and unusual names")

    def test_a_commit_replaces_and_deletes_rows(self, tmp_path: Path) -> None:
        """Deleting a row that does not exist is no error."""
        first = _changes(1, _job("a", result=b"1"), _job("b"), _job("c"), steps={"a\0x": _STEP})
        moved = _job("a", queue="other", seq=7, entered=_TIME + 1, data=b"new")
        second = _changes(2, moved, deleted=["b", "unknown"], steps={"a\0x": None})
        with self._opened(tmp_path) as storage:
            storage.commit(first)
            storage.commit(second)
        _expect(self._stored(tmp_path), _after(first, second), "the rows after two commits")

    def test_read_returns_the_rows_of_one_kind_with_the_given_keys(self, tmp_path: Path) -> None:
        """Unknown keys are left out."""
        changes = _changes(1, _job("a", result=b"1"), _job("b"), _job("c", result=b"3"))
        rows = _after(changes)
        with self._opened(tmp_path) as storage:
            storage.commit(changes)
            for kind in ("job", "data", "result"):
                expected = [rows[kind, key] for key in "ab" if (kind, key) in rows]
                _expect(sorted(storage.read(kind, ["b", "unknown", "a"])), expected, "read")
                _expect(list(storage.read(kind, [])), [], "read without keys")

    def test_scan_returns_a_sorted_page(self, tmp_path: Path) -> None:
        """Every field of a `StorageScan` narrows the page."""
        places = {"d": (2, 1), "b": (1, 9), "e": (3, 2), "a": (1, 3), "c": (1, 10)}
        jobs = [
            _job(key, result=b"1", entered=_TIME + ms, seq=seq) for key, (ms, seq) in places.items()
        ]
        others = _job("pending"), _job("elsewhere", queue="other", result=b"1")
        changes = _changes(1, *jobs, *others, steps={"a\0x": _STEP, "b\0x": _STEP})
        everything = StorageScan("job", "mail", COMPLETED)
        with self._opened(tmp_path) as storage:
            storage.commit(changes)
            for scan, keys in (
                (everything, "abcde"),
                (everything._replace(limit=2), "ab"),
                (everything._replace(until=_TIME + 2), "abcd"),
                (everything._replace(after_entered=_TIME + 1, after_seq=9), "cde"),
            ):
                expected = [_after(changes)["job", key][:-1] for key in keys]
                _expect([row[:-1] for row in storage.scan(scan)], expected, f"the page of {scan}")
            steps = [row for row in _after(changes).values() if row.queue == "a"]
            _expect(list(storage.scan(StorageScan("step", "a"))), steps, "the steps of a job")

    def test_a_failed_commit_writes_all_changes_or_none(self, tmp_path: Path) -> None:
        """The next commit works, and adds nothing of the failed one."""
        failed, later = _changes(1, _job("a"), _job("b")), _changes(2, _job("c"))
        saved = [later]
        with self._opened(tmp_path) as storage:
            with suppress(OSError):
                storage.commit(_BrokenOff(failed, _fail))
                saved.append(failed)
            storage.commit(later)
        _expect(self._stored(tmp_path), _after(*saved), "the rows after a failed commit")

    def test_a_second_opening_is_refused_until_the_first_has_closed(self, tmp_path: Path) -> None:
        """The refusal does not disturb the first opening."""
        changes = _changes(1, _job("a"))
        with self._opened(tmp_path) as storage:
            for second in (self.make_storage(tmp_path), storage):
                with suppress(StorageLockedError):
                    _open(second)
                    raise AssertionError("open must raise StorageLockedError while it is in use")
            storage.commit(changes)
        rows = _open(storage)
        storage.close()
        _expect(rows, _after(changes), "the rows when the same object is opened again")

    def test_threads_read_while_another_commits(self, tmp_path: Path) -> None:
        """A read sees a row in its old or its new version."""
        versions = [_changes(n, _job("a", data=b"%d" % n)) for n in range(1, 30)]
        known = [[_after(changes)["data", "a"]] for changes in versions]
        with self._opened(tmp_path) as storage, ThreadPoolExecutor(3) as threads:
            storage.commit(versions[0])
            commits = threads.submit(lambda: list(map(storage.commit, versions[1:])))
            for rows in threads.map(lambda _: list(storage.read("data", ["a"])), range(200)):
                _expect(rows in known, True, f"whether {rows} was ever committed")
            commits.result()

    def test_a_kill_keeps_commits_and_accepted_records(self, tmp_path: Path) -> None:
        """A commit supersedes the records with its number, but not those of the next commit."""
        committed = _changes(1, _job("a", data=b"new"))
        recorded = _changes(2, _job("b"))

        def write(storage: Storage) -> bool:
            is_accepted = storage.record(_changes(1, _job("a", data=b"old")))
            is_accepted = is_accepted and storage.record(recorded)
            storage.commit(committed)
            return is_accepted

        saved = [committed, recorded] if self._killed_after(write, tmp_path) else [committed]
        _expect(self._stored(tmp_path), _after(*saved), "the rows after a kill")

    def test_a_kill_during_a_commit_keeps_all_changes_or_none(self, tmp_path: Path) -> None:
        """The process dies while the storage iterates over the changes."""
        first, second = _changes(1, _job("a")), _changes(2, _job("b"), _job("c"))

        def write(storage: Storage) -> bool:
            storage.commit(first)
            storage.commit(_BrokenOff(second, lambda: os._exit(0)))
            return True

        saved = [first, second] if self._killed_after(write, tmp_path) else [first]
        _expect(self._stored(tmp_path), _after(*saved), "the rows after a kill in a commit")

    def _killed_after(self, write: Callable[[Storage], bool], folder: Path) -> bool:
        """Calls `write` in a process that never closes the storage. Returns its result."""
        fork: Callable[[], int] | None = getattr(os, "fork", None)
        if fork is None:  # pragma: no cover - Windows
            from unittest import SkipTest

            raise SkipTest("this test needs os.fork")
        with warnings.catch_warnings():
            warnings.simplefilter("ignore", DeprecationWarning)  # The tests may have threads.
            pid = fork()
        if pid == 0:
            try:
                storage = self.make_storage(folder)
                _open(storage)
                os._exit(write(storage))
            finally:
                traceback.print_exc()
                os._exit(2)
        code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
        _expect(code in (0, 1), True, "whether the process that writes has run without an error")
        return bool(code)

    def test_a_manager_finds_its_jobs_after_a_restart(self, tmp_path: Path) -> None:
        """The completed job and its result are only in the storage."""
        config = ManagerConfig(keep_completed=None, max_completed_bytes=0, keep_results=0)
        with QueueManager(self.make_storage(tmp_path), config=config) as manager:
            done, *waiting = (manager.push("mail", n).id for n in range(3))
            pulled = manager.pull("mail")
            assert pulled is not None
            manager.ack(pulled, "sent")
        with QueueManager(self.make_storage(tmp_path), config=config) as manager:
            _expect(manager.get_result(done), "sent", "the result")
            pulled_ids = [job.id for job in manager.pull_batch("mail", 9)]
            _expect(pulled_ids, waiting, "the waiting jobs")


class _BrokenOff(StorageChanges):
    """Changes whose iteration calls `stop` after the first rows."""

    def __init__(self, changes: StorageChanges, stop: Callable[[], object]) -> None:
        super().__init__(changes.commit, changes._parts)
        self._stop = stop

    def __iter__(self) -> Iterator[tuple[str, str, StorageRow | None]]:
        yield from islice(super().__iter__(), 3)
        self._stop()


def _fail() -> None:
    raise OSError("the contract simulates a failure in the middle of a commit")


def _open(storage: Storage) -> _Rows:
    opened = storage.open("json", SystemClock())
    rows = {(row.kind, row.key): row for row in opened}
    for row in rows.values():
        # A `memoryview` or a float would pass the comparison of rows, and fail in the manager.
        for field, value, usual in zip(row._fields, row, StorageRow("", ""), strict=True):
            _expect(type(value), type(usual), f"the type of the field {field!r}")
    if isinstance(opened, Session):
        opened.start(records=True)
    return rows


def _job(
    job_id: str,
    *,
    queue: str = "mail",
    seq: int = 1,
    entered: int = _TIME,
    data: bytes = _ALL_BYTES,
    result: bytes | None = None,
) -> JobRow:
    state, result_size = (PENDING, -1) if result is None else (COMPLETED, len(result))
    return (
        *(job_id, queue, seq, state, 0, entered, entered, entered, None, 0),
        *("welcome", Options(), None, None, None, data, result, result_size),
    )


def _changes(
    commit: int, *jobs: JobRow, deleted: Iterable[str] = (), steps: dict[str, object] | None = None
) -> StorageChanges:
    marks = Marks(dict.fromkeys(deleted), {}, {}, {})
    for job in jobs:
        job_id, *_, data, _, _ = job
        marks.jobs[job_id] = job
        if data is not None and len(data) > INLINE_BYTES:
            marks.payloads[job_id] = data
    marks.metadata.update({("step", key): body for key, body in (steps or {}).items()})
    return StorageChanges(commit, [marks])


def _after(*all_changes: StorageChanges) -> _Rows:
    """Returns the rows that a storage must have after these changes."""
    latest = {(kind, key): row for changes in all_changes for kind, key, row in changes}
    return {name: row for name, row in latest.items() if row is not None}


@contextmanager
def _doing(what: str) -> Iterator[None]:
    """Says what the contract has asked for, if the storage raises."""
    try:
        yield
    except Exception as error:
        raise AssertionError(f"{what} has raised {error!r}") from error


def _expect(found: object, expected: object, what: str) -> None:
    __tracebackhide__ = True  # pytest then shows the line of the test.
    if found != expected:
        raise AssertionError(f"{what}: {_difference(found, expected)}")


def _difference(found: object, expected: object) -> str:
    """Describes the first row or field that differs. A whole row can have a megabyte."""
    if isinstance(found, dict) and isinstance(expected, dict):
        for name in [*expected, *found]:
            if name not in found:
                return f"the row {_short(name)} is missing"
            if name not in expected:
                return f"the row {_short(name)} should not exist"
            if found[name] != expected[name]:
                return f"in the row {_short(name)}, {_difference(found[name], expected[name])}"
    if isinstance(found, list) and isinstance(expected, list) and len(found) == len(expected):
        place = next(i for i, each in enumerate(found) if each != expected[i])
        return f"at position {place}, {_difference(found[place], expected[place])}"
    if isinstance(found, tuple) and isinstance(expected, tuple):
        for field, has, wanted in zip(StorageRow._fields, found, expected, strict=False):
            if has != wanted:
                return f"the field {field!r}: {_difference(has, wanted)}"
    return f"expected {_short(expected)}, found {_short(found)}"


def _short(value: object) -> str:
    """Returns the start of the value, with its type and length if that is a text."""
    if isinstance(value, list):
        return f"{len(value)} items, {[_short(each) for each in value[:5]]}"
    if isinstance(value, str | bytes | bytearray | memoryview):
        return f"{value[:40]!r} ({type(value).__name__} of length {len(value):,})"
    return f"{value!r:.300}"
