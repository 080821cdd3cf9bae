"""One worker runs 10,000 async jobs at once, while a `gather` waits for all of them."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.postgres_server import any_server, is_available, own_database
from tests.support.processes import SIGKILL, signal_every_process

PROGRAM = Path(__file__).with_name("many_jobs_program.py")
JOBS = 10_000


@pytest.fixture(params=["memory", "file", "shared", "command", "postgres"])
def setup(request, monkeypatch):
    if request.param != "postgres":
        yield request.param
        return
    if not is_available():
        pytest.skip("needs PostgreSQL")
    with any_server() as server, own_database(server) as address:
        monkeypatch.setenv("MANY_JOBS_AT", address)
        yield "command"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("ending", "timeout", "completed"),
    [("finish", 120, JOBS), ("hang", 8, 0), ("progress", 170, JOBS)],
)
def test_each_job_runs_once_and_its_handler_ends(tmp_path, setup, ending, timeout, completed):
    command = [sys.executable, PROGRAM, setup, ending, str(JOBS), str(timeout)]
    with subprocess.Popen(command, cwd=tmp_path, stdout=subprocess.PIPE) as program:
        try:
            output, _ = program.communicate(timeout=180)
        finally:
            if program.poll() is None:  # Killing only the program would leave its worker running.
                signal_every_process(program.pid, SIGKILL)
    assert program.returncode == 0
    report = json.loads(output)
    assert (report["runs"], report["jobs"], report["completed"]) == (JOBS, JOBS, completed)
