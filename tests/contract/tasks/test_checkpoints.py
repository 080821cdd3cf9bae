"""`map` and `amap` with a checkpoint. `tests/tasks/test_checkpoint_file.py` covers the file."""

import asyncio
import logging
import threading
from contextlib import closing
from unittest.mock import patch

import pytest

from bunqueue_py import (
    BunqueueError,
    Deduplication,
    JobFailedError,
    ManagerConfig,
    Tasks,
    ValidationError,
    WaitTimeoutError,
)
from bunqueue_py.tasks.map_jobs import MapJobs
from bunqueue_py.testing import Harness
from tests.support.waiting import TIMEOUT, until

pytestmark = pytest.mark.threads


@pytest.fixture
def tasks(manager):
    return Tasks(manager, queue="q", attempts=1)


@pytest.fixture
def file(tmp_path):
    return tmp_path / "answers.db"


@pytest.fixture
def calls():
    return []


@pytest.fixture
def echo(tasks, calls):
    @tasks.task
    def echo(row):
        calls.append(row)
        if row == "bad":
            raise ValueError(row)
        return row

    return echo


@pytest.fixture(params=["map", "amap"])
def mapped(request, file, calls):
    """All results of `map` or `amap`. Afterwards, `calls` has only the calls of this map."""

    async def collect(results):
        return [result async for result in results]

    def mapped(task, rows, timeout=TIMEOUT, **options):
        calls.clear()
        results = getattr(task, request.param)(rows, checkpoint=file, timeout=timeout, **options)
        return list(results) if request.param == "map" else asyncio.run(collect(results))

    return mapped


@pytest.mark.parametrize("config", [ManagerConfig(keep_completed=2, keep_results=8)])
def test_a_later_map_runs_only_the_missing_rows(tasks, echo, mapped, calls, file, caplog):
    caplog.set_level(logging.INFO, "bunqueue_py")
    rows = [*range(9), None, 1]
    with tasks.workers():
        assert mapped(echo, rows) == calls == rows
        edited = ["new", *rows[::-1], 1, 1.0]
        assert mapped(echo.using(priority=1), edited) == edited
        assert calls == ["new", 1, 1.0]
        assert "resuming with 11 results of 'echo'" in caplog.text
        file.unlink()
        assert mapped(echo, rows) == calls == rows
    assert tasks.manager.counts().total == 0


def test_only_a_failed_row_runs_again(tasks, echo, mapped, calls):
    with tasks.workers():
        first, failure, last = mapped(echo, [1, "bad", 2], return_exceptions=True)
        assert (first, type(failure), last) == (1, JobFailedError, 2)
        with pytest.raises(JobFailedError, match="bad"):
            mapped(echo, [1, "bad", 2])
    assert calls == ["bad"]
    assert tasks.manager.counts().failed == 1


def test_the_results_before_a_failure_are_yielded(tasks, echo, file):
    results = []
    with tasks.workers(), pytest.raises(JobFailedError):
        results.extend(echo.map([1, 2, "bad", 3], checkpoint=file))
    assert results == [1, 2]


def test_a_source_may_reuse_its_object(tasks, echo, mapped):
    def rows():
        row = {}
        for row["n"] in range(5):
            yield row

    with tasks.workers():
        assert mapped(echo, rows()) == [{"n": n} for n in range(5)]


def test_the_data_of_a_hook_counts(tasks, echo, mapped):
    @tasks.enqueuing
    def add_tenant(spec):
        spec.data["row"] += tenant

    with tasks.workers():
        for tenant in "ab":
            assert mapped(echo, ["x"]) == ["x" + tenant]


@pytest.mark.extra
def test_100_windows_run_behind_a_slow_row_although_many_fail(tasks, mapped):
    last_has_run = threading.Event()

    @tasks.task
    def work(n):
        if n == 0:
            return last_has_run.wait(4 * TIMEOUT)
        if n == 200:
            last_has_run.set()
        return n // (n % 2)

    with tasks.workers(concurrency=2):
        results = mapped(work, range(201), timeout=None, window=2, return_exceptions=True)
    assert results[0] is True
    assert results[1::2] == list(range(1, 200, 2))
    assert {type(result) for result in results[2::2]} == {JobFailedError}


def test_a_job_that_ends_after_its_map_does_not_run_again(tasks, calls, file):
    may_end = threading.Event()

    @tasks.task
    def work(n):
        calls.append(n)
        assert n == 0 or may_end.wait(TIMEOUT)
        return n

    with tasks.workers(prefetch=1):
        with closing(work.using(remove_on_complete=True).map(range(4), checkpoint=file)) as results:
            next(results)
            until(lambda: 1 in calls, "the second job")
        may_end.set()
        until(lambda: not tasks.manager.counts().active, "the end of the second job")
        assert calls == [0, 1]
        assert list(work.map(range(4), checkpoint=file)) == calls == [0, 1, 2, 3]


