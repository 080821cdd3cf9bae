"""Mistakes with `result_of`, and the traps of the older ways to link jobs, are pointed out."""

import copy
from itertools import count

import pytest

from bunqueue_py import SerializationError, Tasks

_numbers = count()


@pytest.fixture
def task(h):
    """Each has a new name, because a process logs these warnings once for each name."""

    @Tasks(h.manager).task(name=f"convert {next(_numbers)}")
    def convert(file): ...

    return convert


@pytest.mark.parametrize(
    "use",
    [bool, str, len, list, copy.deepcopy, lambda x: f"{x}", lambda x: x == 1, lambda x: 1 + x],
)
def test_a_placeholder_has_no_value(task, use):
    placeholder = task.result_of(1)
    with pytest.raises(TypeError, match="has no value here"):
        use(placeholder)
    with pytest.raises(AttributeError, match="to delay, after or at"):
        _ = placeholder.path
    task.delay(placeholder)


def test_result_of_checks_its_arguments(task):
    with pytest.raises(TypeError, match="missing a required argument: 'file'"):
        task.result_of()


def test_a_node_is_no_argument_and_gets_none(task):
    with pytest.raises(SerializationError, match="result_of"):
        task.delay([task.node(1)])
    with pytest.raises(TypeError, match=r"argument: 'file'.*convert\.delay\(other\.result_of"):
        task.node()
