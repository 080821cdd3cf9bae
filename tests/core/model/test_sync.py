"""Locks are taken in the order of the table; another order raises an error that names both."""

import sys
import threading

import pytest

from bunqueue_py.core.util.locks import (
    CONNECTION,
    LEAF,
    MANAGER,
    SHARD,
    STORAGE,
    WORKER,
    CheckingLock,
    InterruptSafeLock,
    LockOrderError,
    check_no_lock_held,
    contention,
    make_lock,
)
from bunqueue_py.core.util.threads import spawn

ALLOWED = [
    (MANAGER, WORKER),
    (MANAGER, SHARD),
    (MANAGER, SHARD + 63),
    (MANAGER, LEAF),
    (WORKER, LEAF),
    (SHARD, SHARD + 1),
    (SHARD, SHARD + 63),
    (SHARD + 3, LEAF),
    (MANAGER, CONNECTION),
    (MANAGER, STORAGE),
    (STORAGE, SHARD),
    (STORAGE, CONNECTION),
]
FORBIDDEN = [
    (WORKER, MANAGER),
    (WORKER, WORKER),
    (WORKER, SHARD),
    (WORKER, SHARD + 63),
    (SHARD, MANAGER),
    (SHARD, WORKER),
    (SHARD + 1, SHARD),
    (SHARD + 1, SHARD + 1),
    (LEAF, MANAGER),
    (LEAF, WORKER),
    (LEAF, SHARD),
    (LEAF, LEAF),
    (MANAGER, MANAGER),
    (WORKER, CONNECTION),
    (SHARD, CONNECTION),
    (LEAF, CONNECTION),
    (CONNECTION, MANAGER),
    (CONNECTION, SHARD),
    (CONNECTION, LEAF),
    (CONNECTION, CONNECTION),
    (SHARD, STORAGE),
    (LEAF, STORAGE),
]


