"""What a manager recovers from a file after a close, after a kill, and after every kind of fault.

A kill is a copy of the file and its log while they are in use, which is all that a kill leaves.
"""

from __future__ import annotations

import json
import logging
import os
import sqlite3
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import closing
from datetime import datetime, timedelta, timezone
from pathlib import Path
from typing import Any

import pytest

from bunqueue_py import (
    Ack,
    Backoff,
    Deduplication,
    FlowNode,
    ForkedManagerError,
    JobSpec,
    ManagerConfig,
    Queue,
    QueueManager,
    SqliteStorage,
    StorageError,
    StorageFullError,
    StorageLockedError,
)
from bunqueue_py.core.model.cancellation import Holder
from bunqueue_py.testing import VirtualClock
from tests.support.checks import SystemClock, check
from tests.support.faulty_disk import Disk
from tests.support.internals import claim_with_prefetch, memory_engine
from tests.support.pulling import pulled
from tests.support.sqlite_files import as_root, crash_copy, fork, mounted, neighbour, remount
from tests.support.storage_check import check_storage
from tests.support.webhook_server import SECRET, URL, to

START = datetime(2030, 1, 1, tzinfo=timezone.utc)


class Bench:
    """Opens one manager after another on a file, with a virtual clock."""

    def __init__(self, folder: Path, disk: Disk) -> None:
        self.folder = folder
        self.disk = disk
        self.clock = VirtualClock(START)
        self.number = 0
        self.path = folder / "jobs0.db"
        self.opened: list[QueueManager] = []

    def open(self, **config: Any) -> QueueManager:
        storage = SqliteStorage(self.path)
        manager = QueueManager(
            storage, clock=self.clock, background=False, config=ManagerConfig(**config)
        )
        self.opened.append(manager)
        check(manager)
        check_storage(manager, str(self.path))
        return manager

    def kill(self, manager: QueueManager, *, flush: bool = True) -> None:
        """From here on the path is that of a copy of the file, as a kill would leave it now."""
        if flush:
            manager.flush()
        self.number += 1
        self.path = crash_copy(self.path, self.folder / f"jobs{self.number}.db")

    def reopen(self, manager: QueueManager) -> QueueManager:
        self.kill(manager)
        return self.open()


@pytest.fixture
def bench(tmp_path: Path, disk: Disk) -> Iterator[Bench]:
    bench = Bench(tmp_path, disk)
    yield bench
    for manager in bench.opened:
        manager.close()


# -- runs that were under way ----------------------------------------------------------------------


def test_a_run_interrupted_by_a_kill_counts_as_an_attempt_and_has_no_back_off(
    bench: Bench,
) -> None:
    manager = bench.open()
    manager.push("q", 1, attempts=3, backoff=Backoff.fixed(10, jitter=0))
    job = pulled(manager)
    again = bench.reopen(manager)
    found = again.get_job(job.id)
    assert found is not None
    assert (found.attempts_made, found.stall_count, again.get_state(job.id)) == (1, 1, "waiting")
    assert pulled(again).id == job.id


def test_an_attempt_is_counted_once_even_if_the_recovery_is_killed(bench: Bench) -> None:
    manager = bench.open()
    manager.push("q", 1, attempts=3, backoff=Backoff.fixed(0))
    job = pulled(manager)
    bench.kill(manager)
    unflushed = QueueManager(bench.path, clock=bench.clock, background=False)
    bench.opened.append(unflushed)
    bench.kill(unflushed, flush=False)
    for _ in range(2):
        again = bench.open()
        found = again.get_job(job.id)
        assert found is not None
        assert (found.attempts_made, found.stall_count) == (1, 1)
        bench.kill(again)


@pytest.mark.parametrize(("attempts", "kills"), [(2, 2), (10, 3)])
def test_a_job_that_kills_its_process_again_and_again_ends_as_worker_lost(
    bench: Bench, attempts: int, kills: int
) -> None:
    """The job fails at its last attempt or at the queue's `max_stalls`."""
    manager = bench.open()
    job = manager.push("q", "poison", attempts=attempts, backoff=Backoff.fixed(0))
    for _ in range(kills):
        assert pulled(manager).id == job.id
        manager = bench.reopen(manager)
    (entry,) = Queue("q", manager).dlq.entries()
    assert (entry.job.id, entry.reason, entry.job.attempts_made) == (job.id, "worker_lost", kills)
    assert manager.pull("q") is None


