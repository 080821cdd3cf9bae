from datetime import timedelta

from bunqueue_py import Backoff, Queue
from bunqueue_py.testing import Harness


def send_all(mail: Queue, send) -> None:
    while len(mail):
        job = mail.manager.pull(mail, timeout=1)
        if job is None:
            continue
        try:
            result = send(job)
        except Exception as error:
            mail.manager.fail(job, error)
        else:
            mail.manager.ack(job, result)


def test_a_refused_letter_is_sent_again():
    def send(job):
        if job.attempt == 1:
            raise ConnectionError("the server is busy")
        return "sent"

    with Harness() as h:
        mail, began = h.queue("mail"), h.now
        letter = mail.add("welcome", "bob", backoff=Backoff.fixed(600, jitter=0))
        send_all(mail, send)
        assert letter.result() == "sent"
        assert h.now - began == timedelta(minutes=10)
