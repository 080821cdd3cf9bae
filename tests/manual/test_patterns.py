"""The programs that users copy keep their promise after a retry, a crash or a second run.

Each test takes its program from the page or the example, and disturbs it.
"""

import io
import lzma
import re
import runpy
import subprocess
import sys
from datetime import datetime, timedelta, timezone
from hashlib import shake_128
from types import SimpleNamespace
from unittest.mock import Mock, patch

import pytest

from bunqueue_py import FlowNode, FlowProducer, Job, JobSpec, Repeat, Tasks, Worker
from bunqueue_py.testing import Harness, hang
from tests.support import ROOT
from tests.support.manual import code_with
from tests.support.waiting import TIMEOUT

EXAMPLES = ROOT / "examples"
NOON = datetime(2030, 1, 1, 12, tzinfo=timezone.utc)


def run(code, **names):
    """Runs the code with these globals, and returns its globals."""
    exec(code, names)
    return names


def failing_once_at(number):
    """Returns a replacement of `FlowNode` whose call with that number raises."""
    calls = []

    def node(*arguments, **options):
        calls.append(arguments)
        if len(calls) == number:
            raise ConnectionError("the listing broke off")
        return FlowNode(*arguments, **options)

    return node


# -- fan-out ---------------------------------------------------------------------------------------


@pytest.mark.parametrize("failing_node", [2, 3])
def test_the_fan_out_has_all_its_parts_after_a_failure_between_them(h, failing_node):
    definitions, _ = code_with("flows.md", "def split").split("\nh.worker")
    h.worker("splits", run(definitions, FlowNode=failing_once_at(failing_node))["split"])
    h.worker("pages", lambda job: job.data["n"] * 10)
    whole = h.queue("splits").add("whole")
    h.advance(minutes=1)
    assert (whole.result(), whole.refresh().attempts_made) == (30, 1)
    assert h.manager.counts("pages").completed == 3


def test_a_document_has_all_its_pages_after_a_failure_between_them(h, tmp_path):
    path = tmp_path / "book.txt"
    path.write_text("three words here\n" * 100, encoding="utf-8")  # five pages
    names = runpy.run_path(str(EXAMPLES / "documents.py"))
    tree = FlowProducer(h.manager).add(names["document"](path, "ignore_dependency"))
    names["split"].__globals__["FlowNode"] = failing_once_at(4)
    h.worker("documents", {name: names[name] for name in ("split", "merge", "notify")})
    h.worker("pages", names["count"])
    h.advance(minutes=1)
    assert tree.job.result() == "book.txt: 240 words, 1 pages lost"


# -- tasks -----------------------------------------------------------------------------------------


def test_a_postponed_order_ships_once_it_is_paid(h):
    tasks = Tasks(h.manager)
    names = run(code_with("failures.md", "def ship"), tasks=tasks)
    job = names["ship"].delay(7)
    with tasks.workers():
        h.advance(hours=1)
        assert job.refresh().state == "delayed"
        names["states"][7] = "paid"
        h.advance(minutes=10)
    assert job.refresh().state == "completed"


def test_a_renamed_task_with_at_most_once_is_not_repeated_after_a_shutdown(h):
    code, _ = code_with("recipes/renaming_a_task.md", "def old_mail").split("\nwith tasks.workers")
    code = code.replace('Tasks("jobs.db")', "Tasks(manager)").replace("old.close()", "")
    send = Mock(side_effect=[hang(), "sent"])
    names = run(code.replace('f"Welcome, {to}"', "send(to)"), manager=h.manager, send=send)
    for _ in range(2):
        with names["tasks"].workers(close_timeout=0):
            h.advance(minutes=1)
    assert (send.call_count, h.manager.get_state(names["job_id"])) == (1, "failed")


# -- schedules -------------------------------------------------------------------------------------


