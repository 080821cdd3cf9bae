"""Spans of adding and running jobs."""

import asyncio
import sqlite3
import sys
import threading
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from opentelemetry import trace
from opentelemetry.sdk.trace import ReadableSpan, TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from bunqueue_py import (
    BatchOptions,
    DelayJob,
    FlowNode,
    FlowProducer,
    Job,
    JobFailedError,
    JobSpec,
    ManagerConfig,
    Queue,
    QueueManager,
    RateLimited,
    Tasks,
    UnrecoverableError,
    ValidationError,
    Worker,
    steps,
)
from bunqueue_py.testing import VirtualClock
from tests.support import process_handlers
from tests.support.clocks import short_timeout
from tests.support.waiting import until


@pytest.fixture
def exporter() -> InMemorySpanExporter:
    return InMemorySpanExporter()


@pytest.fixture
def provider(exporter: InMemorySpanExporter) -> TracerProvider:
    provider = TracerProvider(shutdown_on_exit=False)
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    return provider


def traced(provider: TracerProvider, storage: Any = None, **options: Any) -> QueueManager:
    return QueueManager(storage, config=ManagerConfig(tracing=provider), **options)


def tree(exporter: InMemorySpanExporter) -> str:
    """The spans as an indented list, children under their parents."""
    spans = sorted(exporter.get_finished_spans(), key=lambda span: span.start_time or 0)

    def below(parent: int | None, depth: int) -> list[str]:
        lines = []
        for span in spans:
            if (span.parent.span_id if span.parent else None) == parent:
                failed = " (ERROR)" if span.status.status_code is trace.StatusCode.ERROR else ""
                lines.append(f"{'  ' * depth}{span.name} [{span.kind.name}]{failed}")
                lines += below(span.context.span_id, depth + 1)
        return lines

    return "\n".join(below(None, 0))


def serve(queue: Queue, handler: Callable[[Job], Any]) -> None:
    with Worker(queue, handler):
        queue.wait_until_empty(10)


def test_the_span_of_a_run_is_a_child_of_the_span_that_added_the_job(
    provider: TracerProvider, exporter: InMemorySpanExporter
) -> None:
    with traced(provider) as manager:
        orders, mails = Queue("orders", manager), Queue("mails", manager)
        with provider.get_tracer("app").start_as_current_span("request"):
            orders.add("place", {"secret": "do-not-show"})
        serve(orders, lambda job: mails.add("receipt").id)
        serve(mails, lambda job: None)
    assert tree(exporter).splitlines() == [
        "request [INTERNAL]",
        "  add orders [PRODUCER]",
        "    process orders [CONSUMER]",
        "      add mails [PRODUCER]",
        "        process mails [CONSUMER]",
    ]
    assert "do-not-show" not in "".join(s.to_json() for s in exporter.get_finished_spans())


def test_a_repeated_flow_is_no_error_and_the_new_flows_beside_it_are_traced(
    provider: TracerProvider, exporter: InMemorySpanExporter
) -> None:
    def order(key: str) -> FlowNode:
        return FlowNode("q", "ship", children=[FlowNode("q", "pack")], custom_id=key)

    with traced(provider) as manager:
        flows = FlowProducer(manager)
        flows.add(order("1"))
        flows.add_bulk([order("1"), order("2")])
        serve(Queue("q", manager), lambda job: None)
    of_one_add = ["add flow q [PRODUCER]", *2 * ["  process q [CONSUMER]"]]
    assert tree(exporter).splitlines() == 2 * of_one_add


def named(exporter: InMemorySpanExporter, name: str) -> list[ReadableSpan]:
    return [span for span in exporter.get_finished_spans() if span.name == name]


def test_spans_have_the_job_and_attempt(
    provider: TracerProvider, exporter: InMemorySpanExporter
) -> None:
    def handler(job: Job) -> None:
        if job.attempt == 1:
            raise ValueError("no luck")

    with traced(provider) as manager:
        queue = Queue("q", manager)
        job = queue.add("sum", [1], attempts=2, backoff=0.001)
        serve(queue, handler)
    (added,), runs = named(exporter, "add q"), named(exporter, "process q")
    assert added.attributes is not None
    assert added.attributes["messaging.message.id"] == job.id
    assert added.attributes["messaging.destination.name"] == "q"
    assert added.attributes["messaging.system"] == "bunqueue_py"
    attempts = [span.attributes and span.attributes["bunqueue.job.attempt"] for span in runs]
    assert attempts == [1, 2]
    assert runs[0].status.status_code is trace.StatusCode.ERROR
    assert runs[0].events[0].name == "exception"
    assert runs[1].status.is_ok
    assert all(span.parent and span.parent.span_id == added.context.span_id for span in runs)