def test_a_timeout_removes_the_waiting_jobs(tasks, echo, mapped):
    with pytest.raises(WaitTimeoutError, match="no worker"):
        mapped(echo, range(3), timeout=0.05)
    assert tasks.manager.counts().total == 0


@pytest.mark.parametrize(
    "option",
    [
        {"unique_by": "row"},
        {"deduplication": Deduplication("k")},
        {"at_most_once": True},
    ],
)
def test_options_that_drop_calls_are_refused(tasks, mapped, file, option):
    @tasks.task(**option)
    def work(row): ...

    with pytest.raises(ValidationError, match=next(iter(option))):
        mapped(work, [1])
    assert not file.exists()


def test_a_replaced_function_neither_reads_nor_writes_the_file(tasks, echo, mapped):
    with tasks.workers():
        mapped(echo, [1])
        with patch.object(echo, "fn", return_value="fake"):
            assert mapped(echo, [1, 2]) == ["fake", "fake"]
        assert mapped(echo, [1, 2]) == [1, 2]


@pytest.mark.not_on("shared", reason="immediate=True is for the jobs that the owner adds")
def test_the_harness_resumes_without_the_file(mapped, calls, file):
    file.write_text("not to be read")
    with Harness(immediate=True) as h:
        tasks = Tasks(h.manager)

        @tasks.task
        def work(n):
            calls.append(n)

        with tasks.workers():
            mapped(work, [1])
            mapped(work, [1, 2])
        assert calls == [2]
        with pytest.raises(BunqueueError, match="never"):
            mapped(work, [3], timeout=None)
    assert file.read_text() == "not to be read"


def is_idle(tasks):
    counts = tasks.manager.counts()
    return counts.total == counts.completed + counts.failed + counts.cancelled


def test_two_maps_may_use_one_file_at_once(tasks, echo, file):
    first, second = (echo.map(range(12), checkpoint=file, window=6) for _ in range(2))
    with tasks.workers():
        assert list(zip(first, second, strict=True)) == [(n, n) for n in range(12)]


@pytest.fixture
def gate():
    return threading.Event()


@pytest.fixture
def gated(tasks, calls, gate):
    """A task whose rows other than 0 wait for `gate`."""

    @tasks.task
    def gated(n):
        calls.append(n)
        assert n == 0 or gate.wait(TIMEOUT)
        return n

    return gated


def test_a_map_with_late_events_finds_the_results_of_jobs_that_another_map_has_removed(
    tasks, gated, gate, calls, file
):
    with tasks.workers(prefetch=1), patch.object(MapJobs, "_note_event"):
        outer = gated.map(range(4), checkpoint=file)
        next(outer)
        gate.set()
        assert list(gated.map(range(4), checkpoint=file)) == [0, 1, 2, 3]
        assert list(outer) == [1, 2, 3]
    assert calls == [0, 1, 2, 3]


def test_a_map_yields_the_results_that_another_map_has_stored(tasks, gated, gate, calls, file):
    with tasks.workers(prefetch=1):
        outer = gated.map(range(4), checkpoint=file)
        next(outer)
        gate.set()
        assert list(gated.map(range(4), checkpoint=file)) == [0, 1, 2, 3]
        assert list(outer) == [1, 2, 3]
    assert calls == [0, 1, 2, 3]


def test_a_map_goes_on_after_another_map_is_closed(tasks, gated, gate, calls, file):
    with tasks.workers(prefetch=1):
        outer = gated.map(range(4), checkpoint=file)
        next(outer)
        with closing(gated.map(range(4), checkpoint=file)) as inner:
            next(inner)
        gate.set()
        assert list(outer) == [1, 2, 3]
    assert calls == [0, 1, 2, 3]


def test_no_later_map_gets_the_results_of_a_patch_during_a_map(tasks, gated, gate, file):
    with tasks.workers(prefetch=1):
        results = gated.map(range(4), checkpoint=file)
        next(results)
        with patch.object(gated, "fn", return_value="fake"):
            gate.set()
            until(lambda: is_idle(tasks), "the end of all jobs")
            with pytest.raises(ValidationError, match="replaced"):
                list(results)
        assert list(gated.map(range(4), checkpoint=file)) == [0, 1, 2, 3]


def test_an_adopted_job_that_fails_runs_again(tasks, gate, calls, file):
    @tasks.task
    def work(n):
        calls.append(n)
        if calls == [0, 1]:
            gate.wait(TIMEOUT)
            raise OSError
        return n

    with tasks.workers(prefetch=1):
        with closing(work.map([0, 1], checkpoint=file)) as results:
            next(results)
            until(lambda: 1 in calls, "the second job")
        results = work.map([0, 1], checkpoint=file)
        next(results)
        gate.set()
        assert list(results) == [1]
    assert calls == [0, 1, 1]


