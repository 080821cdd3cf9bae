"""`map` and `amap` warn of arguments that are probably mistakes, and of no others."""

import asyncio
from itertools import count, repeat

import pytest

from bunqueue_py import Tasks
from bunqueue_py.testing import Harness

ROWS = list(range(8))


@pytest.fixture
def pair():
    with Harness(waits_run_jobs=True) as h:
        tasks = Tasks(h.manager)

        @tasks.task
        def pair(first, second=None):
            return [first, second]

        with tasks.workers():
            yield pair


@pytest.mark.parametrize(
    "inputs",
    [
        lambda: (ROWS, "small"),
        lambda: ("small", ROWS),
        lambda: (iter(ROWS), "small"),
        lambda: (ROWS, {"temperature": 0}),
    ],
    ids=["text", "text first", "after an iterator", "dict"],
)
def test_a_constant_that_ends_a_map_warns_once(pair, inputs, caplog):
    for _ in range(2):
        assert list(pair.map(*inputs())) == list(map(list, zip(*inputs(), strict=False)))
    (warning,) = caplog.messages
    assert "itertools.repeat" in warning


def test_a_constant_that_ends_an_async_map_warns(pair, caplog):
    async def read():
        return [result async for result in pair.amap(ROWS, "ab")]

    assert asyncio.run(read()) == [[0, "a"], [1, "b"]]
    assert "itertools.repeat" in caplog.text


@pytest.mark.parametrize(
    "inputs",
    [
        lambda: ("abc",),
        lambda: ("abc", range(3)),
        lambda: (iter([1, 2, 3]), "abc"),
        lambda: ([1, 2], "abcdef"),
        lambda: (count(), "abc"),
        lambda: ("abc", repeat(1)),
        lambda: ((n for n in count()), {"a": 1}),
        lambda: ({"a": 1, "b": 2}, [1, 2]),
    ],
)
def test_a_map_over_letters_or_keys_does_not_warn(pair, inputs, caplog):
    assert list(pair.map(*inputs()))
    assert caplog.messages == []


def test_an_exception_class_as_rerun_warns_once(pair, tmp_path, caplog):
    list(pair.map([1], checkpoint=tmp_path / "pairs.db", rerun=bool))
    assert caplog.messages == []
    for _ in range(2):
        list(pair.map([1], checkpoint=tmp_path / "pairs.db", rerun=TimeoutError))
    (warning,) = caplog.messages
    assert "TimeoutError makes every finished row run again" in warning
