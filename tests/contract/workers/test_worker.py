"""Workers on threads: handlers, failures, listeners, options."""

from __future__ import annotations

import asyncio
import builtins
import functools
import inspect
import json
import logging
import sys
import threading
from collections.abc import AsyncIterator, Callable, Iterator
from datetime import timedelta
from typing import Any
from unittest.mock import Mock

import pytest

from bunqueue_py import (
    Backoff,
    BatchOptions,
    BunqueueError,
    FailureReason,
    Job,
    JobFailedError,
    ManagerConfig,
    PickleSerializer,
    Queue,
    QueueManager,
    ResultNotStoredError,
    UnrecoverableError,
    ValidationError,
    Worker,
)
from bunqueue_py.core.util.threads import join_thread
from bunqueue_py.testing import Harness, VirtualClock
from tests.support.checks import check
from tests.support.waiting import TIMEOUT, Gate, until

pytestmark = pytest.mark.threads


@pytest.fixture
def config():
    return ManagerConfig(shards=1)


@pytest.fixture
def queue(manager: QueueManager) -> Queue:
    return Queue("q", manager, defaults={"backoff": Backoff.fixed(0)})


# -- handlers and results --------------------------------------------------------------------


def test_a_worker_runs_a_job_and_its_return_value_is_the_result(queue: Queue) -> None:
    job = queue.add("add", [1, 2, 3])
    with Worker(queue, lambda job: sum(job.data)):
        assert job.result(timeout=TIMEOUT) == 6
    assert job.refresh().return_value == 6


def test_a_handler_without_a_return_value_gives_none(queue: Queue) -> None:
    job = queue.add("nothing")
    with Worker(queue, lambda job: None):
        assert job.result(timeout=TIMEOUT) is None
    assert job.refresh().state == "completed"


@pytest.mark.parametrize("concurrency", [1, 2, 5])
def test_handlers_run_in_parallel_up_to_the_concurrency(queue: Queue, concurrency: int) -> None:
    gate = Gate()
    queue.add_bulk([("n", n) for n in range(2 * concurrency)])
    with Worker(queue, gate, concurrency=concurrency, prefetch=1):
        gate.await_begun(concurrency)
        assert queue.counts().active == concurrency
        assert not gate.begun.acquire(blocking=False)
        gate.open.set()
        queue.wait_until_empty(timeout=TIMEOUT)
    assert queue.counts().completed == 2 * concurrency


def test_prefetching_stops_at_4_mib_of_data_and_keeps_the_order(queue: Queue) -> None:
    long = "x" * 1_500_000
    jobs = queue.add_bulk([("n", data) for data in [long] * 5 + ["short"] * 2])
    ran: list[tuple[str, int]] = []
    held: list[int] = []

    def handler(job: Job) -> None:
        held.append(queue.counts().active)
        ran.append((job.id, job.attempt))

    with Worker(queue, handler, prefetch=100):
        queue.wait_until_empty(timeout=TIMEOUT)
    assert held[0] <= 3
    assert ran == [(job.id, 1) for job in jobs]


def test_a_claim_does_not_overtake_prefetched_jobs_that_are_being_requeued(queue, monkeypatch):
    queue.add_bulk([("n", n) for n in range(4)])
    is_requeuing, was_overtaken = threading.Event(), threading.Event()
    release = queue.manager.backend.release_unstarted
    ran = []

    def release_slowly(items):
        is_requeuing.set()
        was_overtaken.wait(0.1)
        release(items)

    def handler(job):
        assert is_requeuing.wait(TIMEOUT)
        ran.append(job.data)
        if job.data == 2:
            was_overtaken.set()

    monkeypatch.setattr(queue.manager.backend, "release_unstarted", release_slowly)
    with Worker(queue, handler, prefetch=2):
        queue.wait_until_empty(timeout=TIMEOUT)
    assert ran == [0, 1, 2, 3]


@pytest.mark.parametrize("options", [{}, {"batch": BatchOptions(2)}])
def test_a_job_whose_claim_overlaps_the_close_is_told_of_it(
    queue: Queue, monkeypatch: pytest.MonkeyPatch, options: dict[str, BatchOptions]
) -> None:
    reasons: list[str | None] = []

    def handler(given: Job | list[Job]) -> None:
        job = given[0] if isinstance(given, list) else given
        reasons.append(job.cancelled.reason)

    queue.add("n")
    worker = Worker(queue, handler, **options)
    # Close the worker between the claim and the moment when the executor records the claimed jobs.
    # The executor calls `_count_starts` just before it records them.
    monkeypatch.setattr(worker._executor, "_count_starts", lambda jobs: worker.close())
    with worker:
        queue.wait_until_empty(timeout=TIMEOUT)
    assert reasons == ["closing"]


