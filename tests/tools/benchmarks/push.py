"""The cost of custom ids and deduplication keys, relative to a plain push.

Every job has a new custom id or key. Creating these strings and the specs of batches is not timed.
Both sides create a `Deduplication` while timed, so the ratio shows only the extra work of the push.
The rows "and its Deduplication" also count the creation as extra work. The two sides alternate, and
each gets a new manager in each round, so that both hold the same number of jobs.
"""

from __future__ import annotations

import gc
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import count
from time import perf_counter, sleep
from typing import Any

from harness import PAYLOAD, Row, Samples, Settings, each_round, micros, rounds, turned

from bunqueue_py import Deduplication, JobSpec, Queue, QueueManager

PIECE = 250
BATCH = 1_000
LARGEST = 100_000
TTL = 3_600
FLOOR = 1.15

Push = Callable[[QueueManager, list[str]], float]
"""Pushes one job for each name, and returns the seconds per push."""


def plain(manager: QueueManager, names: list[str]) -> float:
    push = manager.push
    start = perf_counter()
    for _ in names:
        push("q", PAYLOAD)
    return (perf_counter() - start) / len(names)


def custom_id(manager: QueueManager, names: list[str]) -> float:
    push = manager.push
    start = perf_counter()
    for name in names:
        push("q", PAYLOAD, custom_id=name)
    return (perf_counter() - start) / len(names)


def plain_with_key(manager: QueueManager, names: list[str]) -> float:
    """The baseline for `key`: creates the same `Deduplication`, but does not pass it."""
    push = manager.push
    start = perf_counter()
    for name in names:
        Deduplication(name)
        push("q", PAYLOAD)
    return (perf_counter() - start) / len(names)


def plain_with_ttl(manager: QueueManager, names: list[str]) -> float:
    """The baseline for `key_with_ttl`."""
    push = manager.push
    start = perf_counter()
    for name in names:
        Deduplication(name, ttl=TTL)
        push("q", PAYLOAD)
    return (perf_counter() - start) / len(names)


def plain_with_hold(manager: QueueManager, names: list[str]) -> float:
    """The baseline for `held_key`."""
    push = manager.push
    start = perf_counter()
    for name in names:
        Deduplication(name, ttl=TTL, hold="ttl")
        push("q", PAYLOAD)
    return (perf_counter() - start) / len(names)


def key(manager: QueueManager, names: list[str]) -> float:
    """A key, which its job has for as long as it lives."""
    push = manager.push
    start = perf_counter()
    for name in names:
        push("q", PAYLOAD, deduplication=Deduplication(name))
    return (perf_counter() - start) / len(names)


def key_with_ttl(manager: QueueManager, names: list[str]) -> float:
    """A key for an hour at most."""
    push = manager.push
    start = perf_counter()
    for name in names:
        push("q", PAYLOAD, deduplication=Deduplication(name, ttl=TTL))
    return (perf_counter() - start) / len(names)


def held_key(manager: QueueManager, names: list[str]) -> float:
    """A key that stays taken for an hour, whatever becomes of its job."""
    push = manager.push
    start = perf_counter()
    for name in names:
        push("q", PAYLOAD, deduplication=Deduplication(name, ttl=TTL, hold="ttl"))
    return (perf_counter() - start) / len(names)


def batch(
    options: Callable[[str], dict[str, Any]], manager: QueueManager, names: list[str]
) -> float:
    """Seconds per job of one batch. Creating the specs is not timed."""
    specs = [JobSpec("default", PAYLOAD, **options(name)) for name in names]
    gc.collect(0)  # Otherwise the specs could trigger a garbage collection during the timed push.
    start = perf_counter()
    manager.push_batch("q", specs)
    return (perf_counter() - start) / len(names)


ONE_BY_ONE: dict[str, tuple[Push, Push, float | None]] = {
    "push, custom id": (custom_id, plain, FLOOR),
    "push, key": (key, plain_with_key, FLOOR),
    "push, key+ttl": (key_with_ttl, plain_with_ttl, FLOOR),
    "push, hold='ttl'": (held_key, plain_with_hold, None),
    "push, key and its Deduplication": (key, plain, None),
    "push, key+ttl and its Deduplication": (key_with_ttl, plain, None),
}
"""For each row: the measured push, its baseline, and the highest allowed ratio."""

