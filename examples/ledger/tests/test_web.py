import pytest

from ledger import books


@pytest.fixture
def client(h, queues):
    pytest.importorskip("flask")
    from ledger.web import create_app

    return create_app(h.manager).test_client()


def test_the_browser_sees_the_progress_of_a_report(h, client, monkeypatch):
    for account in (1, 2):
        client.put(f"/acme/accounts/{account}/payments/p{account}", data={"cents": 100 * account})
    h.run_until_idle()
    seen, balance = [], books.balance

    def poll():
        report = client.get("/acme/report").json
        seen.append((report["state"], report["progress"], report["message"]))

    def poll_and_get_balance(tenant, account):
        poll()
        return balance(tenant, account)

    monkeypatch.setattr(books, "balance", poll_and_get_balance)
    client.post("/acme/report")
    poll()
    h.run_until_idle()
    poll()
    assert seen == [
        ("waiting", 0, None),
        ("active", 0, None),
        ("active", 50, "1 of 2 accounts"),
        ("completed", 100, "2 of 2 accounts"),
    ]
    assert client.get("/acme/report").json["balances"] == {"1": 100, "2": 200}


def test_a_tenant_has_one_report_and_sees_no_other(h, client):
    client.post("/acme/report")
    client.post("/acme/report")
    assert len(h.added("reports")) == 1
    assert client.get("/bolt/report").status_code == 404


def test_an_invalid_payment_adds_no_job(h, client):
    assert client.put("/acme/accounts/1/payments/p", data={"cents": "ten"}).status_code == 400
    assert client.put("/nobody/accounts/1/payments/p", data={"cents": 10}).status_code == 404
    assert h.added("payments") == []
