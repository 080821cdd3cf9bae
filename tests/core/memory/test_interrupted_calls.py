"""After an exception inside a call, the next call rebuilds the shard and makes up for what was
missed."""

from __future__ import annotations

import logging
import sys
from collections.abc import Callable, Iterator
from types import FrameType
from typing import Any

import pytest

from bunqueue_py import Ack, Deduplication, Job, JobSpec, ManagerConfig, QueueManager
from bunqueue_py.testing import VirtualClock
from tests.support.checks import break_off, check
from tests.support.internals import memory_engine

Verb = Callable[[QueueManager, Job], Any]

VERBS: dict[str, tuple[str, Verb]] = {
    "push": ("admit", lambda manager, held: manager.push("q")),
    "push with a delay": ("place", lambda manager, held: manager.push("q", delay=5)),
    "push_batch": ("admit", lambda manager, held: manager.push_batch("q", [JobSpec("a")])),
    "pull": ("start_run", lambda manager, held: manager.pull("q")),
    "a pull that waits": ("_wake_at", lambda manager, held: manager.pull("empty", 0.01)),
    "ack": ("complete", lambda manager, held: manager.ack(held)),
    "ack_batch": ("complete", lambda manager, held: manager.ack_batch([Ack(held)])),
    "fail": ("fail_run", lambda manager, held: manager.fail(held, "no")),
}
"""For each operation: a function that it calls in the middle of its change, and how to call the
operation."""

REBUILT = "was rebuilt from its records"


@pytest.fixture(autouse=True)
def debug_log(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.DEBUG, "bunqueue_py")


@pytest.mark.parametrize("name", VERBS)
@pytest.mark.parametrize("broken_off", [False, True])
def test_the_next_call_rebuilds_a_shard_only_after_an_interrupted_call(
    name: str, broken_off: bool, caplog: pytest.LogCaptureFixture
) -> None:
    inside, verb = VERBS[name]

    def interrupt(frame: FrameType, event: str, _: object) -> None:
        if frame.f_code.co_name == inside:
            raise KeyboardInterrupt

    with QueueManager() as manager:
        manager.push_batch("q", [JobSpec("a"), JobSpec("b")])
        held = manager.pull("q")
        assert held is not None
        if broken_off:
            with pytest.raises(KeyboardInterrupt):
                try:
                    sys.settrace(interrupt)
                    verb(manager, held)
                finally:
                    sys.settrace(None)
        else:
            verb(manager, held)
        assert REBUILT not in caplog.text
        for queue in ("q", "empty"):
            manager.push(queue)
        assert (REBUILT in caplog.text) is broken_off


PUSHES: dict[str, Verb] = {
    "push": lambda manager, held: manager.push("q", 2),
    "push with options": lambda manager, held: manager.push("q", 2, priority=3, delay=1),
    "push with a custom id": lambda manager, held: manager.push("q", 2, custom_id="mine"),
    "push with a custom id that is taken": lambda manager, held: manager.push(
        "q", 2, custom_id="taken"
    ),
    "push with a key": lambda manager, held: manager.push(
        "q", 2, deduplication=Deduplication("k", 10)
    ),
    "push with a held key": lambda manager, held: manager.push(
        "q", 2, deduplication=Deduplication("k", 10, hold="ttl")
    ),
    "push_batch": lambda manager, held: manager.push_batch("q", [JobSpec("a", custom_id="b")]),
}
OTHERS: dict[str, Verb] = {
    "pull": lambda manager, held: manager.pull("q"),
    "pull_batch": lambda manager, held: manager.pull_batch("q", 2),
    "ack": lambda manager, held: manager.ack(held),
    "ack_batch": lambda manager, held: manager.ack_batch([Ack(held)]),
    "fail": lambda manager, held: manager.fail(held, "broken"),
    "a worker gives back": lambda manager, held: manager.backend.release_unstarted(
        [(held.id, held.token)]
    ),
}


@pytest.fixture
def stepped() -> Iterator[QueueManager]:
    config = ManagerConfig(shards=1)
    with QueueManager(clock=VirtualClock(), background=False, config=config) as opened:
        yield opened
        check(opened)


@pytest.mark.parametrize("events", [False, True], ids=["without a listener", "with a listener"])
@pytest.mark.parametrize("verb", [*PUSHES, *OTHERS])
def test_a_call_that_rebuilds_an_interrupted_shard_runs_the_deferred_calls(
    stepped: QueueManager, verb: str, events: bool, caplog: pytest.LogCaptureFixture
) -> None:
    manager = stepped
    if events:
        manager.events.subscribe(lambda event: None)
    manager.push("q", "first")
    held = manager.pull("q")
    assert held is not None
    manager.push("q", "second", custom_id="taken")
    shard = memory_engine(manager).state.queues["q"].shard
    calls: list[str] = []
    shard.after.append(lambda: calls.append("deferred"))
    break_off(manager)
    {**PUSHES, **OTHERS}[verb](manager, held)
    assert calls == ["deferred"]
    # A rebuild is logged only at DEBUG, because users cannot act on it.
    assert {record.levelname for record in caplog.records if REBUILT in record.message} == {"DEBUG"}
    assert not shard.after
    assert not shard.status
