"""0.20 would run all jobs of a sequence at once, so it must refuse a storage that may have one."""

import subprocess
import sys

import pytest

from bunqueue_py import Queue, QueueManager
from tests.support.own_storage import CODE, TableStorage
from tests.support.sequences import add_numbers, complete_all
from tests.support.waiting import TIMEOUT

pytestmark = pytest.mark.slow

PROGRAM = """
import sys
from bunqueue_py import QueueManager
kind, place = sys.argv[1:]
with QueueManager(TableStorage(place) if kind == "own" else place) as manager:
    print(manager.pull_batch("q", 10))
"""


@pytest.mark.parametrize(
    ("kind", "refusal"),
    [
        ("file", "SchemaVersionError"),
        ("own", "newer release"),
        ("postgres", "this release knows 7"),
    ],
)
@pytest.mark.parametrize("is_old", [False, True])
def test_0_20_refuses_the_storage(request, package_of, path, kind, refusal, is_old):
    place = str(path)
    if kind == "postgres":
        address, schema = map(request.getfixturevalue, ("address", "schema"))
        place = f"{address}{'&' if '?' in address else '?'}schema={schema}"

    def run_0_20():
        command = [sys.executable, "-c", CODE + PROGRAM, kind, place]
        options = {"capture_output": True, "text": True, "timeout": TIMEOUT}
        return subprocess.run(command, cwd=package_of("0.20"), **options)

    def opened():
        return QueueManager(TableStorage(place) if kind == "own" else place)

    if is_old:
        assert run_0_20().stdout == "[]\n"
    with opened() as manager:
        add_numbers(Queue("q", manager), 3)
    refused = run_0_20()
    assert (refused.stdout, refusal in refused.stderr) == ("", True)
    with opened() as manager:
        assert complete_all(Queue("q", manager)) == [0, 1, 2]