def claimed(manager: QueueManager, limit: int) -> list[Any]:
    """The jobs that the thread of a worker claims together; the first has started."""
    backend = manager.backend
    return list(claim_with_prefetch(backend, "q", limit, holder="worker"))


def test_a_kill_uses_an_attempt_only_for_prefetched_jobs_that_had_started(bench: Bench) -> None:
    manager = bench.open()
    ids = [manager.push("q", n, backoff=Backoff.fixed(0)).id for n in range(5)]
    held = claimed(manager, 4)
    assert [job.id for job in held] == ids[:4]
    for job in held[1:3]:
        assert manager.backend.begin(job.id, job.token)
    # The worker's heartbeat reports starts later. By then, the third job has already finished.
    manager.backend.mark_begun([(held[1].id, held[1].token, 0)])
    manager.ack(held[2])
    manager.backend.mark_begun([(held[2].id, held[2].token, 0)])
    check_storage(manager, str(bench.path))
    again = bench.reopen(manager)
    found = [again.get_job(job_id) for job_id in ids]
    assert [job and job.attempts_made for job in found] == [1, 1, 0, 0, 0]
    assert [job and job.stall_count for job in found] == [1, 1, 0, 0, 0]
    assert [job and job.started_at is None for job in found] == [False, False, False, True, True]
    assert found[2] is not None
    assert found[2].state == "completed"
    order = [pulled(again).id for _ in range(4)]
    assert sorted(order) == sorted(ids[:2] + ids[3:])


def test_a_kill_uses_an_attempt_of_a_prefetched_job_reported_to_a_listener_as_started(
    bench: Bench,
) -> None:
    manager = bench.open()
    manager.events.subscribe(lambda event: None, types="active")
    ids = [manager.push("q", n).id for n in range(3)]
    second = claimed(manager, 3)[1]
    manager.flush()
    assert manager.backend.begin(second.id, second.token)
    again = bench.reopen(manager)
    found = [again.get_job(job_id) for job_id in ids]
    assert [job and job.attempts_made for job in found] == [1, 1, 0]


def test_a_kill_uses_an_attempt_of_exactly_the_running_jobs(
    bench: Bench,
) -> None:
    manager = bench.open()
    ids = [manager.push("q", n, backoff=Backoff.fixed(0)).id for n in range(8)]
    held = manager.pull_batch("q", 7)
    manager.ack(held[0])
    manager.release(held[1])
    manager.fail(held[2], "no")
    check_storage(manager, str(bench.path))
    again = bench.reopen(manager)
    found = [again.get_job(job_id) for job_id in ids]
    assert [job and (job.state, job.attempts_made) for job in found[:3]] == [
        ("completed", 0),
        ("waiting", 0),
        ("waiting", 1),
    ]
    assert [job and job.stall_count for job in found] == [0, 0, 0, 1, 1, 1, 1, 0]


def test_a_prefetched_job_changed_or_requeued_before_its_start_uses_no_attempt(
    bench: Bench,
) -> None:
    manager = bench.open()
    ids = [manager.push("q", n, backoff=Backoff.fixed(0)).id for n in range(3)]
    _, second, third = claimed(manager, 3)
    manager.update_progress(second, 0.5)
    manager.backend.release_unstarted([(third.id, third.token)])
    check_storage(manager, str(bench.path))
    again = bench.reopen(manager)
    found = [again.get_job(job_id) for job_id in ids]
    assert [job and job.attempts_made for job in found] == [1, 0, 0]


@pytest.mark.parametrize("closes_in_between", [False, True])
def test_after_a_kill_only_the_jobs_that_were_held_are_claimed_singly(
    bench: Bench, closes_in_between: bool
) -> None:
    manager = bench.open()
    ids = [manager.push("q", n, backoff=Backoff.fixed(60)).id for n in range(12)]
    finished = claimed(manager, 3)
    claimed(manager, 3)
    for job in finished:
        manager.ack(job)
    claimed(manager, 3)
    check_storage(manager, str(bench.path))
    again = bench.reopen(manager)
    if closes_in_between:
        again.close()
        again = bench.open()
    claims = [[job.id for job in claimed(again, 10)] for _ in range(7)]
    assert claims == [*([job_id] for job_id in ids[3:9]), ids[9:]]


