"""`manager.metrics` has the same values as `stats()`."""

import json
import os
import re
import sys
from pathlib import Path
from typing import Any

import pytest
from prometheus_client import CollectorRegistry, Counter, generate_latest
from prometheus_client.openmetrics.exposition import generate_latest as generate_openmetrics
from prometheus_client.openmetrics.parser import (
    text_string_to_metric_families as openmetrics_families,
)
from prometheus_client.parser import text_string_to_metric_families

from bunqueue_py import DelayJob, ManagerConfig, QueueManager, Worker
from bunqueue_py.core.model import task_runs
from bunqueue_py.testing import Harness, VirtualClock
from tests.support import ROOT

FAMILIES = {
    "bunqueue_jobs",
    "bunqueue_jobs_added_total",
    "bunqueue_throughput",
    "bunqueue_queue_paused",
    "bunqueue_operation_duration_seconds",
    "bunqueue_job_wait_seconds",
    "bunqueue_job_run_seconds",
    "bunqueue_workers",
    "bunqueue_background_task_failures",
    "bunqueue_background_task_circuit_open",
    "bunqueue_listener_backlog",
    "bunqueue_listener_lost_total",
    "bunqueue_memory_entries",
}
STORAGE = {
    "bunqueue_storage_lag_seconds",
    "bunqueue_storage_rows_waiting",
    "bunqueue_storage_log_bytes",
    "bunqueue_storage_failing",
    "bunqueue_storage_commits_total",
    "bunqueue_storage_rows_written_total",
}


def samples(text: str) -> dict[tuple[str, tuple[tuple[str, str], ...]], float]:
    """Name and labels of every line, as prometheus_client's parser reads them."""
    found = {}
    for family in text_string_to_metric_families(text):
        for sample in family.samples:
            key = (sample.name, tuple(sorted(sample.labels.items())))
            assert key not in found, f"{key} comes twice"
            found[key] = sample.value
    return found


def busy(manager: QueueManager, clock: VirtualClock) -> None:
    for n in range(5):
        manager.push("mail", n, attempts=1)
    for _ in range(2):
        job = manager.pull("mail")
        assert job is not None
        clock.advance(seconds=1)
        manager.ack(job)
    job = manager.pull("mail")
    assert job is not None
    manager.fail(job, "no")
    manager.pause("other")


def test_the_text_has_all_metrics_and_can_be_parsed(tmp_path: Any) -> None:
    clock = VirtualClock()
    config = ManagerConfig(measure_times=True)
    path = tmp_path / "jobs.db"
    with QueueManager(path, clock=clock, background=False, config=config) as manager:
        busy(manager, clock)
        found = samples(manager.metrics.render_prometheus())
    names = {name for name, _ in found}
    for family in FAMILIES | STORAGE:
        assert any(name.startswith(family) for name in names), family
    mail = ("queue", "mail")
    assert found["bunqueue_jobs", (mail, ("state", "waiting"))] == 2
    assert found["bunqueue_jobs", (mail, ("state", "waiting-children"))] == 0
    assert found["bunqueue_jobs_total", (("outcome", "completed"), mail)] == 2
    assert found["bunqueue_jobs_total", (("outcome", "failed"), mail)] == 1
    assert found["bunqueue_jobs_added_total", (mail,)] == 5
    assert found["bunqueue_queue_paused", (("queue", "other"),)] == 1
    assert found["bunqueue_job_run_seconds_count", ()] == 3
    assert found["bunqueue_job_run_seconds_sum", ()] == 2
    assert found["bunqueue_job_run_seconds_bucket", (("le", "+Inf"),)] == 3
    assert found["bunqueue_job_run_seconds_bucket", (("le", "0.512"),)] == 1
    assert found["bunqueue_memory_entries", (("collection", "jobs"),)] == 5
    assert found["bunqueue_storage_failing", ()] == 0


def test_histogram_buckets_grow_and_end_with_the_count() -> None:
    clock = VirtualClock()
    config = ManagerConfig(measure_times=True)
    with QueueManager(clock=clock, background=False, config=config) as manager:
        busy(manager, clock)
        text = manager.metrics.render_prometheus()
    for family in text_string_to_metric_families(text):
        if family.type != "histogram":
            continue
        series: dict[Any, list[float]] = {}
        for sample in family.samples:
            key = sample.labels.get("operation")
            if sample.name.endswith("_bucket"):
                series.setdefault(key, []).append(sample.value)
            elif sample.name.endswith("_count"):
                assert series[key][-1] == sample.value
        assert series
        for values in series.values():
            assert values == sorted(values)


def test_there_are_histograms_only_if_times_are_measured(engine: str) -> None:
    with QueueManager(background=False, clock=VirtualClock()) as manager:
        manager.push("q")
        text = manager.metrics.render_prometheus()
    assert "histogram" not in text
    assert ("bunqueue_storage" in text) is (engine != "memory")


