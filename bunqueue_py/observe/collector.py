"""The collector for `prometheus_client`. The one module that imports it (extra `metrics`)."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Iterator
from copy import copy
from typing import Any
from wsgiref.simple_server import WSGIServer

from bunqueue_py.errors import ManagerClosedError
from bunqueue_py.observe.metrics import Family

try:
    from prometheus_client import start_http_server
    from prometheus_client.metrics_core import Metric
    from prometheus_client.multiprocess import MultiProcessCollector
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


class _ServedMetrics(CollectorRegistry):
    """Adds the metrics of the application and of its processes to those of a collector. With
    `names`, it has only the samples of those names."""

    def __init__(self, collector: Collector, names: Iterable[str] | None = None) -> None:
        super().__init__()
        self._collector = collector
        self._names = None if names is None else set(names)

    def restricted_registry(self, names: Iterable[str]) -> Any:
        """Returns a registry with only these samples, for a scrape with `?name[]=`. The inherited
        method would know only the names that exist when a collector is registered."""
        return _ServedMetrics(self._collector, names)

    def collect(self) -> Iterator[Metric]:
        for metric in self._all():
            if self._names is None:
                yield metric
            elif samples := [each for each in metric.samples if each.name in self._names]:
                restricted = copy(metric)
                restricted.samples = samples
                yield restricted

    def _all(self) -> Iterable[Metric]:
        # No name may appear twice, so these metrics replace those of the default registry. That
        # registry may have a collector of the same manager, and in multiprocess mode it has only
        # this process's share of each metric.
        own = self._collector.collect()
        replacing = {metric.name: metric for metric in (*_of_all_processes(), *own)}
        others = [metric for metric in REGISTRY.collect() if metric.name not in replacing]
        return [*replacing.values(), *others]


def _of_all_processes() -> Iterable[Metric]:
    """The metrics that `prometheus_client` keeps in files, in its multiprocess mode."""
    folder = os.environ.get("PROMETHEUS_MULTIPROC_DIR")
    if not folder or not os.path.isdir(folder):
        return ()
    registry = CollectorRegistry()
    MultiProcessCollector(registry, folder)  # type: ignore[no-untyped-call]
    return registry.collect()


def start_server(host: str, port: int, collector: Collector) -> WSGIServer:
    """Serves the collector and the application's metrics on a thread. Raises `OSError`."""
    server, _ = start_http_server(port, host, _ServedMetrics(collector))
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
