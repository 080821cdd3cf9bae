from bunqueue_py import Queue, QueueManager, Worker

manager = QueueManager("jobs.db")  # QueueManager() keeps jobs in memory

manager.push("mail", "bob", priority=5)

while (job := manager.pull("mail")) is not None:
    try:
        result = f"sent to {job.data}"
    except Exception as error:
        manager.fail(job, error)
    else:
        manager.ack(job, result)

mail = Queue("mail", manager, defaults={"attempts": 5})

with Worker(mail, lambda job: f"sent to {job.data}", concurrency=4):
    print(mail.add("welcome", "ada").result(timeout=10))  # sent to ada

import asyncio


async def main():
    outgoing: asyncio.Queue[str] = asyncio.Queue()

    async def send(job):
        await outgoing.put(job.data)

    async with Worker(mail, send):
        await mail.aio.add("welcome", "ada")
        print(await outgoing.get())  # ada


asyncio.run(main())

from dataclasses import dataclass

from bunqueue_py import JsonSerializer, ManagerConfig

serializer = JsonSerializer()
config = ManagerConfig(serializer=serializer)


@serializer.register
@dataclass
class Order:
    item: str


with QueueManager(config=config) as shop:
    assert shop.push("orders", Order("tea")).data == Order("tea")

from bunqueue_py import FlowNode, FlowProducer


def place_order(manager, order):
    charge = FlowNode("orders", "charge", order, timeout=10, backoff=60)
    ship = FlowNode("orders", "ship", order)
    return FlowProducer(manager).chain([charge, ship])[-1]


def order_worker(manager, charge):
    def ship(job):
        (receipt,) = job.children_values().values()
        return f"shipped {job.data.item} with {receipt}"

    return Worker(Queue("orders", manager), {"charge": charge, "ship": ship}, concurrency=2)

manager.close()  # or open the manager in a `with` block

from unittest.mock import Mock

from bunqueue_py.testing import Harness, hang


def test_an_order_ships_after_a_timeout():
    charge = Mock(side_effect=[hang(), "receipt 1"])
    with Harness(config=config) as h, order_worker(h.manager, charge):
        shipment = place_order(h.manager, Order("tea"))
        h.advance(minutes=5)  # takes no real time
        assert shipment.result() == "shipped tea with receipt 1"