def test_one_thread_runs_the_jobs_in_order(queue: Queue) -> None:
    ran: list[int] = []
    queue.add_bulk([("n", n) for n in range(300)])
    with Worker(queue, lambda job: ran.append(job.data)):
        queue.wait_until_empty(timeout=TIMEOUT)
    assert ran == list(range(300))


def test_the_handler_sees_the_job_with_its_attempt_and_token(queue: Queue) -> None:
    seen: list[tuple[str, str, int, str, bool]] = []

    def handler(job: Job) -> None:
        seen.append((job.name, job.data, job.attempt, str(job.state), job.token is not None))

    added = queue.add("welcome", "ada")
    with Worker(queue, handler):
        added.result(timeout=TIMEOUT)
    assert seen == [("welcome", "ada", 1, "active", True)]


def test_a_handler_reports_progress_and_extends_its_lock(queue: Queue) -> None:
    def handler(job: Job) -> bool:
        job.update_progress(50, "half")
        return job.extend_lock(60)

    job = queue.add("n")
    with Worker(queue, handler):
        assert job.result(timeout=TIMEOUT) is True
    job.refresh()
    assert (job.progress, job.progress_message) == (50, "half")


def test_a_handler_may_add_jobs_to_its_own_queue(queue: Queue) -> None:
    def handler(job: Job) -> int:
        if job.data:
            queue.add("next", job.data - 1)
        return int(job.data)

    queue.add("first", 20)
    with Worker(queue, handler):
        queue.wait_until_empty(timeout=TIMEOUT)
    assert queue.counts().completed == 21


def test_a_handler_may_wait_for_a_job_that_another_thread_of_the_worker_runs(
    queue: Queue,
) -> None:
    """The outcome must not be buffered while a caller waits for it."""

    def handler(job: Job) -> int:
        if job.data == "outer":
            return int(queue.add("n", "inner").result(timeout=TIMEOUT)) + 1
        return 1

    job = queue.add("n", "outer")
    with Worker(queue, handler, concurrency=2):
        assert job.result(timeout=TIMEOUT) == 2


def test_a_worker_can_be_created_from_a_queue_name_and_a_manager(
    manager: QueueManager,
) -> None:
    job = manager.push("named", 4)
    with Worker("named", lambda job: job.data * 2, manager=manager):
        assert job.result(timeout=TIMEOUT) == 8


def test_a_worker_does_not_run_jobs_of_other_queues(manager: QueueManager, queue: Queue) -> None:
    other = manager.push("other")
    job = queue.add("mine")
    with Worker(queue, lambda job: None):
        job.result(timeout=TIMEOUT)
    assert manager.get_state(other) == "waiting"


def test_a_worker_can_be_started_from_another_thread_and_touches_no_signal_handler(
    queue: Queue,
) -> None:
    import signal

    before = [signal.getsignal(s) for s in (signal.SIGINT, signal.SIGTERM)]
    results: list[Any] = []

    def program() -> None:
        with Worker(queue, lambda job: job.data):
            results.append(queue.add("n", 5).result(timeout=TIMEOUT))

    thread = threading.Thread(target=program, daemon=True)
    thread.start()
    thread.join(TIMEOUT)
    assert results == [5]
    assert [signal.getsignal(s) for s in (signal.SIGINT, signal.SIGTERM)] == before


def test_a_worker_can_be_started_from_a_coroutine(queue: Queue) -> None:

    async def program() -> Any:
        with Worker(queue, lambda job: job.data):
            return await queue.add("n", 6)

    assert asyncio.run(asyncio.wait_for(program(), TIMEOUT)) == 6


# -- failures --------------------------------------------------------------------------------


def test_a_handler_that_raises_is_run_again_until_it_succeeds(queue: Queue) -> None:
    attempts: list[int] = []

    def handler(job: Job) -> str:
        attempts.append(job.attempt)
        if job.attempt < 3:
            raise ValueError(f"attempt {job.attempt}")
        return "at last"

    job = queue.add("flaky", attempts=3)
    with Worker(queue, handler):
        assert job.result(timeout=TIMEOUT) == "at last"
    assert attempts == [1, 2, 3]
    assert job.refresh().attempts_made == 2


