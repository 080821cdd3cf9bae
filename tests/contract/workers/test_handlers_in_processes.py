"""Handlers in processes: batches, children, logs, traces."""

from __future__ import annotations

import os
import signal
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from bunqueue_py import (
    Backoff,
    BatchOptions,
    FlowNode,
    FlowProducer,
    JobFailedError,
    JsonSerializer,
    ManagerConfig,
    Queue,
    QueueManager,
    Recycle,
    ResultNotStoredError,
    Worker,
)
from bunqueue_py.core.model.job_record import Encoded
from tests.support import data_handlers
from tests.support import process_handlers as handlers
from tests.support.processes import SIGKILL, runs
from tests.support.waiting import TIMEOUT, is_in_handler, until

pytestmark = [pytest.mark.slow, pytest.mark.threads]


@pytest.fixture
def config():
    return ManagerConfig(shards=1)


@pytest.fixture
def queue(manager: QueueManager) -> Queue:
    return Queue("q", manager, defaults={"backoff": Backoff.fixed(0)})


def batches(queue: Queue, size: int, handler: Any = handlers.batch, **options: Any) -> Worker:
    batch = BatchOptions(size, max_wait=options.pop("max_wait", 0))
    return Worker(queue, handler, executor="process", batch=batch, **options)


def test_a_batch_in_a_process_is_one_call_and_its_jobs_finish_individually(queue: Queue) -> None:
    jobs = queue.add_bulk([("n", data) for data in ("a", "bad", "object", (1, {2}))])
    with batches(queue, 4):
        assert jobs[0].result(timeout=TIMEOUT)[:2] == ["a", 4]
        assert jobs[3].result(timeout=TIMEOUT)[0] == (1, {2})
        with pytest.raises(JobFailedError, match="max_attempts_exceeded"):
            jobs[1].result(timeout=TIMEOUT)
        with pytest.raises(ResultNotStoredError):
            jobs[2].result(timeout=TIMEOUT)
        job = jobs[0].refresh()
        assert (job.progress, job.progress_message) == (50, "a")
        assert [entry.text for entry in queue.logs(job.id).entries] == ["one of 4"]

        def counted() -> tuple[int, int, int]:
            (info,) = queue.manager.workers.list()
            return info.processed, info.failed, info.active

        # The failing job ran three times.
        until(lambda: counted() == (3, 3, 0), "the worker has counted them")


@pytest.mark.parametrize("executor", [None, "process"])
@pytest.mark.parametrize("handler", [handlers.empty_the_batch, handlers.empty_the_batch_async])
def test_a_batch_handler_may_change_its_list(queue: Queue, handler: Any, executor: Any) -> None:
    jobs = queue.add_bulk([("n", to) for to in "abc"])
    options = {"executor": executor} if executor else {}
    with Worker(queue, handler, batch=BatchOptions(3, max_wait=TIMEOUT), **options):
        assert [job.result(timeout=TIMEOUT) for job in jobs] == ["a", "b", "c"]
    assert [job.refresh().attempts_made for job in jobs] == [0, 0, 0]


def test_an_exception_of_a_batch_in_a_process_fails_all_of_its_jobs(
    queue: Queue,
) -> None:
    with batches(queue, 2):
        for data, reason, text in (
            ("raise", "max_attempts_exceeded", "ConnectionError: all of them"),
            ("nonsense", "unrecoverable", "one result for each of its 2"),
        ):
            for job in queue.add_bulk([("n", data)] * 2):
                with pytest.raises(JobFailedError) as caught:
                    job.result(timeout=TIMEOUT)
                assert (caught.value.reason, text in caught.value.error) == (reason, True)
        assert queue.add("n", 1).result(timeout=TIMEOUT)[:2] == [1, 1]


def test_a_process_that_dies_during_a_batch_fails_an_attempt_of_each_job(queue: Queue) -> None:
    jobs = [queue.add("n", data, attempts=1) for data in ("die", "well")]
    with batches(queue, 2):
        for job in jobs:
            with pytest.raises(JobFailedError, match="signal 9") as caught:
                job.result(timeout=TIMEOUT)
            assert caught.value.reason == "worker_lost"
        assert queue.add("n", 1).result(timeout=TIMEOUT)[:2] == [1, 1]


def test_killing_a_batch_for_one_job_counts_as_an_attempt_only_for_that_job(
    queue: Queue,
) -> None:
    late = queue.add("n", "wait", timeout=0.1, attempts=1)
    other = queue.add("n", "well", attempts=1)
    with batches(queue, 2):
        with pytest.raises(JobFailedError) as caught:
            late.result(timeout=TIMEOUT)
        assert caught.value.reason == "timeout"
        assert other.result(timeout=TIMEOUT)[:2] == ["well", 1]
    assert other.refresh().attempts_made == 0


