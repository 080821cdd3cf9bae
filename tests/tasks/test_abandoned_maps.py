"""A map with a checkpoint that is left unfinished, while its process starts other workers."""

import threading

import pytest

from bunqueue_py import QueueManager, Tasks
from tests.support.waiting import TIMEOUT, until

ROWS = 20


def application(manager, answer, gate):
    tasks = Tasks(manager)

    @tasks.task(name="ask")
    def ask(row):
        assert row == 0 or gate.wait(TIMEOUT)
        return answer

    return tasks, ask


@pytest.mark.parametrize("in_memory", [False, True])
def test_later_workers_leave_its_rows_alone_until_it_is_read_again(tmp_path, in_memory):
    gate = threading.Event()
    with QueueManager(None if in_memory else tmp_path / "jobs.db") as manager:
        tasks, ask = application(manager, "old", gate)
        with tasks.workers(prefetch=1) as workers:
            answers = ask.map(range(ROWS), checkpoint=tmp_path / "old.db", timeout=TIMEOUT)
            assert next(answers) == "old"
            for worker in workers:
                worker.pause()
            gate.set()
        with application(manager, "new", gate)[0].workers():
            until(lambda: not manager.counts().waiting, "the new worker has seen each row")
        with tasks.workers():
            assert list(answers) == ["old"] * (ROWS - 1)
