"""A damaged checkpoint gives the right results or raises `StorageError`, with bounded memory."""

import random
import sqlite3
import tracemalloc
from contextlib import closing
from hashlib import sha256

import pytest

from bunqueue_py import StorageError, Tasks
from bunqueue_py.tasks.checkpoint import Checkpoint, Code

CODE = Code({"PROMPT": "ab"}, {}, ["1"])
KEYS = [sha256(bytes([number % 40])).digest()[:16] for number in range(50)]


def run_map(path, count=None):
    """Makes the calls of a map, and returns how many results the file had."""
    loaded = 0
    with closing(Checkpoint(str(path), "json")) as file:
        with file.transaction():
            history = file.choose_task("task")
            int(history.job_prefix or "0", 16)
            assert history.code in (None, CODE)
            file.store_code(CODE, b"source", b"defaults", "0" * 16)
            for digest in KEYS[:count]:
                number, key, is_known = file.enter(digest)
                if is_known and file.load(number, key) is not None:
                    loaded += 1
                else:
                    file.save([(number, key, key * 3)])
                assert file.load_saved(number, key) == key * 3
        file.sync()
    return loaded


@pytest.fixture
def checkpoint(tmp_path):
    run_map(tmp_path / "map.db", 30)
    return tmp_path / "map.db"


def test_random_damage_raises_only_storage_errors(checkpoint, tmp_path):
    good = checkpoint.read_bytes()
    used = [place for place, byte in enumerate(good) if byte]
    dice = random.Random(184)
    errors = {}
    loaded = 0
    tracemalloc.start()
    try:
        for number in range(600):
            damaged = bytearray(good)
            for place in dice.sample(used, dice.choice([1, 1, 2, 8])):
                damaged[place] = dice.choice([0, 0x7F, 0xFF, dice.randrange(256)])
            path = tmp_path / f"{number}.db"
            path.write_bytes(damaged[: dice.randrange(len(good))] if number % 20 == 0 else damaged)
            try:
                loaded += run_map(path)
            except StorageError as error:
                errors[str(path)] = str(error)
            path.unlink()
        peak_bytes = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert all(path in text for path, text in errors.items())
    assert min(len(errors), loaded) > 100
    assert peak_bytes < 10_000_000


@pytest.mark.parametrize(
    "change",
    [
        "UPDATE calls SET number = 1 << 62 WHERE number = 1",
        "UPDATE calls SET number = 100000000 WHERE number = 1",
        "UPDATE calls SET number = -5 WHERE number = 1",
        "UPDATE tasks SET job_prefix = NULL",
        "UPDATE tasks SET job_prefix = x'ff'",
    ],
)
def test_a_value_out_of_bounds_raises(checkpoint, change):
    with closing(sqlite3.connect(checkpoint)) as file, file:
        file.execute(change)
    with pytest.raises(StorageError, match="damaged"):
        run_map(checkpoint)


def test_a_result_that_has_vanished_is_not_taken_for_an_empty_one(tmp_path):
    tasks = Tasks(None)

    @tasks.task(name="double")
    def double(number):
        return 2 * number

    path = tmp_path / "map.db"
    Checkpoint(str(path), "json").close()
    with closing(sqlite3.connect(path)) as file, file:
        file.execute("CREATE TRIGGER lose AFTER INSERT ON results BEGIN DELETE FROM results; END")
    with tasks.manager, tasks.workers(), pytest.raises(StorageError, match="result is missing"):
        list(double.map(range(3), checkpoint=path))


def test_a_file_without_a_log_is_synced_fully(checkpoint):
    with closing(sqlite3.connect(checkpoint, isolation_level=None)) as other:
        other.execute("PRAGMA journal_mode = DELETE")
        other.execute("BEGIN IMMEDIATE")
        with closing(Checkpoint(str(checkpoint), "json")) as file:
            assert file._value("PRAGMA journal_mode") == "delete"
            assert file._value("PRAGMA synchronous") == 2
