"""`ResultStore` and `TombstoneStore`."""

import threading
from collections.abc import Callable
from types import TracebackType
from typing import Any

import pytest

from bunqueue_py import QueueManager
from bunqueue_py.core.memory.registries.results import ResultStore
from bunqueue_py.core.memory.registries.tombstones import Tombstone, TombstoneStore


class Watched:
    """A lock that calls a function before it is taken, and after each release."""

    def __init__(self, look: Callable[[], None]) -> None:
        self._lock = threading.Lock()
        self._look = look
        self._looking = False

    def __enter__(self) -> None:
        self._look_once()
        self._lock.acquire()

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._lock.release()
        self._look_once()

    def _look_once(self) -> None:
        if not self._looking:
            self._looking = True
            self._look()
            self._looking = False


def watch(store: Any, look: Callable[[], None]) -> None:
    store._lock = Watched(look)


def test_a_result_can_be_read_at_any_time_while_it_is_pinned_and_unpinned() -> None:
    store = ResultStore(10, 1_000)
    store.put("a", b"one")
    seen: list[bytes | None] = []
    watch(store, lambda: seen.append(store.get("a")))
    store.pin("a")
    store.unpin("a")
    assert seen == [b"one"] * len(seen)
    assert len(seen) >= 2
    assert (store.size, len(store), store.pinned) == (3, 1, {})


def test_an_unpinned_result_replaces_one_with_the_same_name_and_evicts_the_oldest() -> None:
    store = ResultStore(2, 1_000)
    store.pin("a", b"pinned")
    for name in ("a", "b", "c"):
        store.put(name, b"123")
    store.unpin("a")
    assert store.get("a") == b"pinned"
    assert store.get("b") is None
    assert (len(store), store.size) == (2, 9)


def test_a_tombstone_can_be_read_at_any_time_while_it_is_unpinned() -> None:
    store = TombstoneStore()
    proof = Tombstone("q", 1, False, None)
    store.pin("a", proof)
    seen: list[Tombstone | None] = []
    watch(store, lambda: seen.append(store.get("a")))
    store.unpin("a")
    assert seen == [proof] * len(seen)
    assert len(seen) >= 2
    assert not store.pinned


def test_exactly_the_newest_results_within_the_bound_are_kept() -> None:
    results = ResultStore(1600, 10**9)
    for n in range(5000):
        results.put(str(n), b"12345678")
        assert len(results) == min(n + 1, 1600)
        assert results.size == 8 * len(results)
    results.put("4999", b"1")
    assert results.size == 8 * len(results) - 7
    assert results.get(str(5000 - 1600)) is not None
    assert results.get(str(5000 - 1600 - 1)) is None


def test_the_result_of_a_job_retried_meanwhile_is_none_rather_than_expired(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    with QueueManager(background=False) as manager:
        job = manager.push("q")
        manager.ack(manager.pull("q"), "done")

        def retried_first(store: ResultStore, job_id: str) -> bytes | None:
            monkeypatch.undo()
            manager.retry(job)
            return store.get(job_id)

        monkeypatch.setattr(ResultStore, "get", retried_first)
        assert manager.get_result(job) is None


def test_a_queue_may_have_results_as_long_as_a_tombstone_with_a_result_is_kept() -> None:
    store = TombstoneStore()
    store.put("old", ("q", 0, True, None))
    store.put("plain", ("other", 0, False, None))
    assert not store.may_have_results("other")
    for number in range(store.LIMIT + 3 * store.CHUNK):
        store.put(str(number), ("other", 0, True, None))
        if number % 500 == 0 and store.get("old"):
            assert store.may_have_results("q")
            assert store.of_queue("q", {"old", "0", "unknown"}) == ["old"]
    assert not store.may_have_results("q")
