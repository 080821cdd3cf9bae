from unittest.mock import Mock

import pytest

from bunqueue_py.testing import Harness
from ledger import bank, books, work
from ledger.queues import Queues


@pytest.fixture(autouse=True)
def send(monkeypatch):
    """Replaces the call of the bank."""
    monkeypatch.setattr(bank, "send", Mock())
    return bank.send


@pytest.fixture(autouse=True)
def empty_books(monkeypatch, tmp_path):
    monkeypatch.setattr(books, "DATA", tmp_path)
    monkeypatch.setattr(books, "SECONDS_PER_BALANCE", 0)


@pytest.fixture
def h():
    with Harness() as harness:
        yield harness


@pytest.fixture
def queues(h):
    """The queues on the harness, with the limits and workers of production."""
    queues = Queues(h.manager)
    work.set_limits(queues)
    payments, reports = work.create_workers(queues)
    with payments, reports:
        yield queues