def claimed_to_run_alone(bench: Bench) -> tuple[QueueManager, Any]:
    """A job that was lost twice, as its worker holds it before its start."""
    manager = bench.open()
    manager.push("q", backoff=Backoff.fixed(0))
    for _ in range(2):
        pulled(manager)
        manager = bench.reopen(manager)
    owner = Holder("worker")
    owner.on_end = lambda job_id, token, reason: None
    owner.on_progress = None
    (job,) = claim_with_prefetch(manager.backend, "q", 1, holder=owner)
    manager.flush()
    return manager, job


@pytest.mark.parametrize(("is_started", "attempts"), [(False, 2), (True, 3)])
def test_a_kill_uses_an_attempt_of_an_isolated_job_only_after_its_start(
    bench: Bench, is_started: bool, attempts: int
) -> None:
    manager, job = claimed_to_run_alone(bench)
    if is_started:
        assert manager.backend.start_isolated(job.id, job.token)
    bench.kill(manager, flush=False)
    found = bench.open().get_job(job.id)
    assert found is not None
    assert found.attempts_made == attempts


def test_an_isolated_job_whose_start_cannot_be_saved_is_requeued(bench: Bench) -> None:
    manager, job = claimed_to_run_alone(bench)
    bench.disk.fail()
    with pytest.raises(StorageError, match="start"):
        manager.backend.start_isolated(job.id, job.token)
    bench.disk.mend()
    assert (job.refresh().state, job.attempts_made) == ("waiting", 2)


def test_jobs_that_were_prefetched_at_a_regular_close_are_prefetched_again(bench: Bench) -> None:
    manager = bench.open()
    jobs = [manager.push("q", n) for n in range(3)]
    claimed(manager, 3)
    manager.close()
    assert claimed(bench.open(), 10) == jobs


def test_a_job_still_waits_for_its_many_children_after_a_kill(bench: Bench) -> None:
    """More children than fit into the row of their parent."""
    manager = bench.open()
    manager.push("q")
    parent = pulled(manager)
    for _ in range(40):
        parent.add_child(FlowNode("children", "child"))
    manager.backend.wait_for_children(parent.id, parent.token)
    again = bench.reopen(manager)
    for _ in range(40):
        assert again.get_state(parent.id) == "waiting-children"
        again.ack(pulled(again, "children"))
    assert pulled(again).id == parent.id


def test_a_regular_close_uses_no_attempt_and_keeps_the_order(bench: Bench) -> None:
    manager = bench.open()
    ids = [manager.push("q", n).id for n in range(5)]
    assert [pulled(manager).id, pulled(manager).id] == ids[:2]
    manager.close()
    again = bench.open()
    got = [pulled(again) for _ in ids]
    assert [job.id for job in got] == ids
    assert {(job.attempts_made, job.stall_count) for job in got} == {(0, 0)}


def test_a_finished_run_is_not_run_again_once_it_is_flushed(bench: Bench) -> None:
    manager = bench.open()
    manager.push("q", 1)
    job = pulled(manager)
    assert manager.ack(job, {"sum": 7}).applied
    again = bench.reopen(manager)
    assert again.get_state(job.id) == "completed"
    assert again.pull("q") is None


# -- order, keys, settings -------------------------------------------------------------------------


def test_the_order_survives_kills_with_changes_between_them(bench: Bench) -> None:
    """Sequence numbers must be the same in memory and on disk. Otherwise a rewritten job would move
    behind the others."""
    manager = bench.open()
    ids = [manager.push("q", n).id for n in range(6)]
    ids.append(manager.push("q", 6, delay=60).id)
    for n in (0, 3, 2):
        manager = bench.reopen(manager)
        manager.update_data(ids[n], f"new {n}")
    manager = bench.reopen(manager)
    bench.clock.advance(seconds=60)
    assert [pulled(manager).id for _ in ids] == ids


def test_jobs_with_the_same_sequence_number_on_disk_are_renumbered(bench: Bench) -> None:
    manager = bench.open()
    ids = [manager.push("q", n).id for n in range(4)]
    bench.kill(manager)
    with closing(sqlite3.connect(bench.path)) as connection, connection:
        connection.execute("UPDATE jobs SET seq = 2")
    manager = bench.open()
    manager = bench.reopen(manager)
    assert sorted(pulled(manager).id for _ in ids) == sorted(ids)


