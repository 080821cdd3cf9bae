from bunqueue_py import Tasks
from bunqueue_py.testing import Harness

tasks = Tasks("jobs.db")  # normally imported from your application


@tasks.task
def remind(user: str) -> str:
    return f"reminded {user}"


def test_a_reminder_is_sent_after_three_days():
    with Harness() as h, tasks.on(h.manager), tasks.workers():
        job = remind.after(3 * 86_400, "ada")
        assert h.added("default", "remind", {"user": "ada"})

        h.advance(days=2)
        assert job.refresh().state == "delayed"

        h.advance(days=1)
        assert job.result() == "reminded ada"

from bunqueue_py import Backoff


def test_an_email_is_retried_until_the_server_answers():
    with Harness() as h:
        emails = h.queue("emails")
        h.worker(emails, lambda job: "sent")
        h.fail_next(emails, ConnectionError("the mail server is busy"), times=2)
        job = emails.add("welcome", attempts=5, backoff=Backoff.fixed(60, jitter=0))

        report = h.run_until_idle()  # the first attempt; the clock does not move
        assert report.runs == 1 and report.waits == [job]

        h.advance(minutes=1)  # the second attempt
        assert job.refresh().attempts_made == 2

        h.drain()  # advance the clock until no jobs are left
        h.assert_completed(job)

pytest_plugins = ["bunqueue_py.testing.pytest_plugin"]


def test_rows_are_imported_ten_per_minute(bunqueue):
    rows = bunqueue.queue("rows")
    rows.limits.set_rate_limit(10, per=60)
    bunqueue.worker(rows, lambda job: None)
    rows.add_bulk([("row", n) for n in range(25)])

    bunqueue.advance(seconds=90)
    assert rows.counts().completed == 20

from bunqueue_py.testing import hang


def test_a_report_that_hangs_is_retried_after_its_timeout():
    with Harness() as h:
        reports = h.queue("reports")
        h.worker(reports, lambda job: hang() if job.attempt == 1 else "made", concurrency=2)
        job = reports.add("sales", timeout=30, backoff=Backoff.fixed(5, jitter=0))
        h.advance(seconds=35)
        assert job.result() == "made"

def test_a_customer_is_charged_once_despite_a_crash(tmp_path):
    with Harness(tmp_path / "shop.db") as h:
        orders = h.queue("orders")
        charged, mailed = set(), []

        def fulfil(job):
            charged.add(job.data["order"])  # idempotent: repeating this has no effect
            if job.attempt == 1:
                return hang()  # the process crashes here
            mailed.append(job.data["order"])

        h.worker(orders, fulfil)
        job = orders.add("fulfil", {"order": 7})
        h.run_until_idle()

        assert h.crash_and_restart().kept == [job.id]
        assert job.refresh().attempts_made == 1  # the crash counts as an attempt

        h.drain()
        assert charged == {7} and mailed == [7]

from bunqueue_py.testing import handler_context


def greet(job):
    job.update_progress(50)
    return f"hello {job.data['name']}"


def test_greet():
    job = handler_context({"name": "ada"})
    assert greet(job) == "hello ada"
    assert job.refresh().progress == 50

import os


def test_no_receipt_is_sent_for_an_order_that_is_rolled_back(bunqueue_postgres):
    import psycopg

    h = bunqueue_postgres
    receipts = h.queue("receipts")
    h.worker(receipts, lambda job: "sent")
    with psycopg.connect(os.environ["BUNQUEUE_TEST_POSTGRES"]) as shop, h.manager.joining(shop):
        receipts.add("send", {"order": 1})
        shop.rollback()
        kept = receipts.add("send", {"order": 2})
    assert h.drain().completed == [kept]

from bunqueue_py import QueueManager
from bunqueue_py.testing import VirtualClock


def test_a_job_times_out():
    clock = VirtualClock()
    with QueueManager(clock=clock, background=False) as manager:
        job = manager.push("reports", attempts=1, timeout=10)
        manager.pull("reports")
        clock.advance(seconds=10)
        manager.run_pending()
        assert job.refresh().failed_reason == "timeout"
