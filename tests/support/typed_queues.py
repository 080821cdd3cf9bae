"""Right and wrong uses of typed and untyped queues, for type checkers to judge."""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any
from unittest.mock import Mock

from typing_extensions import Unpack, assert_type

from bunqueue_py import (
    BatchOptions,
    FlowNode,
    FlowProducer,
    Job,
    JobOptions,
    JobSpec,
    Queue,
    QueueManager,
    Tasks,
    Worker,
)
from bunqueue_py.testing import Harness


@dataclass
class Order:
    item: str


@dataclass
class Receipt:
    total: int


class Orders(Queue[Order, Receipt]):
    def place(self, item: str) -> Job[Order, Receipt]:
        self.add("charge", item)  # wrong
        return self.add("charge", Order(item))


manager = QueueManager()
orders = Queue[Order, Receipt]("orders", manager)
either = Queue[Order | Receipt | None]("either", manager)
plain = Queue("plain", manager)
h = Harness()
ten = BatchOptions(10)
tea = Order("tea")


def charge(job: Job[Order, Receipt]) -> Receipt:
    print(job.data.itme)  # wrong
    job.update_data("tea")  # wrong
    return Receipt(len(job.data.item))


async def charge_later(job: Job[Order]) -> Receipt:
    return Receipt(1)


def charge_any(job: Job) -> Any: ...


def charge_either(job: Job[Order | Receipt | None]) -> Receipt:
    return Receipt(1)


def refund(job: Job[Receipt, Receipt]) -> Receipt:
    return job.data


def describe(job: Job[Order]) -> str:
    return job.data.item


async def describe_later(job: Job[Order]) -> str:
    return job.data.item


def charge_all(jobs: list[Job[Order, Receipt]]) -> list[Receipt]:
    return []


async def charge_some(
    jobs: Sequence[Job[Order]],
) -> dict[Job[Order], Receipt | ValueError]:
    return {}


def refund_all(jobs: list[Job[Receipt]]) -> None: ...


def describe_all(jobs: list[Job[Order]]) -> list[str]:
    return []


def adding() -> None:
    assert_type(orders.add("charge", tea, priority=1, custom_id="a"), Job[Order, Receipt])
    assert_type(orders.add("charge", tea).result(), Receipt)
    assert_type(orders.add("charge", tea).return_value, Receipt | None)
    assert_type(either.add("sweep"), Job[Order | Receipt | None, Any])
    either.add_bulk([("a", tea), ("b", None), JobSpec("c", Receipt(1)), JobSpec("d")])
    orders.add("charge", {"item": "tea"})  # wrong
    orders.add("charge", None)  # wrong
    orders.add("charge")  # wrong
    orders.add("charge", tea, priorty=1)  # wrong
    either.add("charge", "tea")  # wrong
    Orders("orders").add("charge", "tea")  # wrong
    orders.add_bulk([("charge", tea), JobSpec("charge", tea, priority=1)])
    orders.add_bulk(JobSpec("charge", Order(item)) for item in "ab")
    orders.add_bulk([("charge", "tea")])  # wrong
    orders.add_bulk([JobSpec("charge", "tea")])  # wrong
    orders.add_bulk([JobSpec("charge")])  # wrong
    orders.add_bulk([JobSpec("charge", item) for item in "ab"])  # wrong
    orders.update_data("id", "tea")  # wrong
    orders.schedulers.upsert("daily", every=60, job=JobSpec("charge", tea))
    orders.schedulers.upsert("daily", every=60, job=JobSpec("charge", "tea"))  # wrong
    FlowProducer(manager).chain([FlowNode(orders, "charge", tea), FlowNode(plain, "ship", 1)])
    FlowNode(either, "charge", tea, children=[FlowNode("any", "name", 1, on_failure="wait")])
    FlowNode(orders, "charge", "tea")  # wrong
    FlowNode(orders, "charge", tea, on_failure="ignore")  # wrong


async def adding_on_a_loop() -> None:
    assert_type(await (await orders.aio.add("charge", tea)), Receipt)
    assert_type(await orders.aio.add_bulk([("charge", tea)]), list[Job[Order, Receipt]])
    await either.aio.add("sweep")
    await orders.aio.add("charge")  # wrong
    await orders.aio.add("charge", "tea")  # wrong
    await orders.aio.add_bulk([JobSpec("charge", "tea")])  # wrong


