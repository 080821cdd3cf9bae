"""The checkpoint of `map` as a stored format."""

import runpy
import sqlite3
import threading
from contextlib import closing
from dataclasses import dataclass
from datetime import date

import pytest

from bunqueue_py import (
    ManagerConfig,
    PickleSerializer,
    QueueManager,
    SchemaVersionError,
    StorageCorruptError,
    StorageError,
    Tasks,
    ValidationError,
)
from bunqueue_py.tasks.checkpoint import Checkpoint
from tests.support.faulty_disk import before_statement
from tests.support.waiting import TIMEOUT, until

UNSTORABLE = object()


@dataclass
class Labels:
    __module__ = "shop"
    names: set


def echo(row):
    return row


def with_default(default):
    def ask(row=default, model=default, client=UNSTORABLE):
        return model

    return ask


def run(path, fn, rows, classes=(), version=None, **config):
    """Returns the results, and the number of calls that ran."""
    config = ManagerConfig(**config)
    for cls in classes:
        config.serializer.register(cls)
    with QueueManager(config=config) as manager:
        tasks = Tasks(manager)
        task = tasks.task(name="ask")(fn)
        calls = []

        @tasks.around
        def count(job):
            calls.append(job.id)
            yield

        with tasks.workers():
            return list(task.map(rows, checkpoint=path, version=version)), len(calls)


def sql(path, statement):
    with closing(sqlite3.connect(path)) as connection, connection:
        return connection.execute(statement).fetchall()


def keys(path):
    return [key.hex() for (key,) in sql(path, "SELECT key FROM calls ORDER BY number")]


def test_the_digests_and_checksums_never_change(path):
    letters = set("abcdefgh")
    rows = ["é", "é", "é", letters, {frozenset(letters), (1, date(2030, 1, 2))}, Labels(letters)]
    run(path, echo, rows, [Labels])
    other = path.with_name("other.db")
    run(other, with_default(letters), ["é"])
    assert keys(path) + keys(other) == [
        "7964b643b712e16e5e47c8c4ecd2c2c9",
        "7964b643b712e16e5e47c8c4ecd2c2c931",
        "7964b643b712e16e5e47c8c4ecd2c2c932",
        "28d6943f3ae815620e26a3c3aacf30ca",
        "cab066ede93957e0ce0175d47ca621e9",
        "d91c72b1f14c4cf7da25b314056dac8c",
        "7f66e8cdce66824fb2a8a20b2939a2c8",
    ]
    assert sql(path, "SELECT * FROM results LIMIT 1") == [(1, 1, 2049348860, b'"\xc3\xa9"')]


def test_the_digests_of_models_never_change(path):
    pydantic = pytest.importorskip("pydantic")
    review = pydantic.create_model(
        "Review", __module__="shop", tags=(set[str], ...), stars=(int, 3)
    )
    page = pydantic.create_model("Page", __module__="shop", url=(pydantic.HttpUrl, ...))
    letters = set("abcdefgh")
    rows = [review(tags=letters), review(tags=letters, stars=3), page(url="https://example.com/")]
    assert run(path, echo, rows, [review, page]) == (rows, 3)
    assert keys(path) == [
        "b089effe9ea2da836a86271f736ccfab",
        "0d515ab261b16d2d77ca8a86f9856146",
        "d632f6be3819917d882c1546198daf6d",
    ]


@pytest.mark.parametrize(
    "edit", [b"def ask(row):\n    return (", b'def ask(row):\n  """', b"\xff\0"]
)
def test_a_half_typed_edit_of_the_source_does_not_end_the_map(path, edit):
    source = path.with_name("edited.py")
    source.write_text("def ask(row):\n    return row\n")
    ask = runpy.run_path(str(source))["ask"]
    source.write_bytes(edit)
    assert run(path, ask, [1]) == ([1], 1)


@pytest.mark.parametrize(
    "damage",
    ["data = '7'", "data = NULL", "(data, checksum) = (SELECT data, checksum FROM results)"],
)
def test_damaged_results_count_as_missing(path, caplog, damage):
    run(path, echo, [1, 2, 3])
    sql(path, f"UPDATE results SET {damage} WHERE number > 1")
    assert run(path, echo, [1, 2, 3]) == ([1, 2, 3], 2)
    assert run(path, echo, [1, 2, 3]) == ([1, 2, 3], 0)
    assert caplog.text.count("unreadable results") == 1


def test_results_that_no_longer_decode_count_as_missing(path, caplog):
    def label(row):
        return Labels({row})

    run(path, label, [1, 2], [Labels])
    assert run(path, echo, [1, 2], version="2") == ([1, 2], 2)
    assert caplog.text.count("unreadable results") == 1


def newer(path):
    run(path, echo, [1])
    sql(path, "PRAGMA user_version = 2")


def pickled(path):
    run(path, echo, [1], serializer=PickleSerializer(allow_unsafe=True))


def truncated(path):
    run(path, echo, [1])
    path.write_bytes(path.read_bytes()[:9000])


