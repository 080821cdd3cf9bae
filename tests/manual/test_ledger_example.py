"""examples/ledger, and the guide that quotes it."""

import os
import shlex
import shutil
import socket
import sqlite3
import subprocess
import sys
import textwrap
from contextlib import closing
from http.client import HTTPConnection

import pytest

from tests.support import ROOT
from tests.support.manual import blocks_of, code_with
from tests.support.servers import Server, ask, serve
from tests.support.waiting import TIMEOUT, until

GUIDE = "multi_tenant_service.md"
PROJECT = ROOT / "examples" / "ledger"

# The bank answers only when the test allows it, so that the kill finds a running job.
HELD_ANSWER = """log.info("asked %s", idempotency_key)
    while not (DATA / "answer").exists():
        time.sleep(0.01)"""


@pytest.fixture
def project(tmp_path):
    return shutil.copytree(PROJECT, tmp_path / "ledger")


def test_each_python_block_of_the_guide_is_an_excerpt_of_the_file_that_it_names():
    blocks = blocks_of((ROOT / "docs" / GUIDE).read_text(encoding="utf-8"))
    excerpts = [block.code for block in blocks if block.language == "python"]
    assert excerpts
    for excerpt in excerpts:
        heading, code = excerpt.split("\n", 1)
        source = (PROJECT / heading.removeprefix("# ")).read_text(encoding="utf-8")
        forms = (f"\n{textwrap.indent(code, indent)}\n" for indent in ("", "    "))
        assert any(form in source for form in forms), excerpt


def test_its_own_tests_pass(project):
    variables = {name: value for name, value in os.environ.items() if "PYTEST" not in name}
    done = subprocess.run(
        [sys.executable, "-m", "pytest"],
        cwd=project,
        # Loading every installed plugin would take most of the time.
        env={**variables, "PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        capture_output=True,
        text=True,
        timeout=TIMEOUT,
    )
    assert done.returncode == 0, done.stdout + done.stderr


def send(port, method, path, form=""):
    with closing(HTTPConnection("127.0.0.1", port, timeout=TIMEOUT)) as connection:
        headers = {"Content-Type": "application/x-www-form-urlencoded"}
        connection.request(method, path, form, headers)
        assert connection.getresponse().status == 202


@pytest.mark.slow
@pytest.mark.posix
def test_the_deployment_of_the_guide_keeps_an_account_in_order_through_a_kill(
    project, tmp_path, monkeypatch
):
    pytest.importorskip("flask")
    pytest.importorskip("gunicorn")
    export, web, work = map(shlex.split, code_with(GUIDE, "export LEDGER_DATA").splitlines())
    for variable in export[1:]:
        monkeypatch.setenv(*variable.replace("/var/lib/ledger", str(tmp_path)).split("="))
    bank = project / "ledger" / "bank.py"
    held = bank.read_text().replace("time.sleep(0.1)", HELD_ANSWER)
    bank.write_text(f"{held}\nfrom ledger.settings import DATA\n")
    listener = socket.create_server(("127.0.0.1", 0))
    port = listener.getsockname()[1]

    with listener, serve(project, *web, "--bind", f"fd://{listener.fileno()}", listener=listener):
        for number in range(3):
            send(port, "PUT", f"/acme/accounts/1/payments/p{number}", "cents=100")
        killed = Server(project, work[2:], None)
        try:
            killed.read_until("asked acme:p0")
        finally:
            killed.process.kill()
            killed.process.wait()

        (tmp_path / "answer").touch()
        with serve(project, *work[2:]) as worker:
            assert worker.read_until(r"sent acme:(\w+)", 3) == ["p0", "p1", "p2"]
            send(port, "POST", "/acme/report")
            until(lambda: ask(port, "GET", "/acme/report")["balances"], "the report is ready")

    with closing(sqlite3.connect(tmp_path / "books.db")) as books:
        rows = books.execute("SELECT id FROM payments ORDER BY rowid").fetchall()
    assert rows == [("p0",), ("p1",), ("p2",)]