def test_a_hundred_queues_get_their_own_label_and_the_rest_are_summed() -> None:
    with QueueManager(background=False, clock=VirtualClock()) as manager:
        for n in range(130):
            manager.push(f"q{n}")
        found = samples(manager.metrics.render_prometheus())
    waiting = {
        dict(labels)["queue"]: value
        for (name, labels), value in found.items()
        if name == "bunqueue_jobs" and ("state", "waiting") in labels
    }
    assert len(waiting) == 101
    assert waiting["(other)"] == 30
    assert waiting["q99"] == 1
    assert sum(waiting.values()) == 130


@pytest.mark.differs_on("postgres", "Metrics", reason="the totals of a queue are deleted with it")
@pytest.mark.slow
def test_the_summed_counters_never_fall_when_queues_are_deleted() -> None:
    def others(manager: QueueManager) -> list[float]:
        found = samples(manager.metrics.render_prometheus())
        return [
            found["bunqueue_jobs_added_total", (("queue", "(other)"),)],
            found["bunqueue_jobs_total", (("outcome", "completed"), ("queue", "(other)"))],
        ]

    with Harness() as h:
        for n in range(120):
            for _ in range(1 + n % 3):
                h.queue(f"q{n}").add("n", remove_on_complete=n % 2 == 0)
                h.manager.ack(h.manager.pull(f"q{n}"))
        seen = [others(h.manager)]
        h.advance(hours=2)
        assert len(h.manager.queues()) == 60
        h.manager.metrics.render_prometheus()
        for n in range(200, 300):
            h.queue(f"q{n}")
            h.manager.counts(f"q{n}")
        seen.append(others(h.manager))
        for n in range(200, 300):
            h.queue(f"q{n}").add("n")
        seen.append(others(h.manager))
    assert min(seen[0]) >= 20
    assert seen[1] == seen[0], "the sums changed although no job was added"
    assert seen[2] == [seen[0][0] + 60, seen[0][1]], "only 40 new queues get their own label"


def test_the_collector_has_the_same_values_as_the_text() -> None:
    clock = VirtualClock()
    config = ManagerConfig(measure_times=True)
    registry = CollectorRegistry()
    with QueueManager(clock=clock, background=False, config=config) as manager:
        registry.register(manager.metrics.collector())
        busy(manager, clock)
        exposed = generate_latest(registry).decode()
        assert samples(exposed) == samples(manager.metrics.render_prometheus())
        with pytest.raises(ValueError, match="Duplicated"):
            registry.register(manager.metrics.collector())


def test_the_collector_of_a_closed_manager_reports_nothing() -> None:
    registry = CollectorRegistry()
    Counter("requests", "Requests.", registry=registry)
    with QueueManager(clock=VirtualClock(), background=False) as manager:
        registry.register(manager.metrics.collector())
        manager.push("mail")
        assert b"bunqueue_jobs" in generate_latest(registry)
    text = generate_latest(registry)
    assert b"requests_total" in text
    assert b"bunqueue" not in text


@pytest.mark.not_on("shared", reason="the owner is in the forked process too")
@pytest.mark.differs_on("postgres", "Forks", reason="a forked child can use the manager")
@pytest.mark.posix
def test_the_collector_reports_nothing_in_a_forked_child() -> None:
    registry = CollectorRegistry()
    Counter("requests", "Requests.", registry=registry)
    with QueueManager(clock=VirtualClock(), background=False) as manager:
        registry.register(manager.metrics.collector())
        child = os.fork()
        if not child:
            try:
                text = generate_latest(registry)
                os._exit(b"requests_total" not in text or b"bunqueue" in text)
            finally:
                os._exit(2)
        assert os.waitpid(child, 0)[1] == 0


def test_the_collector_can_be_read_as_openmetrics() -> None:
    clock = VirtualClock()
    config = ManagerConfig(measure_times=True)
    registry = CollectorRegistry()
    with QueueManager(clock=clock, background=False, config=config) as manager:
        registry.register(manager.metrics.collector())
        busy(manager, clock)
        text = generate_openmetrics(registry).decode()
    families = {family.name for family in openmetrics_families(text)}
    assert {"bunqueue_jobs", "bunqueue_jobs_total", "bunqueue_job_wait_seconds"} <= families


