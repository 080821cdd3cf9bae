"""An owner of a shared file passes on results with tags that its own release does not know."""

import os
import subprocess
import sys

import pytest

from bunqueue_py import FlowNode, FlowProducer, Queue, QueueManager, Worker
from tests.support.data_handlers import REPORT, report_in_steps
from tests.support.waiting import TIMEOUT

pytestmark = [pytest.mark.slow, pytest.mark.posix]

OWNER = """
import bunqueue_py as bq

with bq.QueueManager("jobs.db", share=True) as manager:
    print("open", flush=True)
    try:
        manager.get_result(input())
    except bq.SerializationError as error:
        print(error)
"""


@pytest.mark.parametrize("release", ["0.5", "0.6"])
def test_an_older_owner_stores_newer_results_and_refuses_to_read_them(
    package_of, release, tmp_path
):
    package = package_of(release)
    with subprocess.Popen(
        [sys.executable, "-c", OWNER],
        cwd=tmp_path,
        env=os.environ | {"PYTHONPATH": str(package)},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as owner:
        assert owner.stdout.readline() == "open\n"
        with QueueManager(tmp_path / "jobs.db", share="join") as manager:
            flow = FlowNode("q", "parent", backoff=0, children=[FlowNode("q", "child")])
            job = FlowProducer(manager).add(flow).job
            with Worker(Queue("q", manager), report_in_steps):
                assert repr(job.result(TIMEOUT)) == f"[{REPORT}, {REPORT}]"
        assert "by a newer version?" in owner.communicate(job.id, TIMEOUT)[0]
