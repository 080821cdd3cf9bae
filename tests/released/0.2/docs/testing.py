from datetime import timedelta

from bunqueue_py import Backoff
from bunqueue_py.testing import Harness


def test_an_email_is_tried_again_until_the_server_answers():
    with Harness() as h:
        emails = h.queue("emails")
        begin, sent = h.now, []

        def send(job):
            if job.attempt < 3:
                raise ConnectionError("the mail server is busy")
            sent.append((job.data["to"], job.now - begin))

        h.worker(emails, send)
        job = emails.add(
            "welcome", {"to": "ada@example.com"}, attempts=5, backoff=Backoff.fixed(60, jitter=0)
        )

        report = h.run_until_idle()  # runs what is ready now; time stands still
        assert report.runs == 1 and report.waits == [job]

        h.advance(minutes=1)  # the second attempt
        assert job.refresh().attempts_made == 2

        h.drain()  # from due moment to due moment, until no job is left
        h.assert_completed(job)
        assert sent == [("ada@example.com", timedelta(minutes=2))]

def test_a_reminder_comes_after_three_days_unless_the_user_has_answered():
    with Harness() as h:
        reminders, letters = h.queue("reminders"), h.queue("letters")
        answered = {"bob"}

        def remind(job):
            if job.data["user"] not in answered:
                letters.add("nudge", {"user": job.data["user"], "days": 3})

        h.worker(reminders, remind)
        for user in ("ada", "bob"):
            reminders.add("remind", {"user": user}, delay=timedelta(days=3))

        h.advance(days=2, hours=23)
        assert not h.added("letters")

        h.advance(hours=1)  # whatever is due on the way happens at its own moment, in order
        assert len(h.added("letters")) == 1
        assert h.added("letters", "nudge", {"user": "ada"})  # a part of the payload is enough

def test_rows_are_imported_ten_a_minute():
    with Harness() as h:
        rows = h.queue("rows")
        rows.limits.set_rate_limit(10, per=60)
        minutes = []
        begin = h.now
        h.worker(rows, lambda job: minutes.append((job.now - begin) // timedelta(minutes=1)))

        rows.add_bulk([("row", {"n": n}) for n in range(25)])
        h.advance(minutes=5)
        assert minutes == [0] * 10 + [1] * 10 + [2] * 5


def test_a_row_that_fails_for_good_fails_the_test_with_its_own_exception():
    with Harness() as h:
        rows = h.queue("rows")
        h.worker(rows, lambda job: 1 / job.data["n"])
        rows.add("row", {"n": 0}, attempts=1)
        try:
            h.drain()
        except ZeroDivisionError:
            pass
        else:
            raise AssertionError("the handler's own exception comes out of drain()")

from bunqueue_py.testing import hang


def test_a_customer_is_charged_once_although_the_process_dies_in_between(tmp_path):
    with Harness(tmp_path / "shop.db") as h:
        orders = h.queue("orders")
        charged, mailed = set(), []

        def fulfil(job):
            charged.add(job.data["order"])  # idempotent: charging twice is charging once
            if job.attempt == 1:
                return hang()  # the process will die here
            mailed.append(job.data["order"])

        h.worker(orders, fulfil)
        job = orders.add("fulfil", {"order": 7})
        h.run_until_idle()
        assert job.refresh().state == "active"

        report = h.crash_and_restart()
        assert report.kept == [job.id] and report.lost == []
        assert job.refresh().attempts_made == 1  # the lost run is charged

        h.drain()
        h.assert_completed(job)
        assert charged == {7} and mailed == [7]

def test_a_report_that_hangs_is_stopped_by_its_timeout_and_made_elsewhere():
    with Harness() as h:
        reports = h.queue("reports")
        h.worker(reports, lambda job: hang() if job.attempt == 1 else "made", concurrency=2)
        job = reports.add("sales", timeout=30, backoff=Backoff.fixed(5, jitter=0))
        h.advance(seconds=30)
        assert job.refresh().state == "delayed" and "timeout" in job.error
        h.advance(seconds=5)
        assert job.result(timeout=0) == "made"


def test_the_job_of_a_lost_worker_runs_elsewhere():
    with Harness() as h:
        reports = h.queue("reports")
        lost = h.worker(reports, lambda job: hang(), lock_duration=30)
        job = reports.add("sales")
        h.run_until_idle()
        h.lose_worker(lost)
        h.worker(reports, lambda job: "made")
        h.advance(minutes=1)
        assert job.refresh().stall_count == 1 and job.return_value == "made"


def test_an_outage_of_a_service():
    with Harness() as h:
        calls = h.queue("calls")
        h.worker(calls, lambda job: "answered")
        h.fail_next(calls, ConnectionError("down"), times=2)
        job = calls.add("ring")
        h.drain()
        assert job.refresh().attempts_made == 2 and job.return_value == "answered"

def test_immediate():
    with Harness(immediate=True) as h:
        words = h.queue("words")
        h.worker(words, lambda job: len(job.data.split()))
        assert words.add("count", "to be or not").result() == 4

def test_a_wait_that_cannot_end_says_what_is_missing():
    with Harness() as h:
        emails = h.queue("emails")
        h.worker(emails, lambda job: "sent")
        job = emails.add("welcome", delay=90)
        try:
            job.result(timeout=5)
        except Exception as error:
            assert "advance(minutes=1, seconds=30) runs it" in str(error)
        else:
            raise AssertionError("the clock stands still")
        h.advance(seconds=90)
        assert job.result() == "sent"

pytest_plugins = ["bunqueue_py.testing.pytest_plugin"]


def test_with_a_fixture(bunqueue):
    emails = bunqueue.queue("emails")
    bunqueue.worker(emails, lambda job: f"sent to {job.data}")
    job = emails.add("welcome", "ada", delay=3600)
    bunqueue.drain()
    assert job.result() == "sent to ada"


def test_with_a_file(bunqueue_sqlite):
    job = bunqueue_sqlite.queue("emails").add("welcome", "ada")
    assert bunqueue_sqlite.crash_and_restart().kept == [job.id]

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

from bunqueue_py.testing import handler_context


def greet(job):
    job.update_progress(50)
    return f"hello {job.data['name']}, for the {job.attempt}. time"


def test_greet():
    job = handler_context({"name": "ada"}, attempt=2)
    assert greet(job) == "hello ada, for the 2. time"
    assert job.refresh().progress == 50

from bunqueue_py import QueueManager
from bunqueue_py.testing import VirtualClock


def test_a_run_beyond_its_timeout_has_failed():
    clock = VirtualClock()
    with QueueManager(clock=clock, background=False) as manager:
        job = manager.push("reports", attempts=1, timeout=10)
        manager.pull("reports")
        assert manager.next_due() == clock.now + timedelta(seconds=10)
        clock.advance(seconds=10)
        manager.run_pending()
        assert job.refresh().failed_reason == "timeout"
