"""Beyond a budget, data that is stored in its job's row leaves memory too."""

import shutil
import sqlite3
import tracemalloc
from contextlib import closing

import pytest

from bunqueue_py import JobSpec, ManagerConfig, Queue, QueueManager, SqliteStorage
from bunqueue_py.core.clock import SystemClock, SystemIds
from bunqueue_py.core.memory.persistence.restore import restore
from bunqueue_py.core.memory.registries import payloads
from bunqueue_py.core.memory.state import build_state
from bunqueue_py.core.model.failure_calls import ON_FAILURE_TAG, queue_of_failure_calls
from bunqueue_py.core.model.job_record import OnDisk
from bunqueue_py.core.model.rows import loaded_data_size
from bunqueue_py.core.storage import Recovered
from bunqueue_py.sqlite.reader import OwnerReader
from bunqueue_py.sqlite.rows import RowDecoder, stored_jobs
from bunqueue_py.testing import Harness
from tests.support.internals import memory_engine
from tests.support.storage_check import check_storage

A, B = "a" * 2000, "b" * 2000


@pytest.fixture(autouse=True)
def no_budget(monkeypatch):
    monkeypatch.setattr(payloads, "RECENT_BYTES", 0)


@pytest.fixture
def path(tmp_path):
    return tmp_path / "jobs.db"


def on_disk(manager):
    index = memory_engine(manager).state.index
    return [isinstance(record.data, OnDisk) for record in index.values()]


def unhurried(path):
    return QueueManager(SqliteStorage(path, flush_interval=3600, max_lag=3600))


@pytest.mark.parametrize("options", [{"delay": 60}, {"priority": 3}, {"custom_id": "c"}])
def test_data_leaves_memory_and_outlasts_changes_of_its_job(path, options):
    with unhurried(path) as manager:
        job = manager.push("q", A, **options)
        manager.flush()
        assert on_disk(manager) == [True]
        manager.cancel(job)
        check_storage(manager, str(path))
    with QueueManager(path) as manager:
        assert on_disk(manager) == [True]
        assert manager.get_job(job.id).data == A


def test_an_opening_keeps_the_data_of_the_first_jobs_and_tiny_data(path, monkeypatch):
    with QueueManager(path) as manager:
        for data in (A, A, A, "tiny"):
            manager.push("q", data)
    monkeypatch.setattr(payloads, "RECENT_BYTES", 4 * 5000)
    with QueueManager(path) as manager:
        assert on_disk(manager) == [False, False, True, False]


@pytest.mark.parametrize("count", [1, 3], ids=["binary record", "JSON record"])
def test_the_journal_keeps_data_that_memory_lacks(path, tmp_path, count):
    with unhurried(path) as manager:
        ids = [manager.push("q", A).id for _ in range(count)]
        manager.flush()
        manager.pull_batch("q", count)
        for name in ("jobs.db", "jobs.db-wal", "jobs.db.recent"):
            shutil.copy(tmp_path / name, tmp_path / name.replace("jobs", "killed"))
    with QueueManager.open_readonly(tmp_path / "killed.db") as view:
        assert [(job.state, job.data) for job in map(view.get_job, ids)] == [("active", A)] * count
    with QueueManager(tmp_path / "killed.db") as manager:
        assert [manager.get_job(job_id).data for job_id in ids] == [A] * count


@pytest.mark.parametrize("new_data", [None, B])
def test_a_failure_call_gets_short_data_in_its_own_row(path, new_data):
    with Harness(path) as h:
        queue = h.queue("q")
        job = queue.add("n", A, tags=[ON_FAILURE_TAG], remove_on_fail=True)
        h.manager.cancel(job)
        (call,) = queue.get_jobs("prioritized")
        if new_data is not None:
            queue.update_data(call.id, new_data)
        assert h.manager.pull("q").data == (new_data or A)
    with closing(sqlite3.connect(path)) as outside:
        assert outside.execute("SELECT COUNT(*) FROM payloads").fetchone() == (0,)


@pytest.mark.parametrize("of_worker", [False, True])
def test_a_failed_run_with_a_failure_call_needs_no_commit(path, tmp_path, of_worker):
    with unhurried(path) as manager:
        calls = queue_of_failure_calls("q") if of_worker else "q"
        if of_worker:
            manager.backend.take_failure_calls(calls)
        tags = [] if of_worker else [ON_FAILURE_TAG]
        manager.push("q", A, tags=tags, attempts=1, remove_on_fail=True)
        manager.flush()
        commits = manager.stats().storage.commits
        manager.fail(manager.pull("q"), "no luck")
        assert manager.stats().storage.commits == commits
        for name in ("jobs.db", "jobs.db-wal", "jobs.db.recent"):
            shutil.copy(tmp_path / name, tmp_path / name.replace("jobs", "killed"))
        check_storage(manager, str(path))
    with QueueManager(tmp_path / "killed.db") as manager:
        assert manager.pull(calls).data == A


