"""The collector for `prometheus_client`. The one module that imports it (extra `metrics`)."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from wsgiref.simple_server import WSGIServer

from bunqueue_py.errors import ManagerClosedError
from bunqueue_py.observe.metrics import Family

try:
    from prometheus_client import start_http_server
    from prometheus_client.metrics_core import Metric
    from prometheus_client.registry import REGISTRY, Collector, CollectorRegistry
except ImportError as error:
    raise ImportError(
        "metrics.collector() needs prometheus_client: pip install 'bunqueue-py[metrics]'. "
        "metrics.render_prometheus() works without it"
    ) from error


class QueueCollector(Collector):
    """Passes a manager's metrics to a registry, read anew for each scrape. If the manager is
    closed, or was opened before the process forked, there are none: an exception would also cost
    the application the metrics of its other collectors."""

    def __init__(self, families: Callable[[], list[Family]]) -> None:
        self._families = families

    def describe(self) -> Iterator[Metric]:
        """The families without samples. A registry asks for them to check that no name comes
        twice."""
        for family in self._read():
            yield _metric(family)

    def collect(self) -> Iterator[Metric]:
        """All families with their samples."""
        for family in self._read():
            metric = _metric(family)
            for suffix, labels, value in family.samples:
                metric.add_sample(f"{family.name}{suffix}", labels, value)
            yield metric

    def _read(self) -> list[Family]:
        try:
            return self._families()
        except ManagerClosedError:
            return []


class _WithDefaultRegistry(Collector):
    """Adds the metrics of the application and of its process. The application may have registered
    a collector of the same manager, and no name may come twice."""

    def __init__(self, collector: Collector) -> None:
        self._collector = collector

    def collect(self) -> Iterator[Metric]:
        own = {metric.name: metric for metric in self._collector.collect()}
        yield from own.values()
        yield from (metric for metric in REGISTRY.collect() if metric.name not in own)


def start_server(host: str, port: int, collector: Collector) -> WSGIServer:
    """Serves the collector and the default registry on a thread. Raises `OSError`."""
    registry = CollectorRegistry()
    registry.register(_WithDefaultRegistry(collector))
    server, _ = start_http_server(port, host, registry)
    return server


def _metric(family: Family) -> Metric:
    name = family.name
    kind = family.kind
    if name == "bunqueue_jobs_total":
        # As a counter, the family would have the same name as the gauge `bunqueue_jobs`, and
        # OpenMetrics allows only one type for a name.
        kind = "unknown"
    elif kind == "counter":
        name = name.removesuffix("_total")
    return Metric(name, family.help, kind)