@pytest.mark.parametrize("plain_before", [0, 3, 24])
@pytest.mark.parametrize(
    "special",
    [
        {"custom_id": "c"},
        {"deduplication": Deduplication("k", ttl=100)},
        {"ttl": 60},
        {"priority": 5},
        {"priority": -5},
        {"lifo": True},
        {"delay": 0.5},
        {"group": "g"},
        {"tags": ["t"]},
    ],
    ids=lambda special: next(iter(special)),
)
def test_a_job_with_special_options_keeps_its_position_after_a_kill(
    bench: Bench, special: dict[str, Any], plain_before: int
) -> None:
    with QueueManager(clock=bench.clock, background=False) as unharmed:
        manager = bench.open()
        for each in (unharmed, manager):
            for n in range(plain_before):
                each.push("q", n)
            each.push("q", "special", **special)
            for n in range(3):
                each.push("q", 10 + n)
        manager = bench.reopen(manager)
        for each in (unharmed, manager):
            again = each.push("q", "again", **special)
            assert again.duplicate is ("custom_id" in special or "deduplication" in special)
            each.push("q", "last")
        bench.clock.advance(seconds=1)
        lists = [
            [job.data for job in each.get_jobs("q", "waiting")] for each in (unharmed, manager)
        ]
        assert lists[0] == lists[1]
        turns = [
            [pulled(each).data for _ in range(plain_before + 5)] for each in (unharmed, manager)
        ]
        assert turns[0] == turns[1]
        check_storage(manager, str(bench.path))


@pytest.mark.parametrize("unlike", [False, True])
def test_the_ttl_and_key_of_a_job_among_many_survive_a_kill(bench: Bench, unlike: bool) -> None:
    manager = bench.open()
    if unlike:
        manager.push("q", "unlike", priority=-1)
    manager.push("q", "before")
    brief = manager.push("q", "brief", ttl=60)
    keyed = manager.push("q", "keyed", deduplication=Deduplication("k"), custom_id="c")
    manager.push("q", "after")
    manager = bench.reopen(manager)
    assert manager.counts("q").waiting == 4 + unlike
    assert manager.push("q", 1, deduplication=Deduplication("k")).id == keyed.id
    assert manager.push("q", 1, custom_id="c").id == keyed.id
    bench.clock.advance(seconds=61)
    manager.run_pending()
    assert manager.get_state(brief.id) == "failed"
    assert [pulled(manager).data for _ in range(3)] == ["before", "keyed", "after"]


@pytest.mark.parametrize(
    ("change", "place"),
    [
        ("run_at = run_at + 5, entered = entered + 5", 1),
        ("run_at = run_at - 5", 1),
        ("run_at = run_at + 5", 3),
        ("entered = entered + 5", 3),
        ("seq = 9", 3),
    ],
)
def test_rows_with_contradictory_order_are_listed_by_time(
    bench: Bench, change: str, place: int
) -> None:
    manager = bench.open()
    ids = [manager.push("q", n).id for n in range(4)]
    bench.kill(manager)
    with closing(sqlite3.connect(bench.path)) as connection, connection:
        connection.execute(f"UPDATE jobs SET {change} WHERE id = ?", (ids[1],))
    bench.clock.advance(seconds=1)
    manager = bench.open()  # `open` also checks all indexes.
    listed = [ids[0], ids[2], ids[3]]
    listed.insert(place, ids[1])
    assert [job.id for job in manager.get_jobs("q", "waiting")] == listed
    new = manager.push("q", "new")
    check(manager)
    assert [pulled(manager).id for _ in range(5)][-1] == new.id


class Twice(SqliteStorage):
    """Returns the first job a second time, as a damaged index does."""

    def open(self, *arguments: Any) -> Any:
        found = super().open(*arguments)
        rows = list(found.recovered.jobs)
        found.recovered = found.recovered._replace(jobs=[*rows, rows[0]])
        return found


def test_an_id_that_a_damaged_storage_returns_twice_is_one_job(bench: Bench) -> None:
    manager = bench.open()
    ids = [manager.push("q", n).id for n in range(3)]
    manager.close()
    with QueueManager(Twice(bench.path), clock=bench.clock, background=False) as again:
        check(again)
        assert again.counts("q").waiting == 3
        assert {pulled(again).id for _ in range(3)} == set(ids)


