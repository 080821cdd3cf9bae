"""A malformed request fails only itself: the owner goes on serving, and its file stays whole."""

import copy
import json
import logging
import random
import threading
import tracemalloc
from contextlib import suppress

import pytest

from bunqueue_py import (
    BunqueueError,
    Deduplication,
    FlowNode,
    FlowProducer,
    JobSpec,
    Queue,
    QueueManager,
    StorageError,
    ValidationError,
)
from bunqueue_py.core.engine.interface import ClaimSpec
from bunqueue_py.share import channel
from bunqueue_py.share.add_request import ADD
from bunqueue_py.share.codec import Codec
from bunqueue_py.share.links import MemoryLink
from bunqueue_py.share.transport import Disconnected
from bunqueue_py.testing import VirtualClock
from tests.share.sharers import Survivor
from tests.support.checks import check
from tests.support.fake_workers import FakeStatus, join
from tests.support.internals import claim_with_prefetch
from tests.support.waiting import TIMEOUT

WRONG_VALUES = [
    *(None, True, 0, -1, 1 << 70, 1 << 50, 1.5, float("nan"), "", "q", "\ud800", "a\0b", {"a": 1}),
    *([], ["l"], ["t", 1], ["l", ["l"]], ["b", 0], ["b", 9], ["?", "x"], ["s", 1], ["*"], ["r", 0]),
    *(["R", 1 << 40, None], ["o", "JobSpec"], ["n", "Failure"], ["p", "os:getpid"]),
    ["a", 0, ["x", "KeyboardInterrupt", ["t"], {}, None]],
]


REQUESTS = 45
"""At least as many as a round sends."""


def use_everything(manager):
    """Sends a request of most kinds, and leaves jobs in most states."""
    queue = Queue("q", manager)
    delayed = queue.add("a", 1, delay=60, tags=["t"], deduplication=Deduplication("key"))
    queue.add_bulk([JobSpec("b", n, priority=n, group="g") for n in range(8)])
    FlowProducer(manager).add(FlowNode("q", "parent", children=[FlowNode("q", "child")]))
    join(manager, FakeStatus())
    claim_with_prefetch(manager.backend, "q", 2, timeout_ms=0)
    manager.backend.ack_and_claim([], ClaimSpec("q", 1, 30_000, "w"))
    done, failed, released, running = manager.pull_batch("q", 4, owner="me")
    running.update_progress(5, "half")
    running.log("text")
    manager.extend_lock(running, 60)
    manager.backend.save_step(running.id, running.token, "run", "step", "done", b"1")
    manager.ack(done, "result")
    manager.fail(failed, "error")
    manager.release(released)
    manager.signal(delayed.id, "go", 1)
    delayed.update_data(2)
    delayed.change_priority(3)
    delayed.change_delay(4)
    queue.add("c").cancel()
    queue.limits.set_concurrency(50)
    queue.limits.set_rate_limit(100, per=1)
    queue.groups["g"].cool_down(0.001)
    queue.groups["other"].pause()
    queue.stalls.configure(max_stalls=2)
    queue.dlq.configure(auto_retry=True)
    queue.schedulers.upsert("tick", every=10, limit=3)
    queue.dlq.retry_all()
    queue.counts()
    Queue("other", manager).pause()


def places_in(values):
    for key, value in enumerate(values) if isinstance(values, list) else values.items():
        yield values, key
        if isinstance(value, (list, dict)):
            yield from places_in(value)


def damaged(dice, message):
    values, blobs = copy.deepcopy(message[0]), list(message[1])
    container, key = dice.choice(list(places_in(values)))
    if dice.random() < 0.1:
        del container[key]
    else:
        container[key] = copy.deepcopy(dice.choice(WRONG_VALUES))
    return values, blobs


