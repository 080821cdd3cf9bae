import pytest

from bunqueue_py.testing import hang
from ledger import work
from ledger.queues import Payment


@pytest.fixture(autouse=True)
def endless_handlers(monkeypatch):
    """Lets every job keep its slot, so that a test can count the running jobs."""
    monkeypatch.setattr(work, "pay", lambda queues, job: hang())
    monkeypatch.setattr(work, "report", lambda job: hang())


def add_payments(queues, tenant):
    for account in range(10):
        queues.add_payment(Payment(tenant, str(account), account, cents=1))


def test_reports_take_two_of_the_six_slots_and_payments_the_rest(h, queues):
    for tenant in ("acme", "bolt", "core"):
        queues.add_report(tenant)
    h.run_until_idle()
    add_payments(queues, "acme")
    add_payments(queues, "bolt")
    h.run_until_idle()
    assert (queues.reports.counts().active, queues.payments.counts().active) == (2, 4)


def test_one_tenant_takes_three_slots_and_two_tenants_the_whole_pool(h, queues):
    add_payments(queues, "acme")
    h.run_until_idle()
    assert queues.payments.counts().active == 3

    add_payments(queues, "bolt")
    h.run_until_idle()
    report = queues.add_report("acme")
    h.run_until_idle()
    assert (queues.payments.counts().active, report.refresh().state) == (6, "waiting")


def test_competing_queues_share_the_pool_by_weight(h, queues):
    for tenant in ("acme", "bolt"):
        queues.add_report(tenant)
        add_payments(queues, tenant)
    h.run_until_idle()
    assert (queues.reports.counts().active, queues.payments.counts().active) == (1, 5)
