"""A copy of examples/shop, with the commands of its systemd units."""

import os
import shutil
import socket
import subprocess
import sys
from configparser import ConfigParser

import pytest

from tests.support import ROOT
from tests.support.servers import Server, ask, serve
from tests.support.waiting import TIMEOUT, until

pytestmark = [pytest.mark.slow, pytest.mark.posix]

# A mail is sent only when the test allows it, so that each signal finds a running job.
# `print` gets one string, because the worker's log lines could come between its arguments.
HELD_MAIL = """print(f"sending {key}")
    while not (DATA / key).exists():
        time.sleep(0.01)"""


@pytest.fixture
def project(tmp_path):
    return shutil.copytree(ROOT / "examples" / "shop", tmp_path / "shop")


def command_of(unit_file):
    unit = ConfigParser()
    unit.read(unit_file)
    program, *arguments = unit["Service"]["ExecStart"].split()
    return [os.path.basename(program).replace("-", "_"), *arguments]


def test_its_own_tests_pass(project):
    subprocess.run([sys.executable, "-m", "pytest"], cwd=project, check=True, timeout=TIMEOUT)


def test_keep_starts_with_the_environment_of_its_unit(project, tmp_path, monkeypatch):
    unit_file = project / "systemd" / "shop-keep.service"
    unit = ConfigParser()
    unit.read(unit_file)
    state = tmp_path / "lib" / unit["Service"]["StateDirectory"]
    state.mkdir(parents=True)
    name, value = unit["Service"]["Environment"].split("=")
    monkeypatch.setenv(name, value.replace("/var", str(tmp_path)))
    with serve(project, *command_of(unit_file)) as keep:
        keep.read_until("until SIGTERM")
        assert (state / "jobs.db").exists()


def test_receipts_are_sent_through_a_restart_and_a_kill(project, tmp_path, monkeypatch):
    monkeypatch.setenv("SHOP_DATA", str(tmp_path))
    monkeypatch.setenv("BUNQUEUE_KEEPER", "1")
    mail = project / "shop" / "mail.py"
    mail.write_text(mail.read_text().replace("time.sleep(1)", HELD_MAIL))
    listener = socket.create_server(("127.0.0.1", 0))
    port = listener.getsockname()[1]
    run = command_of(project / "systemd" / "shop-worker.service")
    web = command_of(project / "systemd" / "shop-web.service")
    web[web.index("--bind") + 1] = f"fd://{listener.fileno()}"

    def order(number):
        return ask(port, "POST", f"/orders/{number}/receipt?to=ada@example.com")["id"]

    def statuses():
        return [ask(port, "GET", f"/receipts/{job_id}") for job_id in ids]

    with listener, serve(project, *web, listener=listener):
        with serve(project, *run) as worker:
            worker.read_until("runs until SIGTERM")
            ids = [order(1)]
            worker.read_until("sending receipt-1")
            worker.process.terminate()
            worker.read_until("for 1 running job")
            (tmp_path / "receipt-1").touch()
            assert worker.process.wait(TIMEOUT) == 0

        ids.append(order(2))
        worker = Server(project, run, None)
        try:
            worker.read_until("sending receipt-2")
        finally:
            worker.process.kill()
            worker.process.wait()

        (tmp_path / "receipt-2").touch()
        with serve(project, *run):
            until(lambda: all(each["result"] == "sent" for each in statuses()), "both are sent")
        assert [each["failed_attempts"] for each in statuses()] == [0, 1]
    assert {path.stem for path in tmp_path.glob("mail/receipt-*")} == {"receipt-1", "receipt-2"}