def test_the_span_of_a_released_run_is_not_marked_as_failed(
    provider: TracerProvider, exporter: InMemorySpanExporter
) -> None:
    turns: list[Exception] = [DelayJob(0.001), RateLimited(0.001), ValueError("no luck")]

    def handler(job: Job) -> None:
        if turns:
            raise turns.pop(0)

    with traced(provider) as manager:
        queue = Queue("q", manager)
        queue.add("sum", attempts=2, backoff=0.001)
        serve(queue, handler)
    seen = [
        (span.status.status_code, (span.attributes or {}).get("bunqueue.job.given_back"))
        for span in named(exporter, "process q")
    ]
    unset, error = trace.StatusCode.UNSET, trace.StatusCode.ERROR
    assert seen == [(unset, "DelayJob"), (unset, "RateLimited"), (error, None), (unset, None)]


def test_a_mock_with_a_function_spec_is_traced(
    provider: TracerProvider, exporter: InMemorySpanExporter
) -> None:
    with traced(provider) as manager:
        manager.push("q")
        serve(Queue("q", manager), Mock(spec=lambda job: None, return_value=None))
    assert len(named(exporter, "process q")) == 1


def test_the_jobs_of_a_batch_share_one_span(
    provider: TracerProvider, exporter: InMemorySpanExporter
) -> None:
    with traced(provider) as manager:
        queue = Queue("q", manager)
        specs = [JobSpec("a", 1, priority=3), ("b", 2), JobSpec("c", tags=["t"], group="g")]
        jobs = queue.add_bulk(specs)
        assert jobs[0].priority == 3
        assert (jobs[2].tags, jobs[2].group) == (("t",), "g")
        assert specs[0].options == {"priority": 3}, "the caller's spec was changed"  # type: ignore[union-attr]
        serve(queue, lambda job: None)
    (added,) = named(exporter, "add q")
    assert added.attributes is not None
    assert added.attributes["messaging.batch.message_count"] == 3
    runs = named(exporter, "process q")
    assert len(runs) == 3
    assert {span.parent and span.parent.span_id for span in runs} == {added.context.span_id}


def test_spans_within_coroutine_handlers_are_children_of_the_run(
    provider: TracerProvider, exporter: InMemorySpanExporter
) -> None:
    tracer = provider.get_tracer("app")

    async def later(job: Job) -> None:
        await asyncio.sleep(0)
        with tracer.start_as_current_span(f"inside {job.name}"):
            if job.name == "bad":
                raise ValueError

    def plain(job: Job) -> None:
        with tracer.start_as_current_span(f"inside {job.name}"):
            pass

    for number, handler in enumerate((later, {"*": later}, {"plain": plain, "*": later})):
        with traced(provider) as manager:
            queue = Queue(f"q{number}", manager)
            for name in ("plain", "well", "bad"):
                queue.add(name, attempts=1)
            serve(queue, handler)  # type: ignore[arg-type]
        assert tree(exporter).splitlines() == [
            line
            for name in ("plain", "well", "bad")
            for line in (
                f"add q{number} [PRODUCER]",
                f"  process q{number} [CONSUMER]" + " (ERROR)" * (name == "bad"),
                f"    inside {name} [INTERNAL]" + " (ERROR)" * (name == "bad"),
            )
        ]
        exporter.clear()


@pytest.mark.parametrize("kind", ["plain", "coroutine"])
def test_the_run_of_a_batch_is_one_span_with_a_link_to_each_added_job(
    provider: TracerProvider, exporter: InMemorySpanExporter, kind: str
) -> None:
    def plain(jobs: list[Job]) -> None:
        assert trace.get_current_span().is_recording()

    async def coroutine(jobs: list[Job]) -> None:
        plain(jobs)

    with traced(provider) as manager:
        queue = Queue("q", manager)
        for n in range(3):
            queue.add("n", n)
        handler: Any = plain if kind == "plain" else coroutine
        with Worker(queue, handler, batch=BatchOptions(3)):
            queue.wait_until_empty(10)
        assert queue.counts().completed == 3
    (run,) = named(exporter, "process q")
    assert run.attributes is not None
    assert run.attributes["messaging.batch.message_count"] == 3
    added = {span.context.span_id for span in named(exporter, "add q")}
    assert {link.context.span_id for link in run.links} == added
    assert len(added) == 3