@pytest.mark.parametrize("part", range(2))
def test_damaged_requests_leave_the_owner_and_its_file_whole(
    tmp_path, caplog, monkeypatch, slow_rounds, part
):
    """In each round, one request is first sent in damaged forms, which so meet the state that the
    request expects."""
    call = MemoryLink.call
    for seed in range(part, slow_rounds(2 * REQUESTS, 4 * REQUESTS), 2):
        dice, clock, path = random.Random(seed), VirtualClock(), tmp_path / f"{seed}.db"

        def send_damaged_first(link, message, *, waits, dice=dice, left=[seed % REQUESTS]):  # noqa: B006
            left[0] -= 1
            # A damaged claim could wait forever, so one of `ack_and_claim` stands for them.
            for _ in range(60 if left[0] == -1 and message[0][0] != "claim" else 0):
                call(link, damaged(dice, message), waits=waits)
            return call(link, message, waits=waits)

        with QueueManager(path, clock=clock, background=False) as owner:
            with Survivor(owner, clock, 1) as guest, monkeypatch.context() as patch:
                patch.setattr(MemoryLink, "call", send_damaged_first)
                with suppress(
                    BunqueueError, ValueError
                ):  # A damaged request may be another valid one.
                    use_everything(guest)
            clock.advance(seconds=120)
            owner.run_pending()
            owner.flush()
            check(owner)
            assert not [task for task in owner.health().tasks if task.error], seed
            counts = owner.stats().counts
        caplog.clear()
        with QueueManager(path, clock=clock, background=False) as reopened:
            assert reopened.stats().counts.total == counts.total, seed
            assert not [r.message for r in caplog.records if r.levelno >= logging.ERROR], seed


@pytest.fixture
def guest(path):
    with QueueManager(path, share=True), QueueManager(path, share="join") as manager:
        yield manager


@pytest.mark.threads
@pytest.mark.parametrize(
    "values",
    [
        [],
        ["ping"],
        [[], "call", "", None, 0],
        [ADD, "change", 7, "q", "name"],
        [ADD, "change", "\ud800", "q", "name"],
        ["set_concurrency", "change", "", None, "q", None, ["l"], 0],
        ["cool_down", "change", "", None, "q", None, 1 << 70, 0],
        ["configure_stalls", "change", "", None, "q", ["n", "StallSettings", 1, 2, 3, ["s"]], 0],
        ["claim", "call", "", None, ["n", "Claim", "q", 1, 0, -5, *[None] * 10], ["l"], 0],
    ],
    ids=str,
)
def test_a_malformed_request_gets_an_error_and_its_connection_stays(guest, values):
    calls = guest.backend.calls
    ok, error = calls.codec.unpack(*calls.link.call((values, [b"1"]), waits=0))
    assert (ok, type(error)) == (False, ValidationError)
    assert guest.push("q", durable=True) == guest.pull("q")


def test_an_add_with_the_id_of_another_job_is_refused(guest):
    job, calls = guest.push("q", "first"), guest.backend.calls
    reply = calls.link.call(([ADD, "change", job.id, "other", "name"], [b"1"]), waits=0)
    assert isinstance(calls.codec.unpack(*reply)[1], ValidationError)
    assert guest.pull("q").data == "first"


@pytest.mark.parametrize("value", [["R", 1 << 40, None], ["l", *[["R", 900_000, None]] * 1_000]])
def test_a_short_message_cannot_ask_for_much_memory(value):
    tracemalloc.start()
    try:
        with pytest.raises(StorageError):
            Codec().unpack([value, 0], [])
        assert tracemalloc.get_traced_memory()[1] < 20_000_000
    finally:
        tracemalloc.stop()


def test_a_list_of_equal_values_may_be_longer_than_that_limit():
    values = [[None] * 700_000] * 2
    assert Codec().unpack(*Codec().pack(values)) == values


@pytest.mark.threads
def test_damaged_bytes_end_only_their_connection(path, guest, monkeypatch):
    errors = []
    monkeypatch.setattr(threading, "excepthook", errors.append)
    dice = random.Random(1)
    greeting = list(guest.backend.calls.link._greeting)
    for _ in range(60):
        connection = channel.connect(str(path.resolve()))
        connection.watch(lambda late: TIMEOUT)
        connection.authenticate()
        text = json.dumps(damaged(dice, ([[1], *greeting], []))[0]).encode()
        message = bytearray(channel._pack_head(channel._MAGIC, len(text), 1) + text + b"x")
        if dice.random() < 0.5:
            message[dice.randrange(12, len(message))] = dice.randrange(256)
        connection._stream.send(message)
        with suppress(Disconnected):
            connection.receive()
        connection.end()
    assert guest.push("q", durable=True) == guest.pull("q")
    assert errors == []
