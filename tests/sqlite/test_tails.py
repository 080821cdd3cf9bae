"""The ready jobs at the end of a long queue are only in the file."""

import asyncio
import shutil
import sqlite3
import sys
import tracemalloc
from collections import Counter
from contextlib import closing, suppress
from datetime import timedelta
from itertools import count

import pytest

from bunqueue_py import (
    BacklogFullError,
    Backoff,
    BunqueueError,
    JobSpec,
    ManagerConfig,
    Queue,
    QueueManager,
    SqliteStorage,
    StorageError,
    Tasks,
)
from bunqueue_py.core.memory.ops import iteration, selection
from bunqueue_py.core.memory.persistence.look_up import tail_views
from bunqueue_py.core.memory.shard import tail
from bunqueue_py.core.model.failure_calls import ON_FAILURE_TAG
from bunqueue_py.sqlite import tail as sqlite_tail
from bunqueue_py.sqlite.reader import OwnerReader
from bunqueue_py.sqlite.rows import to_json
from bunqueue_py.testing import Harness
from tests.support.checks import check
from tests.support.internals import claim_with_prefetch, memory_engine
from tests.support.storage_check import check_storage

HEAD, PAGE, JOBS = 3, 4, 20


@pytest.fixture(autouse=True)
def short_head(monkeypatch):
    monkeypatch.setattr(tail, "HEAD", HEAD)
    monkeypatch.setattr(tail, "SHARED_BYTES", 0)
    monkeypatch.setattr(tail, "PAGE", PAGE)


@pytest.fixture
def path(tmp_path):
    return tmp_path / "jobs.db"


def unhurried(path, **config):
    """Commits only when it is asked to."""
    storage = SqliteStorage(path, flush_interval=3600, max_lag=3600)
    return QueueManager(storage, config=ManagerConfig(**config))


def fill(manager, jobs=JOBS, queue="q", **options):
    ids = [manager.push(queue, number, **options).id for number in range(jobs)]
    manager.flush()
    return ids


def in_memory(manager):
    state = memory_engine(manager).state
    return len(state.index) + sum(len(each.recent) for each in state.tails.values())


def run_all(manager, queue="q"):
    data = []
    while job := manager.pull(queue):
        data.append(job.data)
        manager.ack(job)
    return data


def change_file(path, statement, *values):
    with closing(sqlite3.connect(path, isolation_level=None)) as outside:
        outside.execute(statement, values)


def as_after_a_kill(path):
    for suffix in ("", "-wal", ".recent"):
        shutil.copy(f"{path}{suffix}", f"{path}.killed{suffix}")
    return f"{path}.killed"


@pytest.mark.parametrize(
    "options",
    [{}, {"tags": [ON_FAILURE_TAG]}, {"timeout": 5}, {"durable": True}, {"group": "g"}],
    ids=str,
)
def test_only_the_head_is_in_memory_after_adding_and_after_opening(path, options):
    with unhurried(path) as manager:
        fill(manager, **options)
        assert (in_memory(manager), manager.counts().waiting) == (HEAD, JOBS)
        check_storage(manager, str(path))
    with QueueManager(path) as manager:
        assert (in_memory(manager), manager.counts().waiting) == (HEAD, JOBS)
        assert manager.verify().ok
        assert run_all(manager) == list(range(JOBS))
        assert not memory_engine(manager).state.tails


def test_calls_of_a_task_with_on_failure_a_timeout_and_long_data_enter_the_tail(path):
    with unhurried(path) as manager:
        task = Tasks(manager).task(timeout=5, on_failure=report_failure)(measure)
        for number in range(JOBS):
            task.delay("x" * (100_000 + number))
        manager.flush()
        assert in_memory(manager) == HEAD
        assert len(run_all(manager, task.queue)) == JOBS


def measure(text):
    return len(text)


def report_failure(failure):
    pass


