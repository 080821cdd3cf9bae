"""Each section of the troubleshooting page: its symptom is produced, and its transcript is run."""

import os
import re
import subprocess
import sys
import threading
from pathlib import Path

import pytest

from bunqueue_py import Backoff, Queue, QueueManager, Worker
from tests.support import ROOT
from tests.support.commands import clock_in_the_past, lasting_lines, steps_of
from tests.support.manual import blocks_of
from tests.support.waiting import TIMEOUT, until

pytestmark = [pytest.mark.slow, pytest.mark.posix]

PAGE = (ROOT / "docs/troubleshooting.md").read_text(encoding="utf-8")
SECTIONS = dict(part.split("\n", 1) for part in re.split(r"(?m)^## ", PAGE)[1:])


def no_worker(manager):
    manager.push("emails")
    yield


def paused_group(manager):
    queue = Queue("exports", manager)
    queue.groups["acme"].pause()
    for _ in range(59):
        queue.add("export", group="acme")
    with Worker(queue, print, concurrency=4):
        yield


def rate_limit(manager):
    queue = Queue("sms", manager)
    queue.limits.set_rate_limit(1, per=3_600)
    with Worker(queue, lambda job: None):
        queue.add("send").result(TIMEOUT)
        queue.add("send", custom_id="second")
        yield


def hung_handler(manager):
    queue, released = Queue("sync", manager), threading.Event()
    with Worker(queue, lambda job: released.wait(TIMEOUT), name="syncer"):
        queue.add("stuck", timeout=0.2, attempts=1)
        until(lambda: manager.health().overdue, "the handler is overdue")
        queue.add("next")
        yield
        released.set()


def back_off(manager):
    manager.push("payouts", name="transfer", custom_id="7731", backoff=Backoff.fixed(600))
    manager.fail(manager.pull("payouts"), TimeoutError("no answer"))
    yield


def dead_service(manager):
    manager.close()
    clock = clock_in_the_past(days=3)
    for file in Path().iterdir():
        file.unlink()
    with QueueManager("jobs.db", clock=clock, background=False) as earlier:
        earlier.schedulers.upsert("reports", "nightly", every=86_400)
    yield


def dead_letter(manager):
    manager.push("payouts", name="transfer", attempts=1)
    manager.fail(manager.pull("payouts"), TimeoutError("no answer"))
    yield


SYMPTOMS = {
    "Jobs wait, and nothing runs": no_worker,
    "Jobs wait beside idle workers": paused_group,
    "Jobs start slowly": rate_limit,
    "A worker is stuck": hung_handler,
    "A job waits for its retry": back_off,
    "A schedule does not run": dead_service,
    "Jobs have failed": dead_letter,
}


@pytest.mark.parametrize("title", [title for title in SECTIONS if "```console" in SECTIONS[title]])
def test_the_transcript_matches_its_symptom(title, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("BUNQUEUE_DATA_PATH", "jobs.db")
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=os.pathsep)
    steps = [step for block in blocks_of(SECTIONS[title]) for step in steps_of(block.code)]
    assert steps
    with QueueManager("jobs.db", share=True) as manager:
        for _ in SYMPTOMS[title](manager):
            shown = [lasting_lines(subprocess.getoutput(line)) for line, _ in steps]
    assert shown == [lasting_lines(expected) for _, expected in steps]
