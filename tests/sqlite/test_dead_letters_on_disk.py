"""A dead letter keeps its inputs, step values and log in the file, and a retry reads them there."""

import sqlite3
from contextlib import closing

import pytest

from bunqueue_py import ManagerConfig, Queue, QueueManager, SqliteStorage, StorageCorruptError
from bunqueue_py.testing import Harness
from tests.support.internals import memory_engine
from tests.support.storage_check import check_storage

LONG = "long " * 2000


@pytest.fixture
def h(path):
    with Harness(path, config=ManagerConfig(keep_results=0)) as harness:
        yield harness
        check_storage(harness.manager, str(path))


def state_of(manager):
    return memory_engine(manager).state


def rows_of(path, kind):
    with closing(sqlite3.connect(path)) as connection:
        return connection.execute("SELECT COUNT(*) FROM rest WHERE kind = ?", [kind]).fetchone()[0]


def dead_with_input(manager, **options):
    first = Queue("inputs", manager).add("input", **options)
    last = Queue("q", manager).add("last", depends_on=[first], attempts=1)
    manager.ack(manager.pull("inputs"), LONG)
    manager.fail(manager.pull("q"), "no")
    return first, last


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("deleted", ["at once", "later", "never"])
def test_a_retry_reads_its_input_from_the_file(h, path, deleted, restarts):
    first, last = dead_with_input(h.manager, remove_on_complete=deleted == "at once")
    if restarts:
        h.crash_and_restart()
    assert state_of(h.manager).results.get(first.id) is None
    if deleted == "later":
        h.queue("inputs").remove(first)
    if restarts:
        h.crash_and_restart()
    check_storage(h.manager, str(path))
    last.retry()
    job = h.manager.pull("q")
    assert job.children_values() == {first.id: LONG}
    assert h.manager.get_result(first.id) == LONG
    h.manager.ack(job)
    assert rows_of(path, "proof") == 0


def test_an_input_that_completes_after_the_failure_leaves_memory_too(h):
    inputs = [h.queue("inputs").add("input", attempts=1) for _ in range(2)]
    h.queue("q").add("last", depends_on=inputs)
    h.manager.fail(h.manager.pull("inputs"), "no")
    h.manager.ack(h.manager.pull("inputs"), LONG)
    assert not state_of(h.manager).results.pinned


def test_the_inputs_in_a_file_of_an_earlier_release_leave_memory_too(h, path):
    first, last = dead_with_input(h.manager)
    with closing(sqlite3.connect(path)) as connection, connection:
        connection.execute("DELETE FROM rest WHERE kind = 'proof'")
    h.crash_and_restart()
    assert not state_of(h.manager).results.pinned
    h.queue("inputs").remove(first)
    assert last.children_values() == {first.id: LONG}


def test_an_input_that_runs_again_gives_its_new_result(h):
    first, last = dead_with_input(h.manager)
    first.retry()
    h.manager.ack(h.manager.pull("inputs"), LONG.upper())
    h.queue("inputs").remove(first)
    h.crash_and_restart()
    assert last.children_values() == {first.id: LONG.upper()}


def test_the_input_is_deleted_with_the_dead_letter(h, path):
    _, last = dead_with_input(h.manager)
    assert rows_of(path, "proof") == 1
    last.remove()
    assert rows_of(path, "proof") == 0


def test_values_are_found_before_they_are_committed(path):
    storage = SqliteStorage(path, flush_interval=3600, max_lag=3600)
    with QueueManager(storage, config=ManagerConfig(keep_results=0)) as manager:
        first, last = dead_with_input(manager, remove_on_complete=True)
        last.retry()
        job = manager.pull("q")
        job.log("a line")
        manager.fail(job, "no")
        assert not state_of(manager).results.pinned
        assert last.children_values() == {first.id: LONG}
        assert last.logs().total == 1
        assert len(last.logs().entries) == 1


def dead_with_step(manager, name="page"):
    job = manager.push("q", 1, attempts=1)
    run = manager.pull("q")
    memory_engine(manager).save_step(job.id, run.token, "run", name, "done", f'"{LONG}"'.encode())
    job.signal("go", LONG)
    manager.fail(run, "no")
    return job


@pytest.mark.parametrize("name", ["page", "pägé % " * 25])
@pytest.mark.parametrize("restarts", [False, True])
def test_a_retry_reads_its_steps_from_the_file(h, path, restarts, name):
    job = dead_with_step(h.manager, name)
    if restarts:
        h.crash_and_restart()
    steps = state_of(h.manager).index[job.id].extras.steps
    assert [row.value for row in steps.all()] == [None, None]
    check_storage(h.manager, str(path))
    job.retry()
    run = h.manager.pull("q")
    assert [step.value for step in run.steps()] == [LONG, LONG]
    stands = memory_engine(h.manager).save_step(job.id, run.token, "run", name, "done", b"1")
    assert stands.value == f'"{LONG}"'.encode()
    assert job.signal("go", LONG)
    assert not job.signal("go", None)


def test_a_step_that_the_file_has_lost_is_an_error_until_a_fresh_retry(h, path):
    job = dead_with_step(h.manager)
    with closing(sqlite3.connect(path)) as connection, connection:
        connection.execute("UPDATE rest SET body = '[' WHERE kind = 'step'")
    with pytest.raises(StorageCorruptError, match="step 'page'"):
        job.steps()
    job.retry(fresh=True)
    assert not job.steps()


@pytest.mark.parametrize("restarts", [False, True])
def test_a_retry_continues_the_log_in_the_file(h, path, restarts):
    job = h.manager.push("q", 1, attempts=1)
    for start in (0, 60, 120):
        run = h.manager.pull("q")
        for number in range(start, start + 60):
            run.log(str(number))
        kept = [str(number) for number in range(start + 60)][-100:]
        assert [line.text for line in job.logs().entries] == kept
        assert [line.text for line in job.logs(offset=30, limit=20).entries] == kept[30:50]
        h.manager.fail(run, "no")
        if restarts:
            h.crash_and_restart()
        assert h.manager.stats().memory["log_bytes"] == 0
        assert [line.text for line in job.logs().entries] == kept
        check_storage(h.manager, str(path))
        job.retry()
    job.remove()
    assert rows_of(path, "log") == 0