def test_an_invalid_push_raises_as_usual_and_its_span_has_the_error(
    provider: TracerProvider, exporter: InMemorySpanExporter
) -> None:
    with traced(provider) as manager:
        queue = Queue("q", manager)
        with pytest.raises(ValidationError, match="priority"):
            queue.add("x", priority="high")  # type: ignore[arg-type]
        with pytest.raises(ValidationError, match=r"jobs\[1\]"):
            queue.add_bulk([("a", 1), "nonsense"])  # type: ignore[list-item]
        assert queue.counts().total == 0
    assert all(not span.status.is_ok for span in exporter.get_finished_spans())


def failures(exporter: InMemorySpanExporter, name: str) -> list[Any]:
    """The `error.type` of each failed span of that name, which its exception has as well."""
    found = []
    for span in named(exporter, name):
        if not span.status.is_ok:
            assert span.attributes is not None
            (event,) = span.events
            assert event.attributes is not None
            assert span.attributes["error.type"] == event.attributes["exception.type"]
            found.append(span.attributes["error.type"])
        else:
            assert "error.type" not in (span.attributes or {})
    return found


def test_every_call_that_adds_jobs_records_its_error(
    provider: TracerProvider, exporter: InMemorySpanExporter
) -> None:
    with traced(provider) as manager:
        queue, flows = Queue("q", manager), FlowProducer(manager)
        bad: Any = "high"
        queue.add("fine")
        job = manager.pull("q")
        assert job is not None
        for call in (
            lambda: queue.add("x", priority=bad),
            lambda: queue.add_bulk([bad]),
            lambda: flows.add(FlowNode("q", "x", priority=bad)),
            lambda: job.add_child(FlowNode("child", "x", priority=bad)),
        ):
            with pytest.raises(ValidationError):
                call()
    refused = "bunqueue_py.errors.ValidationError"
    assert failures(exporter, "add q") == [refused] * 2
    assert failures(exporter, "add flow q") == [refused]
    assert failures(exporter, "add child") == [refused]


@pytest.mark.parametrize("kind", ["function", "coroutine", "batch"])
def test_every_kind_of_handler_records_its_error(
    provider: TracerProvider, exporter: InMemorySpanExporter, kind: str
) -> None:
    def function(job: Any) -> None:
        raise UnrecoverableError("the account is closed")

    async def coroutine(job: Any) -> None:
        function(job)

    handler: Any = coroutine if kind == "coroutine" else function
    with traced(provider) as manager:
        queue = Queue("q", manager)
        queue.add("x")
        with Worker(queue, handler, batch=BatchOptions(3) if kind == "batch" else None):
            queue.wait_until_empty(10)
    assert failures(exporter, "process q") == ["bunqueue_py.errors.UnrecoverableError"]


@pytest.mark.engine_independent
def test_the_context_survives_a_restart(
    provider: TracerProvider, exporter: InMemorySpanExporter, tmp_path: Path
) -> None:
    path = tmp_path / "jobs.db"
    with traced(provider, path) as manager:
        Queue("q", manager).add("x", custom_id="c", delay=0.001)
    with traced(provider, path) as manager:
        serve(Queue("q", manager), lambda job: None)
    (added,), (run,) = named(exporter, "add q"), named(exporter, "process q")
    assert run.parent is not None
    assert run.parent.span_id == added.context.span_id
    assert run.context.trace_id == added.context.trace_id


@pytest.mark.engine_independent
def test_the_run_of_a_job_added_without_tracing_starts_a_new_trace(
    provider: TracerProvider, exporter: InMemorySpanExporter, tmp_path: Path
) -> None:
    path = tmp_path / "jobs.db"
    with QueueManager(path) as manager:
        manager.push("q")
        manager.push("q", name="odd", **{"trace context": "[not json"})  # type: ignore[arg-type]
    with traced(provider, path) as manager:
        serve(Queue("q", manager), lambda job: None)
    runs = named(exporter, "process q")
    assert [span.parent for span in runs] == [None, None]


