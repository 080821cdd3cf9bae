"""PostgreSQL against itself: a long queue, a transaction that stays open, limits, groups, events
and flows. On a server of its own with stock settings."""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter
from contextlib import ExitStack
from time import perf_counter, sleep

import psycopg
from harness import PAYLOAD, Row, Settings, each_round
from peer_pgqueuer import new_queue

from bunqueue_py import Ack, FlowNode, FlowProducer, JobSpec, Queue, QueueManager, Worker
from tests.support.postgres_server import Server


def fill(queue, jobs):
    for _ in range(0, jobs, 10_000):
        queue.add_bulk([("job", PAYLOAD)] * 10_000)


def take(queue, size):
    jobs = queue.manager.pull_batch(queue, size)
    queue.manager.ack_batch(map(Ack, jobs))
    return jobs


def seconds(work, *arguments):
    begun = perf_counter()
    work(*arguments)
    return perf_counter() - begun


def claim_rates(address, settings, name, prepare):
    """Claims and acks in a prepared database, as a share of the rate in one with 10,000 jobs."""
    with (
        new_queue(address) as queue,
        new_queue(f"{address}&dbname=template1") as short,
        ExitStack() as stack,
    ):
        prepare(queue, stack)
        fill(short, 10_000)

        def work():
            found = {}
            for label, size, calls in (("one at a time", 1, 500), ("by 100", 100, 50)):
                short.add_bulk([("job", PAYLOAD)] * size * calls)
                pairs = [
                    (seconds(take, short, size), seconds(take, queue, size)) for _ in range(calls)
                ]
                found[label] = sum(a for a, _ in pairs) / sum(b for _, b in pairs)
            return found

        return [
            Row(f"PostgreSQL, {name}, {label}", "x 10,000", values, "higher", 0.5, 0.9)
            for label, values in each_round(name, settings, work).items()
        ]


def limited(address):
    """Eight managers under a limit of 50 starts in any 500 ms and 20 at once."""
    with new_queue(address) as queue, ExitStack() as stack:
        queue.limits.set_rate_limit(50, 0.5)
        queue.limits.set_concurrency(20)
        for _ in range(8):
            other = Queue("q", stack.enter_context(QueueManager(address)))
            Worker(other, lambda job: sleep(0.1), concurrency=4).start()
        queue.add_bulk([("job", None)] * 450)
        queue.wait_until_empty()
        runs = [
            [round(t.timestamp() * 1000) for t in (j.started_at, j.finished_at)]
            for j in queue.iter_jobs()
        ]
    starts = sorted(start for start, _ in runs)
    return {
        "window": max(bisect_left(starts, at + 500) - i for i, at in enumerate(starts)),
        "at once": max(sum(start <= at < end for start, end in runs) for at in starts),
        "used": 100 * 4_000 * 50 / (sum(starts[-50:]) - sum(starts[:50])),
    }


def grouped(address):
    with new_queue(address) as queue:
        for i in range(900):
            queue.groups[str(i)].pause()
        queue.add_bulk(
            [
                JobSpec("job", group=str(i))
                for i in range(1_000)
                for _ in range(5 if i < 900 else 60)
            ]
        )
        served = Counter(job.group for job in take(queue, 200))
        took = seconds(
            lambda: [served.update(job.group for job in take(queue, 200)) for _ in range(25)]
        )
    assert len(served) == 100
    return {"groups": 5_000 / took, "unequal": max(served.values()) - min(served.values())}


def with_events(address):
    """The listener is in the adder's process, which is the worst case."""
    took = [0.0, 0.0]
    with new_queue(address) as queue:
        for heard in (False, True) * 5:
            stop = queue.manager.events.subscribe(lambda event: None) if heard else int
            took[heard] += seconds(lambda: [queue.add("job", PAYLOAD) for _ in range(200)])
            stop()
    return {"events": 100 * (1 - took[False] / took[True])}


def flows(address):
    with new_queue(address) as queue:
        producer = FlowProducer(queue.manager)
        nodes = [FlowNode("q", "job", PAYLOAD) for _ in range(9_999)]
        return {
            "fan": seconds(producer.add, FlowNode("q", "top", children=nodes)),
            "chain": seconds(producer.chain, [*nodes, FlowNode("q", "last")]),
        }


def measure(settings: Settings) -> list[Row]:
    queued = settings.size(quick=100_000, full=1_000_000)
    ended = settings.size(quick=20_000, full=100_000)
    with Server() as server:
        address = server.address

        def hold_open(queue, stack):
            connection = stack.enter_context(psycopg.connect(address))
            connection.execute("set transaction isolation level repeatable read; select 1")
            fill(queue, ended + 6_000 * settings.rounds)
            for _ in range(0, ended, 1_000):
                take(queue, 1_000)

        rows = claim_rates(
            address, settings, f"{queued:,} queued", lambda queue, _: fill(queue, queued)
        )
        rows += claim_rates(address, settings, f"open transaction, after {ended:,}", hold_open)
        found = each_round(
            "features",
            settings,
            lambda: limited(address) | grouped(address) | with_events(address) | flows(address),
        )
    return rows + [
        Row(f"PostgreSQL, {name}", unit, found[key], better, floor)
        for name, unit, key, better, floor in (
            ("limits: most starts in 500 ms", "jobs", "window", "lower", 50),
            ("limits: most at once", "jobs", "at once", "lower", 20),
            ("limits: rate used", "%", "used", "higher", 95),
            ("900 of 1,000 groups blocked", "jobs/s", "groups", "higher", 3_000),
            ("groups: most less least served", "jobs", "unequal", "lower", 1),
            ("adds lost to events", "%", "events", "lower", 20),
            ("adding a parent with 9,999 children", "s", "fan", "lower", 3),
            ("adding a chain of 10,000", "s", "chain", "lower", 3),
        )
    ]
