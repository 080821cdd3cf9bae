"""The type hints of a step's function register the classes that the step stores."""

from dataclasses import dataclass
from enum import Enum
from functools import partial

import pytest

from bunqueue_py import Recycle, Worker, steps
from tests.support.waiting import TIMEOUT


def start(h, handler):
    job = h.queue("q").add("n", attempts=1)
    h.worker("q", handler)
    h.run_until_idle()
    return job.refresh()


@dataclass
class Payment:
    cents: int


class Page(Enum):
    FIRST, LAST = 1, 2


def charge(cents: int) -> list[Payment]:
    return [Payment(cents)]


def turn(page: Page) -> "Page | None":
    return Page.LAST if page is Page.FIRST else None


class Bank:
    def __call__(self, cents) -> list[Payment]:
        return charge(cents)


@pytest.mark.parametrize(
    "fn", [charge, partial(charge), Bank(), Bank().__call__, Payment], ids=lambda fn: type(fn)
)
def test_the_hints_of_any_callable_register_their_classes(h, fn):
    assert start(h, lambda job: steps.run("charge", fn, 5) == fn(5)).result()


async def pay_async(job):
    paid = await steps.aio.run("charge", charge, 5)
    page = await steps.aio.loop("pages", turn, Page.FIRST)
    await steps.aio.sleep("settle", 0.01)
    return [paid[0].cents, page.name]


def pay(job):
    paid, page = steps.run("charge", charge, 5), steps.loop("pages", turn, Page.FIRST)
    steps.sleep("settle", 0.01)
    return [paid[0].cents, page.name]


@pytest.mark.parametrize("handler", [pay, pay_async])
def test_runs_and_loops_register_their_classes(h, handler):
    job = start(h, handler)
    h.drain()
    assert job.result() == [5, "LAST"]


@pytest.mark.slow
@pytest.mark.threads
def test_a_new_process_knows_the_classes_of_stored_steps(manager):
    with Worker("q", pay, manager=manager, executor="process", recycle=Recycle(jobs=1)):
        assert manager.push("q", attempts=1).result(TIMEOUT) == [5, "LAST"]