def test_a_job_that_ran_with_other_code_is_not_adopted(manager, file):
    def version(default):
        tasks = Tasks(manager, queue="q")

        @tasks.task
        def ask(n, model=default):
            return model

        return tasks, ask

    (old_tasks, old), (new_tasks, new) = version("small"), version("large")
    # This map leaves a completed job in the queue, and no result in the file, as a killed one may.
    with patch.object(MapJobs, "close"), pytest.raises(WaitTimeoutError):
        list(old.map([1], checkpoint=file, timeout=0))
    with old_tasks.workers():
        until(lambda: manager.counts().completed, "the old job's end")
    with new_tasks.workers():
        assert list(new.map([1], checkpoint=file)) == ["large"]


@pytest.mark.parametrize("config", [ManagerConfig(keep_completed=1, max_completed_bytes=4000)])
def test_large_results_outlast_a_blocked_body(tasks, gate, calls, file):
    @tasks.task(remove_on_fail=True)
    def work(n):
        calls.append(n)
        assert n == 0 or gate.wait(TIMEOUT)
        assert n != 5
        return str(n) * 600_000

    with tasks.workers(prefetch=1):
        results = work.map(range(6), checkpoint=file, return_exceptions=True)
        next(results)
        gate.set()
        until(lambda: is_idle(tasks), "the end of all jobs")
        *texts, failure = results
    assert texts == [str(n) * 600_000 for n in range(1, 5)]
    assert isinstance(failure, JobFailedError)
    assert calls == list(range(6))


def test_a_cancelled_amap_removes_its_waiting_jobs(tasks, gated, gate, calls, file):
    async def cancel():
        results = gated.amap(range(4), checkpoint=file)
        await anext(results)
        await asyncio.to_thread(until, lambda: 1 in calls, "the second job")
        with pytest.raises(asyncio.TimeoutError):
            await asyncio.wait_for(anext(results), 0.01)

    with tasks.workers(prefetch=1):
        asyncio.run(cancel())
        assert tasks.manager.counts().waiting == 0
        gate.set()
        assert list(gated.map(range(4), checkpoint=file)) == calls == [0, 1, 2, 3]


def test_rerun_repeats_the_chosen_rows_once_in_each_map(tasks, mapped, calls):
    @tasks.task
    def ask(n):
        calls.append(n)
        return None if n in broken else n

    with tasks.workers():
        broken = {1, 2}
        assert mapped(ask, range(4), rerun=lambda result: result is None) == [0, None, None, 3]
        assert calls == [0, 1, 2, 3]
        broken = {2}
        assert mapped(ask, range(4), rerun=lambda result: result is None) == [0, 1, None, 3]
        assert calls == [1, 2]
        assert mapped(ask, range(4)) == [0, 1, None, 3]
        assert calls == []


def test_rerun_also_judges_the_results_of_finished_jobs(tasks, gated, gate, calls, file):
    with tasks.workers(concurrency=3, prefetch=1):
        with closing(gated.map(range(3), checkpoint=file)) as results:
            next(results)
            until(lambda: len(calls) == 3, "the start of all jobs")
        gate.set()
        until(lambda: is_idle(tasks), "the end of all jobs")
        assert list(gated.map(range(3), checkpoint=file, rerun=lambda n: n == 2)) == [0, 1, 2]
    assert calls[3:] == [2]


def test_an_error_in_rerun_ends_the_map_and_keeps_the_results(tasks, echo, mapped, calls):
    with tasks.workers():
        mapped(echo, [1, 0])
        with pytest.raises(ZeroDivisionError):
            mapped(echo, [1, 0], rerun=lambda result: 1 / result)
        assert mapped(echo, [1, 0]) == [1, 0]
    assert calls == []


@pytest.mark.engine_independent
@pytest.mark.parametrize("method", ["map", "amap"])
def test_rerun_needs_a_checkpoint_and_a_plain_function(echo, file, method):
    with pytest.raises(ValidationError, match="checkpoint"):
        getattr(echo, method)([1], rerun=bool)
    for rerun in (True, asyncio.sleep):
        with pytest.raises(ValidationError, match="plain function"):
            getattr(echo, method)([1], checkpoint=file, rerun=rerun)


def test_any_worker_runs_the_rows_of_a_map_that_began_without_one(tasks, echo, calls, file):
    with tasks.workers():
        list(echo.map([0], checkpoint=file))
    suspended = echo.map([0, 1, 1], checkpoint=file, timeout=TIMEOUT)
    next(suspended)
    with tasks.workers():
        until(lambda: is_idle(tasks), "the end of all jobs")
        assert calls == [0, 1, 1]
        assert list(suspended) == [1, 1]
    assert calls == [0, 1, 1]
