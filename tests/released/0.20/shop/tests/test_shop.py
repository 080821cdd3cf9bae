import pytest
from shop import mail, tasks
from shop.receipts import send_receipt
from shop.web import app


@pytest.fixture(autouse=True)
def sent(monkeypatch):
    """The text of each mail, by its key."""
    mails = {}
    monkeypatch.setattr(mail, "send", lambda key, to, text: mails.update({key: text}))
    return mails


def test_the_status_follows_the_receipt(bunqueue, sent):
    client = app.test_client()
    job_id = client.post("/orders/7/receipt", data={"to": "ada@example.com"}).json["id"]
    assert client.get(f"/receipts/{job_id}").json["state"] == "waiting"
    assert "order:7" in tasks.manager.get_job(job_id).tags
    bunqueue.run_until_idle()
    assert client.get(f"/receipts/{job_id}").json["result"] == "sent"
    assert sent == {"receipt-7": "Thank you for order 7."}
    assert client.get("/receipts/unknown").status_code == 404


def test_a_repeated_request_adds_no_second_job(bunqueue):
    first = send_receipt.delay(7, "ada@example.com")
    assert send_receipt.delay(7, "ada@example.com").id == first.id
    assert send_receipt.delay(8, "ada@example.com").id != first.id


def test_the_statement_adds_up_all_months(bunqueue, sent):
    client = app.test_client()
    progress = f"/statements/{client.post('/statements/2030').json['id']}/progress"
    assert client.get(progress).json["completed"] == 0
    bunqueue.run_until_idle()
    assert client.get(progress).json == {"state": "completed", "completed": 13, "total": 13}
    assert list(sent.values()) == ["Sales in 2030: 7800"]


def test_a_receipt_outlasts_a_short_outage(bunqueue, sent):
    bunqueue.fail_next("default", ConnectionError("no answer"), times=3)
    send_receipt.delay(7, "ada@example.com")
    bunqueue.advance(minutes=5)
    assert list(sent) == ["receipt-7"]


def test_support_is_told_after_the_last_attempt(bunqueue, sent):
    bunqueue.fail_next("default", ConnectionError("no answer"), times=10)
    send_receipt.delay(7, "ada@example.com")
    bunqueue.advance(hours=2)
    [text] = sent.values()
    assert "no answer" in text


def test_the_report_is_sent_every_day(bunqueue, sent):
    with tasks.workers():  # Starting the workers stores the schedules.
        bunqueue.advance(days=3)
    assert list(sent.values()) == ["Dead letters: 0"] * 3