def test_a_job_without_attempts_left_fails_with_the_handlers_error(queue: Queue) -> None:
    def handler(job: Job) -> None:
        raise ValueError("no way")

    job = queue.add("hopeless", attempts=2)
    with Worker(queue, handler), pytest.raises(JobFailedError) as caught:
        job.result(timeout=TIMEOUT)
    assert caught.value.reason == FailureReason.MAX_ATTEMPTS_EXCEEDED
    assert caught.value.error == "ValueError: no way"
    assert any("handler" in line for line in caught.value.stacktrace)
    (entry,) = queue.dlq.entries()
    assert [attempt.attempt for attempt in entry.attempts] == [1, 2]


def test_an_unrecoverable_error_fails_the_job_at_once(queue: Queue) -> None:
    def handler(job: Job) -> None:
        raise UnrecoverableError("the account is closed")

    job = queue.add("n", attempts=5)
    with Worker(queue, handler), pytest.raises(JobFailedError) as caught:
        job.result(timeout=TIMEOUT)
    assert caught.value.reason == FailureReason.UNRECOVERABLE
    assert "the account is closed" in caught.value.error
    assert job.refresh().attempts_made == 1


def test_handlers_are_chosen_by_the_jobs_name(queue: Queue) -> None:
    jobs = [queue.add(name, 3) for name in ("double", "square", "other")]
    routes: dict[str, Callable[[Job], Any]] = {
        "double": lambda job: job.data * 2,
        "square": lambda job: job.data**2,
        "*": lambda job: job.name,
    }
    with Worker(queue, routes):
        assert [job.result(timeout=TIMEOUT) for job in jobs] == [6, 9, "other"]


def test_a_job_without_a_handler_for_its_name_fails_and_can_be_retried_later(queue: Queue) -> None:
    old, new = queue.add("old", 1, attempts=5), queue.add("new", 2)
    with Worker(queue, {"new": lambda job: job.data}):
        assert new.result(timeout=TIMEOUT) == 2
        with pytest.raises(JobFailedError, match="no handler for jobs named 'old'") as caught:
            old.result(timeout=TIMEOUT)
    assert caught.value.reason == FailureReason.UNRECOVERABLE
    assert old.refresh().attempts_made == 1
    assert queue.dlq.retry(old)
    with Worker(queue, {"new": lambda job: 0, "old": lambda job: "back"}):
        assert old.result(timeout=TIMEOUT) == "back"


class Odd(BaseException):
    """An unknown error that is not an `Exception`."""


def deep(depth: int) -> None:
    if depth:
        deep(depth - 1)
    raise ValueError("at the bottom")


def endless() -> None:
    endless()


BASE_ERRORS = [
    SystemExit(0),
    KeyboardInterrupt(),
    GeneratorExit(),
    asyncio.CancelledError(),
    Odd("odd"),
    RecursionError("deep"),
    MemoryError(),
    StopIteration(3),
]


@pytest.mark.parametrize("error", BASE_ERRORS, ids=lambda error: type(error).__name__)
def test_every_exception_of_a_handler_fails_only_its_job(
    queue: Queue, error: BaseException
) -> None:

    def handler(job: Job) -> int:
        if job.name == "bad":
            raise error
        return int(job.data)

    bad = queue.add("bad", attempts=1)
    good = [queue.add("good", n) for n in range(20)]
    with Worker(queue, handler) as worker:
        with pytest.raises(JobFailedError) as caught:
            bad.result(timeout=TIMEOUT)
        assert [job.result(timeout=TIMEOUT) for job in good] == list(range(20))
        assert worker.is_running
    assert caught.value.error.startswith(type(error).__name__)


def test_the_stored_text_of_a_large_exception_group_is_bounded(queue: Queue) -> None:
    """Before Python 3.11, a ValueError with the same arguments replaces the group."""
    kind = getattr(builtins, "ExceptionGroup", ValueError)

    def handler(job: Job) -> None:
        raise kind("many", [ValueError("x" * 1000 + str(n)) for n in range(1000)])

    job = queue.add("n", attempts=1, stack_trace_limit=1000)
    with Worker(queue, handler), pytest.raises(JobFailedError) as caught:
        job.result(timeout=TIMEOUT)
    assert caught.value.error.startswith(f"{kind.__name__}: ")
    assert len(caught.value.error) <= 8_192
    assert sum(map(len, caught.value.stacktrace)) <= 1_000_000


