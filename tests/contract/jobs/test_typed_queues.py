"""A queue's types let their dataclasses, enums and models through, and no other class."""

from __future__ import annotations

import asyncio
import sys
from dataclasses import dataclass
from enum import Enum
from types import ModuleType
from typing import Annotated, Generic, TypeVar

import pytest

from bunqueue_py import (
    BatchOptions,
    FlowNode,
    FlowProducer,
    JobFailedError,
    JobSpec,
    JsonSerializer,
    Queue,
    QueueManager,
    SerializationError,
    Worker,
)
from tests.support.waiting import TIMEOUT

T = TypeVar("T")


class Size(Enum):
    LARGE = 2


@dataclass
class Order:
    item: str
    size: Size = Size.LARGE


@dataclass
class RushOrder(Order): ...


@dataclass
class Receipt:
    class Kind(Enum):
        PAID = 1

    total: int
    kind: Kind = Kind.PAID


@dataclass
class Box(Generic[T]):
    content: T


@dataclass
class OrderBox(Box[Order]): ...


class Orders(Queue[Order, Receipt]): ...


class RushOrders(Orders): ...


class Quoted(Queue["Order", "Receipt"]): ...


class Charged(Queue[T, Receipt]): ...


class ChargedOrders(Charged[Order]): ...


TEA = Order("tea")


def charge(job):
    return Receipt(len(job.data.item) * job.data.size.value)


@pytest.mark.parametrize(
    "make", [Queue[Order, Receipt], Orders, RushOrders, Quoted, Charged[Order], ChargedOrders]
)
def test_each_way_to_declare_types_allows_the_data_and_the_result(h, make):
    orders = make("orders", h.manager)
    h.worker("orders", charge)
    job = orders.add("charge", TEA)
    h.drain()
    assert (orders.get_job(job.id).data, job.result()) == (TEA, Receipt(6))


def test_each_way_to_add_takes_the_declared_class(h):
    orders = Queue[Order, Receipt]("orders", h.manager)
    orders.schedulers.upsert("daily", every=86_400, job=JobSpec("charge", TEA))
    jobs = [
        *orders.add_bulk([("charge", TEA), JobSpec("charge", TEA)]),
        asyncio.run(orders.aio.add("charge", TEA)),
        *asyncio.run(orders.aio.add_bulk([("charge", TEA)])),
        FlowProducer(h.manager).add(FlowNode(orders, "charge", TEA)).job,
        orders.schedulers.run_now("daily"),
        h.manager.push("orders", TEA),
    ]
    assert [job.data for job in orders.get_jobs()] == [TEA] * 7
    h.worker("orders", lambda batch: [charge(job) for job in batch], batch=BatchOptions(7))
    h.advance(minutes=1)
    assert [job.result() for job in jobs] == [Receipt(6)] * 7


@pytest.mark.engine_independent
@pytest.mark.parametrize(
    ("hint", "value"),
    [
        (dict[str, list[Order]], {"a": [TEA]}),
        (Receipt | Order | None, TEA),
        (Annotated[Order, {"unhashable": []}], TEA),
        (Box[Order], Box(TEA)),
        (Box[Order], Box[Order](TEA)),
        (OrderBox, OrderBox(TEA)),
    ],
)
def test_a_class_is_found_inside_a_type(manager, hint, value):
    assert Queue[hint]("orders", manager).add("charge", value).refresh().data == value


LATER = """
from dataclasses import dataclass
from bunqueue_py import Queue

@dataclass
class Cart:
    lines: list["Line"]

carts = Queue[Cart]("carts", manager)

@dataclass
class Line:
    item: str
"""


@pytest.mark.engine_independent
@pytest.mark.parametrize("first", ["add", "read"])
def test_a_field_may_name_a_class_that_is_defined_after_the_queue(manager, monkeypatch, first):
    shop = ModuleType("later_shop")
    shop.manager = manager
    monkeypatch.setitem(sys.modules, shop.__name__, shop)
    exec(LATER, vars(shop))
    cart = shop.Cart([shop.Line("tea")])
    if first == "add":
        assert shop.carts.add("buy", cart).refresh().data == cart
    else:
        writer = JsonSerializer()
        writer.register(shop.Cart)
        writer.register(shop.Line)
        assert manager.decode(writer.dumps(cart)) == cart


@pytest.mark.engine_independent
def test_a_class_that_no_queue_of_the_manager_declares_is_refused(manager):
    orders = Queue[Order]("orders", manager)
    writer = JsonSerializer()
    for undeclared in (RushOrder("tea"), Box(1)):
        with pytest.raises(SerializationError, match=r"Queue\[Data, Result\]"):
            orders.add("charge", undeclared)
    writer.register(Box)
    with pytest.raises(SerializationError, match="Box, which is not registered"):
        manager.decode(writer.dumps(Box(1)))
    with QueueManager() as other, pytest.raises(SerializationError, match="without quotes"):
        Queue["Order"]("orders", other).add("charge", TEA)


@pytest.mark.engine_independent
def test_a_queue_that_is_made_from_another_has_its_types(manager, h):
    orders = Queue[Order]("orders", manager)
    assert orders.__orig_class__ == Queue[Order]
    assert h.queue(orders).add("charge", TEA).refresh().data == TEA


@pytest.mark.engine_independent
def test_a_queue_for_each_request_leaves_one_declaration(manager):
    for _ in range(3):
        Queue[Order]("orders", manager)
    assert len(manager.backend.serializer._tags.finders) == 1


@pytest.mark.engine_independent
def test_a_read_only_view_reads_the_types_of_its_own_queues(tmp_path):
    with QueueManager(tmp_path / "jobs.db") as manager:
        Orders("orders", manager).add("charge", TEA)
    with QueueManager.open_readonly(tmp_path / "jobs.db") as view:
        assert Queue[Order]("orders", view).get_jobs()[0].data == TEA
    with QueueManager.open_readonly(tmp_path / "jobs.db") as view:
        (job,) = Queue("orders", view).get_jobs()
        with pytest.raises(SerializationError, match="not registered"):
            _ = job.data


def echo(job):
    return job.data


@pytest.mark.slow
@pytest.mark.threads
def test_a_worker_process_gets_the_classes_that_it_can_import(manager):
    @dataclass
    class Local: ...

    orders = Queue[Order | Local, Receipt]("orders", manager)
    with Worker(orders, {"charge": charge, "echo": echo}, executor="process"):
        with pytest.raises(JobFailedError, match="Local, which is not registered"):
            orders.add("echo", Local()).result(TIMEOUT)
        assert orders.add("charge", TEA).result(TIMEOUT) == Receipt(6)


MODELS = """
from typing import Generic, TypeVar
from pydantic import BaseModel

T = TypeVar("T")

class Line(BaseModel):
    item: str

class Page(BaseModel, Generic[T]):
    rows: list[T]

def echo(job):
    return job.data
"""


@pytest.mark.slow
@pytest.mark.threads
@pytest.mark.engine_independent
def test_a_worker_process_gets_a_generic_model(manager, tmp_path, monkeypatch):
    pytest.importorskip("pydantic")
    (tmp_path / "paged_models.py").write_text(MODELS)
    monkeypatch.syspath_prepend(tmp_path)
    import paged_models as models

    page = models.Page[models.Line](rows=[models.Line(item="tea")])
    pages = Queue[type(page), type(page)]("pages", manager)
    with Worker(pages, models.echo, executor="process"):
        assert pages.add("echo", page).result(TIMEOUT) == page
