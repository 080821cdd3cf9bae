"""Spans for adding and processing jobs. The one module that imports opentelemetry (extra `otel`).

The trace context of the caller that adds a job is stored in the job, beside its data, so it
survives restarts on a file. Only a manager that is configured for tracing has its calls replaced;
the others pay nothing.
"""

from __future__ import annotations

import inspect
import json
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from copy import copy
from functools import partial
from typing import Any

from bunqueue_py.core.engine.interface import Engine, Transaction
from bunqueue_py.core.engine.operation_values import FlowParent
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.cancellation import TIMEOUT
from bunqueue_py.core.model.checks import is_function
from bunqueue_py.core.model.failure import members_of
from bunqueue_py.core.model.flow_node import FlowNode, FlowPlan
from bunqueue_py.core.model.handlers import Tracing
from bunqueue_py.core.model.options import MAX_TRACE, TRACE, JobSpec
from bunqueue_py.core.model.rows import current_snapshot
from bunqueue_py.core.model.run import ON_TIMEOUT
from bunqueue_py.core.model.steps import Suspension
from bunqueue_py.errors import DelayJob, RateLimited, RunEnded, WaitForChildren

try:
    from opentelemetry import context as otel_context
    from opentelemetry import propagate, trace
    from opentelemetry.context import Context
    from opentelemetry.trace import Span, SpanKind, Status, StatusCode, Tracer
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator
except ImportError as error:
    raise ImportError(
        "ManagerConfig(tracing=...) needs opentelemetry: pip install 'bunqueue-py[otel]'"
    ) from error

SYSTEM = "bunqueue_py"
_SPAN = "span"
"""The key of an open span in a dict. Whichever thread pops the span ends it."""


def tracers_for(provider: Any) -> tuple[AddTracer, Tracing]:
    """Returns the tracer for calls that add jobs, and the tracing for handlers. `provider` is a
    `TracerProvider`, or True for the global one."""
    tracer_provider = None if provider is True else provider
    tracer = trace.get_tracer(SYSTEM, tracer_provider=tracer_provider)
    of_handlers = Tracing(_HandlerTracer(tracer), f"{__name__}:in_process", _current_context)
    return AddTracer(tracer), of_handlers


def _attributes(queue: object, operation: str, kind: str) -> dict[str, Any]:
    return {
        "messaging.system": SYSTEM,
        "messaging.operation.name": operation,
        "messaging.operation.type": kind,
        "messaging.destination.name": str(getattr(queue, "name", queue)),
    }


def _current_context() -> str | None:
    """The current trace context as JSON. Its baggage is left out if that is too long."""
    for inject in (propagate.inject, TraceContextTextMapPropagator().inject):
        carrier: dict[str, str] = {}
        inject(carrier)
        text = json.dumps(carrier, separators=(",", ":"))
        if carrier and len(text) <= MAX_TRACE:
            return text
    return None


@contextmanager
def _add_span(tracer: Tracer, queue: object, what: str = "add") -> Iterator[Span]:
    """The span of a call that adds jobs to the queue."""
    attributes = _attributes(queue, "add", "send")
    name = f"{what} {attributes['messaging.destination.name']}"
    with tracer.start_as_current_span(name, kind=SpanKind.PRODUCER, attributes=attributes) as span:
        try:
            yield span
        except Exception as error:
            span.set_attribute("error.type", _error_type(error))
            raise


def _error_type(error: BaseException) -> str:
    """The name of the exception's class, with its module unless that is `builtins`, as in the
    attribute `exception.type`."""
    kind = type(error)
    module = "" if kind.__module__ == "builtins" else f"{kind.__module__}."
    return module + kind.__qualname__