def test_the_stored_traceback_of_ten_thousand_frames_is_bounded(queue: Queue) -> None:
    def handler(job: Job) -> None:
        limit = sys.getrecursionlimit()
        sys.setrecursionlimit(50_000)
        try:
            deep(10_000)
        finally:
            sys.setrecursionlimit(limit)

    before = threading.stack_size(255 * 1024 * 1024)  # Windows takes less than 256 MiB
    try:
        worker = Worker(queue, handler).start()
    finally:
        threading.stack_size(before)
    job = queue.add("n", attempts=1, stack_trace_limit=1000)
    with worker, pytest.raises(JobFailedError) as caught:
        job.result(timeout=TIMEOUT)
    assert caught.value.error == "ValueError: at the bottom"
    assert 1 < len(caught.value.stacktrace) <= 1000


def test_endless_recursion_fails_only_its_job(queue: Queue) -> None:

    def handler(job: Job) -> str:
        if job.data:
            endless()
        return "fine"

    bad, good = queue.add("n", True, attempts=1), queue.add("n", False)
    with Worker(queue, handler):
        with pytest.raises(JobFailedError, match="RecursionError"):
            bad.result(timeout=TIMEOUT)
        assert good.result(timeout=TIMEOUT) == "fine"


@pytest.mark.parametrize("raised", [ValueError, SystemExit, KeyboardInterrupt])
def test_an_exception_whose_str_raises_still_fails_the_job(
    queue: Queue, raised: type[BaseException]
) -> None:
    class Mute(Exception):
        def __str__(self) -> str:
            raise raised

    def handler(job: Job) -> None:
        raise Mute

    job = queue.add("n", attempts=1)
    with Worker(queue, handler), pytest.raises(JobFailedError, match="Mute") as caught:
        job.result(timeout=TIMEOUT)
    assert raised.__name__ in caught.value.error


ODD_TEXTS = [
    "日本語",
    "\N{ROCKET}",
    "e\N{COMBINING ACUTE ACCENT}",
    "a\0b",
    "\ud800",
    "\r\n\x1b[31m",
]


@pytest.mark.parametrize("text", ODD_TEXTS, ids=ascii)
def test_unusual_text_in_an_exception_is_stored_escaped(
    queue: Queue, text: str, engine: str
) -> None:
    """The worker continues, and the stored text is valid."""

    def handler(job: Job) -> str:
        if job.name == "bad":
            raise ValueError(text)
        return "fine"

    bad, good = queue.add("bad", attempts=1), queue.add("good")
    with Worker(queue, handler):
        with pytest.raises(JobFailedError) as caught:
            bad.result(timeout=TIMEOUT)
        assert good.result(timeout=TIMEOUT) == "fine"
    caught.value.error.encode()
    assert all(line.encode() is not None for line in caught.value.stacktrace)
    if engine == "postgres":  # PostgreSQL cannot store NUL in text, so the engine replaces it.
        text = text.replace("\0", "\ufffd")
    if text != "\ud800":
        assert text in caught.value.error


@pytest.mark.parametrize("text", [text for text in ODD_TEXTS if text != "\ud800"], ids=ascii)
def test_unusual_text_in_payload_and_result_is_read_back_equal(queue: Queue, text: str) -> None:
    job = queue.add("n", {"text": text})
    with Worker(queue, lambda job: job.data["text"]):
        assert job.result(timeout=TIMEOUT) == text


def unencodable() -> dict[str, Any]:
    circular: list[Any] = []
    circular.append(circular)
    return {
        "lock": threading.Lock(),
        "generator": (n for n in range(3)),
        "circular": circular,
        "closure": lambda: circular,
        "surrogate": {"text": "\ud800"},
        "key": {(1, 2): 3},
    }


@pytest.mark.parametrize("kind", unencodable())
def test_a_job_whose_result_cannot_be_encoded_runs_once(queue: Queue, kind: str) -> None:
    """The work is done and must not be repeated."""
    runs: list[int] = []

    def handler(job: Job) -> Any:
        if job.name == "good":
            return "fine"
        runs.append(job.attempt)
        return unencodable()[kind]

    bad, good = queue.add("bad", attempts=5), queue.add("good")
    with Worker(queue, handler):
        with pytest.raises(BunqueueError, match=r"SerializationError.*\$"):
            bad.result(timeout=TIMEOUT)
        assert good.result(timeout=TIMEOUT) == "fine"
    assert bad.refresh().state == ("failed" if kind == "generator" else "completed")
    assert runs == [1]


