from bunqueue_py.testing import Harness


def test_an_email_is_sent():
    with Harness() as h:
        h.worker("emails", lambda job: "sent")
        job = h.queue("emails").add("welcome")
        assert h.run_until_idle().completed == [job]

from bunqueue_py.testing import hang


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

from unittest.mock import patch

from bunqueue_py import Tasks

tasks = Tasks("jobs.db")
models: dict = {}


def load_model():
    if "mood" not in models:
        models["mood"] = str.upper  # stands for a slow load


@tasks.task(setup=load_model)
def classify(text):
    load_model()  # The setup's only run may have been in a test with a fake.
    return models["mood"](text)


def test_with_a_fake_model():
    with patch.dict(models, mood=lambda text: "glad"), Harness() as h, tasks.on(h.manager):
        job = classify.delay("fine")
        with tasks.workers():
            h.drain()
        assert job.result() == "glad"
    assert classify("fine") == "FINE"