def test_names_and_settings_survive_a_kill(bench: Bench) -> None:
    manager = bench.open()
    manager.push("q", 1, custom_id="order-7")
    manager.push("q", 2, deduplication=Deduplication("key", ttl=100))
    manager.push("p", 3, group="customer")
    manager.pause("q")
    Queue("p", manager).limits.set_concurrency(2)
    Queue("p", manager).limits.set_rate_limit(5, 60)
    Queue("p", manager).groups["customer"].pause()
    manager = bench.reopen(manager)
    assert manager.push("q", 1, custom_id="order-7").duplicate
    assert manager.push("q", 2, deduplication=Deduplication("key", ttl=100)).duplicate
    assert manager.is_paused("q")
    assert manager.pull("p") is None
    assert Queue("p", manager).limits.status().concurrency == 2
    bench.clock.advance(seconds=101)
    assert not manager.push("q", 2, deduplication=Deduplication("key", ttl=100)).duplicate


def test_a_held_key_of_a_deleted_job_survives_a_kill_until_its_ttl(
    bench: Bench,
) -> None:
    manager = bench.open()
    key = Deduplication("key", ttl=100, hold="ttl")
    manager.push("q", 1, deduplication=key, remove_on_complete=True)
    manager.ack(pulled(manager))
    manager = bench.reopen(manager)
    assert manager.push("q", 2, deduplication=key).duplicate
    bench.kill(manager)
    bench.clock.advance(seconds=101)
    manager = bench.open()
    with closing(sqlite3.connect(bench.path)) as connection:
        assert not connection.execute("SELECT * FROM rest WHERE kind = 'held_key'").fetchall()
    assert not manager.push("q", 2, deduplication=key).duplicate


# -- the wall clock --------------------------------------------------------------------------------


def test_a_running_job_that_lost_its_key_does_not_have_it_after_a_kill(bench: Bench) -> None:
    manager = bench.open()
    key = Deduplication("k", mode="replace")
    old = manager.push("q", "old", deduplication=key)
    pulled(manager)
    manager.flush()
    manager.push("q", "new", deduplication=key).remove()
    again = bench.reopen(manager)
    assert again.get_state(old.id) == "cancelled"
    assert Queue("q", again).deduplication.owner("k") is None


def test_a_clock_set_back_during_a_restart_delays_no_job(bench: Bench) -> None:
    manager = bench.open()
    held = Deduplication("held", ttl=100, hold="ttl")
    manager.push("other", 1, deduplication=held, remove_on_complete=True)
    manager.ack(pulled(manager, "other"))
    ready, later = manager.push("q", "ready"), manager.push("q", "later", delay=60)
    manager.push("cool", 1)
    Queue("cool", manager).limits.cool_down(30)
    bench.kill(manager)
    bench.clock = VirtualClock(START - timedelta(days=365))
    manager = bench.open()
    assert pulled(manager).id == ready.id
    assert manager.pull("q") is None
    assert manager.pull("cool") is None
    bench.clock.advance(seconds=30)
    assert manager.pull("cool") is not None
    bench.clock.advance(seconds=30)
    assert pulled(manager).id == later.id
    assert manager.push("other", 2, deduplication=held).duplicate
    bench.clock.advance(seconds=41)
    assert not manager.push("other", 2, deduplication=held).duplicate


def test_a_clock_set_forward_during_a_restart_makes_delayed_jobs_due(bench: Bench) -> None:
    manager = bench.open()
    later = manager.push("q", "later", delay=3600)
    short = manager.push("q", "short", ttl=60)
    manager.push("p", 1, attempts=2, backoff=Backoff.fixed(60))
    lost = pulled(manager, "p")
    bench.kill(manager)
    bench.clock = VirtualClock(START + timedelta(days=365 * 20))
    manager = bench.open()
    manager.run_pending()
    assert manager.get_state(short.id) == "failed"
    assert pulled(manager).id == later.id
    found = manager.get_job(lost.id)
    assert found is not None
    assert found.attempts_made == 1
    check(manager)


# -- damaged rows ----------------------------------------------------------------------------------


