"""A small shop and its tests: pytest examples/test_order_flow.py

An order ships after its item is reserved and its payment is charged. The tests run the shop's own
worker on a `Harness`, which has a virtual clock and no threads, so no test sleeps.
"""

from unittest.mock import Mock

import pytest

from bunqueue_py import (
    Backoff,
    FlowNode,
    FlowProducer,
    Job,
    Queue,
    QueueManager,
    UnrecoverableError,
    Worker,
)
from bunqueue_py.testing import Harness, hang

# The application


class Shop:
    """Takes orders and fulfils them. `bank` and `warehouse` are clients of other services."""

    def __init__(self, manager: QueueManager, bank, warehouse) -> None:
        self.orders = Queue("orders", manager)
        self.flows = FlowProducer(manager)
        self.bank = bank
        self.warehouse = warehouse

    def place_order(self, item: str, price: int) -> Job:
        """Enqueues the three jobs of an order, and returns the last. Children run first."""
        reserve = FlowNode(self.orders, "reserve", item)
        charge = FlowNode(
            self.orders,
            "charge",
            price,
            children=[reserve],
            attempts=2,
            backoff=Backoff.fixed(60, jitter=0),
            timeout=10,
        )
        ship = FlowNode(self.orders, "ship", item, children=[charge])
        return self.flows.add(ship).job

    def start_worker(self) -> Worker:
        handlers = {"reserve": self.reserve, "charge": self.charge, "ship": self.ship}
        return Worker(self.orders, handlers, concurrency=4).start()

    def reserve(self, job: Job) -> None:
        if not self.warehouse.reserve(job.data):
            raise UnrecoverableError(f"{job.data} is sold out")  # fails without a retry

    def charge(self, job: Job) -> str:
        # A job can run twice. The bank recognizes a repeated charge by its key.
        return self.bank.charge(job.data, idempotency_key=job.id)

    def ship(self, job: Job) -> str:
        self.warehouse.ship(job.data)
        return f"shipped {job.data}"


# Its tests


@pytest.fixture
def harness(tmp_path):
    with Harness(tmp_path / "jobs.db") as harness:  # Only the test of a crash needs a file.
        yield harness


@pytest.fixture
def shop(harness):
    shop = Shop(harness.manager, bank=Mock(), warehouse=Mock())
    shop.bank.charge.return_value = "receipt"
    shop.warehouse.reserve.return_value = True
    shop.start_worker()
    return shop


def test_an_order_ships_after_it_is_reserved_and_charged(harness, shop):
    order = shop.place_order("teapot", price=30)

    report = harness.run_until_idle()  # runs the ready jobs, and does not move the clock

    assert [job.name for job in report.completed] == ["reserve", "charge", "ship"]
    assert order.result() == "shipped teapot"


def test_a_failed_charge_is_retried_after_a_minute(harness, shop):
    shop.bank.charge.side_effect = [ConnectionError("the bank is down"), "receipt"]
    order = shop.place_order("teapot", price=30)

    harness.advance(seconds=59)
    assert order.refresh().state == "waiting-children"

    harness.advance(seconds=1)
    harness.assert_completed(order)


def test_an_order_fails_if_its_item_is_sold_out(harness, shop):
    shop.warehouse.reserve.return_value = False
    order = shop.place_order("teapot", price=30)

    harness.run_until_idle(raise_errors=False)

    harness.assert_failed(order, "dependency_failed")
    shop.bank.charge.assert_not_called()
    shop.warehouse.ship.assert_not_called()


def test_a_charge_times_out_if_the_bank_never_answers(harness, shop):
    shop.bank.charge.return_value = hang()  # A handler that returns hang() never finishes.
    order = shop.place_order("teapot", price=30)

    harness.advance(seconds=10 + 60 + 10)  # two attempts, and the back-off between them

    timed_out = shop.orders.dlq.entries(reason="timeout")
    assert [entry.job.name for entry in timed_out] == ["charge"]
    harness.assert_failed(order, "dependency_failed")


def test_a_charge_is_repeated_with_the_same_key_after_a_crash(harness, shop):
    shop.bank.charge.side_effect = [hang(), "receipt"]
    order = shop.place_order("teapot", price=30)
    harness.run_until_idle()  # The charge is still running.

    harness.crash_and_restart()
    shop.start_worker()
    harness.drain()  # moves the clock until all jobs have finished

    harness.assert_completed(order)
    first_call, second_call = shop.bank.charge.call_args_list
    assert first_call == second_call
    shop.warehouse.reserve.assert_called_once()
