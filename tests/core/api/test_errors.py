"""Errors of invalid calls and of closed managers are raised without internal errors as their
context."""

from __future__ import annotations

import traceback
from collections.abc import Callable

import pytest

from bunqueue_py import Ack, BunqueueError, QueueManager

Call = Callable[[QueueManager], object]


BAD: dict[str, Call] = {
    "a queue of push": lambda manager: manager.push("no queue", 1),
    "a queue of push, with an id": lambda manager: manager.push("no queue", 1, custom_id="i"),
    "a queue of a batch": lambda manager: manager.push_batch("no queue", [("x", 1)]),
    "a queue of pull": lambda manager: manager.pull("no queue"),
    "a queue of a batch that is pulled": lambda manager: manager.pull_batch("no queue", 2),
    "a queue that is not text": lambda manager: manager.pull([]),
    "a job's name": lambda manager: manager.push("q", 1, name=""),
    "a job's name that cannot be hashed": lambda manager: manager.push("q", 1, name=[]),  # type: ignore[arg-type]
    "a job's name in a batch": lambda manager: manager.push_batch("q", [("\0", 1)]),
    "a custom id": lambda manager: manager.push("q", 1, custom_id=""),
    "a token": lambda manager: manager.ack(manager.push("q", 1), token="x"),
}


def shown(call: Call, manager: QueueManager) -> str:
    with pytest.raises(BunqueueError) as raised:
        call(manager)
    return "".join(traceback.format_exception(None, raised.value, None))


@pytest.mark.parametrize("call", BAD.values(), ids=BAD)
def test_bad_input_is_refused_with_one_error(call: Call, manager: QueueManager) -> None:
    assert "KeyError" not in shown(call, manager)
    assert "During handling" not in shown(call, manager)


CALLS: dict[str, Call] = {
    "push": lambda manager: manager.push("q"),
    "push_batch": lambda manager: manager.push_batch("q", [("n", 1)]),
    "pull": lambda manager: manager.pull("q"),
    "pull_batch": lambda manager: manager.pull_batch("q", 1),
    "ack": lambda manager: manager.ack("nobody", token="t"),
    "ack_batch": lambda manager: manager.ack_batch([Ack("nobody", token="t")]),
    "fail": lambda manager: manager.fail("nobody", "no", token="t"),
}


@pytest.mark.parametrize("call", CALLS.values(), ids=CALLS)
def test_a_closed_manager_refuses_every_call_about_a_job(call: Call, manager: QueueManager) -> None:
    manager.close()
    assert "ManagerClosedError" in shown(call, manager)
    assert "KeyError" not in shown(call, manager)