class AddTracer:
    """Each method adds jobs to `target` within a span, and gives the jobs that span's context."""

    def __init__(self, tracer: Tracer) -> None:
        self._tracer = tracer

    def push(
        self,
        target: Engine | Transaction,
        queue: str,
        data: Any,
        name: str,
        options: dict[str, Any],
    ) -> Job:
        with _add_span(self._tracer, queue) as span:
            context = _current_context()
            if context is not None:
                options[TRACE] = context
            job = target.push(queue, data, name, options)
            span.set_attribute("messaging.message.id", job._id)
            span.set_attribute("bunqueue.job.name", job.name)
            # In a transaction, it is not known yet whether the job is a duplicate.
            if isinstance(target, Engine) and job.duplicate:
                span.set_attribute("bunqueue.job.duplicate", True)
            return job

    def push_batch(
        self, target: Engine | Transaction, queue: str, specs: Iterable[Any]
    ) -> list[Job]:
        with _add_span(self._tracer, queue) as span:
            context = _current_context()
            if context is not None and hasattr(specs, "__iter__") and not isinstance(specs, str):
                specs = (_with_trace(spec, context) for spec in specs)
            jobs = target.push_batch(queue, specs)
            span.set_attribute("messaging.batch.message_count", len(jobs))
            return jobs

    def add_flows(self, add: Callable[[FlowPlan], list[Job]], plan: FlowPlan) -> list[Job]:
        # The last node is the root of the last flow, or the end of the chain.
        with _add_span(self._tracer, plan.nodes[-1].queue, "add flow") as span:
            jobs = add(_traced_plan(plan))
            span.set_attribute("messaging.batch.message_count", len(jobs))
            return jobs

    def add_child(self, target: Engine, plan: FlowPlan, parent: FlowParent) -> Job:
        with _add_span(self._tracer, plan.nodes[-1].queue) as span:
            child = target.add_flows(_traced_plan(plan), parent=parent)[-1]
            span.set_attribute("messaging.message.id", child.id)
            return child


def _traced_plan(plan: FlowPlan) -> FlowPlan:
    context = _current_context()
    if context is not None:
        plan = copy(plan)
        plan.nodes = [_traced_node(node, context) for node in plan.nodes]
        for i, children in plan.children.items():
            plan.nodes[i].children = [plan.nodes[child] for child in children]
    return plan


def _with_trace(spec: object, context: str) -> object:
    # An invalid entry is returned unchanged, because `push_batch` refuses it and names its index.
    if isinstance(spec, JobSpec):
        traced = spec._copy()
        traced.options = {**spec.options, TRACE: context}
        traced.origin = spec.origin or spec
        return traced
    if isinstance(spec, tuple) and len(spec) == 2:
        traced = JobSpec(spec[0], spec[1])
        traced.options = {TRACE: context}
        return traced
    return spec


def _traced_node(node: FlowNode, context: str) -> FlowNode:
    traced = copy(node)
    traced.options = {**node.options, TRACE: context}
    return traced