@pytest.mark.parametrize(
    ("write", "error", "text"),
    [
        (lambda path: sql(path, "CREATE TABLE orders (id)"), StorageError, "other data"),
        (lambda path: QueueManager(path).close(), StorageError, "other data"),
        (lambda path: path.write_text("x"), StorageError, "other data"),
        (lambda path: path.write_text("a,b\n" * 100), StorageCorruptError, "not a checkpoint"),
        (truncated, StorageCorruptError, "damaged"),
        (newer, SchemaVersionError, "newer"),
        (pickled, StorageError, "'pickle', not 'json'"),
    ],
)
def test_an_unusable_file_is_refused_and_left_alone(path, write, error, text):
    write(path)
    before = path.read_bytes()
    with pytest.raises(error, match=f"{path.name}.*{text}"):
        run(path, echo, [1])
    assert path.read_bytes() == before


def test_a_new_file_may_be_locked_by_another_map(path, monkeypatch):
    run(path, echo, [1])
    sql(path, "PRAGMA journal_mode = DELETE")
    open_file = Checkpoint._open

    def open_while_locked(checkpoint, serializer):
        with closing(sqlite3.connect(path)) as other:
            other.execute("BEGIN IMMEDIATE")
            open_file(checkpoint, serializer)

    monkeypatch.setattr(Checkpoint, "_open", open_while_locked)
    assert run(path, echo, [1, 2]) == ([1, 2], 1)


def test_a_backlog_limit_only_slows_the_map_down(path):
    assert run(path, echo, range(60), max_backlog_bytes=100) == (list(range(60)), 60)


def test_a_full_disk_is_an_error_and_keeps_the_stored_results(path, monkeypatch):
    run(path, echo, [1])
    save = Checkpoint.save

    def save_without_space(checkpoint, results):
        checkpoint._run("PRAGMA max_page_count = 1")
        save(checkpoint, results)

    with monkeypatch.context() as patched, pytest.raises(StorageError, match="disk is full"):
        patched.setattr(Checkpoint, "save", save_without_space)
        run(path, echo, [1, "x" * 50_000])
    assert run(path, echo, [1, 2]) == ([1, 2], 1)


@pytest.mark.parametrize("checkpoint", [True, ""])
def test_the_checkpoint_must_be_a_path(checkpoint):
    with pytest.raises(ValidationError, match="path"):
        run(checkpoint, echo, [1])


def test_a_new_file_may_begin_with_one_byte_as_on_exfat(path, monkeypatch):
    connect = sqlite3.connect

    def connect_as_on_macos(*args, **kwargs):
        path.write_bytes(b"S")
        return connect(*args, **kwargs)

    monkeypatch.setattr(sqlite3, "connect", connect_as_on_macos)
    assert run(path, echo, [1]) == ([1], 1)


def test_a_missing_folder_is_named(tmp_path):
    with pytest.raises(StorageError, match=r'there is no folder .*"~" is not expanded'):
        run(tmp_path / "~" / "answers.db", echo, [1])


def test_a_sync_also_flushes_the_drives_cache_on_macos(path):
    with closing(Checkpoint(str(path), "json")) as file:
        assert file._run("PRAGMA checkpoint_fullfsync") == (1,)


def test_a_folder_without_shared_memory_gets_advice(path, monkeypatch):
    def fail():
        error = sqlite3.OperationalError("disk I/O error")
        error.sqlite_errorname = "SQLITE_IOERR_SHMMAP"
        raise error

    before_statement(monkeypatch, "BEGIN", fail)
    with pytest.raises(StorageError, match=r"disk I/O error.*local disk"):
        run(path, echo, [1])


@pytest.mark.threads
def test_results_reach_the_main_file_during_a_slow_row(manager, standing_clock, path):
    tasks = Tasks(manager)
    first_is_saved = threading.Event()

    def has_grown(size):
        standing_clock.advance(0.001)  # Otherwise a wait that the map has just begun never ends.
        return path.stat().st_size > size

    @tasks.task
    def ask(n):
        if n == 1:
            assert first_is_saved.wait(TIMEOUT)
            size = path.stat().st_size
            standing_clock.advance(3)
            until(lambda: has_grown(size), "the sync")
        return "x" * 50_000

    with tasks.workers(prefetch=1):
        for answer in ask.using(attempts=1).map([0, 1], checkpoint=path):
            assert len(answer) == 50_000
            first_is_saved.set()


@pytest.mark.threads
@pytest.mark.parametrize(("duration", "expected"), [(0, [3, 6, 9, 12, 15]), (0.5, [3, 13])])
def test_slow_syncs_are_rarer_and_failed_ones_do_not_end_the_map(
    manager, standing_clock, path, monkeypatch, duration, expected
):
    def fail_slowly():
        synced_after.append(len(results))
        standing_clock.advance(duration)
        raise sqlite3.OperationalError("disk I/O error")

    results, synced_after = [], []
    before_statement(monkeypatch, "PRAGMA wal_checkpoint", fail_slowly)
    tasks = Tasks(manager)
    task = tasks.task(echo)
    with tasks.workers():
        for result in task.map(range(16), checkpoint=path):
            results.append(result)
            standing_clock.advance(1)
    assert (results, synced_after) == (list(range(16)), expected)
