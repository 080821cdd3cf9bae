from ledger import bank, books
from ledger.queues import Payment


def sent(send):
    """Returns the ids of the payments that the bank was asked to make, in order."""
    return [call.args[0].id for call in send.call_args_list]


def test_a_retry_delays_only_its_own_account(h, queues, send):
    send.side_effect = [ConnectionError("the bank is down"), None, None, None]
    queues.add_payment(Payment("acme", "deposit", account=1, cents=500))
    queues.add_payment(Payment("acme", "withdrawal", account=1, cents=-200))
    queues.add_payment(Payment("acme", "other", account=2, cents=100))
    h.drain()
    assert sent(send) == ["deposit", "other", "deposit", "withdrawal"]


def test_a_dead_letter_holds_its_account_until_it_is_retried(h, queues, send):
    send.side_effect = ConnectionError("the bank is down")
    deposit = queues.add_payment(Payment("acme", "deposit", account=1, cents=500))
    queues.add_payment(Payment("acme", "withdrawal", account=1, cents=-200))
    h.advance(hours=3, raise_errors=False)
    assert sent(send) == ["deposit"] * 10

    send.side_effect = None
    queues.add_payment(Payment("bolt", "other", account=1, cents=100))
    h.run_until_idle()
    deposit.retry()
    h.run_until_idle()
    assert sent(send)[10:] == ["other", "deposit", "withdrawal"]


def test_a_tenant_does_not_wait_for_the_backlog_of_another(h, queues, send):
    for tenant, count in [("acme", 10), ("bolt", 2)]:
        for n in range(count):
            queues.add_payment(Payment(tenant, f"{tenant}{n}", account=n, cents=1))
    h.run_until_idle()
    assert sent(send)[:5] == ["acme0", "bolt0", "acme1", "bolt1", "acme2"]


def test_each_tenant_has_its_own_rate_limit(h, queues, send):
    for tenant in ("acme", "bolt"):
        for n in range(60):
            queues.add_payment(Payment(tenant, str(n), account=1, cents=1))
    h.advance(seconds=59)
    assert (books.balance("acme", 1), books.balance("bolt", 1)) == (60, 54)
    h.advance(seconds=2)
    assert books.balance("bolt", 1) == 60


def test_http_429_pauses_all_accounts_of_one_tenant(h, queues, send):
    send.side_effect = [bank.TooManyRequests(retry_after=120), None, None, None]
    queues.add_payment(Payment("acme", "refused", account=1, cents=1))
    queues.add_payment(Payment("acme", "paused", account=2, cents=1))
    queues.add_payment(Payment("bolt", "other", account=1, cents=1))
    h.advance(seconds=119)
    assert sent(send) == ["refused", "other"]
    h.advance(seconds=2)
    assert books.accounts("acme") == [1, 2]


def test_a_repeated_payment_counts_once(h, queues, send):
    for _ in range(2):
        queues.add_payment(Payment("acme", "deposit", account=1, cents=500))
        h.run_until_idle()
    assert {call.kwargs["idempotency_key"] for call in send.call_args_list} == {"acme:deposit"}
    assert books.balance("acme", 1) == 500