def test_a_job_whose_result_is_too_large_runs_once() -> None:
    runs: list[int] = []

    def handler(job: Job) -> str:
        runs.append(job.attempt)
        return "x" * 2000

    with QueueManager(config=ManagerConfig(max_data_bytes=1000)) as manager:
        job = manager.push("q", attempts=5)
        with (
            Worker("q", handler, manager=manager),
            pytest.raises(ResultNotStoredError, match="max_data_bytes"),
        ):
            job.result(timeout=TIMEOUT)
    assert runs == [1]


class Bomb(BaseException):
    """An exception that a serializer should never raise."""


class MoodySerializer:
    """Raises `Bomb` for the value "bomb"."""

    name = "moody"

    def dumps(self, value: Any) -> bytes:
        if value == "bomb":
            raise Bomb
        return repr(value).encode()

    def loads(self, data: bytes) -> Any:
        return data.decode()


def test_errors_after_a_handler_returned_end_no_thread_of_the_worker(
    caplog: pytest.LogCaptureFixture,
) -> None:
    """Encoding a result raises, and so do the listeners. The worker must still run every job."""
    caplog.set_level(logging.CRITICAL)
    config = ManagerConfig(serializer=MoodySerializer())
    with QueueManager(config=config) as manager:
        worker = Worker("q", lambda job: "bomb" if job.name == "bad" else 1, manager=manager)

        @worker.on("completed")
        def completed(job: Job, result: Any) -> None:
            raise Bomb

        @worker.on("failed")
        def failed(job: Job, error: BaseException, will_retry: bool) -> None:
            raise SystemExit

        with worker:
            bad = [manager.push("q", n, name="bad", attempts=5) for n in range(100)]
            good = [manager.push("q", n) for n in range(20)]
            for job in good:
                assert job.result(timeout=TIMEOUT) == "1"
            for job in bad:
                with pytest.raises(ResultNotStoredError, match="Bomb"):
                    job.result(timeout=TIMEOUT)
            assert worker.is_running
        check(manager)


def test_removing_a_job_while_it_runs_does_not_affect_the_worker(queue: Queue) -> None:
    gate = Gate()
    job = queue.add("n")
    with Worker(queue, gate):
        gate.await_begun()
        assert queue.obliterate(force=True) == 1
        gate.open.set()
        after = queue.add("after", 7)
        assert after.result(timeout=TIMEOUT) == 7
    assert queue.get_job(job.id) is None


# -- listeners -------------------------------------------------------------------------------


def test_listeners_get_starts_completions_and_failures_in_order(queue: Queue) -> None:
    received: list[tuple[Any, ...]] = []

    def handler(job: Job) -> int:
        if job.attempt == 1:
            raise ValueError("once")
        return int(job.data)

    worker = Worker(queue, handler)
    worker.on("active", lambda job: received.append(("active", job.attempt)))

    @worker.on("completed")
    def completed(job: Job, result: Any) -> None:
        received.append(("completed", job.id, result))

    @worker.on("failed")
    def failed(job: Job, error: BaseException, will_retry: bool) -> None:
        received.append(("failed", str(error), will_retry))

    with worker:
        job = queue.add("n", 4)
        assert job.result(timeout=TIMEOUT) == 4
    assert received == [
        ("active", 1),
        ("failed", "once", True),
        ("active", 2),
        ("completed", job.id, 4),
    ]


def test_listeners_can_distinguish_a_final_failure(queue: Queue) -> None:
    received: list[bool] = []

    def handler(job: Job) -> None:
        raise UnrecoverableError("no")

    worker = Worker(queue, handler)
    worker.on("failed", lambda job, error, will_retry: received.append(will_retry))
    with worker, pytest.raises(JobFailedError):
        queue.add("n").result(timeout=TIMEOUT)
    assert received == [False]


def test_on_as_a_decorator_returns_the_function_and_off_removes_it(queue: Queue) -> None:
    received: list[int] = []
    worker = Worker(queue, lambda job: None)

    @worker.on("completed")
    def completed(job: Job, result: Any) -> None:
        received.append(job.data)

    with worker:
        queue.add("n", 1).result(timeout=TIMEOUT)
        until(lambda: received == [1], "the listener is called")
        assert worker.off("completed", completed)
        assert not worker.off("completed", completed)
        queue.add("n", 2).result(timeout=TIMEOUT)
    assert received == [1]


def test_close_delivers_pending_events_to_listeners(queue: Queue) -> None:
    received: list[int] = []
    queue.add_bulk([("n", n) for n in range(200)])
    # Prefetched jobs may be reported out of order, because the heartbeat thread sends late acks.
    worker = Worker(queue, lambda job: None, prefetch=1)
    worker.on("completed", lambda job, result: received.append(job.data))
    with worker:
        queue.wait_until_empty(timeout=TIMEOUT)
    assert received == list(range(200))


