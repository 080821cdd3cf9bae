"""Processes that call a `unique_by` task at the same time get one job."""

import subprocess
import sys
from contextlib import ExitStack

import pytest

from bunqueue_py import QueueManager
from tests.support.commands import running

pytestmark = pytest.mark.slow

CALLER = """
import sys
from bunqueue_py import Tasks

tasks = Tasks(sys.argv[1])

@tasks.task(unique_by=("year", "month"))
def report(year, month, asked_by): ...

tasks.manager.counts()
print("ready", flush=True)
sys.stdin.readline()
print(*[report.delay(2030, month, sys.argv[2]).id for month in range(1, 13)], flush=True)
sys.stdin.read()
"""


@pytest.mark.parametrize("storage_kind", ["file", "postgres"])
def test_eight_processes_get_one_job_for_each_key(storage_kind, path, request):
    where = str(path)
    if storage_kind == "postgres":
        address, schema = map(request.getfixturevalue, ("address", "schema"))
        where = f"{address}{'&' if '?' in address else '?'}schema={schema}"
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with QueueManager(where, share=True) as manager, ExitStack() as stack:
        callers = [
            stack.enter_context(running(sys.executable, "-c", CALLER, where, str(n), **pipes))
            for n in range(8)
        ]
        assert [caller.stdout.readline() for caller in callers] == ["ready\n"] * 8
        for caller in callers:
            print(file=caller.stdin, flush=True)
        (ids,) = {caller.stdout.readline() for caller in callers}
        assert len(set(ids.split())) == manager.counts().total == 12