def test_single_pulls_share_one_read_and_get_the_current_data(path, monkeypatch):
    reads = []

    def query(*args, read=OwnerReader._query):
        reads.append(args)
        return read(*args)

    data = [f"{number}{A}" for number in range(10)]
    with unhurried(path) as manager:
        ids = [manager.push("q", each).id for each in data]
        manager.flush()
        monkeypatch.setattr(OwnerReader, "_query", query)
        assert [manager.pull("q").data for _ in range(5)] == data[:5]
        assert len(reads) == 1
        data[7] = f"7{B}"
        manager.update_data(ids[7], data[7])
        manager.flush()
        assert [manager.pull("q").data for _ in range(5)] == data[5:]
        records = memory_engine(manager).state.index.values()
        assert [record.data.prefetched for record in records] == [None] * 10


def test_a_state_without_a_storage_keeps_all_data_that_it_restores(path):
    """A move to PostgreSQL reads the file in this way."""
    with QueueManager(path) as manager:
        job = manager.push("q", A)
    state = build_state(ManagerConfig(), SystemClock(), SystemIds(), None)
    with closing(sqlite3.connect(path)) as outside:
        jobs = stored_jobs(outside, RowDecoder(state.options.default), str(path))
        restore(state, Recovered(True, jobs, []))
    assert isinstance(state.index[job.id].data, bytes)


def test_a_search_has_the_short_data_of_its_jobs(path):
    with Harness(path) as h:
        queue = h.queue("q")
        queue.add("n", A)
        queue.add("n", A * 3)
        sizes = [loaded_data_size(job) for job in queue.find().jobs]
        assert set(sizes) == {None, len(A) + 2}


def test_a_result_outlasts_its_job_beyond_the_memory_budget(path):
    config = ManagerConfig(keep_completed=20, keep_results=10)
    with QueueManager(path, config=config, background=False) as manager:
        report = manager.push("reports")
        manager.ack(manager.pull("reports"), A)
        manager.flush()
        for _ in range(50):
            manager.push("mail")
            manager.ack(manager.pull("mail"))
        assert manager.get_job(report.id) is None
        assert manager.get_result(report.id) == A


def fail_all(manager):
    while job := manager.pull("q"):
        manager.fail(job, ConnectionError(f"job {job.data}, {job.attempt}: " + "later " * 150))


def test_earlier_attempts_of_dead_letters_take_little_memory(path):
    jobs = 1500

    def bytes_for_each(call):
        tracemalloc.start()
        try:
            return call(), tracemalloc.get_traced_memory()[0] / jobs
        finally:
            tracemalloc.stop()

    with QueueManager(path, background=False) as manager:
        Queue("q", manager).add_bulk([JobSpec("n", n, attempts=5, backoff=0) for n in range(jobs)])
        _, size = bytes_for_each(lambda: (fail_all(manager), manager.flush()))
        assert size < 6000
    manager, size = bytes_for_each(lambda: QueueManager(path, background=False))
    manager.close()
    assert size < 4000


@pytest.mark.parametrize("attempts", [1, 3], ids=["dead letters", "retrying"])
def test_jobs_that_fail_in_one_place_share_the_lines_of_their_tracebacks(path, attempts):
    with QueueManager(path, background=False) as manager:
        for number in range(2):
            manager.push("q", attempts=attempts, backoff=3600)
            try:
                raise ConnectionError(f"job {number}")
            except ConnectionError as error:
                manager.fail(manager.pull("q"), error)
        records = memory_engine(manager).state.index.values()
        first, second = (record.extras.failure for record in records)
        assert (first.error, second.error) == ("ConnectionError: job 0", "ConnectionError: job 1")
        assert first.stack[0] is second.stack[0]


def test_a_dead_letter_keeps_its_history_through_retries_and_restarts(path):
    with Harness(path) as h:
        job_id = h.manager.push("q", 7, attempts=2, backoff=0).id
        for rounds in (1, 2):
            fail_all(h.manager)
            before = h.manager.get_job(job_id)
            assert [each.attempt for each in before.failed_attempts] == [1, 2] * rounds
            h.advance(seconds=1)
            h.crash_and_restart()
            after = h.manager.get_job(job_id)
            assert (after.failed_attempts, after.timeline) == (
                before.failed_attempts,
                before.timeline,
            )
            after.retry()
        h.manager.cancel(job_id)
        assert h.manager.get_job(job_id).failed_attempts == before.failed_attempts
        check_storage(h.manager, str(path))


def test_dead_letters_share_equal_errors_after_an_opening(path):
    with QueueManager(path) as manager:
        for _ in range(2):
            manager.push("q", A, attempts=2, backoff=0)
        while job := manager.pull("q"):
            manager.fail(job, ConnectionError("the mail server is down"))
    with QueueManager(path) as manager:
        entries = Queue("q", manager).dlq.entries()
        errors = [attempt.error for entry in entries for attempt in entry.attempts]
        assert len(errors) == 4
        assert len(set(map(id, errors))) <= 2  # The attempts have one, and the last failures.