@pytest.mark.parametrize("raised", [ValueError, SystemExit, KeyboardInterrupt])
def test_a_listener_that_raises_affects_neither_jobs_nor_other_listeners(
    queue: Queue, raised: type[BaseException], caplog: pytest.LogCaptureFixture
) -> None:
    """Jobs finish, other listeners are called, the error is logged."""
    received: list[int] = []

    def broken(*values: Any) -> None:
        raise raised("broken listener")

    # Prefetched jobs may be reported out of order.
    worker = Worker(queue, lambda job: job.data, prefetch=1)
    for event in ("active", "completed"):
        worker.on(event, broken)
    worker.on("completed", lambda job, result: received.append(result))
    with worker:
        jobs = queue.add_bulk([("n", n) for n in range(10)])
        assert [job.result(timeout=TIMEOUT) for job in jobs] == list(range(10))
    assert received == list(range(10))
    assert "listener" in caplog.text
    assert "broken listener" in caplog.text


def test_a_listener_that_blocks_affects_neither_jobs_nor_subscribers(
    queue: Queue, manager: QueueManager
) -> None:
    """Jobs finish on time while the listener hangs."""
    release = threading.Event()
    elsewhere: list[str] = []
    manager.events.subscribe(lambda event: elsewhere.append(event.type), types="completed")
    worker = Worker(queue, lambda job: job.data)
    worker.on("active", lambda job: release.wait(TIMEOUT))
    with worker:
        jobs = queue.add_bulk([("n", n) for n in range(20)])
        assert [job.result(timeout=TIMEOUT) for job in jobs] == list(range(20))
        until(lambda: len(elsewhere) == 20, "subscribers hear all")
        assert not release.is_set()
        release.set()