@pytest.mark.parametrize("broken", ["meta = 'nonsense'", "state = 99", "meta = X'FF'"])
def test_an_undecodable_row_becomes_a_dead_letter_with_its_raw_bytes(
    bench: Bench, broken: str
) -> None:
    manager = bench.open()
    good, bad = manager.push("q", "good"), manager.push("q", {"kept": "raw"})
    bench.kill(manager)
    with closing(sqlite3.connect(bench.path)) as connection, connection:
        connection.execute(f"UPDATE jobs SET {broken} WHERE id = ?", (bad.id,))
    for _ in range(2):
        manager = bench.open()
        (entry,) = Queue("q", manager).dlq.entries()
        assert (entry.job.id, entry.reason) == (bad.id, "undecodable")
        assert json.loads(memory_engine(manager).state.index[bad.id].data) == {"kept": "raw"}
        assert manager.counts("q").waiting == 1
        bench.kill(manager)
    assert pulled(manager).id == good.id


def test_invalid_settings_are_skipped_and_no_job_is_lost(
    bench: Bench, caplog: pytest.LogCaptureFixture
) -> None:
    manager = bench.open()
    job = manager.push("q", 1)
    manager.pause("p")
    bench.kill(manager)
    with closing(sqlite3.connect(bench.path)) as connection, connection:
        rows = [
            ("queue", "q", '{"stalls": [1, 2, 3, 4, 5, 6, 7, 8, 9]}'),
            ("queue", "r", "[1]"),
            ("held_key", "q\0key", '{"no": "list"}'),
        ]
        connection.executemany("INSERT OR REPLACE INTO rest VALUES (?, ?, ?)", rows)
    manager = QueueManager(bench.path, clock=bench.clock, background=False)
    bench.opened.append(manager)
    assert pulled(manager).id == job.id
    assert manager.is_paused("p")
    assert caplog.text.count("skipped") == 3


class OtherSerializer:
    name = "other"

    def dumps(self, value: Any) -> bytes:
        return repr(value).encode()

    def loads(self, data: bytes) -> Any:
        return data.decode()


def test_a_manager_with_another_serializer_is_refused_and_loses_nothing(bench: Bench) -> None:
    manager = bench.open()
    job = manager.push("q", {"a": 1})
    manager.close()
    with pytest.raises(StorageError, match=r"written with the serializer 'json', and 'other'"):
        bench.open(serializer=OtherSerializer())
    again = bench.open()
    assert pulled(again).id == job.id


