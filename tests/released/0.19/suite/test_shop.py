# test_shop.py
from shop import remind, tasks


def test_a_reminder_is_enqueued_and_runs(bunqueue):
    job = remind.delay("ada")
    assert bunqueue.added("default", "remind", {"user": "ada"})

    bunqueue.run_until_idle()
    assert job.result() == "reminded ada"
# test_shop.py
def test_all_users_are_reminded(bunqueue):
    bunqueue.waits_run_jobs = True
    assert list(remind.map(["ada", "bob"])) == ["reminded ada", "reminded bob"]
# test_shop.py
def test_a_reminder_is_sent_after_three_days(bunqueue):
    job = remind.after(3 * 86_400, "ada")
    bunqueue.advance(days=2)
    assert job.refresh().state == "delayed"
    bunqueue.advance(days=1)
    assert job.result() == "reminded ada"


def test_a_reminder_fails_after_three_attempts(bunqueue):
    bunqueue.fail_next("default", ConnectionError("the mail server is busy"), times=3)
    job = remind.delay("ada")
    bunqueue.drain(raise_errors=False)
    bunqueue.assert_failed(job, "max_attempts_exceeded")


def test_the_report_is_sent_every_day(bunqueue):
    with tasks.workers():  # Schedules and tasks.limits apply only once workers have started.
        bunqueue.advance(days=7)
    assert len(bunqueue.added("default", "send_report")) == 7
# test_shop.py
from bunqueue_py.testing import Harness


def test_with_a_harness_of_its_own():
    with Harness() as h, tasks.on(h.manager), tasks.workers():
        job = remind.delay("ada")
        h.run_until_idle()
        assert job.result() == "reminded ada"