def test_coroutine_handlers_have_spans(
    provider: TracerProvider, exporter: InMemorySpanExporter
) -> None:
    tracer = provider.get_tracer("app")

    async def place(job: Job) -> None:
        await asyncio.sleep(0)
        with tracer.start_as_current_span(f"inside {job.data}"):
            await asyncio.sleep(0)

    async def refuse(job: Job) -> None:
        await asyncio.sleep(0)
        raise UnrecoverableError("no")

    with traced(provider) as manager:
        queue = Queue("q", manager)
        with tracer.start_as_current_span("request"):
            for n in range(3):
                queue.add("place", n)
            queue.add("refuse")
        with Worker(queue, {"place": place, "refuse": refuse}, concurrency=4):
            queue.wait_until_empty(10)
        with tracer.start_as_current_span("alone"):
            queue.add("place", "alone")
        serve(queue, place)
    lines = tree(exporter).splitlines()
    assert lines[0] == "request [INTERNAL]"
    for n in range(3):
        assert f"      inside {n} [INTERNAL]" in lines, "the span must be a child of its job's run"
    for i, line in enumerate(lines):
        if "inside" in line:
            assert lines[i - 1] == "    process q [CONSUMER]"
    assert "    process q [CONSUMER] (ERROR)" in lines
    assert lines[-4:] == [
        "alone [INTERNAL]",
        "  add q [PRODUCER]",
        "    process q [CONSUMER]",
        "      inside alone [INTERNAL]",
    ]


def test_adding_a_flow_is_one_span_and_the_parent_of_its_runs(
    provider: TracerProvider, exporter: InMemorySpanExporter
) -> None:
    with traced(provider) as manager:
        queue, flows = Queue("parts", manager), FlowProducer(manager)
        parts = [FlowNode("parts", "part", n, priority=n) for n in range(2)]
        node = FlowNode("whole", "bind", children=parts)
        flows.add(node)
        assert "trace context" not in node.options | parts[0].options, (
            "the caller's nodes were changed"
        )

        def handler(job: Job) -> None:
            if job.name == "part" and job.data == 1:
                job.add_child(FlowNode("parts", "crumb", children=[FlowNode("parts", "dust")]))

        with Worker(queue, handler), Worker(Queue("whole", manager), handler):
            Queue("whole", manager).wait_until_empty(10)
            queue.wait_until_empty(10)
        with pytest.raises(ValidationError):
            flows.add("nonsense")  # type: ignore[arg-type]
    (flow,) = named(exporter, "add flow whole")
    assert flow.attributes is not None
    assert flow.attributes["messaging.batch.message_count"] == 3
    below = [
        span
        for span in exporter.get_finished_spans()
        if span.parent and span.parent.span_id == flow.context.span_id
    ]
    assert sorted(span.name for span in below) == ["process parts"] * 2 + ["process whole"]
    (child,) = named(exporter, "add parts")
    assert child.parent is not None
    assert child.parent.span_id in {span.context.span_id for span in below}
    runs = named(exporter, "process parts")
    assert [run.parent and run.parent.span_id for run in runs].count(child.context.span_id) == 2


@pytest.mark.engine_independent
def test_jobs_added_by_a_coroutine_with_a_file_are_children_of_its_span(
    provider: TracerProvider, exporter: InMemorySpanExporter, tmp_path: Path
) -> None:
    async def main(manager: QueueManager) -> None:
        with provider.get_tracer("app").start_as_current_span("request"):
            await manager.aio.push("q", 1)

    with traced(provider, tmp_path / "jobs.db") as manager:
        asyncio.run(main(manager))
    assert tree(exporter).splitlines() == ["request [INTERNAL]", "  add q [PRODUCER]"]


@pytest.mark.slow
def test_a_run_in_a_process_has_a_span_that_is_the_parent_of_the_jobs_it_adds(
    provider: TracerProvider, exporter: InMemorySpanExporter
) -> None:
    routes = {"span": process_handlers.span_under_way, "raise": process_handlers.raise_it}
    with traced(provider) as manager:
        queue = Queue("q", manager)
        good, bad = queue.add("span"), queue.add("raise", "unrecoverable")
        with Worker(queue, routes, executor="process"):
            trace_id, span_id = good.result(60)
            with pytest.raises(JobFailedError):
                bad.result(60)
    fine, failed = named(exporter, "process q")
    assert (fine.context.trace_id, fine.context.span_id) == (trace_id, span_id)
    assert [fine.status.status_code, failed.status.status_code] == [
        trace.StatusCode.UNSET,
        trace.StatusCode.ERROR,
    ]
    adds = {span.context.span_id for span in named(exporter, "add q")}
    assert {fine.parent and fine.parent.span_id, failed.parent and failed.parent.span_id} == adds
    assert failures(exporter, "process q") == ["bunqueue_py.errors.UnrecoverableError"]


def test_a_manager_without_tracing_has_no_overhead() -> None:
    with QueueManager(clock=VirtualClock(), background=False) as manager:
        assert "push" not in vars(manager)
        assert manager.push("q")._extras is None


