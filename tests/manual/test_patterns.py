"""The programs that users copy keep their promise after a retry, a crash or a second run.

Each test takes its program from the page or the example, and disturbs it.
"""

import io
import logging
import lzma
import re
import runpy
import shlex
import subprocess
import sys
import threading
from contextlib import suppress
from datetime import datetime, timedelta, timezone
from hashlib import shake_128
from http.server import BaseHTTPRequestHandler, HTTPServer
from types import SimpleNamespace
from unittest.mock import Mock, patch
from wsgiref.util import setup_testing_defaults

import pytest

from bunqueue_py import (
    FlowNode,
    FlowProducer,
    Job,
    ManagerConfig,
    QueueManager,
    Repeat,
    SqliteStorage,
    StorageError,
    Tasks,
    Worker,
)
from bunqueue_py.cli import main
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
    definitions, _ = code_with("core/schedules_and_flows.md", "def split").split("\nwith Worker")
    h.worker("splits", run(definitions, FlowNode=failing_once_at(failing_node))["split"])
    h.worker("books", lambda job: job.data * 10)
    whole = h.queue("splits").add("whole")
    h.advance(minutes=1)
    assert (whole.result(), whole.refresh().attempts_made) == (30, 1)
    assert h.manager.counts("books").completed == 3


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
    names = run(code_with("addons/tasks.md", "def ship"), tasks=tasks)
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
            h.advance(minutes=1, raise_errors=False)
    assert (send.call_count, h.manager.get_state(names["job_id"])) == (1, "failed")


def test_the_command_for_a_renamed_task_retries_only_the_jobs_that_lacked_a_handler(path):
    page = (ROOT / "docs/recipes/renaming_a_task.md").read_text(encoding="utf-8")
    arguments = shlex.split(re.search(r"`bunqueue-py (retry .+?)`", page)[1])
    sent = []

    def mail(address):
        sent.append(address)
        if address == "ada":
            raise TimeoutError("the mail has left, but the server's reply was lost")

    def deploy(name, seed, enqueue=lambda task: None, enqueue_at_the_end=lambda task: None):
        with Harness(path, start=NOON + timedelta(minutes=seed), seed=seed) as h:
            tasks = Tasks(h.manager)
            task = tasks.task(name=name, at_most_once=True)(mail)
            enqueue(task)
            with tasks.workers():
                h.advance(seconds=30, raise_errors=False)
            enqueue_at_the_end(task)

    def send_and_cancel(task):
        task.delay("ada")
        task.delay("bob").cancel()

    deploy("mail", 1, send_and_cancel, lambda task: task.delay("cy"))
    deploy("send_welcome", 2)
    assert main([*arguments, "--at", str(path), "--yes"]) == 0
    deploy("mail", 3)
    assert sent == ["ada", "cy"]


def test_the_debounced_index_ends_with_the_latest_text_after_a_slow_run(h):
    code = code_with("addons/tasks.md", "debounce=5").split("for _ in")[0]
    tasks, work = Tasks(h.manager), Mock(side_effect=[hang(), None])
    index = run(code.replace("None: ...", "None: return work()"), tasks=tasks, work=work)["index"]
    with tasks.workers(concurrency=4, close_timeout=0):
        slow = index.delay(7)
        h.advance(seconds=10)
        latest = index.delay(7)
        h.advance(seconds=10)
        assert work.call_count == 1
        slow.cancel()
        h.advance(seconds=30)
        assert latest.refresh().state == "completed"


# -- schedules -------------------------------------------------------------------------------------


def test_a_series_stops_although_its_run_completes_right_after_the_lookup(h):
    *_, stop = code_with("reference/api/schedules.md", "current.cancel()").split("\n\n")
    polls, runs = h.queue("polls"), []
    h.worker(polls, runs.append)
    polls.add("poll", repeat=Repeat(every=60), custom_id="feed:7")

    def get_job(**terms):
        job = polls.get_job(**terms)
        h.run_until_idle()
        return job

    run(stop, polls=SimpleNamespace(get_job=get_job))
    h.advance(minutes=10)
    assert len(runs) == 1


def test_a_series_that_is_stopped_during_an_outage_is_not_revived_with_the_dead_letters(h):
    *_, stop = code_with("reference/api/schedules.md", "current.cancel()").split("\n\n")
    polls, poll = h.queue("polls"), Mock(side_effect=ConnectionError("the feed is down"))
    h.worker(polls, poll)
    polls.add("poll", repeat=Repeat(every=60), custom_id="feed:7")
    h.advance(minutes=2, raise_errors=False)
    for _ in range(2):
        run(stop, polls=polls)
    poll.reset_mock(side_effect=True)
    polls.dlq.retry_all(skip_cancelled=True)
    h.advance(hours=1)
    assert poll.call_count == 0


def test_the_daily_report_covers_the_days_on_which_only_the_workers_were_down():
    days = []
    code = code_with("core/schedules_and_flows.md", "def report_the_day")
    with Harness(start=NOON) as h:
        reports = h.queue("reports")
        report = run(code, reports=reports, print=days.append)["report_the_day"]
        with Worker(reports, report):
            h.advance(days=1)
        h.advance(days=3)
        with Worker(reports, report):
            h.advance(days=2)
    assert sorted(day.day for day in days) == [1, 2, 3, 4, 5, 6]


