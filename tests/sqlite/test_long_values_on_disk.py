"""Payloads and results that are too long for the row of their job have rows of their own."""

from __future__ import annotations

import sqlite3
import sys
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from types import FrameType

import pytest

from bunqueue_py import Job, JobSpec, QueueManager, SqliteStorage
from tests.support.checks import check

LONG, SHORT = "x" * 5_000, "x"


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "jobs.db"


@pytest.fixture
def manager(path: Path) -> Iterator[QueueManager]:
    # With these intervals, the writer commits only when a call asks for it.
    with QueueManager(SqliteStorage(path, flush_interval=3600, max_lag=3600)) as opened:
        yield opened
        check(opened)


@pytest.fixture(params=[False, True], ids=["in one commit", "after a commit"])
def meanwhile(request: pytest.FixtureRequest, manager: QueueManager) -> Callable[[], None]:
    return manager.flush if request.param else lambda: check(manager)


def on_disk(manager: QueueManager, path: Path) -> dict[str, list[str]]:
    """The ids in each table."""
    check(manager)
    manager.flush()
    with closing(sqlite3.connect(f"file:{path}?mode=ro", uri=True)) as outside:
        return {
            table: [job_id for (job_id,) in outside.execute(f"SELECT id FROM {table}")]
            for table in ("jobs", "payloads", "results")
        }


def completed(manager: QueueManager, result: str, data: str = SHORT) -> Job:
    manager.push("q", data)
    job = manager.pull("q")
    assert job is not None
    manager.ack(job, result)
    return job


NOTHING: dict[str, list[str]] = {"jobs": [], "payloads": [], "results": []}


def test_removing_a_job_deletes_its_long_payload(
    manager: QueueManager, path: Path, meanwhile: Callable[[], None]
) -> None:
    job = manager.push("q", LONG)
    meanwhile()
    manager.remove(job)
    assert on_disk(manager, path) == NOTHING


@pytest.mark.parametrize("result", [LONG, SHORT])
def test_removing_a_finished_job_deletes_its_long_result(
    manager: QueueManager, path: Path, meanwhile: Callable[[], None], result: str
) -> None:
    job = completed(manager, result, LONG)
    meanwhile()
    manager.remove(job)
    assert on_disk(manager, path) == NOTHING


@pytest.mark.parametrize("data", [LONG, SHORT])
def test_a_long_payload_is_read_back(manager: QueueManager, path: Path, data: str) -> None:
    job = manager.push("q", data)
    assert on_disk(manager, path)["payloads"] == ([job.id] if data == LONG else [])
    with QueueManager.open_readonly(path) as view:
        assert view.get_job(job.id).data == data  # type: ignore[union-attr]


@pytest.mark.parametrize("before", [LONG, SHORT])
@pytest.mark.parametrize("after", [LONG + LONG, SHORT + SHORT])
def test_a_changed_payload_is_stored_according_to_its_new_length(
    manager: QueueManager, path: Path, meanwhile: Callable[[], None], before: str, after: str
) -> None:
    job = manager.push("q", before)
    meanwhile()
    manager.update_data(job, after)
    found = on_disk(manager, path)
    assert found["payloads"] == ([job.id] if len(after) > len(LONG) else [])
    with QueueManager.open_readonly(path) as view:
        assert view.get_job(job.id).data == after  # type: ignore[union-attr]


def test_retrying_a_job_deletes_its_long_result(
    manager: QueueManager, path: Path, meanwhile: Callable[[], None]
) -> None:
    job = completed(manager, LONG)
    meanwhile()
    other = completed(manager, LONG)
    short = completed(manager, SHORT)
    meanwhile()
    for finished in (job, short):
        manager.retry(finished)
    assert on_disk(manager, path)["results"] == [other.id]
    with closing(sqlite3.connect(f"file:{path}?mode=ro", uri=True)) as outside:
        assert not outside.execute("SELECT id FROM jobs WHERE result != 0").fetchall()
    with QueueManager.open_readonly(path) as view:
        assert view.get_result(other.id) == LONG


def test_jobs_deleted_before_the_next_write_are_never_written(
    manager: QueueManager, path: Path
) -> None:
    manager.push_batch("q", [JobSpec("n", n) for n in range(1_100)])
    manager.obliterate("q")
    assert on_disk(manager, path) == NOTHING


@pytest.mark.parametrize("inside", ["add", "set_result"])
def test_changes_of_an_interrupted_call_reach_the_disk(
    manager: QueueManager, path: Path, inside: str
) -> None:
    """The exception lands between the change in memory and its mark for the storage."""

    def interrupt(frame: FrameType, event: str, _: object) -> None:
        if frame.f_code.co_name == inside and frame.f_code.co_filename.endswith("dirty.py"):
            raise KeyboardInterrupt

    if inside == "set_result":
        manager.push("q", LONG)
        manager.flush()
    with pytest.raises(KeyboardInterrupt):
        try:
            sys.settrace(interrupt)
            completed(manager, LONG) if inside == "set_result" else manager.push("q", LONG)
        finally:
            sys.settrace(None)
    check(manager)
    manager.flush()
    with QueueManager.open_readonly(path) as view:
        job = next(view.iter_jobs("q"))
        assert job.data == LONG
        if inside == "set_result":
            assert view.get_result(job.id) == LONG