class _HandlerTracer:
    """Wraps handlers, so that each run has a span: a child of the span in which its job was
    added."""

    def __init__(self, tracer: Tracer) -> None:
        self._tracer = tracer

    def __call__(self, handler: Callable[[Any], Any]) -> Callable[[Any], Any]:
        if is_function(inspect.iscoroutinefunction, handler):

            async def serve(job: Job | Sequence[Job]) -> Any:
                return await self._run(handler, job)

            return serve
        return lambda job: self._run(handler, job)

    def _run(self, handler: Callable[[Any], Any], job: Job | Sequence[Job]) -> Any:
        span = self._begin(job)
        notes = {_SPAN: span}
        run = (job[0] if isinstance(job, Sequence) else job)._run
        run.call_notes()[ON_TIMEOUT] = partial(_end_timed_out, notes)
        token = otel_context.attach(trace.set_span_in_context(span))
        try:
            result = handler(job)
        except BaseException as error:
            _end(notes, error)
            raise
        finally:
            otel_context.detach(token)
        if inspect.isawaitable(result):
            return self._awaited(result, span, notes)
        _end(notes, None)
        return result

    async def _awaited(self, result: Awaitable[Any], span: Span, notes: dict[str, Any]) -> Any:
        token = otel_context.attach(trace.set_span_in_context(span))
        try:
            value = await result
        except BaseException as error:
            _end(notes, error)
            raise
        finally:
            otel_context.detach(token)
        _end(notes, None)
        return value

    def _begin(self, job_or_batch: Job | Sequence[Job]) -> Span:
        """Starts the span of a run. The run of a batch has no parent, since a span can have only
        one; it links to the spans in which its jobs were added."""
        jobs = job_or_batch if isinstance(job_or_batch, Sequence) else [job_or_batch]
        job = jobs[0]
        attributes = _attributes(job.queue, "process", "process")
        parent = None
        links = []
        if len(jobs) == 1:
            parent = _context_of(job)
            attributes["messaging.message.id"] = job.id
            attributes["bunqueue.job.name"] = job.name
            attributes["bunqueue.job.attempt"] = job.attempt
        else:
            attributes["messaging.batch.message_count"] = len(jobs)
            added = (trace.get_current_span(_context_of(each)).get_span_context() for each in jobs)
            by_span = {context.span_id: context for context in added if context.is_valid}
            links = [trace.Link(context) for context in by_span.values()]
        return self._tracer.start_span(
            f"process {job.queue}", parent, SpanKind.CONSUMER, attributes=attributes, links=links
        )


def _context_of(job: Job) -> Context:
    """The trace context in which the job was added; an empty one if that was not traced."""
    extras = job._extras
    if extras is not None and extras.trace is not None:
        with suppress(ValueError):  # If the file is damaged, the run is a trace of its own.
            return propagate.extract(json.loads(extras.trace), Context())
    return Context()


def in_process(handler: Callable[[Any], Any]) -> Callable[[Any], Any]:
    """Wraps a handler that runs in a worker's child process, so that the handler's spans become
    children of the span that the worker has started for the run. Nothing is traced in the child
    process unless the application has set a provider there."""

    def call(job_or_batch: Job | list[Job]) -> Any:
        context = _context_of(job_or_batch[0] if isinstance(job_or_batch, list) else job_or_batch)
        token = otel_context.attach(context)
        try:
            result = handler(job_or_batch)
        finally:
            otel_context.detach(token)
        return _run_in_context(result, context) if inspect.iscoroutine(result) else result

    return call


async def _run_in_context(result: Awaitable[Any], context: Context) -> Any:
    token = otel_context.attach(context)
    try:
        return await result
    finally:
        otel_context.detach(token)


def _end_timed_out(notes: dict[str, Any]) -> None:
    """Ends the span when its run times out, since the handler may return much later, or never."""
    if (span := notes.pop(_SPAN, None)) is not None:
        _fail(span, TimeoutError("the run has timed out"))
        span.end()


def _end(notes: dict[str, Any], error: BaseException | None) -> None:
    job = current_snapshot()
    cancellation = None if job is None else job._run.cancellation
    if cancellation is not None and cancellation.reason == TIMEOUT:
        _end_timed_out(notes)  # The handler has learnt of the timeout before its worker.
    span = notes.pop(_SPAN, None)
    if span is None:
        return
    note = None if job is None else job._run.steps
    if note is not None and note.has_cancelled_handler:
        error = note.ending
    parts = [] if error is None else members_of(error) or [error]
    postponing = (DelayJob, RateLimited, WaitForChildren, RunEnded, Suspension)
    if parts and all(issubclass(type(part), postponing) for part in parts):
        span.set_attribute("bunqueue.job.given_back", type(parts[0]).__name__)  # no failure
    elif error is not None:
        _fail(span, error)
    span.end()


def _fail(span: Span, error: BaseException) -> None:
    span.set_attribute("error.type", _error_type(error))
    # Recording calls `str()` on the application's exception, which may raise anything.
    with suppress(Exception):
        span.record_exception(error)
    span.set_status(Status(StatusCode.ERROR, type(error).__name__))