def test_a_group_with_a_tail_keeps_its_turn_and_its_limits(path):
    with unhurried(path) as manager:
        fill(manager, group="long")
        fill(manager, group="other")
        assert in_memory(manager) == HEAD + JOBS
        jobs = [manager.pull("q") for _ in range(JOBS)]
        assert [job.group for job in jobs] == ["long", "other"] * (JOBS // 2)
        Queue("q", manager).groups["long"].pause()
        assert run_all(manager) == list(range(JOBS // 2, JOBS))
        Queue("q", manager).groups["long"].resume()
        assert run_all(manager) == list(range(JOBS // 2, JOBS))


@pytest.mark.parametrize(("first", "second"), [(None, "g"), ("g", None), ("g", "h")])
def test_the_tail_passes_to_another_lane_while_a_loaded_job_still_waits(path, first, second):
    with unhurried(path) as manager:
        fill(manager, HEAD + 2, group=first)
        for job in manager.pull_batch("q", HEAD + 1):
            manager.ack(job)
        fill(manager, group=second)
        assert memory_engine(manager).state.tails["q"].group == second
        check(manager)
    with QueueManager(path) as manager:
        waiting = [(job.group, job.data) for job in Queue("q", manager).get_jobs("waiting")]
        assert waiting == [(first, HEAD + 1), *((second, number) for number in range(JOBS))]
        assert len(run_all(manager)) == JOBS + 1


def test_a_group_survives_damaged_and_vanished_rows_of_its_tail(path):
    with unhurried(path) as manager:
        ids = fill(manager, group="g")
    change_file(path, "UPDATE jobs SET meta = 'nonsense' WHERE id = ?", ids[HEAD])
    with QueueManager(path) as manager:
        change_file(path, "DELETE FROM jobs WHERE id = ?", ids[-1])
        assert run_all(manager) == [number for number in range(JOBS - 1) if number != HEAD]
        assert (manager.counts().waiting, manager.counts().failed) == (0, 1)
        check(manager)


def test_opening_finds_the_jobs_between_and_beside_the_rows_of_tails(path, monkeypatch):
    with unhurried(path) as manager:
        for number in range(JOBS):
            manager.push("a", number)
            manager.push("b", number, custom_id=str(number) if number % 5 == 0 else None)
        fill(manager, queue="c")
        manager.push("c", JOBS, custom_id="last")
    with QueueManager(path) as manager:
        assert run_all(manager, "a") == run_all(manager, "b") == list(range(JOBS))
        assert run_all(manager, "c") == list(range(JOBS + 1))


BULK_CALLS = {
    "drain": (lambda queue: queue.drain(), 50),
    "obliterate": (lambda queue: queue.obliterate(), 50),
    # This call returns the ids of the jobs, which take some memory.
    "clean": (lambda queue: len(queue.clean(older_than=0, state="waiting", limit=10**5)), 250),
}


@pytest.mark.parametrize(("call", "most_bytes"), BULK_CALLS.values(), ids=BULK_CALLS)
def test_a_bulk_call_keeps_no_record_for_each_job_of_a_tail(path, monkeypatch, call, most_bytes):
    monkeypatch.setattr(selection, "LARGE", 100)
    monkeypatch.setattr(selection, "_MOST_OLDEST", 1000)
    monkeypatch.setattr(tail, "PAGE", 100)
    # The harness commits after each change, so no deletions pile up in memory.
    with Harness(path) as h:

        def peak_with(jobs):
            h.queue("q").add_bulk([JobSpec("n", "x" * 100)] * jobs)
            h.manager.flush()
            tracemalloc.start()
            try:
                assert call(h.queue("q")) == jobs
                return tracemalloc.get_traced_memory()[1]
            finally:
                tracemalloc.stop()

        with_few = peak_with(2000)
        assert peak_with(5000) - with_few < 3000 * most_bytes
        check_storage(h.manager, str(path))


def test_drain_deletes_the_jobs_that_it_found_wherever_they_go(path, monkeypatch):
    def make_other_calls():
        manager.get_job(ids[-1]).change_priority(1)
        manager.push("q", "later")
        manager.flush()

    with unhurried(path) as manager:
        ids = fill(manager)
        during_the_next_read(monkeypatch, make_other_calls)
        assert Queue("q", manager).drain() == JOBS
        assert run_all(manager) == ["later"]


def test_obliterate_deletes_nothing_of_a_tail_while_a_job_is_active(path):
    with unhurried(path) as manager:
        fill(manager)
        manager.pull("q")
        with pytest.raises(BunqueueError, match="active"):
            Queue("q", manager).obliterate()
        assert manager.counts().waiting == JOBS - 1


def during_the_next_read(monkeypatch, call):
    """Makes the call just before the next page of a tail is read."""
    scan_tail = OwnerReader.scan_tail

    def call_and_scan(*arguments):
        monkeypatch.setattr(OwnerReader, "scan_tail", scan_tail)
        call()
        return scan_tail(*arguments)

    monkeypatch.setattr(OwnerReader, "scan_tail", call_and_scan)


@pytest.mark.parametrize("group", [None, "g"])
def test_no_job_starts_while_obliterate_deletes_it(path, monkeypatch, group):
    pulled = []
    with unhurried(path) as manager:
        fill(manager, group=group)
        during_the_next_read(monkeypatch, lambda: pulled.extend(manager.pull_batch("q", JOBS)))
        assert Queue("q", manager).obliterate() == JOBS
        assert (pulled, manager.counts().total) == ([], 0)
        check(manager)
        check_storage(manager, str(path))


@pytest.mark.parametrize("group", [None, "g"])
def test_obliterate_keeps_the_jobs_that_are_added_meanwhile(path, monkeypatch, group):
    with unhurried(path) as manager:
        fill(manager, group=group)
        during_the_next_read(monkeypatch, lambda: fill(manager, 7, group=group))
        assert Queue("q", manager).obliterate() == JOBS
        check(manager)
        check_storage(manager, str(path))
        assert run_all(manager) == list(range(7))


def test_the_jobs_that_a_failed_obliterate_has_left_still_run(path, monkeypatch):
    def fail():
        raise StorageError("disk I/O error")

    with unhurried(path) as manager:
        fill(manager)
        during_the_next_read(monkeypatch, fail)
        with pytest.raises(StorageError):
            Queue("q", manager).obliterate()
        assert manager.counts().waiting == JOBS - HEAD
        assert run_all(manager) == list(range(HEAD, JOBS))


def test_reading_jobs_does_not_load_them(path):
    with unhurried(path) as manager:
        ids = fill(manager)
        queue = Queue("q", manager)
        assert [queue.get_job(job_id).data for job_id in ids] == list(range(JOBS))
        assert [job.id for job in queue.iter_jobs()] == ids
        assert len(queue.get_jobs()) == len(queue.find().jobs) == JOBS
        assert in_memory(manager) == HEAD


def test_iter_jobs_continues_when_the_group_with_the_tail_is_deleted(path, monkeypatch):
    monkeypatch.setattr(iteration, "PAGE", PAGE)
    with unhurried(path) as manager:
        queue = Queue("q", manager)
        long, other = fill(manager, group="long"), fill(manager, group="other")
        walk = queue.iter_jobs()
        seen = [next(walk) for _ in range(HEAD + PAGE)]
        for job_id in long:
            queue.remove(job_id)
        fill(manager, group="long")
        assert [job.id for job in (*seen, *walk)] == long[: HEAD + PAGE] + other


def test_jobs_that_are_not_committed_yet_run_in_order(path):
    with unhurried(path) as manager:
        fill(manager, 10)
        for number in range(10, JOBS):
            manager.push("q", number)
        assert [job.data for job in manager.pull_batch("q", JOBS)] == list(range(JOBS))


def test_a_coroutine_pulls_the_jobs_of_a_tail(path):
    async def pull_all(manager):
        return [(await manager.aio.pull("q", timeout=5)).data for _ in range(JOBS)]

    with unhurried(path) as manager:
        fill(manager)
        assert asyncio.run(pull_all(manager)) == list(range(JOBS))


@pytest.mark.parametrize("tags", [[], ["t"]], ids=["binary records", "with extras"])
def test_jobs_from_the_journal_stay_in_the_tail_after_a_kill(path, tags):
    with unhurried(path) as manager:
        for number in range(JOBS // 2):
            manager.push("q", number, tags=tags)
        Queue("q", manager).add_bulk(JobSpec("n", n, tags=tags) for n in range(JOBS // 2, JOBS))
        killed = as_after_a_kill(path)
    with QueueManager(killed) as manager:
        assert in_memory(manager) == HEAD
        assert run_all(manager) == list(range(JOBS))


def test_an_opening_loads_the_jobs_that_other_rows_name(path):
    with unhurried(path) as manager:
        ids = fill(manager)
        few = manager.push("other", depends_on=[ids[-1]])
        many = manager.push("other", depends_on=fill(manager, 300, queue="many"))
        claim_with_prefetch(memory_engine(manager), "q", 6, timeout_ms=0)
        killed = as_after_a_kill(path)
    with QueueManager(killed) as manager:
        index = memory_engine(manager).state.index
        assert {*ids[:6], ids[-1]} == index.keys() & set(ids)
        assert {manager.get_job(job.id).state for job in (few, many)} == {"waiting-children"}
        check(manager)


def test_a_subclass_of_backoff_keeps_its_job_in_memory(path):
    class Own(Backoff):
        def wait_ms(self, *_):
            return 5

    with unhurried(path) as manager:
        fill(manager, backoff=Own("fixed", 1000, 1000))
        assert in_memory(manager) == JOBS


def test_the_backlog_limit_counts_the_tail_after_an_opening(path):
    with QueueManager(path) as manager:
        for size in [100, 5000] * 5:
            manager.push("q", "x" * (size - 2))
    with unhurried(path, max_backlog_bytes=25_501) as manager:
        manager.push("q", 1)
        with pytest.raises(BacklogFullError):
            manager.push("q", 1)


@pytest.mark.parametrize("hours", [-5, 5])
def test_a_change_of_the_date_does_not_move_the_jobs_of_a_tail(path, hours):
    with Harness(path) as h:
        fill(h.manager, 10)
        h.set_wall_clock(h.now + timedelta(hours=hours))
        for number in range(10, JOBS):
            h.manager.push("q", number)
        jobs = h.queue("q").get_jobs("waiting")
        assert len({job.created_at for job in jobs}) == 1
        h.crash_and_restart()
        assert h.manager.counts().waiting == JOBS
        assert run_all(h.manager) == list(range(JOBS))


@pytest.mark.parametrize("newest_first", [False, True])
def test_a_view_has_the_jobs_that_change_while_it_is_read(path, newest_first):
    with unhurried(path) as manager:
        ids = fill(manager)
        (view,) = tail_views(memory_engine(manager).state)
        jobs = view.jobs(newest_first=newest_first)
        seen = [next(jobs)]
        Queue("q", manager).update_data(ids[11], "changed")
        manager.flush()
        seen += jobs
        assert [record.id for _, record in sorted(seen)] == ids[HEAD:]


@pytest.mark.parametrize("newest_first", [False, True])
def test_a_page_at_any_offset_reads_only_rows_near_it(path, monkeypatch, newest_first):
    rows_read = []

    def decode_page(*args, decode=sqlite_tail.decode_page):
        rows = decode(*args)
        rows_read.extend(rows)
        return rows

    with unhurried(path) as manager:
        queue = Queue("q", manager)
        ids = fill(manager, 40)
        ids.append(manager.push("q", custom_id="in memory").id)
        ids += fill(manager, 40)
        manager.why_waiting(ids[20])  # The job is loaded, and its row keeps the mark.
        queue.remove(ids.pop(60))
        queue.update_data(ids[30], "changed")
        manager.flush()
        ids.append(manager.push("q", "not committed").id)
        if newest_first:
            ids.reverse()
        monkeypatch.setattr(sqlite_tail, "decode_page", decode_page)
        for offset in range(len(ids) + 20):
            rows_read.clear()
            page = queue.get_jobs(offset=offset, limit=3, newest_first=newest_first)
            assert [job.id for job in page] == ids[offset : offset + 3]
            assert len(rows_read) <= 5 * PAGE


def test_a_page_keeps_its_offset_while_earlier_jobs_are_loaded(path, monkeypatch):
    def load_and_count(*args, count_tail=OwnerReader.count_tail):
        queue.update_data(ids[5], "changed")
        manager.flush()
        return count_tail(*args)

    with unhurried(path) as manager:
        queue = Queue("q", manager)
        ids = fill(manager)
        monkeypatch.setattr(OwnerReader, "count_tail", load_and_count)
        assert [job.id for job in queue.get_jobs(offset=15, limit=2)] == ids[15:17]


def test_the_oldest_job_is_reported_when_the_head_is_used_up(path):
    with Harness(path) as h:
        ids = fill(h.manager)
        for job_id in ids[:HEAD]:
            h.queue("q").remove(job_id)
        h.advance(seconds=7)
        assert h.manager.overview()[0].oldest_ready_age == 7


def test_a_flow_stays_recent_while_a_tail_is_loaded(path):
    with unhurried(path) as manager:
        fill(manager)
        root = manager.push("other", depends_on=[manager.push("other")])
        run_all(manager)
        flows, *_ = manager.backend.recent_flows(10, 5)
        assert [job.id for job in flows] == [root.id]


# -- faults ----------------------------------------------------------------------------------------


def test_a_pull_that_cannot_read_the_tail_raises_and_loses_nothing(path, monkeypatch):
    def fail(*_):
        raise StorageError("disk I/O error")

    with unhurried(path) as manager:
        fill(manager)
        manager.push("q", JOBS, custom_id="must not overtake")
        data = [job.data for job in manager.pull_batch("q", HEAD)]
        with monkeypatch.context() as broken:
            broken.setattr(OwnerReader, "_query", fail)
            with pytest.raises(StorageError):
                manager.pull("q")
            manager.health()
        assert data + run_all(manager) == list(range(JOBS + 1))


@pytest.mark.parametrize(
    "damage", ["meta = '[1'", "meta = x'ff'", "meta = x'5b00'", "meta = 5", "data = 0"]
)
def test_a_damaged_row_of_a_tail_becomes_a_dead_letter(path, damage):
    with QueueManager(path) as manager:
        ids = fill(manager)
    change_file(path, f"UPDATE jobs SET {damage} WHERE id = ?", ids[9])
    with QueueManager(path) as manager:
        assert run_all(manager) == [number for number in range(JOBS) if number != 9]
        assert manager.get_job(ids[9]).failed_reason == "undecodable"


def test_a_page_keeps_texts_that_are_not_valid_unicode(path):
    traces = ["é", "\udc80\ud800", "a\0b"] * 4
    with QueueManager(path) as manager:
        ids = fill(manager, len(traces), tags=["é"])
    for job_id, trace in zip(ids, traces, strict=True):
        meta = to_json(["é", "", 1, None, 0, -1, None, None, {"trace": trace}])
        change_file(path, "UPDATE jobs SET meta = ? WHERE id = ?", meta, job_id)
    with QueueManager(path) as manager:
        assert [job._extras.trace for job in manager.pull_batch("q", JOBS)] == traces


def test_rows_that_vanish_from_the_file_are_reported_and_do_not_block_the_queue(path, caplog):
    with unhurried(path) as manager:
        ids = fill(manager)
        change_file(path, "DELETE FROM jobs WHERE id >= ?", ids[15])
        assert run_all(manager) == list(range(15))
        assert manager.counts().waiting == 0
        check(manager)
    assert "5 waiting jobs of queue 'q' are missing from the file" in caplog.text


def test_the_adds_of_a_connected_process_read_nothing_from_the_tail(path, monkeypatch):
    with QueueManager(path, share=True) as owner, QueueManager(path, share=True) as connected:
        fill(owner)
        reads = []
        monkeypatch.setattr(OwnerReader, "read_tail", lambda _, ids: reads.append(ids) or [])
        connected.push("q", "single")
        connected.push_batch("q", [("n", "in a batch")])
        assert (reads, owner.counts("q").waiting) == ([], JOBS + 2)


def interrupt_at(line, call):
    """Raises `KeyboardInterrupt` at that line of the tail's code, and returns whether it did. A
    line counts only the first two times that it runs."""
    lines = count()
    runs = Counter()

    def trace(frame, event, _):
        if not frame.f_code.co_filename.endswith(("tail.py", "look_up.py", "admit.py")):
            return None
        place = frame.f_code, frame.f_lineno
        runs[place] += event == "line"
        if event == "line" and runs[place] <= 2 and next(lines) == line:
            raise KeyboardInterrupt
        return trace

    before = sys.gettrace()
    with suppress(KeyboardInterrupt):
        sys.settrace(trace)
        try:
            call()
        finally:
            sys.settrace(before)
    return next(lines) > line


# Since 3.13, Python also traces a line when it finalizes a generator, where no exception can
# propagate.
@pytest.mark.filterwarnings("ignore:Exception ignored (while closing |in. <)generator")
@pytest.mark.parametrize("call", ["add", "load a page", "load by id"])
@pytest.mark.parametrize("group", [None, "g"])
def test_ctrl_c_at_any_line_loses_doubles_and_reorders_nothing(path, call, group):
    with unhurried(path) as manager:
        for line in count():
            ids = fill(manager, 9, group=group)
            manager.push("q", 9, group=group)  # This job is not committed.
            data = [job.data for job in manager.pull_batch("q", HEAD)]
            calls = {
                "add": lambda: manager.push("q", 10, group=group),
                "load a page": manager.health,
                "load by id": lambda job_id=ids[6]: manager.get_job(job_id).why_waiting(),
            }
            if not interrupt_at(line, calls[call]):
                break
            check(manager)
            data += run_all(manager)
            assert data in (list(range(10)), list(range(10 + (call == "add")))), line
            Queue("q", manager).obliterate(force=True)
        assert line > 20
        check_storage(manager, str(path))


@pytest.mark.parametrize(
    ("query", "search"),
    [
        (sqlite_tail.OLDEST_FIRST, "INDEX tail (queue=? AND seq>? AND seq<?)"),
        (sqlite_tail.NEWEST_FIRST, "INDEX tail (queue=? AND seq>? AND seq<?)"),
        (sqlite_tail.BY_IDS, "(id=?)"),
        (sqlite_tail.COUNT_OLDEST, "INDEX tail (queue=? AND seq>? AND seq<?)"),
        (sqlite_tail.COUNT_NEWEST, "INDEX tail (queue=? AND seq>? AND seq<?)"),
    ],
    ids=["oldest first", "newest first", "by ids", "count oldest", "count newest"],
)
def test_a_page_is_found_through_an_index(path, query, search):
    QueueManager(path).close()
    with closing(sqlite3.connect(path)) as outside:
        rows = outside.execute(f"EXPLAIN QUERY PLAN {query}", [1] * query.count("?"))
        steps = [row[3] for row in rows if "jobs" in row[3]]
    assert any(search in step for step in steps), steps
    assert all(step.startswith("SEARCH") for step in steps), steps