def test_a_close_with_a_timeout_does_not_wait_for_a_listener_that_hangs(
    queue: Queue, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The listener must block neither the caller of `close` nor the worker's threads."""
    # Give each thread more time to end than `close` would. On a busy machine, even an idle thread
    # can need more than the short timeout of this test.
    monkeypatch.setattr(
        "bunqueue_py.core.workers.threads.join_thread",
        lambda thread, seconds: join_thread(thread, TIMEOUT),
    )
    release, hangs = threading.Event(), threading.Event()
    worker = Worker(queue, lambda job: job.data)

    @worker.on("completed")
    def completed(job: Job, result: Any) -> None:
        hangs.set()
        release.wait(TIMEOUT)

    with worker:
        queue.add("n", 1).result(timeout=TIMEOUT)
        assert hangs.wait(TIMEOUT)
        answers: list[bool] = []
        closing = threading.Thread(
            target=lambda: answers.append(worker.close(timeout=0.1)), daemon=True
        )
        closing.start()
        closing.join(TIMEOUT / 2)
        in_time = list(answers)
        release.set()
    assert in_time == [True], "close() must return True without waiting for the listener"


def test_a_listener_may_add_jobs_unsubscribe_and_close_the_worker(queue: Queue) -> None:
    done = threading.Event()
    worker = Worker(queue, lambda job: job.data)

    @worker.on("completed")
    def completed(job: Job, result: Any) -> None:
        if job.data == 1:
            queue.add("second", 2)
        else:
            worker.off("completed", completed)
            assert worker.close(timeout=TIMEOUT)
            done.set()

    worker.start()
    queue.add("first", 1)
    assert done.wait(TIMEOUT)
    assert worker.is_closed
    queue.add("third", 3)
    assert queue.counts().waiting == 1


def test_a_subscriber_of_every_event_may_raise_block_add_and_unsubscribe(
    queue: Queue, manager: QueueManager, caplog: pytest.LogCaptureFixture
) -> None:
    """Each subscriber of a manager has its own thread, so it cannot block jobs or other
    subscribers."""
    release = threading.Event()
    received: list[str] = []

    def raising(event: Any) -> None:
        raise SystemExit("subscriber")

    def adding(event: Any) -> None:
        if event.type == "completed" and len(received) < 200:
            queue.add("more", custom_id="one more")
        stop_adding()

    manager.events.subscribe(raising)
    manager.events.subscribe(lambda event: release.wait(TIMEOUT))
    manager.events.subscribe(lambda event: received.append(event.type))
    stop_adding = manager.events.subscribe(adding, types="completed")
    try:
        with Worker(queue, lambda job: job.data):
            jobs = queue.add_bulk([("n", n) for n in range(20)])
            assert [job.result(timeout=TIMEOUT) for job in jobs] == list(range(20))
            # `adding` may add its job more than once, because the custom id is free again when the
            # job has completed.
            until(lambda: received.count("completed") >= 21, "the healthy subscriber hears all")
            until(lambda: "subscriber" in caplog.text, "the error is logged")
    finally:
        release.set()


# -- options ---------------------------------------------------------------------------------


@pytest.mark.engine_independent
@pytest.mark.parametrize(
    ("option", "value"),
    [
        ("concurrency", 0),
        ("concurrency", 10_001),
        ("concurrency", 1.0),
        ("concurrency", True),
        ("concurrency", "2"),
        ("lock_duration", 0),
        ("lock_duration", -1),
        ("lock_duration", float("nan")),
        ("lock_duration", None),
        ("heartbeat_interval", 0),
        ("heartbeat_interval", 15),
        ("heartbeat_interval", timedelta(seconds=30)),
        ("prefetch", 0),
        ("prefetch", 1_001),
        ("prefetch", "all"),
        ("prefetch", None),
        ("close_timeout", -1),
        ("name", ""),
        ("name", 3),
    ],
)
def test_an_option_out_of_bounds_is_refused_by_name(queue: Queue, option: str, value: Any) -> None:
    with pytest.raises(ValidationError, match=option):
        Worker(queue, lambda job: None, **{option: value})


@pytest.mark.parametrize(
    "options",
    [
        {"concurrency": 64},
        {"lock_duration": timedelta(seconds=1)},
        {"lock_duration": 1, "heartbeat_interval": 0.499},
        {"prefetch": 1_000},
        {"close_timeout": None},
        {"close_timeout": 0},
        {"name": "mine"},
    ],
    ids=str,
)
def test_an_option_within_bounds_is_accepted(queue: Queue, options: dict[str, Any]) -> None:
    job = queue.add("n", 1)
    with Worker(queue, lambda job: job.data, **options):
        assert job.result(timeout=TIMEOUT) == 1


async def a_coroutine(job: Job) -> None: ...


@pytest.mark.engine_independent
@pytest.mark.parametrize("handler", [None, 3, "text", {}, {"a": 1}, {"": print}, {1: print}])
def test_an_invalid_handler_is_refused(queue: Queue, handler: Any) -> None:
    with pytest.raises(ValidationError, match="handler"):
        Worker(queue, handler)


class Handlers:
    """Methods with valid and invalid signatures for a handler."""

    def takes_two(self, job: Job, other: Any) -> None: ...

    def takes_one(self, job: Job) -> str:
        return "ran"

    def yields(self, job: Job) -> Iterator[int]:
        yield 1

    @staticmethod
    def takes_none() -> None: ...

    @staticmethod
    def needs_a_keyword(job: Job, *, other: Any) -> None: ...


class CalledWithTwo:
    def __call__(self, job: Job, other: Any) -> None: ...


class CalledToYield:
    def __call__(self, job: Job) -> Iterator[int]:
        yield 1


async def yields_later(job: Job) -> AsyncIterator[int]:
    yield 1


def passes_another(fn: Callable[..., Any]) -> Callable[[Job], Any]:
    @functools.wraps(fn)
    def call(job: Job) -> Any:
        return fn(job, "other")

    return call


class Wrapped:
    """A proxy like those of `wrapt`: it has the attributes of the wrapped function, and calls the
    function with one more argument. It turns a returned generator into a list."""

    def __init__(self, fn: Callable[..., Any]) -> None:
        self.fn = fn

    def __getattribute__(self, name: str) -> Any:
        return getattr(object.__getattribute__(self, "fn"), name)

    def __call__(self, job: Job) -> Any:
        returned = object.__getattribute__(self, "fn")(job, "other")
        return list(returned) if inspect.isgenerator(returned) else returned


def with_another(job: Job, other: str) -> str:
    return other


def yields_another(job: Job, other: str) -> Iterator[str]:
    yield other


class CalledStatically:
    @staticmethod
    def __call__(job: Job) -> str:
        return "other"


class CalledByClass:
    @classmethod
    def __call__(cls, job: Job) -> str:
        return "other"


class CalledByObject:
    __call__ = CalledStatically()


class CalledWrapped:
    __call__ = staticmethod(functools.partial(Wrapped(with_another)))


def refused(manager: QueueManager, handler: Any, match: str, **options: Any) -> None:
    """A worker refuses the handler, alone and in a mapping, and so does a harness."""
    for given in (handler, {"a": Handlers().takes_one, "*": handler}):
        with pytest.raises(ValidationError, match=match):
            Worker("q", given, manager=manager, **options)
        with Harness() as harness, pytest.raises(ValidationError, match=match):
            harness.worker("q", given)


@pytest.mark.engine_independent
@pytest.mark.parametrize(
    "handler",
    [
        Handlers.takes_none,
        Handlers.takes_one,  # The unbound method needs two arguments.
        Handlers().takes_two,
        Handlers.needs_a_keyword,
        CalledWithTwo(),
        functools.partial(Handlers().takes_one, None),
        lambda: None,
    ],
)
def test_a_handler_that_cannot_be_called_with_one_job_is_refused(
    manager: QueueManager, handler: Any
) -> None:
    refused(manager, handler, "called with one argument, the job")
    with pytest.raises(ValidationError, match="the list of jobs"):
        Worker("q", handler, manager=manager, batch=BatchOptions(2))


@pytest.mark.parametrize(
    "handler",
    [
        Handlers().takes_one,
        functools.partial(Handlers().takes_two, other=None),
        passes_another(Handlers().takes_two),
        lambda job, other=None: None,
        lambda *jobs: None,
        id,
        dict.fromkeys,
        min,  # has no signature
    ],
)
def test_a_handler_that_can_be_called_with_one_job_is_accepted(
    manager: QueueManager, handler: Any
) -> None:
    Worker("q", handler, manager=manager)
    Worker("q", {"a": handler}, manager=manager)
    with Harness() as harness:
        harness.worker("q", handler)


@pytest.mark.parametrize(
    ("handler", "result"),
    [
        (CalledStatically(), "other"),
        (CalledByClass(), "other"),
        (CalledByObject(), "other"),
        (CalledWrapped(), "other"),
        (functools.partial(CalledStatically()), "other"),
        (Wrapped(with_another), "other"),
        (functools.partial(Wrapped(with_another)), "other"),
        (Wrapped(yields_another), ["other"]),
        (functools.partial(Wrapped(yields_another)), ["other"]),
        (Mock(spec=with_another, return_value="other"), "other"),
    ],
)
def test_a_handler_with_a_misleading_signature_runs(
    queue: Queue, handler: Any, result: Any
) -> None:
    with Worker(queue, handler):
        assert queue.add("n").result(timeout=TIMEOUT) == result


def test_a_decorated_handler_with_a_copied_signature_is_accepted(queue: Queue) -> None:
    def declared(job: Job, other: str) -> str:
        return other

    declared.__signature__ = inspect.signature(declared)  # type: ignore[attr-defined]
    with Worker(queue, passes_another(declared)):
        assert queue.add("n").result(timeout=TIMEOUT) == "other"


@pytest.mark.parametrize(
    "handler",
    [Handlers().yields, yields_later, CalledToYield(), functools.partial(yields_later)],
)
def test_a_generator_function_is_refused_as_a_handler(manager: QueueManager, handler: Any) -> None:
    refused(manager, handler, "generator function.*Return the result")
    pickles = ManagerConfig(serializer=PickleSerializer(allow_unsafe=True))
    with QueueManager(config=pickles) as other:
        refused(other, handler, "generator function")


def test_a_custom_serializer_may_store_a_generator() -> None:
    class Lists:
        name = "lists"

        def dumps(self, value: Any) -> bytes:
            return json.dumps(value, default=list).encode()

        def loads(self, data: bytes) -> Any:
            return json.loads(data)

    manager = QueueManager(config=ManagerConfig(serializer=Lists()))
    with manager, Worker("q", Handlers().yields, manager=manager):
        assert Queue("q", manager).add("n").result(timeout=TIMEOUT) == [1]


def test_a_worker_needs_a_manager_with_threads() -> None:
    with (
        QueueManager(clock=VirtualClock(), background=False) as manager,
        pytest.raises(ValidationError, match="background=False"),
    ):
        Worker("q", lambda job: None, manager=manager)


def test_a_queue_of_another_manager_is_refused(queue: Queue) -> None:
    with QueueManager() as other, pytest.raises(ValidationError, match="manager"):
        Worker(queue, lambda job: None, manager=other)


def test_an_unknown_event_or_listener_is_refused(queue: Queue) -> None:
    worker = Worker(queue, lambda job: None)
    with pytest.raises(ValidationError, match="event"):
        worker.on("finished", print)
    with pytest.raises(ValidationError, match="listener"):
        worker.on("completed", 3)  # type: ignore[arg-type]
    worker.close()
