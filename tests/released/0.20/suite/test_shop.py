# test_shop.py
from shop import remind, tasks


def test_a_reminder_is_enqueued_and_runs(bunqueue):
    job = remind.delay("ada")
    assert bunqueue.added("default", "remind", {"user": "ada"})

    bunqueue.run_until_idle()
    assert job.result() == "reminded ada"
# test_shop.py
def test_the_report_is_sent_every_day(bunqueue):
    with tasks.workers():
        bunqueue.advance(days=7)
    assert len(bunqueue.added("default", "send_report")) == 7
