"""Every kind of bad ending of a handler fails its job, is logged once, and does not affect the next
jobs: on threads, as a coroutine, in a process."""

from __future__ import annotations

import logging
import sys
import threading
from pathlib import Path
from typing import Any

import pytest

import bunqueue_py
from bunqueue_py import (
    BatchOptions,
    Job,
    JobFailedError,
    Queue,
    QueueManager,
    ResultNotStoredError,
    ValidationError,
    Worker,
)
from tests.support.process_handlers import (
    die,
    end_badly,
    end_badly_later,
    raise_from,
    raise_from_later,
    raise_it,
)
from tests.support.waiting import TIMEOUT

ENDINGS = {
    "SystemExit": ("max_attempts_exceeded", "SystemExit"),
    "KeyboardInterrupt": ("max_attempts_exceeded", "KeyboardInterrupt"),
    "GeneratorExit": ("max_attempts_exceeded", "GeneratorExit"),
    "CancelledError": ("max_attempts_exceeded", "CancelledError"),
    "StopIteration": ("max_attempts_exceeded", "StopIteration"),
    "Mute": ("max_attempts_exceeded", "__str__ raised RuntimeError"),
    "Delegates": ("max_attempts_exceeded", "Delegates: from a dict"),
    "Masked": ("max_attempts_exceeded", "Masked: behind a mask"),
    "Frozen": ("max_attempts_exceeded", "Frozen: in ice"),
    "Later": ("max_attempts_exceeded", "Later"),
    "closing": ("max_attempts_exceeded", "interrupted: closing"),
    "group": ("max_attempts_exceeded", "many"),
    "deep": ("max_attempts_exceeded", "the bottom"),
}
KINDS: dict[str, dict[str, Any]] = {
    "threads": {"handler": end_badly},
    "coroutines": {"handler": end_badly_later},
    "both": {"handler": {"n": end_badly, "other": end_badly_later}},
    "processes": {"handler": end_badly, "executor": "process"},
    "coroutines in processes": {"handler": end_badly_later, "executor": "process"},
}
SLOW = [pytest.param(kind, marks=pytest.mark.slow) for kind in KINDS if "processes" in kind]


@pytest.mark.parametrize("kind", ["threads", "coroutines", "both", *SLOW])
def test_a_misbehaving_handler_fails_only_its_own_job(kind: str) -> None:
    with QueueManager() as manager:
        queue = Queue("q", manager)
        with Worker(queue, **KINDS[kind]) as worker:
            for ending in ENDINGS:
                if (kind, ending) == ("coroutines in processes", "Masked"):
                    continue  # This exception breaks asyncio's own `run_until_complete`.
                bad = queue.add("n", ending, attempts=1)
                behind = queue.add_bulk([("n", "well")] * 3)
                with pytest.raises(JobFailedError) as caught:
                    bad.result(timeout=TIMEOUT)
                assert (caught.value.reason, ending) == (ENDINGS[ending][0], ending)
                assert ENDINGS[ending][1] in caught.value.error
                assert len(caught.value.error) <= 8_192
                assert 1 <= len(caught.value.stacktrace) <= 10
                assert {job.result(timeout=TIMEOUT) for job in behind} == {"well"}
            with pytest.raises(ResultNotStoredError, match=r"\$\.a"):
                queue.add("n", "unencodable").result(timeout=TIMEOUT)
            if kind != "processes":  # A worker process would run the coroutine.
                with pytest.raises(JobFailedError, match="async def"):
                    queue.add("n", "coroutine").result(timeout=TIMEOUT)
            with pytest.raises(JobFailedError, match="no handler for jobs named 'odd'"):
                executor = KINDS[kind].get("executor", "thread")
                with Worker("other", {"n": end_badly}, manager=manager, executor=executor):
                    manager.push("other", name="odd").result(timeout=TIMEOUT)
            assert worker.is_running


@pytest.mark.parametrize("kind", list(KINDS))
@pytest.mark.parametrize("concurrency", [0, 10**6, 1.5, True, "4"])
def test_a_worker_of_any_kind_refuses_a_concurrency_out_of_bounds(
    kind: str, concurrency: Any
) -> None:
    with QueueManager() as manager, pytest.raises(ValidationError, match="concurrency"):
        Worker("q", manager=manager, concurrency=concurrency, **KINDS[kind])


@pytest.mark.parametrize("executor", ["thread", "process"])
@pytest.mark.parametrize("handler", [5, None, "nothing", {}, {"a": 5}, {1: end_badly}, [end_badly]])
def test_an_invalid_handler_is_refused_by_a_worker_of_any_kind(executor: Any, handler: Any) -> None:
    with QueueManager() as manager, pytest.raises(ValidationError, match="handler"):
        Worker("q", handler, manager=manager, executor=executor)
    assert not [thread.name for thread in threading.enumerate() if "bunqueue" in thread.name]


def on_a_thread(job: Job) -> None:
    raise ConnectionError("no route")


async def as_a_coroutine(job: Job) -> None:
    raise ConnectionError("no route")


def in_a_batch(jobs: list[Job]) -> list[Any]:
    return [ConnectionError("no route") for _ in jobs]


def final_failure(caplog: pytest.LogCaptureFixture, handler: Any, **options: Any) -> str:
    """The log line about the only job, which fails permanently."""
    with QueueManager() as manager:
        queue = Queue("q", manager)
        with Worker(queue, handler, **options):
            queue.add("n", attempts=1)
            queue.wait_until_empty(TIMEOUT)
    (record,) = caplog.records
    assert record.levelno == logging.ERROR
    return record.getMessage()


@pytest.mark.parametrize(
    ("handler", "options"),
    [
        (on_a_thread, {}),
        (as_a_coroutine, {}),
        (in_a_batch, {"batch": BatchOptions(2, max_wait=0)}),
        pytest.param(raise_it, {"executor": "process"}, marks=pytest.mark.slow),
    ],
)
def test_an_exception_is_logged_once(
    caplog: pytest.LogCaptureFixture, handler: Any, options: dict[str, Any]
) -> None:
    text = final_failure(caplog, handler, **options)
    assert "failed permanently, attempt 1 of 1: ConnectionError: no route" in text
    assert "Traceback (most recent call last):" in text
    assert handler is in_a_batch or f"in {handler.__name__}" in text


@pytest.mark.slow
def test_a_process_that_dies_is_logged_once(caplog: pytest.LogCaptureFixture) -> None:
    text = final_failure(caplog, die, executor="process")
    assert "died while it ran the job" in text


@pytest.mark.skipif(sys.version_info < (3, 11), reason="needs notes and exception groups")
@pytest.mark.parametrize("kind", ["threads", "coroutines", *SLOW])
def test_causes_notes_and_exception_group_members_are_stored(kind: str) -> None:
    handler = raise_from_later if "coroutines" in kind else raise_from
    with QueueManager() as manager:
        queue = Queue("q", manager)
        with Worker(queue, **{**KINDS[kind], "handler": handler}):
            for data, lines in [
                ("cause", ["the bottom", "RuntimeError: sync failed", "order 17"]),
                ("group", ["ExceptionGroup: several", "the bottom", "KeyError: 'second'"]),
            ]:
                with pytest.raises(JobFailedError) as caught:
                    queue.add("n", data, attempts=1).result(timeout=TIMEOUT)
                text = "\n".join(caught.value.stacktrace)
                assert all(line in text for line in (*lines, "in raise_from", "in deep")), text
                assert str(Path(bunqueue_py.__file__).parent) not in text