def reading() -> None:
    assert_type(orders.get_job("id"), Job[Order, Receipt] | None)
    assert_type(orders.get_jobs()[0].refresh().data, Order)
    assert_type(next(orders.iter_jobs()).data, Order)
    assert_type(orders.find().jobs[0].data, Order)
    assert_type(orders.dlq.entries()[0].job.data, Order)
    assert_type(orders.manager, QueueManager)
    assert_type(Queue(orders, manager), Queue[Order, Receipt])
    assert_type(h.queue(orders), Queue[Order, Receipt])
    Tasks(queue=orders)


def working() -> None:
    Worker(orders, charge, concurrency=2)
    Worker(Orders("orders"), charge_later)
    Worker(orders, charge_any)
    Worker(orders, charge_either)
    Worker(either, charge_either)
    Worker(orders, Mock())
    Worker(orders, "shop:charge", executor="process")
    Worker(orders, lambda job: Receipt(len(job.data.item)))
    Worker(orders, {"a": charge, "b": charge_later, "*": lambda job: Receipt(1)})
    Worker(orders, charge_all, batch=ten)
    Worker(orders, {"a": charge_all, "b": charge_some}, batch=ten)
    Worker(orders, refund)  # wrong
    Worker(Orders("orders"), refund)  # wrong
    Worker(either, charge)  # wrong
    Worker(orders, describe)  # wrong
    Worker(orders, describe_later)  # wrong
    Worker(orders, lambda job: Receipt(job.data.itme))  # wrong
    Worker(orders, {"a": charge, "b": refund})  # wrong
    Worker(orders, charge_all)  # wrong
    Worker(orders, refund_all, batch=ten)  # wrong
    Worker(orders, describe_all, batch=ten)  # wrong
    h.worker(orders, charge)
    h.worker(orders, {"a": charge_later})
    h.worker(orders, charge_all, batch=ten)
    h.worker(orders, refund)  # wrong
    h.worker(orders, {"a": describe})  # wrong
    h.worker(orders, refund_all, batch=ten)  # wrong


class Logged(Queue):
    def add(self, name: str, data: Any = None, **options: Unpack[JobOptions]) -> Job:
        return super().add(name, data, **options)


async def without_types(groups: list[str], options: dict[str, Any], unknown: Any) -> None:
    assert_type(plain, Queue[Any, Any])
    assert_type(h.queue("plain"), Queue[Any, Any])
    assert_type(plain.add("sweep"), Job[Any, Any])
    assert_type(plain.add("sweep", unknown, **options), Job[Any, Any])
    await plain.aio.add("sweep")
    await asyncio.to_thread(plain.add, "sweep", priority=1)
    partial(plain.add, "sweep")()
    specs = [JobSpec("a", 1), JobSpec("b", 2)]
    specs.append(JobSpec("c", "text"))
    specs.append(JobSpec("d"))
    specs.append(JobSpec("e", unknown, **options))
    assert_type(JobSpec("a", unknown).name, str)
    spec = JobSpec("a")
    spec = JobSpec("a", {"to": 1})
    spec.data = "text"
    empty = JobSpec("a", {})
    mixed = [JobSpec("a", []), JobSpec("b", "text"), JobSpec("c"), empty]
    plain.add_bulk(mixed)
    plain.add_bulk(map(JobSpec, groups))
    plain.add_bulk(map(JobSpec, groups, range(3)))
    manager.push_batch(orders, mixed)
    leaf = FlowNode("a", "b", {})
    leaf.data["key"] = 1
    plain.add_bulk([*specs, spec, ("e", None)])
    nodes = [FlowNode(plain, "a", 1)]
    nodes.append(FlowNode("b", "b", "text"))
    Worker(plain, refund)
    Worker(Queue("inline"), describe)
    Worker(Logged("logged"), {"a": refund, "b": describe})
    Worker(plain, lambda job: groups.append(job.group))
    Worker(plain, lambda job: job.group.upper())
    Worker(plain, lambda job: job.error + "!")
    Worker(plain, lambda job: f"{job.started_at.year}")
    Worker(plain, lambda job: [len(job.group), {"at": job.started_at.year}])
    Worker(plain, lambda jobs: [job.group.upper() for job in jobs], batch=ten)
    Worker(plain, describe_all, batch=ten)
    Worker(plain if groups else "plain", describe)
    h.worker(plain, lambda jobs: [job.group.upper() for job in jobs], batch=ten)