def test_the_first_schedule_runs_in_a_program_that_is_closed_at_its_time(path):
    code = code_with("core/schedules_and_flows.md", 'upsert("sync"')
    (upsert,) = (line for line in code.splitlines() if 'upsert("sync"' in line)
    runs = []
    for day in range(3):
        with Harness(path, start=NOON + timedelta(days=day, seconds=10 * day), seed=day) as h:
            reports = h.queue("reports")
            run(upsert, reports=reports)
            with Worker(reports, runs.append):
                h.advance(seconds=5)
    assert len(runs) == 3


# -- operating -------------------------------------------------------------------------------------


@pytest.fixture
def enqueue_alerts(h):
    """Installs the page's log handler. Returns a function that enqueues the records so far."""
    code, _ = code_with("addons/observability.md", "class Alerts").split("\nwith QueueManager")
    names = run(code, manager=h.manager)

    def enqueue():
        names["listener"].start()
        names["listener"].stop()

    logging.getLogger().addHandler(names["handler"])
    yield enqueue
    logging.getLogger().removeHandler(names["handler"])


@pytest.mark.parametrize("logs_its_error", [False, True])
def test_an_alert_that_cannot_be_sent_adds_no_further_alert(h, enqueue_alerts, logs_its_error):
    def send(job):
        if logs_its_error:
            logging.getLogger("shop").error("could not send the alert")
        raise ConnectionError("the mail server is down")

    h.worker("alerts", send)
    h.worker("bills", Mock(side_effect=ConnectionError("the bank does not answer")))
    h.queue("bills").add("charge")
    for _ in range(6):
        enqueue_alerts()
        h.advance(seconds=10, raise_errors=False)
    (alert,) = h.manager.iter_jobs("alerts")
    assert "the bank does not answer" in alert.data


def test_the_signature_check_accepts_a_real_delivery_and_no_other_body():
    pytest.importorskip("urllib3", reason="needs the extra `webhooks`")
    names = run(code_with("addons/webhooks.md", "def register"))
    names = run(code_with("addons/webhooks.md", "def is_genuine"), **names)
    verdicts = []

    class Receiver(BaseHTTPRequestHandler):
        def do_POST(self):
            body = self.rfile.read(int(self.headers["Content-Length"]))
            verdicts.extend(names["is_genuine"](self.headers, each) for each in (body, body + b" "))
            self.send_response(204)
            self.end_headers()

    config = ManagerConfig(allow_private_webhooks=True)
    with HTTPServer(("127.0.0.1", 0), Receiver) as server, QueueManager(config=config) as manager:
        server.timeout = TIMEOUT
        answering = threading.Thread(target=server.handle_request)
        answering.start()
        names["register"](manager, f"http://127.0.0.1:{server.server_port}/hooks")
        answering.join()
    assert verdicts == [True, False]


def test_the_dashboard_uses_the_manager_of_the_application(tmp_path, monkeypatch):
    """A manager of its own would apply the default limits, and delete the completed jobs."""
    monkeypatch.chdir(tmp_path)
    tasks = Tasks("jobs.db", config=ManagerConfig(keep_completed=None))
    monkeypatch.setitem(sys.modules, "shop.jobs", SimpleNamespace(tasks=tasks))
    with patch.object(QueueManager, "__init__", side_effect=AssertionError("opens a manager")):
        dashboard = run(code_with("addons/dashboard.md", "def who_may"))["dashboard"]

    class Request(dict):
        user = SimpleNamespace(is_superuser=False, is_staff=True)

    setup_testing_defaults(request := Request())
    try:
        tasks.manager.push("invoices")
        assert b"invoices" in b"".join(dashboard.wsgi(request, Mock()))
    finally:
        tasks.close()


@pytest.mark.parametrize(
    "pattern", [r"bunqueue-py backup \S+ --at \S+", r"SqliteStorage.+backup.+"]
)
def test_a_backup_works_beside_the_application_and_is_kept_if_the_file_is_missing(
    pattern, tmp_path, monkeypatch
):
    monkeypatch.chdir(tmp_path)
    page = (ROOT / "docs/addons/sqlite.md").read_text(encoding="utf-8")
    introduction = page.partition("## Backups\n\n")[2].partition("\n\n")[0]
    (code,) = (text for text in introduction.split("`") if re.fullmatch(pattern, text))

    def back_up():
        if code.startswith("bunqueue-py"):
            return main(code.split()[1:])
        with suppress(StorageError):
            run(code, SqliteStorage=SqliteStorage)

    with QueueManager("jobs.db", share=True) as manager:
        manager.push("emails", durable=True)
        back_up()
    for file in tmp_path.glob("jobs.db*"):
        file.unlink()
    back_up()
    assert SqliteStorage("copy.db").verify().jobs.waiting == 1


@pytest.mark.slow
def test_two_notebooks_in_one_folder_do_not_see_each_others_jobs(tmp_path):
    """Each process stands for a kernel."""
    first_cell, _ = code_with("operating/desktop.md", "# cell 1").split("# cell 2")
    for last_cell in ("tasks.manager.push('default')", "assert not tasks.manager.pull('default')"):
        command = [sys.executable, "-c", first_cell + last_cell]
        subprocess.run(command, cwd=tmp_path, check=True, capture_output=True, timeout=TIMEOUT)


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