@pytest.fixture(autouse=True)
def checking(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("BUNQUEUE_CHECK_LOCKS", "1")


@pytest.mark.parametrize(("held", "taken"), ALLOWED)
def test_locks_can_be_taken_in_the_order_of_the_table(held: int, taken: int) -> None:
    with make_lock("held", held), make_lock("taken", taken) as got:
        assert got is True
        with pytest.raises(LockOrderError):
            check_no_lock_held()
    check_no_lock_held()


@pytest.mark.parametrize(("held", "taken"), FORBIDDEN)
def test_a_lock_taken_out_of_order_is_refused_and_both_are_named(held: int, taken: int) -> None:
    upper, lower = make_lock("the held one", held), make_lock("the taken one", taken)
    with upper:
        with pytest.raises(LockOrderError, match="the held one") as caught:
            lower.acquire()
        assert "the taken one" in str(caught.value)
        assert not lower.locked()
    check_no_lock_held()
    with lower:
        pass


def test_the_order_is_checked_against_every_lock_held_not_only_the_newest() -> None:
    high, low, middle = (make_lock(f"shard {i}", SHARD + i) for i in (5, 1, 3))
    with high:
        # A non-blocking acquire cannot deadlock, so it may ignore the order.
        assert low.acquire(False)
        try:
            with pytest.raises(LockOrderError, match="shard 5"):
                middle.acquire(timeout=1)
        finally:
            if middle.locked():
                middle.release()
            low.release()


def test_reentering_a_lock_raises_instead_of_hanging() -> None:
    lock = make_lock("shard 0", SHARD)
    with lock:
        with pytest.raises(LockOrderError, match=r"shard 0.*twice by one thread"):
            lock.acquire()
        assert lock.locked()
    assert not lock.locked()


def test_reentering_a_lock_while_holding_another_lock_raises_too() -> None:
    outer = make_lock("shard 0", SHARD)
    with outer, make_lock("results", LEAF), pytest.raises(LockOrderError, match="twice"):
        outer.acquire()


def test_a_non_blocking_attempt_returns_whether_it_got_the_lock() -> None:
    lock = make_lock("shard 0", SHARD)
    with lock:
        assert lock.acquire(False) is False
    assert lock.acquire(False) is True
    lock.release()
    check_no_lock_held()


def test_a_wait_for_a_lock_that_is_held_elsewhere_ends_at_its_timeout() -> None:
    lock = make_lock("shard 0", SHARD)
    held, done = threading.Event(), threading.Event()

    def hold() -> None:
        with lock:
            held.set()
            done.wait(10)

    thread = threading.Thread(target=hold)
    thread.start()
    try:
        assert held.wait(10)
        assert lock.acquire(timeout=0.01) is False
        check_no_lock_held()
    finally:
        done.set()
        thread.join(10)
    with lock:
        pass


def test_the_order_applies_to_each_thread_separately() -> None:
    taken: list[bool] = []

    def take() -> None:
        with make_lock("shard 0", SHARD) as got:
            nothing_to_see = got
            taken.append(nothing_to_see)

    with make_lock("results", LEAF):
        thread = threading.Thread(target=take)
        thread.start()
        thread.join(10)
    assert taken == [True]


def test_locks_may_be_released_in_any_order() -> None:
    first, second = make_lock("shard 0", SHARD), make_lock("shard 1", SHARD + 1)
    first.acquire()
    second.acquire()
    first.release()
    with pytest.raises(LockOrderError, match="shard 1"):
        first.acquire()
    second.release()
    check_no_lock_held()
    with first, second:
        pass


def test_an_exception_under_a_lock_releases_it() -> None:
    lock = make_lock("shard 0", SHARD)
    with pytest.raises(KeyError), lock:
        raise KeyError
    assert not lock.locked()
    check_no_lock_held()


def test_calling_user_code_under_a_lock_is_refused() -> None:
    with (
        make_lock("shard 3", SHARD + 3),
        make_lock("results", LEAF),
        pytest.raises(LockOrderError, match=r"shard 3, results"),
    ):
        check_no_lock_held()


def test_the_repr_of_a_checking_lock_has_its_name() -> None:
    lock = make_lock("shard 3", SHARD + 3)
    assert isinstance(lock, CheckingLock)
    assert "shard 3" in repr(lock)
    assert "103" in repr(lock)


@pytest.mark.parametrize("value", [None, "", "0", "yes"])
def test_locks_are_unchecked_unless_the_environment_variable_is_1(
    monkeypatch: pytest.MonkeyPatch, value: str | None
) -> None:
    if value is None:
        monkeypatch.delenv("BUNQUEUE_CHECK_LOCKS")
    else:
        monkeypatch.setenv("BUNQUEUE_CHECK_LOCKS", value)
    lock = make_lock("shard 0", SHARD)
    expected = InterruptSafeLock if sys.version_info[:2] == (3, 14) else type(threading.Lock())
    assert type(lock) is expected
    with make_lock("results", LEAF), lock:  # Checked locks would refuse this order.
        assert lock.locked()


def test_spawn_names_the_thread_and_makes_it_a_daemon() -> None:
    seen: list[threading.Thread] = []
    thread = spawn("scheduler", lambda: seen.append(threading.current_thread()))
    thread.join(10)
    assert seen == [thread]
    assert thread.name == "bunqueue-scheduler"
    assert thread.daemon


@pytest.mark.parametrize("checking", ["0", "1"])
def test_contention_reports_a_held_lock_and_does_not_acquire_a_free_lock(
    monkeypatch: pytest.MonkeyPatch, checking: str
) -> None:
    monkeypatch.setenv("BUNQUEUE_CHECK_LOCKS", checking)
    lock = make_lock("shard 0", SHARD)
    contended = contention(lock)
    assert not contended()
    assert not lock.locked()
    with lock:
        assert contended()
        assert contended(), "the first check released the lock"
    assert not contended()