BATCHES: dict[str, Callable[[str], dict[str, Any]]] = {
    "batch, custom id": lambda name: {"custom_id": name},
    "batch, key": lambda name: {"deduplication": Deduplication(name)},
    "batch, key+ttl": lambda name: {"deduplication": Deduplication(name, ttl=TTL)},
    "batch, hold='ttl'": lambda name: {"deduplication": Deduplication(name, ttl=TTL, hold="ttl")},
}


def one_round(found: Samples, named: Push, baseline: Push, piece: int, pieces: int) -> None:
    """Measures `named` in short runs that alternate with `baseline`."""
    numbers = count()

    def some(push: Push, manager: QueueManager) -> float:
        return push(manager, [f"order-{next(numbers)}" for _ in range(piece)])

    with QueueManager() as measured, QueueManager() as other:
        # Warm up, because the first pushes create the queue and its indexes.
        some(named, measured)
        some(baseline, other)
        found.add_pieces(
            partial(some, named, measured), partial(some, baseline, other), pieces=pieces
        )
    gc.collect()


def single_adds(manager: QueueManager, names: list[str]) -> float:
    """One `add` for each name."""
    queue, start = Queue("q", manager), perf_counter()
    for _ in names:
        queue.add("default", PAYLOAD)
    return (perf_counter() - start) / len(names)


def bulk_with_specs(manager: QueueManager, names: list[str]) -> float:
    """Seconds per job of one `add_bulk`, including the creation of the specs."""
    queue, start = Queue("q", manager), perf_counter()
    queue.add_bulk([JobSpec("default", PAYLOAD) for _ in names])
    return (perf_counter() - start) / len(names)


def bulk_against_single_adds() -> dict[str, float]:
    """How many times faster `bulk_with_specs` is. Each has its own run, because the garbage
    collector would charge the objects of the one to the other."""
    names, seconds = [""] * BATCH, []
    for add in (single_adds, bulk_with_specs):
        gc.collect()
        with QueueManager() as manager:
            seconds.append(sum(add(manager, names) for _ in range(20)))
    return {"rate": seconds[0] / seconds[1]}


def largest_batch() -> dict[str, float]:
    """The rate of the largest batch relative to single adds, and the milliseconds of another
    thread's longest call during that batch."""
    specs, longest = [("default", PAYLOAD)] * LARGEST, 0.0
    with QueueManager() as manager:
        queue, start = Queue("q", manager), perf_counter()
        for name, data in specs:
            queue.add(name, data)
        alone = perf_counter() - start
    with QueueManager() as manager:
        queue, start = Queue("q", manager), perf_counter()
        queue.add_bulk(specs)
        in_bulk = perf_counter() - start
    with QueueManager() as manager, ThreadPoolExecutor(1) as pool:
        manager.push("q", PAYLOAD)
        adding = pool.submit(manager.push_batch, "q", specs)
        while not adding.done():
            start = perf_counter()
            manager.counts("q")
            longest = max(longest, perf_counter() - start)
            sleep(0.001)
    return {"rate": alone / in_bulk, "wait": longest * 1000}


def measure(settings: Settings) -> list[Row]:
    """Six kinds of pushes, four kinds of batches, and two batches against single adds."""
    pieces = settings.size(quick=40, full=120)
    found = {name: Samples() for name in (*ONE_BY_ONE, *BATCHES)}
    without = partial(batch, lambda name: {})
    for number in rounds(settings, "names of a push"):
        for name in turned(list(found), number):
            if name in ONE_BY_ONE:
                one_round(found[name], *ONE_BY_ONE[name][:2], PIECE, pieces)
            else:
                with_options = partial(batch, BATCHES[name])
                one_round(found[name], with_options, without, BATCH, pieces // 4)
    largest = each_round("largest batch", settings, largest_batch)
    bulk = each_round("add_bulk", settings, bulk_against_single_adds)
    return [
        Row(f"batch of {BATCH:,} and its JobSpecs", "x single adds", bulk["rate"], "higher"),
        Row(f"batch of {LARGEST:,}", "x single adds", largest["rate"], "higher", floor=1),
        Row(f"batch of {LARGEST:,}: others wait", "ms", largest["wait"]),
    ] + [
        Row(
            name,
            "plain pushes",
            samples.cost(),
            floor=ONE_BY_ONE[name][2] if name in ONE_BY_ONE else None,
            note=f"{micros(samples.measured)} a job, plain {micros(samples.baseline)}",
        )
        for name, samples in found.items()
    ]
