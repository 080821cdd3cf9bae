"""Prints an OpenTelemetry trace that continues from a request into the run of its job.

pip install -e '.[otel]' opentelemetry-sdk
python examples/tracing.py

The jobs are kept in jobs.db, in the current folder.
"""

from opentelemetry import trace
from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor, ConsoleSpanExporter

from bunqueue_py import ManagerConfig, Tasks

provider = TracerProvider(resource=Resource.create({"service.name": "shop"}))
provider.add_span_processor(BatchSpanProcessor(ConsoleSpanExporter()))
trace.set_tracer_provider(provider)
tracer = trace.get_tracer("shop")

tasks = Tasks("jobs.db", config=ManagerConfig(tracing=True))


@tasks.task(queue="bills")
def bill(account):
    with tracer.start_as_current_span("ask the bank"):
        return f"billed {account}"


with tracer.start_as_current_span("checkout"):
    job = bill.delay(7)

with tasks.workers():  # could be in another process, or after a restart
    job.result()