def test_a_series_stops_although_its_run_completes_right_after_the_lookup(h):
    *_, stop = code_with("schedulers.md", "current.cancel()").split("\n\n")
    polls, runs = h.queue("polls"), []
    h.worker(polls, runs.append)
    polls.add("poll", repeat=Repeat(every=60), custom_id="feed:7")

    def get_job(**terms):
        job = polls.get_job(**terms)
        h.run_until_idle()
        return job

    run(stop, polls=SimpleNamespace(get_job=get_job), manager=Mock())
    h.advance(minutes=10)
    assert len(runs) == 1


def test_the_daily_report_covers_the_days_on_which_only_the_workers_were_down():
    days = []
    code = code_with("schedulers.md", "def report_the_day")
    with Harness(start=NOON) as h:
        code = code.replace('Tasks("jobs.db")', "Tasks(manager)")
        tasks = run(code, manager=h.manager, print=days.append)["tasks"]
        with tasks.workers():
            h.advance(days=1)
        h.advance(days=3)
        with tasks.workers():
            h.advance(days=2)
    assert sorted(day.day for day in days) == [1, 2, 3, 4, 5, 6]


def test_the_first_schedule_runs_in_a_program_that_is_closed_at_its_time(path):
    page = (ROOT / "docs/embedding.md").read_text(encoding="utf-8")
    (upsert,) = re.findall(r"`(mail\.schedulers\.upsert.+?)`", page)
    runs = []
    for day in range(3):
        with Harness(path, start=NOON + timedelta(days=day, seconds=10 * day), seed=day) as h:
            mail = h.queue("mail")
            run(upsert, mail=mail, JobSpec=JobSpec, name="digest", data=None)
            with Worker(mail, runs.append):
                h.advance(seconds=5)
    assert len(runs) == 2


# -- examples --------------------------------------------------------------------------------------


def test_the_print_shop_leaves_the_invoice_waiting_while_the_book_awaits_its_retry(h):
    send_invoice = runpy.run_path(str(EXAMPLES / "push_pull_ack.py"))["send_invoice_after_printing"]
    send_invoice.__globals__["send_to_printer"] = Mock(side_effect=OSError("paper jam"))
    send_invoice(h.manager)
    assert h.manager.counts("invoices").waiting_children == 1


RETRIED_RECEIPT = """
import time
from bunqueue_py.testing import Harness
from shop import receipts, tasks

time.sleep = lambda seconds: None
with Harness() as h, tasks.on(h.manager), tasks.workers():
    h.fail_next("default", ConnectionError("no answer"), times=20, name="send_receipt")
    job = receipts.send_receipt.delay(7, "ada@example.com")
    h.advance(hours=2)
    job.retry()
    h.advance(hours=2)
"""


@pytest.mark.slow
def test_the_shop_tells_support_again_if_a_manual_retry_fails(tmp_path, monkeypatch):
    monkeypatch.setenv("SHOP_DATA", str(tmp_path))
    command = [sys.executable, "-B", "-c", RETRIED_RECEIPT]
    subprocess.run(command, cwd=EXAMPLES / "shop", check=True, timeout=TIMEOUT)
    assert len(list(tmp_path.glob("mail/problem-*"))) == 2


@pytest.mark.posix  # Windows cannot delete a file that the lost run has open.
def test_a_conversion_stays_intact_if_a_lost_run_ends_after_its_retry(h, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    names = runpy.run_path(str(EXAMPLES / "task_list.py"))
    names["STORAGE"].mkdir()
    tasks, client = names["tasks"], names["app"].test_client()
    upload = shake_128(b"incompressible").digest(300_000)

    def freeze_the_first_run(job, percent):
        if job.attempt == 1:
            h.expire_lock(job)
            h.advance(minutes=1)  # The retry runs to its end meanwhile.

    with tasks.on(h.manager), tasks.workers(concurrency=2):
        client.post("/jobs", data={"files": (io.BytesIO(upload), "numbers")})
        with patch.object(Job, "update_progress", freeze_the_first_run):
            h.advance(minutes=5)
        (row,) = client.get("/jobs").json
        with client.get(f"/jobs/{row['id']}/result") as download:
            assert lzma.decompress(download.data) == upload
