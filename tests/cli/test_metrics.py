"""`--metrics` of the commands that run workers."""

import re
import socket
import subprocess
import sys
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

import pytest

from tests.share.keepers import APP, service, write_app
from tests.support.commands import COMMAND
from tests.support.waiting import TIMEOUT, until

pytestmark = [pytest.mark.slow, pytest.mark.posix]

RUN = [*COMMAND, "run", "shop:tasks"]
MANAGE = [sys.executable, "-m", "django", "bunqueue", "--settings", "settings", "shop:tasks"]
OWN_METRICS = """
import prometheus_client
prometheus_client.Counter("orders", "Orders.").inc()
prometheus_client.REGISTRY.register(tasks.manager.metrics.collector())
pid.delay()
"""


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_app()
    Path("settings.py").write_text("INSTALLED_APPS = ['bunqueue_py.django']")


def scrape(port, query=""):
    with closing(HTTPConnection("127.0.0.1", port, timeout=TIMEOUT)) as connection:
        connection.request("GET", f"/metrics{query}")
        return connection.getresponse().read().decode()


@pytest.mark.parametrize("command", [RUN, MANAGE], ids=["run", "manage"])
def test_the_command_serves_its_metrics_and_those_of_the_application(command):
    write_app(APP + OWN_METRICS)
    with service(*command, "--metrics", "0") as worker:
        port = int(re.search(r"http://127\.0\.0\.1:(\d+)/metrics", worker.log)[1])
        line = 'bunqueue_task_runs_total{outcome="completed",queue="default",task="pid"} 1.0'
        until(lambda: line in scrape(port), "the run is counted")
        assert scrape(port).count(line) == 1
        assert "orders_total 1.0" in scrape(port)
        assert worker.stop() == 0


IN_PROCESS = """
import prometheus_client
from bunqueue_py import Tasks

tasks = Tasks("jobs.db")
pages = prometheus_client.Counter("pages", "Pages.")

@tasks.task(queue="processes", executor="process")
def render():
    pages.inc(2)

@tasks.periodic(every=3600, immediately=True)
def begin():
    pages.inc()
    render.delay()
"""


def test_the_counters_of_worker_processes_are_added_and_names_select_samples(monkeypatch):
    write_app(IN_PROCESS)
    Path("counts").mkdir()
    monkeypatch.setenv("PROMETHEUS_MULTIPROC_DIR", str(Path("counts").resolve()))
    with service(*RUN, "--metrics", "0") as worker:
        port = int(re.search(r"http://127\.0\.0\.1:(\d+)/metrics", worker.log)[1])
        until(lambda: "pages_total 3.0" in scrape(port), "both processes are counted")
        assert scrape(port).count("\npages_total ") == 1
        names = {"pages_total", "python_info", "bunqueue_task_run_seconds_count"}
        page = scrape(port, "?" + "&".join(f"name[]={name}" for name in names))
        assert set(re.findall(r"^\w+", page, re.M)) == names
        assert worker.stop() == 0


def refusal(address):
    done = subprocess.run(
        [*RUN, "--metrics", address], capture_output=True, text=True, timeout=TIMEOUT
    )
    assert done.returncode == 2
    assert "Traceback" not in done.stderr
    return done.stderr


def test_a_taken_port_is_refused():
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        assert f"cannot listen on 127.0.0.1:{port}" in refusal(str(port))


@pytest.mark.parametrize("address", ["localhost", "70000"])
def test_a_wrong_address_is_refused(address):
    assert "takes a port" in refusal(address)


def test_a_missing_extra_is_named():
    write_app(APP + "sys.modules['prometheus_client'] = None")
    assert "bunqueue-py[metrics]" in refusal("0")