def test_a_failed_recovery_changes_nothing_and_frees_the_file(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    manager = bench.open()
    manager.push("q", 1, attempts=3)
    job = pulled(manager)
    bench.kill(manager)
    with monkeypatch.context() as patched:

        def fails(*arguments: object) -> None:
            raise MemoryError

        patched.setattr("bunqueue_py.core.memory.persistence.restore._remember_starts", fails)
        with pytest.raises(StorageError, match="not enough memory"):
            bench.open()
    again = bench.open()
    found = again.get_job(job.id)
    assert found is not None
    assert found.attempts_made == 1


# -- ownership -------------------------------------------------------------------------------------


def test_the_error_of_a_second_manager_names_the_owner_of_the_file(bench: Bench) -> None:
    bench.open()
    with pytest.raises(StorageLockedError) as caught:
        QueueManager(bench.path)
    assert caught.value.pid == os.getpid()


@pytest.mark.posix
def test_the_error_names_the_owning_process_and_its_death_frees_the_file(
    bench: Bench,
) -> None:
    def begin() -> None:
        QueueManager(bench.path, background=False).push("q", 1)

    with neighbour(begin) as other:
        with pytest.raises(StorageLockedError) as caught:
            QueueManager(bench.path)
        assert caught.value.pid == other.pid
        other.kill()
        bench.open()


@pytest.mark.posix
def test_a_forked_child_is_refused_and_does_not_affect_the_file_of_its_parent(bench: Bench) -> None:
    manager = bench.open()
    manager.push("q", 1)

    def child() -> None:
        with pytest.raises(ForkedManagerError):
            manager.push("q", 2)
        with pytest.raises(ForkedManagerError):
            manager.flush()
        with pytest.raises(ForkedManagerError):
            manager.close()

    assert os.waitpid(fork(child), 0)[1] == 0
    manager.push("q", 3)
    manager = bench.reopen(manager)
    assert [pulled(manager).data, pulled(manager).data] == [1, 3]


def test_a_subprocess_does_not_keep_the_file_locked(bench: Bench) -> None:
    manager = bench.open()
    manager.push("q", 1)
    sleeper = subprocess.Popen([sys.executable, "-c", "input()"], stdin=subprocess.PIPE)
    try:
        manager.close()
        assert pulled(bench.open()).data == 1
    finally:
        sleeper.communicate(b"\n")


# -- a disk that fails -----------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.usefixtures("as_if_journaled")
def test_changes_are_kept_in_memory_while_the_file_is_full(bench: Bench) -> None:
    manager = bench.open()
    manager.push("q", 0)
    manager.flush()
    make_room = bench.disk.fill()
    for n in range(1, 20):
        manager.push("q", n, name="x" * 100)
        manager.push("big", "y" * 20_000)
    with pytest.raises(StorageFullError, match="free some space"):
        manager.flush()
    assert memory_engine(manager).state.writer.health().error is not None
    assert manager.push("q", 20).id
    make_room()
    manager.flush()
    assert memory_engine(manager).state.writer.health().error is None
    manager = bench.reopen(manager)
    assert [pulled(manager).data for _ in range(21)] == list(range(21))


def test_changes_that_did_not_fit_into_a_full_file_are_restored_at_the_next_open(
    bench: Bench,
) -> None:
    manager = QueueManager(bench.path)
    lost = manager.push("q", 0, attempts=5)
    pulled(manager)
    manager.flush()
    bench.disk.fill()
    ids = [manager.push("q", "z" * 20_000).id for _ in range(5)]
    with pytest.raises(StorageFullError) as caught:
        manager.flush()
    with pytest.raises(StorageFullError, match="which the next opening applies") as at_close:
        manager.close()
    assert at_close.value.accepted
    assert caught.value.accepted
    with QueueManager(bench.path) as again:
        got = [pulled(again) for _ in range(6)]
    assert [job.id for job in got] == [lost.id, *ids]
    assert {job.attempts_made for job in got} == {0}


@as_root
@pytest.mark.posix
def test_a_full_disk_while_running_is_survived(tmp_path: Path, disk: Disk) -> None:
    with mounted(tmp_path / "small", "-o", "size=1m") as folder:
        bench = Bench(folder, disk)
        manager = bench.open()
        manager.push("q", "first")
        manager.flush()
        with pytest.raises(StorageFullError, match="only in memory"):
            manager.push_batch("big", [("n", "x" * 20_000)] * 100)
        with pytest.raises(StorageFullError, match="was refused"):
            manager.push("q", "refused")
        remount(folder, "size=64m")
        manager.push("q", "second")
        manager.close()
        again = bench.open()
        assert [pulled(again).data, pulled(again).data] == ["first", "second"]
        assert again.counts("big").waiting == 100
        again.close()


@pytest.mark.usefixtures("as_if_journaled")
def test_changes_are_written_when_another_program_releases_its_lock_on_the_file(
    bench: Bench,
) -> None:
    manager = bench.open()
    bench.disk.connection.execute("PRAGMA busy_timeout = 1").fetchone()
    with closing(sqlite3.connect(bench.path, isolation_level=None)) as outside:
        outside.execute("BEGIN IMMEDIATE")
        manager.push("q", 1)
        with pytest.raises(StorageError, match="another program holds it locked"):
            manager.flush()
        manager.push("q", 2)
        outside.execute("ROLLBACK")
    manager.flush()
    manager = bench.reopen(manager)
    assert [pulled(manager).data, pulled(manager).data] == [1, 2]


@pytest.mark.posix
@pytest.mark.parametrize("replaced", [False, True])
def test_a_deleted_or_replaced_file_is_reported_at_close_at_the_latest(
    bench: Bench, replaced: bool
) -> None:
    manager = bench.open()
    manager.push("q", 1)
    manager.flush()
    bench.path.unlink()
    if replaced:
        bench.path.write_bytes(b"somebody else's")
    manager.push("q", 2)
    with pytest.raises(StorageError, match="replaced by another" if replaced else "deleted"):
        manager.close()
    if replaced:
        assert bench.path.read_bytes() == b"somebody else's"


# -- many ------------------------------------------------------------------------------------------


@pytest.mark.slow
def test_many_pending_jobs_are_recovered_in_order(
    tmp_path: Path, slow_rounds: Callable[[int, int], int], caplog: pytest.LogCaptureFixture
) -> None:
    number = slow_rounds(20_000, 200_000)
    path = tmp_path / "jobs.db"
    with QueueManager(path) as manager:
        for start in range(0, number, 10_000):
            manager.push_batch("q", (("n", n) for n in range(start, start + 10_000)))
    caplog.set_level(logging.INFO)
    clock = SystemClock()
    began = clock.timeline_ms()
    with QueueManager(path, background=False) as manager:
        took = (clock.timeline_ms() - began) / 1000
        print(f"{number:,} jobs in {took:.2f} s")
        check(manager)
        assert manager.counts("q").waiting == number
        assert [job.data for job in manager.pull_batch("q", 1000)] == list(range(1000))
    assert f"loaded {number:,} jobs" in caplog.text


def opened(path: Path, clock: VirtualClock) -> QueueManager:
    return QueueManager(path, clock=clock, background=False)


def killed(manager: QueueManager) -> None:
    manager.flush()
    storage = memory_engine(manager).state.storage
    storage._session.writer.abandon()


def said_of(manager: QueueManager) -> dict[str, object]:
    """Everything that a user can read, except for jobs."""
    mail = Queue("mail", manager)
    limits = mail.limits.status()
    return {
        "paused": (mail.is_paused, [g for g in mail.groups if mail.groups[g].is_paused]),
        "limits": (limits.concurrency, limits.rate_limit, mail.stalls.config, mail.dlq.config),
        "group": mail.groups["a"].active(),
        "schedulers": [
            (each.id, each.next_run_at, each.runs) for each in manager.schedulers.list()
        ],
        "hooks": sorted((hook.id, hook.url, hook.enabled) for hook in manager.webhooks.list()),
        "key": mail.deduplication.owner("throttled"),
        "proofs": dict(memory_engine(manager).state.tombstones.pinned),
    }


def test_all_other_stored_state_survives_a_kill(tmp_path: Path) -> None:
    path, clock = tmp_path / "jobs.db", VirtualClock()
    manager = opened(path, clock)
    mail, other = Queue("mail", manager), Queue("other", manager)
    mail.limits.set_concurrency(7)
    mail.limits.set_rate_limit(3, per=60)
    mail.stalls.configure(interval=50)
    mail.dlq.configure(max_entries=17)
    mail.groups["a"].set_concurrency(2)
    mail.groups["b"].pause()
    mail.schedulers.upsert("nightly", every=3600, job=JobSpec("report"))
    manager.webhooks.resolve = to()
    hook = manager.webhooks.add(URL, "job.failed", secret=SECRET)
    # This job leaves a tombstone: it is deleted on completion, while its dependent still waits for
    # another job.
    left = other.add("left", remove_on_complete=True)
    second = other.add("second", delay=3600)
    waits = other.add("waits", depends_on=[left, second])
    taken = manager.pull("other")
    assert taken is not None
    taken.log("begun")
    manager.ack(taken, {"n": 1})
    # This job is kept, and has a log line.
    other.add("first")
    done = manager.pull("other")
    assert done is not None
    done.log("half")
    manager.ack_batch([Ack(done)])
    # This key outlives its job.
    throttled = Deduplication("throttled", ttl=600, hold="ttl")
    mail.add("once", deduplication=throttled, remove_on_complete=True)
    once = manager.pull("mail")
    assert once is not None
    manager.ack(once)
    mail.pause()
    clock.advance(seconds=30)
    manager.run_pending()
    before = said_of(manager)
    killed(manager)
    for _ in range(2):  # The second round follows a kill right after recovery.
        manager = opened(path, clock)
        check(manager)
        check_storage(manager, str(path))
        mail, other = Queue("mail", manager), Queue("other", manager)
        assert said_of(manager) == before
        assert memory_engine(manager).webhooks.registry.find(hook).hook.spec.secret == SECRET
        assert manager.wait_for(left.id, timeout=0) == {"n": 1}
        assert [e.text for e in other.logs(done.id).entries] == ["half"]
        assert manager.get_state(waits.id) == "waiting-children"
        killed(manager)
    manager = opened(path, clock)
    other = Queue("other", manager)
    other.promote(second.id)
    run = manager.pull("other")
    assert run is not None
    assert run.id == second.id
    manager.ack(run)
    assert manager.get_state(waits.id) == "waiting"
    assert Queue("mail", manager).add("again", deduplication=throttled).duplicate
    manager.close()