def test_without_its_extra_the_collector_raises_and_names_what_to_install(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    for name in list(sys.modules):
        if name.startswith("prometheus_client") or name == "bunqueue_py.observe.collector":
            monkeypatch.delitem(sys.modules, name)
    monkeypatch.setitem(sys.modules, "prometheus_client.metrics_core", None)
    with QueueManager(background=False, clock=VirtualClock()) as manager:
        with pytest.raises(ImportError, match=r"pip install 'bunqueue-py\[metrics\]'"):
            manager.metrics.collector()
        assert manager.metrics.render_prometheus()


def test_workers_and_maintenance_tasks_are_counted() -> None:
    with QueueManager() as manager, Worker("q", lambda job: None, manager=manager, name="w"):
        found = samples(manager.metrics.render_prometheus())
    assert found["bunqueue_workers", ()] == 1
    assert found["bunqueue_background_task_failures", (("task", "deadlines"),)] == 0


def test_the_dashboard_of_the_docs_can_be_imported_and_its_metrics_exist(tmp_path: Path) -> None:
    page = (ROOT / "docs" / "addons/observability.md").read_text("utf-8")
    dashboard = json.loads((ROOT / "docs" / "addons/grafana.json").read_text("utf-8"))
    config = ManagerConfig(measure_times=True)
    with Harness(tmp_path / "jobs.db", config=config) as h:
        h.worker("mail", lambda job: None)
        h.manager.push("mail")
        h.run_until_idle()
        found = samples(h.manager.metrics.render_prometheus())
        families = [family.name for family in h.manager.metrics.families()]
    names = {name for name, _ in found}
    labels = {label for _, pairs in found for label, _ in pairs}
    targets = [target for panel in dashboard["panels"] for target in panel["targets"]]
    assert len(targets) == len(
        {(p["id"], t["refId"]) for p in dashboard["panels"] for t in p["targets"]}
    )
    alerts = (ROOT / "docs" / "addons/alerts.yml").read_text("utf-8")
    targets += [{"expr": each} for each in re.findall(r"expr:(.*?)for:", alerts, re.S)]
    for target in targets:
        used = re.findall(r"bunqueue_\w+", target["expr"])
        assert used
        assert names >= set(used), target
        for grouped in re.findall(r"by \(([\w, ]+)\)", target["expr"]):
            assert labels >= set(grouped.split(", ")), target
    for family in families:
        short = family.removeprefix("bunqueue_storage_")
        assert f"`{family}`" in page or f"`_{short}`" in page, "the page does not list the metric"


def value(h, name, **labels):
    found = samples(h.manager.metrics.render_prometheus())
    return found[f"bunqueue_{name}", tuple(sorted({"queue": "q", **labels}.items()))]


def test_the_age_of_the_oldest_job_counts_from_when_it_became_ready(h):
    h.manager.push("q", delay=100)
    h.advance(seconds=99)
    assert value(h, "oldest_waiting_seconds") == 0
    h.advance(seconds=8)
    h.manager.push("q", priority=5)
    assert value(h, "oldest_waiting_seconds") == 7
    h.worker("q", lambda job: None)
    h.run_until_idle()
    assert value(h, "oldest_waiting_seconds") == 0


def test_runs_are_counted_and_timed_by_task(h):
    def later(job):
        raise DelayJob(3600)

    odd = 'a "task"\\'
    handlers = {
        odd: lambda job: h.advance(seconds=2) and None,
        "fails": lambda job: 1 / 0,
        "later": later,
        "hangs": lambda job: h.hang(),
    }
    h.worker("q", handlers, max_hung=2)
    assert value(h, "task_runs_total", task="fails", outcome="failed") == 0
    for name in handlers:
        h.manager.push("q", name=name, attempts=2, backoff=0, timeout=5)
    h.advance(seconds=30, raise_errors=False)
    runs = {
        (dict(labels)["task"], dict(labels)["outcome"]): n
        for (name, labels), n in samples(h.manager.metrics.render_prometheus()).items()
        if name == "bunqueue_task_runs_total" and n
    }
    assert runs == {
        (odd, "completed"): 1,
        ("fails", "failed"): 2,
        ("later", "postponed"): 1,
        ("hangs", "timeout"): 2,
    }
    assert value(h, "task_run_seconds_sum", task=odd) == 2
    assert value(h, "task_run_seconds_sum", task="hangs") == 10
    assert value(h, "task_run_seconds_bucket", task=odd, le="1") == 0
    assert value(h, "task_run_seconds_bucket", task=odd, le="2.5") == 1
    assert value(h, "hung_handlers") == 2


def test_the_durations_of_short_lived_workers_do_not_accumulate(h):
    for _ in range(5):
        h.queue("q").add_bulk([("a", None)] * 3)
        worker = h.worker("q", lambda job: None)
        h.run_until_idle()
        worker.close()
    assert len(h.manager._task_runs.pending("q", "a", "completed")) <= 3
    assert value(h, "task_run_seconds_count", task="a") == 15


def test_tasks_beyond_the_limit_share_a_label(h, monkeypatch):
    monkeypatch.setattr(task_runs, "MAX_TASKS", 2)
    monkeypatch.setattr("bunqueue_py.core.workers.observers.MAX_PENDING", 3)
    h.queue("q").add_bulk([(name, None) for name in "abacdae"])
    h.worker("q", lambda job: None, prefetch=2)
    h.run_until_idle()
    assert value(h, "task_run_seconds_count", task="a") == 3
    assert value(h, "task_run_seconds_count", queue="(other)", task="(other)") == 3
