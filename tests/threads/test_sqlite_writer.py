"""Many threads change jobs while the disk fails now and then: the file has the last state of each
job."""

import random
import sqlite3
import threading
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest

from bunqueue_py import Job, QueueManager, SqliteStorage, StorageError
from tests.support.faulty_disk import Disk
from tests.support.storage_check import check_storage

THREADS = 6
SIZES = [2, 2, 2, 4094, 4095, 10_000]
"""Payload lengths around the limit of a row, which is 4,096 bytes including JSON's two quotes."""


@pytest.mark.slow
@pytest.mark.parametrize("odds", [0.0, 0.02, 0.3])
def test_the_file_has_the_last_state_of_each_job(
    tmp_path: Path, disk: Disk, odds: float, slow_rounds: Callable[[int, int], int]
) -> None:
    for seed in range(slow_rounds(1, 20)):
        _one_round(tmp_path / f"{seed}.db", disk, odds, seed)


def _one_round(path: Path, disk: Disk, odds: float, seed: int) -> None:
    manager = QueueManager(SqliteStorage(path, flush_interval=0.001))
    refused: list[StorageError] = []

    def work(number: int) -> None:
        dice = random.Random(seed * 100 + number)
        jobs: list[Job] = []
        for _ in range(200):
            data = "x" * dice.choice(SIZES)
            what = dice.random()
            try:
                if what < 0.5 or not jobs:
                    jobs.append(manager.push(f"queue-{number}", data, durable=dice.random() < 0.05))
                elif what < 0.75:
                    manager.update_data(dice.choice(jobs), data)
                else:
                    manager.remove(jobs.pop(dice.randrange(len(jobs))))
            except StorageError as error:  # The change is durable, or the journal is full.
                refused.append(error)

    def pairs() -> None:
        """A batch is there whole or not at all."""
        for number in range(100):
            try:
                manager.push_batch("pairs", [("left", number), ("right", number)])
            except StorageError as error:
                refused.append(error)

    threads = [threading.Thread(target=work, args=(number,)) for number in range(THREADS)]
    threads.append(threading.Thread(target=pairs))
    chance = random.Random(seed)
    disk.fails = lambda: chance.random() < odds
    for thread in threads:
        thread.start()
    while any(thread.is_alive() for thread in threads):
        with closing(sqlite3.connect(f"file:{path}?mode=ro", uri=True)) as outside:
            query = "SELECT COUNT(*) FROM jobs WHERE queue = 'pairs'"
            assert outside.execute(query).fetchone()[0] % 2 == 0, "a batch was split"
    for thread in threads:
        thread.join()
    assert odds or not refused
    disk.mend()
    check_storage(manager, str(path))
    with closing(sqlite3.connect(path)) as outside:
        query = "SELECT COUNT(*) FROM payloads JOIN jobs USING (id) WHERE jobs.data <> 0"
        assert outside.execute(query).fetchone() == (0,), "a payload is stored twice"
    manager.close()