def test_the_trace_context_cannot_be_given_as_an_option() -> None:
    with QueueManager(clock=VirtualClock(), background=False) as manager:
        with pytest.raises(TypeError, match="unknown job option 'trace'"):
            manager.push("q", trace="x")  # type: ignore[call-arg]
        with pytest.raises(TypeError):
            manager.push("q", **{"trace context": "x" * 5000})  # type: ignore[arg-type]


@pytest.mark.engine_independent
def test_an_invalid_tracing_provider_is_refused() -> None:
    with pytest.raises(ValidationError, match="tracing must be True, False or an OpenTelemetry"):
        ManagerConfig(tracing="yes")


@pytest.mark.engine_independent
def test_without_its_extra_tracing_raises_and_names_what_to_install(
    monkeypatch: pytest.MonkeyPatch, path: Path
) -> None:
    monkeypatch.delitem(sys.modules, "bunqueue_py.observe.tracing", raising=False)
    monkeypatch.delattr("bunqueue_py.observe.tracing", raising=False)
    monkeypatch.setitem(sys.modules, "opentelemetry", None)
    with pytest.raises(ImportError, match=r"pip install 'bunqueue-py\[otel\]'"):
        QueueManager(path, config=ManagerConfig(tracing=True))
    QueueManager(path).close()  # The failed call has not left the file locked.


def test_jobs_of_a_traced_batch_can_depend_on_each_other(provider: TracerProvider) -> None:
    with traced(provider) as manager:
        spec = JobSpec("first")
        first, second = manager.push_batch("q", [spec, JobSpec("second", depends_on=[spec])])
        assert second.depends_on == (first.id,)


@pytest.mark.not_on("postgres", reason="it is about SQLite, or about no engine")
def test_an_add_in_a_transaction_is_traced(
    provider: TracerProvider, exporter: InMemorySpanExporter, tmp_path: Path
) -> None:
    with traced(provider) as manager, closing(sqlite3.connect(tmp_path / "shop.db")) as shop:
        with shop, manager.joining(shop):
            job = manager.push("q", custom_id="c")
        assert named(exporter, "add q")[0].attributes["messaging.message.id"] == job.id


@pytest.mark.parametrize("how", ["group", "wait"])
def test_a_wait_in_another_asyncio_task_is_not_marked_as_failed(
    provider: TracerProvider, exporter: InMemorySpanExporter, how: str
) -> None:
    if how == "group" and not hasattr(asyncio, "TaskGroup"):
        pytest.skip("needs Python 3.11")

    async def handler(job: Job) -> None:
        if how == "wait":
            await asyncio.wait([asyncio.ensure_future(steps.aio.sleep("nap", 0.001))])
        else:
            async with asyncio.TaskGroup() as group:
                group.create_task(steps.aio.sleep("nap", 0.001))

    with traced(provider) as manager:
        queue = Queue("q", manager)
        queue.add("sum")
        serve(queue, handler)
    codes = [span.status.status_code for span in named(exporter, "process q")]
    assert codes == [trace.StatusCode.UNSET] * 2


def test_all_jobs_of_a_pipeline_are_in_one_trace(
    provider: TracerProvider, exporter: InMemorySpanExporter
) -> None:
    with traced(provider) as manager:
        tasks = Tasks(manager)

        @tasks.task
        def add(a: int, b: int) -> int:
            return a + b

        shared = add.result_of(1, 1)
        with tasks.workers():
            assert add.delay(add.result_of(shared, 1), shared).result(10) == 5
    assert tree(exporter).splitlines() == [
        "add flow default [PRODUCER]",
        *["  process default [CONSUMER]"] * 3,
    ]


@pytest.mark.parametrize("kind", ["hangs", "returns", "coroutine"])
def test_the_span_of_a_run_ends_with_an_error_when_the_run_times_out(
    provider: TracerProvider, exporter: InMemorySpanExporter, standing_clock: Any, kind: str
) -> None:
    has_begun, release = threading.Event(), threading.Event()

    def wait(job: Job) -> None:
        has_begun.set()
        (release if kind == "hangs" else job.cancelled).wait(60)

    async def sleep(job: Job) -> None:
        has_begun.set()
        await asyncio.sleep(60)

    handler = sleep if kind == "coroutine" else wait
    with traced(provider, clock=standing_clock) as manager, Worker(Queue("q", manager), handler):
        manager.push("q", timeout=short_timeout(manager), attempts=1)
        assert has_begun.wait(60)
        standing_clock.resume()
        try:
            until(lambda: named(exporter, "process q"), "the span's end")
        finally:
            release.set()
    assert failures(exporter, "process q") == ["TimeoutError"]
