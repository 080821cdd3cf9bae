"""A test replaces the function of a task by patching `task.fn`."""

from dataclasses import dataclass
from functools import update_wrapper
from types import SimpleNamespace
from unittest.mock import patch

import pytest

from bunqueue_py import Tasks


@dataclass
class Size:
    width: int


def grow(size: Size) -> Size:
    return Size(size.width + 1)


async def grow_async(size: Size) -> Size:
    return grow(size)


@pytest.fixture
def tasks(h):
    return Tasks(h.manager)


@pytest.mark.parametrize("function", [grow, grow_async])
def test_inputs_retries_and_serialization_stay_real(h, tasks, function):
    first, second = tasks.task(name="first")(grow), tasks.task(function)
    with patch.object(second, "fn", side_effect=[OSError, Size(9)]) as stub, tasks.workers():
        job = second.delay(first.result_of(Size(1)))
        h.drain()
    stub.assert_called_with(size=Size(2))
    assert (job.result(), second.fn) == (Size(9), function)


@pytest.mark.engine_independent
def test_copies_share_patches_which_can_be_nested(tasks, monkeypatch):
    task = tasks.task(grow)
    urgent = task.using(priority=1)
    with patch.object(task, "fn", return_value="outer"):
        with patch.object(urgent, "fn", return_value="inner"):
            assert task(1) == "inner"
        with monkeypatch.context() as patcher:
            patcher.setattr(task, "fn", str)
            assert urgent(1) == "1"
        assert task(1) == urgent(1) == "outer"
    assert task.fn is urgent.fn is grow


def test_the_private_attribute_can_be_patched_too(h, tasks):
    task = tasks.task(grow)
    with patch.object(task, "_fn", lambda size: 7), tasks.workers():
        job = task.delay(1)
        h.drain()
        assert job.result() == task(1) == 7


@pytest.mark.engine_independent
def test_a_wrapper_keeps_its_own_fn(tasks):
    task = tasks.task(grow)
    assert update_wrapper(SimpleNamespace(fn=task), task).fn is task
