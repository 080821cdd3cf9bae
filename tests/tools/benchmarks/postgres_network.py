"""PostgreSQL behind a local proxy that delays each round trip by 20 ms, and the load that adds and
idle workers put on the server. On a server of its own."""

from __future__ import annotations

import statistics
from contextlib import ExitStack
from time import perf_counter, sleep

import psycopg
from harness import PAYLOAD, Row, Settings, each_round
from peer_pgqueuer import new_queue
from postgres_load import seconds

from bunqueue_py import JobSpec, Queue, QueueManager, Worker
from tests.postgres.proxy import Proxy
from tests.support.postgres_server import Server

ROUND_TRIP_S = 0.02


def round_trips_of_an_add(address, far):
    """After a quiet time, like the add of a web request. Reading a flag takes one round trip."""
    with new_queue(address), QueueManager(far) as manager:
        queue, ratios = Queue("q", manager), []
        for _ in range(11):
            sleep(3 * ROUND_TRIP_S)
            read = seconds(manager.is_paused, "q")
            ratios.append(seconds(queue.add, "job", PAYLOAD) / read)
    return statistics.median(ratios)


def jobs_per_second(address, far, duration, *, timeout=None, limit=None):
    starts = []
    with new_queue(address) as queue, QueueManager(far) as manager:
        if limit:
            queue.limits.set_concurrency(limit)
        queue.add_bulk([JobSpec("job", PAYLOAD, timeout=timeout)] * 1_000 * duration)
        with Worker("q", lambda job: starts.append(job.id), manager=manager, concurrency=16):
            sleep(1)  # Let the worker open its connections before the measurement.
            before = len(starts)
            took = seconds(sleep, duration)
            return (len(starts) - before) / took


def growth_of_a_bulk_add(address, far):
    """The time for each job in a batch of 10,000, in units of that in a batch of 1,000."""

    def per_job(size):
        specs = [JobSpec("job", PAYLOAD, group=str(size), group_limit=size)] * size
        return (seconds(manager.push_batch, "q", specs) - ROUND_TRIP_S) / size

    with new_queue(address), QueueManager(far) as manager:
        per_job(1)
        small = per_job(1_000)
        return per_job(10_000) / small


def subtransactions(address, far):
    with (
        new_queue(address),
        QueueManager(far) as manager,
        psycopg.connect(address) as connection,
    ):
        with manager.joining(connection):
            for _ in range(100):
                manager.push("q", PAYLOAD)
        # Count the subtransactions by their ids: each one that writes a row gets its own `xmin`.
        query = (
            "select count(distinct xmin::text) from bunqueue.job "
            "where xmin <> pg_current_xact_id()::xid"
        )
        return connection.execute(query).fetchone()[0] / 100


def idle_statements(address, proxy, duration):
    """Ten managers stand for ten processes."""
    with new_queue(address), ExitStack() as stack:
        # Turn the proxy's delay off. With it, starting and closing 500 workers would take most of
        # the benchmark's time.
        proxy.delay = 0
        for _ in range(10):
            manager = stack.enter_context(QueueManager(proxy.address))
            for number in range(50):
                Worker(f"q{number}", lambda job: None, manager=manager).start()
        proxy.delay = ROUND_TRIP_S / 2
        sleep(2)
        before, begun = len(proxy.replies), perf_counter()
        sleep(duration)
        rate = (len(proxy.replies) - before) / (perf_counter() - begun)
        proxy.delay = 0
    return rate


def measure(settings: Settings) -> list[Row]:
    duration = settings.size(quick=2, full=5)
    with Server(max_connections=200) as server, Proxy(server) as proxy:
        near, far = server.address, proxy.address

        def work():
            proxy.delay = ROUND_TRIP_S / 2
            return {
                "add": round_trips_of_an_add(near, far),
                "timeout": jobs_per_second(near, far, duration, timeout=60),
                "limit": jobs_per_second(near, far, duration, limit=100),
                "bulk": growth_of_a_bulk_add(near, far),
                "joining": subtransactions(near, far),
                "idle": idle_statements(near, proxy, 2 * duration + 1),
            }

        found = each_round("network", settings, work)
    return [
        Row(f"PostgreSQL 20 ms away, {name}", unit, found[key], better, floor)
        for name, unit, key, better, floor in (
            ("an add", "round trips", "add", "lower", 1.3),
            ("16 threads, jobs with a timeout", "jobs/s", "timeout", "higher", 300),
            ("16 threads, queue with a limit", "jobs/s", "limit", "higher", 300),
            ("a job among 10,000 with group_limit", "x among 1,000", "bulk", "lower", 1.5),
            ("10 idle managers, 50 queues each", "statements/s", "idle", "lower", 30),
            ("a plain add in joining", "subtransactions", "joining", "lower", 0),
        )
    ]
