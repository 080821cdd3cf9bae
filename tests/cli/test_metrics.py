"""`--metrics` of the commands that run workers."""

import re
import socket
import subprocess
import sys
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

import pytest

from tests.engines.shared.keepers import APP, service, write_app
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


def scrape(port):
    with closing(HTTPConnection("127.0.0.1", port, timeout=TIMEOUT)) as connection:
        connection.request("GET", "/metrics")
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
