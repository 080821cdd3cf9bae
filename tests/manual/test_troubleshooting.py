"""Each section of the troubleshooting page: its symptom is produced, and its transcript is run."""

import os
import re
import socket
import subprocess
import sys
import threading
from contextlib import contextmanager
from hashlib import shake_128
from pathlib import Path

import pytest

from bunqueue_py import Backoff, PostgresStorage, Queue, QueueManager, Worker
from tests.support import ROOT
from tests.support.commands import COMMAND, clock_in_the_past, lasting_lines, running, steps_of
from tests.support.manual import blocks_of
from tests.support.waiting import TIMEOUT, until

pytestmark = [pytest.mark.slow, pytest.mark.posix]

PAGE = (ROOT / "docs/operating/troubleshooting.md").read_text(encoding="utf-8")
SECTIONS = dict(part.split("\n", 1) for part in re.split(r"(?m)^## ", PAGE)[1:])


@contextmanager
def rewritten(manager, **ago):
    """Closes the manager, and replaces its file with one that was written that long ago."""
    manager.close()
    clock = clock_in_the_past(**ago)
    for file in Path().iterdir():
        file.unlink()
    with QueueManager("jobs.db", clock=clock, background=False) as earlier:
        yield earlier, clock


def lasting(text):
    """Also without the paths of files, line numbers and ISO timestamps."""
    return lasting_lines(re.sub(r"/\S+/[\w.]+|line \d+|[\d-]{10}T\S+", "*", text))


def messages_of(title):
    (block,) = (block for block in blocks_of(SECTIONS[title]) if block.language == "text")
    return block.code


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


def slow_task(manager):
    with rewritten(manager, minutes=20) as (earlier, clock):
        for name, seconds in [("export", 95), ("send_receipt", 0.2), ("send_receipt", 0.3)] * 8:
            earlier.push("default", name=name)
            job = earlier.pull("default", lock_duration=600)
            clock.advance(seconds=seconds)
            earlier.ack(job)
        for name in ["export"] * 6 + ["send_receipt"] * 240:
            earlier.push("default", name=name)
    released = threading.Event()
    with QueueManager("jobs.db", share=True) as manager:
        queue = Queue("default", manager)
        with Worker(queue, lambda job: released.wait(TIMEOUT), concurrency=2):
            until(lambda: queue.counts().active == 2, "both slots are taken")
            yield
            queue.pause()
            released.set()


def hung_handler(manager):
    queue, (connection, server) = Queue("sync", manager), socket.socketpair()

    def fetch(job):
        return connection.recv(1024)

    with connection, Worker(queue, fetch, name="syncer"), server:
        queue.add("fetch", timeout=0.2, attempts=1)
        until(lambda: manager.health().overdue, "the handler is overdue")
        queue.add("next")
        yield


def back_off(manager):
    manager.push("payouts", name="transfer", custom_id="7731", backoff=Backoff.fixed(600))
    manager.fail(manager.pull("payouts"), TimeoutError("no answer"))
    yield


def dead_service(manager):
    with rewritten(manager, days=3) as (earlier, _):
        earlier.schedulers.upsert("reports", "nightly", every=86_400)
    yield


SYMPTOMS = {
    "The queue is falling behind": slow_task,
    "A job hangs": hung_handler,
    "A schedule was missed": dead_service,
    "Jobs wait, and nothing runs": no_worker,
    "Jobs wait beside idle workers": paused_group,
    "Jobs start slowly": rate_limit,
    "A job waits for its retry": back_off,
}


@pytest.mark.parametrize("title", [title for title in SECTIONS if "```console" in SECTIONS[title]])
def test_the_transcript_matches_its_symptom(title, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("BUNQUEUE_DATA_PATH", "jobs.db")
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=os.pathsep)
    blocks = [block for block in blocks_of(SECTIONS[title]) if block.language == "console"]
    steps = [step for block in blocks for step in steps_of(block.code)]
    assert steps
    with QueueManager("jobs.db", share=True) as manager:
        for _ in SYMPTOMS[title](manager):
            shown = [lasting(subprocess.getoutput(line)) for line, _ in steps]
    assert shown == [lasting(expected) for _, expected in steps]


def wait_for_the_log_of(title, caplog):
    def logged():
        lines = (f"{each.levelname} {each.name}: {each.getMessage()}" for each in caplog.records)
        return set(lasting("\n".join(lines)))

    expected = set(lasting(messages_of(title)))
    until(lambda: expected <= logged(), "the log has the page's lines")


def test_the_log_shows_where_a_job_hangs(caplog):
    with QueueManager() as manager:
        for _ in hung_handler(manager):
            wait_for_the_log_of("A job hangs", caplog)


def test_the_query_lists_the_largest_table_first(sql, schema, address):
    (query,) = (b.code for b in blocks_of(SECTIONS["The disk is filling"]) if b.language == "sql")
    with QueueManager(PostgresStorage(address, schema=schema)) as manager:
        manager.push("uploads", shake_128().hexdigest(500_000))  # cannot be compressed
        tables = [row[0] for row in sql(query.replace("'bunqueue'", f"'{schema}'"))]
    assert tables[0] == "job"
    assert "outcome" in tables


HOLDS_THE_GIL = """
import ctypes
from bunqueue_py import PostgresStorage, Tasks

tasks = Tasks(PostgresStorage({address!r}, schema={schema!r}))
tasks.worker_options(name="worker-1", **{options})

@tasks.task
def crunch():
    ctypes.PyDLL(None).sleep(3)
"""


@pytest.mark.skipif(not getattr(sys, "_is_gil_enabled", lambda: True)(), reason="needs the GIL")
@pytest.mark.parametrize(
    ("options", "stalls"),
    [
        ({"lock_duration": 1.5}, True),
        ({"lock_duration": 600}, False),
        ({"lock_duration": 1.5, "executor": "process"}, False),
    ],
)
def test_a_call_that_holds_the_gil_stalls_without_a_remedy(
    options, stalls, tmp_path, address, schema
):
    program = HOLDS_THE_GIL.format(options=options, address=address, schema=schema)
    (tmp_path / "shop.py").write_text(program, encoding="utf-8")
    with QueueManager(PostgresStorage(address, schema=schema)) as manager:
        job = Queue("default", manager).add("crunch", {}, attempts=1)
        with running(*COMMAND, "run", "shop:tasks", cwd=tmp_path) as worker:
            until(lambda: job.refresh().state in ("completed", "failed"), "the job has ended")
            worker.terminate()
            worker.wait(TIMEOUT)
    error = messages_of("A long call loses its lock").replace("30 s", "1.5 s")
    assert job.error == (error if stalls else None)