def test_close_requeues_a_batch_in_a_process_without_using_an_attempt(queue: Queue) -> None:
    jobs = [queue.add("n", data, attempts=1) for data in ("wait", "well")]
    worker = batches(queue, 2).start()
    until(lambda: jobs[0].refresh().progress == 50, "the batch begins")
    # A handler that notices the close returns early, and its results are stored.
    assert worker.close(timeout=TIMEOUT)
    assert jobs[0].result(timeout=0) == "closing"
    with Worker(queue, handlers.spin, executor="process") as stuck:
        job = queue.add("n")
        until(lambda: is_in_handler(queue, job), "it begins")
        assert not stuck.close(force=True)
    assert (job.refresh().state, job.attempts_made) == ("waiting", 0)


def test_cancelling_one_job_of_a_batch_does_not_affect_the_others(queue: Queue) -> None:
    jobs = [queue.add("n", data, attempts=1) for data in ("wait", "well")]
    with batches(queue, 2) as worker:
        until(lambda: jobs[0].refresh().progress == 50, "the batch begins")
        assert worker.cancel(jobs[0])
        assert jobs[1].result(timeout=TIMEOUT)[1] == 2
    assert jobs[0].refresh().failed_reason == "cancelled"


def test_coroutine_batches_run_in_processes_and_count_toward_recycling(
    queue: Queue,
) -> None:
    queue.add_bulk([("n", n) for n in range(8)])
    with batches(queue, 2, handlers.batch_of_coroutines, recycle=Recycle(jobs=4)):
        queue.wait_until_empty(timeout=TIMEOUT)
    assert sorted(job.return_value for job in queue.get_jobs("completed")) == [
        2 * n for n in range(8)
    ]


def test_a_handler_in_a_process_can_read_the_results_of_its_children(
    manager: QueueManager, queue: Queue
) -> None:
    with Worker(queue, handlers.family, executor="process"):
        node = FlowNode(
            "q",
            "parent",
            children=[
                FlowNode("q", "child", 1),
                FlowNode("q", "child", 2),
                FlowNode("q", "child", "fails", attempts=1, on_failure="ignore_dependency"),
                FlowNode("q", "child", "fails", attempts=1, on_failure="continue_parent"),
            ],
        )
        added = FlowProducer(manager).add(node)
        result = added.job.result(timeout=TIMEOUT)
    assert result["children"] in (True, 4)
    assert result["ignored"] == ["ValueError: lost"]
    assert result["failed"] == ["ValueError: lost"]
    assert result["left"] == []
    assert [True, (1, {1, 2})] in result["values"]
    assert added.children[0].job.refresh().parent_id == added.job.id


def test_a_handler_in_a_process_may_wait_for_children(queue: Queue, tmp_path: Path) -> None:
    # One process: a second one could finish the child before the parent has seen it.
    with Worker(queue, handlers.park, executor="process", concurrency=1):
        parent = queue.add("parent", str(tmp_path / "begun"), attempts=1)
        until((tmp_path / "begun").exists, "it runs")
        parent.add_child(FlowNode("q", "child"))
        assert parent.result(timeout=TIMEOUT) == ["grown"]
    assert parent.refresh().attempts_made == 0


@pytest.mark.parametrize("handler", [handlers.leaky, handlers.leaky_coroutine])
def test_context_variables_do_not_reach_the_next_job_of_a_process(
    queue: Queue, handler: Any
) -> None:
    with Worker(queue, handler, executor="process"):
        assert {queue.add("n").result(timeout=TIMEOUT) for _ in range(3)} == {"nothing"}


def test_a_process_that_dies_between_two_jobs_uses_no_attempt_of_either(queue: Queue) -> None:
    with Worker(queue, handlers.process_id, executor="process"):
        pid = queue.add("n").result(timeout=TIMEOUT)
        os.kill(pid, SIGKILL)
        until(lambda: not runs(pid), "it is gone")
        job = queue.add("n", attempts=1)
        assert job.result(timeout=TIMEOUT) != pid
    assert job.refresh().attempts_made == 0


@pytest.mark.posix
@pytest.mark.parametrize(
    ("handler", "options"),
    [
        (handlers.fork, {}),
        (handlers.fork_later, {}),
        (handlers.fork_in_batch, {"batch": BatchOptions(2)}),
    ],
)
def test_a_process_forked_by_a_handler_never_reports_an_outcome(
    queue: Queue, handler: Any, options: Any, capfd: pytest.CaptureFixture[str]
) -> None:
    ends = {"returns": 0, "exits": 3, "raises": 1, "asks": 4}
    with Worker(queue, handler, executor="process", **options):
        for data, status in ends.items():
            assert queue.add("forks", data, attempts=1).result(timeout=TIMEOUT) == status
            assert queue.add("n", data, attempts=1).result(timeout=TIMEOUT) == data
    assert "ValueError: in the child" in capfd.readouterr().err


@pytest.mark.parametrize("missing", ["pidfd", "poll"])
def test_process_workers_work_without_pidfd_open_or_poll(
    missing: str, queue: Queue, capfd: pytest.CaptureFixture[str]
) -> None:
    handler = f"tests.support.handler_without_{missing}:double"
    with Worker(queue, handler, executor="process"):
        assert queue.add("n", 2).result(timeout=TIMEOUT) == 4
    assert capfd.readouterr().err == ""


