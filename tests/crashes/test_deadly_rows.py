"""A row that kills the process of a map costs only that row."""

import subprocess
import sys

import pytest

from tests.support.waiting import TIMEOUT

pytestmark = pytest.mark.slow

SCRIPT = """
import asyncio, os, sys, time
from bunqueue_py import JobFailedError, Tasks

tasks = Tasks({storage!r}, attempts={attempts})

{prefix}def parse(row):
    {sleep}(0.01)
    if row in (10, 11) and os.path.exists("broken"):
        os._exit(9)
    return row

parse = tasks.task(parse)
with tasks.workers(concurrency=4):
    options = dict(checkpoint="rows.db", return_exceptions=True, version=sys.argv[1])
    results = parse.map(range(40), **options)
    print([row for row, result in enumerate(results) if isinstance(result, JobFailedError)])
"""


@pytest.mark.parametrize(
    ("storage", "attempts", "is_async"),
    [(None, 3, False), ("jobs.db", 1, True), ("jobs.db", 3, False)],
)
def test_the_other_rows_are_done_after_a_few_starts(tmp_path, storage, attempts, is_async):
    kind = {"prefix": "async ", "sleep": "await asyncio.sleep"}
    kind = kind if is_async else {"prefix": "", "sleep": "time.sleep"}
    (tmp_path / "batch.py").write_text(SCRIPT.format(storage=storage, attempts=attempts, **kind))
    (tmp_path / "broken").touch()

    def start(version="1"):
        command = [sys.executable, "batch.py", version]
        ended = subprocess.run(command, cwd=tmp_path, capture_output=True, timeout=3 * TIMEOUT)
        assert ended.returncode in (0, 9), ended.stderr.decode()
        return ended.stdout.decode().strip()

    assert next(filter(None, (start() for _ in range(9)))) == "[10, 11]"
    assert start() == "[10, 11]"
    (tmp_path / "broken").unlink()
    assert start(version="2") == "[]"
    assert list(tmp_path.glob("*.running")) == []
