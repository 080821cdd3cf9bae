"""What a map with a checkpoint does with the jobs that an earlier one has left."""

import threading
from unittest.mock import patch

import pytest

from bunqueue_py import Queue, Tasks, WaitTimeoutError
from bunqueue_py.tasks.map_jobs import MapJobs
from bunqueue_py.tasks.map_leftovers import is_parked
from tests.support.waiting import TIMEOUT, until

pytestmark = pytest.mark.threads


def test_finished_rows_are_saved_before_their_inputs_are_read(manager, tmp_path):
    tasks, file, paid = Tasks(manager, queue="q"), tmp_path / "answers.db", []

    @tasks.task
    def ask(row):
        paid.append(row)
        return row

    with patch.object(MapJobs, "close"), pytest.raises(WaitTimeoutError):  # like a kill
        list(ask.map(range(5), checkpoint=file, timeout=0))
    with tasks.workers():
        until(lambda: manager.counts("q").completed == 5, "the rows' end")
        assert list(ask.map([], checkpoint=file)) == []
        Queue("q", manager).clean(0, state="completed")
        assert list(ask.map(range(5), checkpoint=file, timeout=TIMEOUT)) == paid == [0, 1, 2, 3, 4]


@pytest.mark.threads
def test_a_dead_row_runs_when_it_is_retried_after_its_map_has_ended(manager, tmp_path):
    tasks, answers = Tasks(manager, attempts=1), []

    @tasks.task
    def ask(row):
        return answers.pop()

    def run_map():
        results = ask.map(
            [0], checkpoint=tmp_path / "a.db", return_exceptions=True, timeout=TIMEOUT
        )
        return list(results)

    with tasks.workers():
        (error,) = run_map()
        answers.append("late")
        manager.get_job(error.job_id).retry()
        assert manager.wait_for(error.job_id, timeout=TIMEOUT) == "late"
        answers.append("of the map")  # The retry may have run with other globals.
        assert run_map() == ["of the map"]


@pytest.mark.parametrize("starts_in_map", [False, True])
def test_a_map_takes_the_answer_of_a_retried_row_only_if_it_was_open_at_the_start(
    manager, tmp_path, starts_in_map
):
    tasks, queue = Tasks(manager, attempts=1), Queue("default", manager)
    answers, started, may_end = [], threading.Event(), threading.Event()

    @tasks.task
    def ask(row):
        if row == "fails":
            answer = answers.pop()
            started.set()
            may_end.wait(TIMEOUT)
            return answer
        may_end.set()

    def rows():
        yield "fails"
        queue.resume()
        yield "lets it end"

    options = {"checkpoint": tmp_path / "a.db", "return_exceptions": True, "timeout": TIMEOUT}
    with tasks.workers(concurrency=2):
        (error,) = ask.map(["fails"], **options)
        answers += ["second", "first"]
        if starts_in_map:
            queue.pause()
        manager.get_job(error.job_id).retry()
        assert starts_in_map or started.wait(TIMEOUT)
        assert list(ask.map(rows(), **options)) == ["first" if starts_in_map else "second", None]


@pytest.mark.parametrize("parked_by", ["a worker", "0.20"])
def test_a_row_waits_for_its_map_and_says_so(manager, tmp_path, parked_by):
    tasks, file = Tasks(manager, queue="q"), tmp_path / "answers.db"

    @tasks.task
    def ask(row):
        return row

    manager.pause("q")
    with tasks.workers(), patch.object(MapJobs, "close"), pytest.raises(WaitTimeoutError):
        list(ask.map([7], checkpoint=file, timeout=0))
    manager.resume("q")
    (job,) = manager.get_jobs("q", "waiting")
    if parked_by == "0.20":
        manager.backend.refuse_job(job.id, manager.pull("q").token, 86_400_017, False)
    with tasks.workers():
        until(lambda: is_parked(job.refresh()), "the row is parked")
        if parked_by == "a worker":
            assert "until a map with its checkpoint resumes it" in job.why_waiting()
        assert list(ask.map([7], checkpoint=file, timeout=TIMEOUT)) == [7]


def test_a_row_that_was_parked_is_not_resumed_out_of_a_later_delay(manager):
    job = manager.push("q")
    manager.backend.refuse_job(job.id, manager.pull("q").token, 60_000, True)
    assert is_parked(job.refresh())
    job.promote()
    manager.release(manager.pull("q"), delay=3600)
    assert not is_parked(job.refresh())