@pytest.mark.posix
def test_a_dead_process_is_noticed_even_if_its_child_is_alive(queue: Queue, tmp_path: Path) -> None:
    path = tmp_path / "pid"
    handler = handlers.die_and_leave_a_child
    # A heartbeat would also notice the death. The long lock delays the next heartbeat until after
    # the test's timeout.
    with Worker(queue, handler, executor="process", lock_duration=10 * TIMEOUT):
        job = queue.add("n", str(path), attempts=2)
        try:
            assert job.result(timeout=TIMEOUT) == "second life"
        finally:
            os.kill(int(path.read_text()), SIGKILL)
    assert job.refresh().attempts_made == 1


@pytest.mark.posix
def test_close_and_cancel_do_not_wait_for_a_process_that_does_not_read(queue: Queue) -> None:
    with Worker(queue, handlers.process_id, executor="process") as worker:
        pid = queue.add("n").result(timeout=TIMEOUT)
        os.kill(pid, signal.SIGSTOP)
        # The data exceed the pipe's buffer, so the worker's thread blocks while it sends them.
        first = queue.add("n", "x" * 4_000_000, attempts=1)
        until(lambda: is_in_handler(queue, first), "it is handed out")
        assert worker.cancel(first)
        assert first.refresh().failed_reason == "cancelled"
        assert not worker.close(timeout=0.3)
    assert not runs(pid)


@pytest.mark.parametrize("handler", [handlers.trace_id, handlers.trace_id_later])
def test_a_trace_continues_in_the_process_of_its_handler(handler: Any) -> None:
    pytest.importorskip("opentelemetry.sdk")
    from opentelemetry.sdk.trace import TracerProvider
    from opentelemetry.sdk.trace.export import SimpleSpanProcessor
    from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

    exporter, provider = InMemorySpanExporter(), TracerProvider(shutdown_on_exit=False)
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    with QueueManager(config=ManagerConfig(tracing=provider)) as manager:
        queue = Queue("q", manager)
        with Worker(queue, {"n": handler, "bad": handlers.raise_it}, executor="process"):
            said = queue.add("n").result(timeout=TIMEOUT)
            with pytest.raises(JobFailedError):
                queue.add("bad", attempts=1).result(timeout=TIMEOUT)
    # A job can end before its add has returned, so the spans end in any order.
    spans = sorted(exporter.get_finished_spans(), key=lambda span: span.start_time)
    added, ran, _, failed = spans
    assert (added.name, ran.name) == ("add q", "process q")
    assert ran.parent is not None
    assert added.context is not None
    assert ran.parent.span_id == added.context.span_id
    assert said == format(added.context.trace_id, "x")
    assert (failed.name, failed.status.is_ok) == ("process q", False)


def test_a_read_of_children_in_a_process_is_checked(queue: Queue, tmp_path: Path) -> None:
    manager = queue.manager
    node = FlowNode("q", "bill", str(tmp_path), children=[FlowNode("items", "item")])
    flow = FlowProducer(manager).add(node)
    manager.ack(manager.pull("items"), 42)
    with Worker(queue, handlers.sum_children_when_told, executor="process"):
        until((tmp_path / "started").exists, "the handler has started")
        flow.children[0].job.retry()
        (tmp_path / "go").touch()
        flow.job.result(TIMEOUT)
    assert (tmp_path / "read ResultExpiredError").exists()


def test_the_later_of_two_quick_progress_reports_arrives_during_the_run(
    queue: Queue, tmp_path: Path
) -> None:
    job = queue.add("n", str(tmp_path), attempts=1)
    with Worker(queue, data_handlers.reports_two_stages, executor="process"):
        for stage in ("training", "testing"):
            until(lambda stage=stage: job.refresh().progress_message == stage, "the stage is shown")
            (tmp_path / stage).touch()
        job.result(timeout=TIMEOUT)


@pytest.mark.engine_independent
@pytest.mark.parametrize("handler", ["load_table", "load_table_async", "load_table_in_step"])
def test_a_process_frees_the_locals_of_a_failed_attempt_at_once(queue: Queue, handler: str) -> None:
    with Worker(queue, getattr(data_handlers, handler), executor="process", concurrency=1):
        unstored = JobFailedError if handler == "load_table_in_step" else ResultNotStoredError
        for failure, error in ("raise", JobFailedError), ("return what cannot be stored", unstored):
            with pytest.raises(error):
                queue.add(failure, attempts=1).result(timeout=TIMEOUT)
            assert queue.add("count").result(timeout=TIMEOUT) == 0, failure


@dataclass
class OfAnotherRelease:
    item: str


@pytest.mark.not_on("memory file", reason="no other process could run the job")
@pytest.mark.parametrize("batch", [None, BatchOptions(2)])
def test_a_process_leaves_a_job_that_it_cannot_read_to_other_workers(queue: Queue, batch) -> None:
    producer = JsonSerializer()
    producer.register(OfAnotherRelease)
    data = Encoded(producer.dumps(OfAnotherRelease("tea")))
    job = queue.manager.backend.push("q", data, "new", {})
    with Worker(queue, handlers.batch, executor="process", batch=batch):
        until(lambda: job.refresh().state == "delayed", "the job is postponed")
    assert job.attempts_made == 0
