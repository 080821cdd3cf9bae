from bunqueue_py import Queue, QueueManager, Worker

results: list[str] = []

with QueueManager() as manager:
    mail = Queue("mail", manager)
    manager.events.subscribe(lambda event: results.append(event.result), mail, "completed")
    with Worker(mail, lambda job: "sent"):
        mail.add("welcome").result(timeout=10)

assert results == ["sent"]  # Closing the manager has waited for the listener.

from unittest.mock import Mock

from bunqueue_py.testing import Harness, hang


def test_a_refused_mail_is_sent_again():
    send = Mock(side_effect=[ConnectionError("the server is busy"), "sent"])
    with Harness() as h:
        mail = Queue("mail", h.manager)
        with Worker(mail, send):
            job = mail.add("welcome", "ada", backoff=600)
            h.run_until_idle()
            assert job.refresh().state == "delayed"
            h.advance(hours=1)
        assert job.result() == "sent"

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
