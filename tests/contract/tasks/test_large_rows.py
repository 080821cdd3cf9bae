"""A map whose rows are so large that few of them fit into its default window."""

import asyncio
import threading
from collections import Counter
from itertools import count

import pytest

from bunqueue_py import Tasks
from bunqueue_py.tasks import map_jobs
from tests.support.waiting import TIMEOUT

pytestmark = pytest.mark.threads

ROW = "x" * 1_000
SLOTS = 12


@pytest.fixture(autouse=True)
def small_window(monkeypatch):
    monkeypatch.setattr(map_jobs, "_DEFAULT_WINDOW_BYTES", 3 * len(ROW))


@pytest.fixture(params=["map", "amap"])
def results_of(request):
    async def collect(results):
        return [result async for result in results]

    def run(task, *inputs, **options):
        if request.param == "map":
            return list(task.map(*inputs, timeout=TIMEOUT, **options))
        return asyncio.run(collect(task.amap(*inputs, timeout=TIMEOUT, **options)))

    return run


@pytest.mark.parametrize("has_checkpoint", [False, True])
def test_they_use_all_slots_and_few_are_read_ahead(manager, results_of, tmp_path, has_checkpoint):
    tasks, together = Tasks(manager, attempts=1), threading.Barrier(SLOTS)
    starts, done, most_ahead = count(), [], []

    @tasks.task
    def label(photo):
        if next(starts) < SLOTS:
            together.wait(TIMEOUT)
        done.append(1)

    def photos():
        for number in range(8 * SLOTS):
            most_ahead.append(number - len(done))
            yield ROW

    options = {"checkpoint": tmp_path / "labels.db"} if has_checkpoint else {}
    with tasks.workers(concurrency=SLOTS, prefetch=1):
        assert len(results_of(label, photos(), **options)) == 8 * SLOTS
    assert max(most_ahead) <= 2 * SLOTS


def test_each_unique_key_runs_once(manager, results_of):
    tasks, runs = Tasks(manager), Counter()

    @tasks.task(unique_by="key")
    def label(key, photo):
        runs[key] += 1
        return key

    keys = [number % 20 for number in range(100)]
    with tasks.workers():
        assert results_of(label, keys, [ROW] * len(keys)) == keys
    assert set(runs.values()) == {1}


def test_a_key_runs_again_once_its_row_is_a_whole_window_back(manager, results_of):
    tasks = Tasks(manager)
    label = tasks.task(unique_by="key")(position_of)
    with tasks.workers():
        assert results_of(label, list("abca"), range(4), window=1) == [0, 1, 2, 3]


def position_of(key, position):
    return position
