"""The read-only view shows the file as the manager that wrote it would."""

import asyncio
import inspect
import logging
import os
import sqlite3
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from datetime import datetime, timedelta, timezone
from itertools import product
from pathlib import Path
from typing import Any

import pytest

from bunqueue_py import (
    Backoff,
    BunqueueError,
    Deduplication,
    FlowNode,
    FlowProducer,
    Job,
    JobCounts,
    JobSpec,
    JobState,
    JsonSerializer,
    ManagerClosedError,
    PickleSerializer,
    Queue,
    QueueManager,
    ResultExpiredError,
    SchemaVersionError,
    SerializationError,
    SqliteStorage,
    StorageError,
    ValidationError,
    Worker,
)
from bunqueue_py.core.api.groups import QueueGroup
from bunqueue_py.core.engine.operations import REPLAY, Operations, Queries
from bunqueue_py.testing import VirtualClock
from tests.support.clocks import WallClock
from tests.support.sqlite_files import (
    NOT_FOUND,
    change,
    crash_copy,
    folder,
    managed,
    names,
    neighbour,
    waiting_in,
)

open_readonly = QueueManager.open_readonly
BIG = "x" * 5000
"""Too long for the row of a job."""

EVERY_STATE = [
    None,
    "waiting",
    "prioritized",
    "delayed",
    "active",
    "completed",
    "failed",
    ["waiting", "delayed"],
    ["completed", "failed"],
]


def play(manager: QueueManager, clock: VirtualClock) -> None:
    """Brings jobs into every state, no two in the same millisecond."""

    def tick() -> None:
        clock.advance(milliseconds=1)

    def push(queue: str, data: Any = None, **options: Any) -> Job:
        tick()
        return manager.push(queue, data, **options)

    def pull(queue: str) -> Job:
        tick()
        job = manager.pull(queue)
        assert job is not None
        tick()
        return job

    Queue("mail", manager).dlq.configure(auto_retry=True, retry_interval=60)
    for result in ({"sent": True}, "x" * 5000, None, [1, 2]):
        push("mail", {"to": "ada"}, name="done")
        manager.ack(pull("mail"), result)
    for text in ("the first", "naïve \ud800"):
        push("mail", "x" * 5000, name="no", attempts=1, tags=("a", "b"))
        manager.fail(pull("mail"), text)
    push("mail", 1, attempts=3, backoff=Backoff.fixed(5, jitter=0))
    manager.fail(pull("mail"), ValueError("again"))
    push("mail", 2, priority=7, custom_id="nightly")
    push("mail", 3, priority=-7, lifo=True)
    push("mail", 4, delay=3, group="acme", deduplication=Deduplication("k", ttl=60))
    push("mail", 5, delay=3600, priority=1)
    push("mail", 6, run_at=datetime(2030, 1, 2, tzinfo=timezone.utc), ttl=86_400)
    late = push("mail", 7, delay=60)
    tick()
    late.promote()
    first, second = pull("mail"), pull("mail")
    manager.update_progress(first, 50, "half-way")
    tick()
    manager.release(second)
    push("other", None, name="naïve")
    push("paused", 1)
    push("paused", 2, priority=1)
    push("paused", 3, delay=60)
    manager.pause("paused")
    tick()


@pytest.fixture
def manager(clock: VirtualClock, path: Path) -> Iterator[QueueManager]:
    with managed(path, clock) as made:
        play(made, clock)
        made.flush()
        yield made


@pytest.fixture
def view(manager: QueueManager, clock: VirtualClock, path: Path) -> Iterator[Any]:
    """A read-only view of the file that `manager` has open."""
    with open_readonly(path, clock=clock) as made:
        yield made


@pytest.fixture(params=[0, 10, 2 * 86_400], ids=["at once", "ten seconds later", "two days later"])
def later(request: pytest.FixtureRequest, clock: VirtualClock) -> Callable[[], None]:
    """Lets time pass without writing to the file or running due jobs."""
    return lambda: clock.advance(seconds=request.param)


def shown(jobs: list[Job]) -> list[dict[str, Any]]:
    return [{**job.to_dict(), "timeline": job.timeline} for job in jobs]


# -- the same as the manager -----------------------------------------------------------------------


def test_counts_and_queues_equal_those_of_the_manager(
    manager: QueueManager, view: Any, later: Callable[[], None]
) -> None:
    later()
    assert view.queues() == manager.queues() == ["mail", "other", "paused"]
    for queue in (None, "mail", "other", "paused", "missing"):
        assert view.counts(queue) == manager.counts(queue)
    for queue in ("mail", "other", "missing"):
        assert view.counts_per_priority(queue) == manager.counts_per_priority(queue)
        assert list(view.counts_per_priority(queue)) == list(manager.counts_per_priority(queue))
    assert [view.is_paused(queue) for queue in view.queues()] == [False, False, True]
    assert view.now == manager.now


@pytest.mark.slow
def test_pages_of_jobs_equal_those_of_the_manager(
    manager: QueueManager, view: Any, later: Callable[[], None]
) -> None:
    later()
    pages: list[dict[str, Any]] = [{}, {"offset": 1, "limit": 2}, {"limit": 0}, {"offset": 100}]
    for queue, states, page in product(("mail", "paused", "missing"), EVERY_STATE, pages):
        for newest_first in (False, True):
            expected = manager.get_jobs(queue, states, newest_first=newest_first, **page)
            found = view.get_jobs(queue, states, newest_first=newest_first, **page)
            assert shown(found) == shown(expected), (queue, states, page)


def test_every_job_equals_that_of_the_manager(
    manager: QueueManager, view: Any, later: Callable[[], None]
) -> None:
    later()
    jobs = [job for queue in manager.queues() for job in manager.get_jobs(queue)]
    assert len(jobs) == 17
    for expected in jobs:
        found = view.get_job(expected.id)
        assert found is not None
        assert type(found) is Job
        assert shown([found]) == shown([expected])
        assert (found.token, found.duplicate) == (None, False)
        assert found.return_value == expected.return_value
        assert view.get_state(found) == manager.get_state(expected)
        assert view.get_result(found) == manager.get_result(expected)
    assert view.get_job("missing") is None
    assert view.get_job("\ud800") is None
    assert view.get_state("missing") is JobState.UNKNOWN
    assert view.get_result("missing") is None


def test_iter_jobs_yields_the_same_jobs_as_the_manager(
    manager: QueueManager,
    view: Any,
    later: Callable[[], None],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    later()
    monkeypatch.setattr("bunqueue_py.sqlite.readonly_engine._PAGE", 3)
    for states in EVERY_STATE:
        found = list(view.iter_jobs("mail", states))
        expected = sorted(manager.get_jobs("mail", states), key=lambda job: job.id)
        assert shown(found) == shown(expected)  # by id: in the order in which they were added


def steps_of_iter_jobs(path, monkeypatch, *, finished, waiting):
    """Returns how much work SQLite does to list the completed jobs and the dead letters."""
    with managed(path, keep_completed=None) as manager:
        manager.push_batch("backlog", [("row", n) for n in range(waiting)])
        manager.push_batch("mail", [JobSpec("send", attempts=1)] * 2 * finished)
        jobs = manager.pull_batch("mail", 2 * finished)
        for good, bad in zip(jobs[::2], jobs[1::2], strict=True):
            manager.ack(good)
            manager.fail(bad, "refused")
    steps, connect = [], sqlite3.connect

    def counting(*args, **options):
        connection = connect(*args, **options)
        connection.set_progress_handler(lambda: steps.append(1), 10)
        return connection

    with monkeypatch.context() as patch, open_readonly(path) as view:
        patch.setattr("bunqueue_py.sqlite.readonly_engine._PAGE", 3)
        patch.setattr(sqlite3, "connect", counting)
        for state, expected in (("completed", jobs[::2]), ("failed", jobs[1::2])):
            assert [j.id for j in view.iter_jobs("mail", state)] == [j.id for j in expected]
    return len(steps)


def test_iter_jobs_reads_finished_jobs_in_linear_time(tmp_path, monkeypatch):
    small = steps_of_iter_jobs(tmp_path / "small.db", monkeypatch, finished=100, waiting=1)
    large = steps_of_iter_jobs(tmp_path / "large.db", monkeypatch, finished=400, waiting=1)
    assert large < 5 * small


def test_iter_jobs_finds_a_few_finished_jobs_without_reading_the_backlog(tmp_path, monkeypatch):
    small = steps_of_iter_jobs(tmp_path / "small.db", monkeypatch, finished=40, waiting=600)
    large = steps_of_iter_jobs(tmp_path / "large.db", monkeypatch, finished=40, waiting=6_000)
    assert large < 1.5 * small


def test_dead_letters_equal_those_of_the_manager(
    manager: QueueManager, view: Any, clock: VirtualClock
) -> None:
    clock.advance(seconds=10)
    running, stored = Queue("mail", manager).dlq, Queue("mail", view).dlq
    first, second = running.entries()
    assert stored.entries() == [first, second]
    assert stored.entries()[0].job.data == "x" * 5000
    filters: list[dict[str, Any]] = [
        {"limit": 1},
        {"offset": 1},
        {"reason": "max_attempts_exceeded"},
        {"reason": "timeout"},
        {"older_than": first.entered_at},
        {"newer_than": first.entered_at},
        {"older_than": 3600},
        {"retriable": True},
        {"retriable": False},
        {"retriable": first.next_retry_at is not None, "offset": 1},
    ]
    for wanted in filters:
        assert stored.entries(**wanted) == running.entries(**wanted)
    assert len(stored) == len(running) == 2
    assert stored.stats() == running.stats()
    assert Queue("other", view).dlq.entries() == []
    assert Queue("other", view).dlq.stats() == Queue("other", manager).dlq.stats()


def test_a_job_is_found_by_its_custom_id(manager: QueueManager, view: Any) -> None:
    found = view.get_job(queue="mail", custom_id="nightly")
    assert found is not None
    assert found == manager.get_job(queue="mail", custom_id="nightly")
    assert found.data == 2
    assert view.get_job(queue="mail", custom_id="no") is None  # Some jobs have "no" as their name.
    assert view.get_job(queue="other", custom_id="nightly") is None


def test_a_custom_id_with_any_characters_finds_its_newest_job(path: Path) -> None:
    with managed(path) as manager:
        for _ in range(2):
            newest = manager.push("emails", custom_id="naïve")
            manager.ack(manager.pull("emails"))
        manager.push("emails", name="naïve")
        job = open_readonly(path).get_job(queue="emails", custom_id="naïve")
    assert job is not None
    assert job.id == newest.id


REFUSED_ALIKE: list[Callable[[Any], object]] = [
    lambda m: m.get_jobs("mail", "lost"),
    lambda m: m.get_jobs("mail", 5),
    lambda m: m.get_jobs("mail", ["waiting", None]),
    lambda m: m.get_jobs("mail", limit=-1),
    lambda m: m.get_jobs("mail", limit=1_000_001),
    lambda m: m.get_jobs("mail", offset=1.0),
    lambda m: m.get_jobs("mail", newest_first=1),
    lambda m: m.get_jobs("mail", with_data=None),
    lambda m: m.get_jobs("a queue"),
    lambda m: m.iter_jobs("mail", "lost"),
    lambda m: m.counts("a queue"),
    lambda m: m.counts(5),
    lambda m: m.get_job(),
    lambda m: m.get_job("a", queue="mail"),
    lambda m: m.get_job("a", custom_id="b"),
    lambda m: m.get_job(custom_id="b"),
    lambda m: m.get_job(5),
    lambda m: m.get_job(queue="mail", custom_id=""),
    lambda m: m.get_state(5),
    lambda m: m.get_result(5),
    lambda m: Queue("mail", m).dlq.entries(reason="no"),
    lambda m: Queue("mail", m).dlq.entries(limit=-1),
    lambda m: Queue("mail", m).dlq.entries(older_than=-1),
    lambda m: Queue("mail", m).dlq.entries(retriable=1),
    lambda m: Queue("a queue", m).dlq.stats(),
    lambda m: m.counts_per_priority("a queue"),
    lambda m: m.is_paused("a queue"),
    lambda m: Queue("a queue", m).metrics("failed"),
    lambda m: Queue("mail", m).metrics("done"),
    lambda m: m.job_logs(5),
    lambda m: m.job_logs("a", offset=-1),
    lambda m: m.job_logs("a", limit=-1),
]


def test_the_view_refuses_invalid_arguments_with_the_same_message_as_the_manager(
    manager: QueueManager, view: Any
) -> None:
    for call in REFUSED_ALIKE:
        with pytest.raises(ValidationError) as by_manager:
            call(manager)
        with pytest.raises(ValidationError) as by_view:
            call(view)
        assert str(by_view.value) == str(by_manager.value)


# -- which changes it shows ------------------------------------------------------------------------


@pytest.fixture
def owner(path: Path, clock: VirtualClock) -> Iterator[QueueManager]:
    with QueueManager(path, clock=clock, background=False) as made:
        yield made


@pytest.fixture
def beside(owner: QueueManager, path: Path, clock: VirtualClock) -> Iterator[Any]:
    with open_readonly(path, clock=clock) as made:
        yield made


def test_the_view_has_the_logs_and_counts_of_the_file(
    owner: QueueManager, beside: Any, clock: VirtualClock
) -> None:
    queue, seen = Queue("mail", owner), Queue("mail", beside)
    busy = queue.add("busy")
    for n in range(3):
        queue.add("x", n, attempts=1)
    held = owner.pull("mail")
    assert held is not None
    for n in range(130):
        held.log(f"line {n}", "warning")
    owner.ack(held)
    for _ in range(2):
        job = owner.pull("mail")
        assert job is not None
        owner.fail(job, "no") if job.data else owner.ack(job)
        clock.advance(minutes=61)
    owner.run_pending()
    owner.flush()
    for page in ({}, {"offset": 98, "limit": 5}, {"limit": 0}):
        assert seen.logs(busy.id, **page) == queue.logs(busy.id, **page)
    assert seen.logs(busy.id).total == 130
    assert seen.logs("nobody").total == 0
    for kind in ("completed", "failed"):
        assert seen.metrics(kind) == queue.metrics(kind)  # type: ignore[arg-type]
    assert sum(point.count for point in seen.metrics("completed")) == 2


def test_the_view_skips_damaged_rows_of_logs_and_counts(
    owner: QueueManager, beside: Any, path: Path
) -> None:
    job = owner.push("mail")
    owner.flush()
    with closing(sqlite3.connect(path)) as connection, connection:
        for kind, key, body in (
            ("log", f"{job.id}\0" + "0", '[0, "info"]'),
            ("log", f"{job.id}\0" + "1", '[1, "info", 5, "kept"]'),
            ("minutes", "mail\0" + "1", "[]"),
            ("minutes", "mail\0" + "2", '"damaged"'),
            ("minutes", "mail\0" + "x", '""'),
        ):
            connection.execute("INSERT INTO rest VALUES (?, ?, ?)", (kind, key, body))
    assert [line.text for line in beside.job_logs(job).entries] == ["kept"]
    assert Queue("mail", beside).metrics("completed") == []


# -- the view only reads ---------------------------------------------------------------------------

READS = frozenset(
    """
    close counts counts_per_priority cron get_job get_jobs get_result get_state is_paused iter_jobs
    job_logs now queues schedulers
    dlq_causes find_jobs overview recent_flows why_waiting job_steps task_overview
    """.split()
)


def public(kind: type) -> set[str]:
    # Alternative constructors are left out, since they are not called on an instance.
    return {
        name
        for name in dir(kind)
        if not name.startswith("_")
        and inspect.getattr_static(kind, name).__class__ is not classmethod
    }


def test_every_method_of_a_manager_works_or_is_refused_by_name(view: Any, path: Path) -> None:
    assert public(QueueManager) - public(type(view)) == set(), "calls that the view lacks"
    for name in public(type(view)) - READS:
        with pytest.raises(
            StorageError, match="is not possible here: this is a read-only"
        ) as caught:
            getattr(view, name)("mail", name="x")
        if name != "backend":
            assert str(caught.value).startswith(f"{name} "), name
        assert repr(str(path)) in str(caught.value)
        assert not caught.value.accepted


def test_the_engine_refuses_every_operation_that_is_not_a_query(view: Any, path: Path) -> None:
    for name in Operations.__abstractmethods__.union(REPLAY) - Queries.__abstractmethods__:
        with pytest.raises(StorageError, match="is not possible here") as caught:
            getattr(view._engine, name)("mail", True)
        assert repr(str(path)) in str(caught.value)
        part, _, call = str(caught.value).split()[0].rpartition(".")
        owners = [type(getattr(Queue("mail", view), part))] if part else [QueueManager, QueueGroup]
        assert call == name or any(hasattr(owner, call) for owner in owners)


def test_every_method_that_works_has_the_signature_of_the_manager(view: Any) -> None:
    for name in READS - {"cron", "now", "schedulers"}:
        of_manager = inspect.signature(getattr(QueueManager, name))
        assert inspect.signature(getattr(type(view), name)) == of_manager, name


JOB_VERBS: list[Callable[[Job], object]] = [
    lambda job: job.remove(),
    lambda job: job.retry(),
    lambda job: job.promote(),
    lambda job: job.discard(),
    lambda job: job.update_data(1),
    lambda job: job.change_priority(1),
    lambda job: job.change_delay(1),
    lambda job: job.update_progress(1),
    lambda job: job.extend_lock(1),
    lambda job: job.result(timeout=0),
    lambda job: asyncio.run(_awaited(job)),
]


async def _awaited(job: Job) -> object:
    return await job


def test_mutating_methods_of_jobs_from_the_view_raise(view: Any) -> None:
    before = shown(view.get_jobs("mail"))
    for job, verb in product(view.get_jobs("mail"), JOB_VERBS):
        with pytest.raises(StorageError, match="read-only view"):
            verb(job)
    assert shown(view.get_jobs("mail")) == before


def test_every_call_on_the_objects_of_a_view_works_or_raises_an_error_of_the_library(view):
    queue = Queue("mail", view)
    job = view.get_jobs("mail")[0]
    parts = [getattr(queue, name) for name in ("aio", "dlq", "limits", "stalls", "schedulers")]
    parts += [queue.deduplication, queue.groups, queue.groups["acme"], view.schedulers]
    by_name = {"queue": "mail", "state": "failed", "kind": "failed", "jobs": [("a", 1)]}
    by_name |= {"job": job, "job_id": job.id, "node": FlowNode("mail", "a"), "nodes": []}

    def use(target, name):
        member = getattr(target, name)
        if not inspect.ismethod(member):
            return
        arguments = {
            each.name: by_name.get(each.name, "a" if "str" in each.annotation else 1)
            for each in inspect.signature(member).parameters.values()
            if each.default is each.empty and each.kind is not each.VAR_KEYWORD
        }
        result = member(**arguments)
        if inspect.iscoroutine(result):
            asyncio.run(result)

    for target in (view, queue, job, job.flow(), FlowProducer(view), *parts):
        for name in READS - {"close"} if target is view else public(type(target)):
            with suppress(BunqueueError):
                use(target, name)


@pytest.mark.parametrize(
    "call",
    [
        lambda queue: queue.wait_until_empty(1),
        lambda queue: asyncio.run(queue.aio.wait_until_empty(1)),
        lambda queue: asyncio.run(queue.aio.add("welcome")),
        lambda queue: asyncio.run(queue.aio.add_bulk([("welcome", 1)])),
    ],
)
def test_a_queue_of_the_view_refuses_to_wait_and_to_add(view, call):
    with pytest.raises(StorageError, match="read-only view"):
        call(Queue("mail", view))


def test_jobs_from_the_view_can_be_refreshed(path: Path) -> None:
    with managed(path) as manager:
        added = manager.push("emails", BIG)
        view = open_readonly(path)
        (job,) = view.get_jobs("emails", with_data=False)
        assert job.data == BIG
        assert job.now <= view.now
        manager.change_priority(added, 5)
        assert job.priority == 0
        assert job.refresh().priority == 5
        manager.remove(added)
        with pytest.raises(LookupError):
            job.refresh()


def test_a_queue_object_can_use_the_view(view: Any, manager: QueueManager) -> None:
    queue, expected = Queue("mail", view), Queue("mail", manager)
    assert len(queue) == len(expected)
    assert queue.counts() == expected.counts()
    assert queue.get_jobs() == expected.get_jobs()
    assert queue.get_job(custom_id="nightly") == expected.get_job(custom_id="nightly")
    assert sorted(j.id for j in queue.iter_jobs()) == sorted(j.id for j in expected.iter_jobs())
    assert len(queue.dlq) == 2
    assert queue.dlq.entries() == expected.dlq.entries()
    assert not queue.is_paused
    with pytest.raises(StorageError, match="push is not possible here"):
        queue.add("welcome")
    with pytest.raises(StorageError, match="read-only view"):
        Worker(queue, print)


def test_every_call_after_close_raises(view: Any) -> None:
    jobs = view.iter_jobs("mail")
    job = next(jobs)
    dlq = Queue("mail", view).dlq
    assert view.close()
    assert view.close(timeout=0)
    assert "closed" in repr(view)
    calls: list[Callable[[], object]] = [
        lambda: view.counts(),
        lambda: view.queues(),
        lambda: view.get_job(job.id),
        lambda: view.get_job("\ud800"),
        lambda: view.get_jobs("mail"),
        lambda: view.iter_jobs("mail"),
        dlq.entries,
        lambda: view.push("mail"),
        lambda: view.backend,
        lambda: job.refresh(),
    ]
    for call in calls:
        with pytest.raises(ManagerClosedError, match="view is closed"):
            call()


def test_the_repr_of_the_view_names_the_file(view: Any, path: Path) -> None:
    assert repr(view) == f"<ReadonlyManager of {str(path)!r}, open>"


# -- while the owner works -------------------------------------------------------------------------


def test_the_view_shows_only_committed_changes(path: Path) -> None:
    storage = SqliteStorage(path, flush_interval=3600, max_lag=3600)
    with QueueManager(storage) as manager:
        view = open_readonly(path, clock=WallClock())
        assert view.counts() == JobCounts()
        assert view.queues() == []
        first = manager.push("emails", durable=True)
        manager.push("emails")
        manager.pause("silent")
        assert [job.id for job in view.get_jobs("emails")] == [first.id]
        manager.flush()
        assert view.counts().waiting == 2
        assert view.queues() == ["emails", "silent"]


def test_the_view_holds_no_lock_that_blocks_the_owner(path: Path) -> None:
    with managed(path) as manager:
        for _ in range(5):
            manager.push("emails")
        view = open_readonly(path)
        view.counts()
        jobs = view.iter_jobs("emails")
        next(jobs)
        manager.push("emails")
        with closing(sqlite3.connect(path, timeout=0.001)) as other:
            busy, _, _ = other.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchone()
        assert not busy
    assert names(path.parent) == ["jobs.db"]
    assert len(list(jobs)) == 4


def test_the_view_works_without_an_owner_and_creates_no_files(path: Path) -> None:
    with managed(path) as manager:
        job = manager.push("emails")
        view = open_readonly(path, clock=WallClock())
        assert view.counts().waiting == 1
    before = folder(path.parent)
    assert view.counts().waiting == 1
    assert open_readonly(str(path)).get_job(job.id) is not None
    assert folder(path.parent) == before
    with managed(path) as manager:
        manager.push("emails")
        assert view.counts().waiting == 2


def test_the_view_shows_changes_that_a_crash_left_in_the_write_ahead_log(
    path: Path, tmp_path: Path
) -> None:
    with managed(path) as manager:
        job = manager.push("emails", BIG)
        manager.ack(manager.pull("emails"), BIG)
        cut = crash_copy(path, tmp_path / "cut.db")
    assert os.path.getsize(f"{cut}-wal") > 0
    found = open_readonly(cut).get_job(job.id)
    assert found is not None
    assert (found.data, found.return_value) == (BIG, BIG)
    # The view leaves the write-ahead log intact for the next owner.
    with managed(cut) as manager:
        assert manager.get_result(job) == BIG


@pytest.mark.posix
def test_the_view_works_in_a_forked_child(path: Path) -> None:
    with managed(path) as manager:
        manager.push("emails")
    view = open_readonly(path)

    def look() -> None:
        assert view.counts().waiting == 1

    with neighbour(look):
        pass


OWNER = """
import sys
from bunqueue_py import QueueManager
manager = QueueManager(sys.argv[1])
for line in sys.stdin:
    job = manager.push("emails", durable=True)
    print(job.id, flush=True)
"""


@pytest.mark.slow
def test_the_view_shows_the_file_of_a_running_or_killed_process(
    path: Path,
) -> None:
    with subprocess.Popen(
        [sys.executable, "-c", OWNER, str(path)],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as owner:

        def add() -> str:
            assert owner.stdin is not None
            assert owner.stdout is not None
            print("add", file=owner.stdin, flush=True)
            return owner.stdout.readline().strip()

        ids = [add()]
        view = open_readonly(path, clock=WallClock())
        assert [job.id for job in view.get_jobs("emails")] == ids
        ids.append(add())
        assert view.counts().waiting == 2
        with pytest.raises(StorageError, match=f"process {owner.pid}"):
            QueueManager(path)
        owner.kill()
        owner.wait()
        assert view.counts().waiting == 2
        assert [job.id for job in open_readonly(path).iter_jobs("emails")] == ids
    assert waiting_in(path) == ids
    assert view.counts().waiting == 2


# -- which files -----------------------------------------------------------------------------------


def test_a_foreign_or_missing_file_is_refused_and_unchanged(path: Path, tmp_path: Path) -> None:
    with pytest.raises(StorageError, match=NOT_FOUND):
        open_readonly(path)
    with pytest.raises(StorageError, match="is not a file"):
        open_readonly(tmp_path)
    foreign = path.with_name("foreign.db")
    with closing(sqlite3.connect(foreign)) as connection:
        connection.execute("CREATE TABLE theirs (x)")
    with pytest.raises(StorageError, match="another application"):
        open_readonly(foreign)
    waiting_in(path)
    change(path, "PRAGMA user_version = 99")
    with pytest.raises(SchemaVersionError, match="99"):
        open_readonly(path)
    assert names(path.parent) == ["foreign.db", "jobs.db"]


@pytest.mark.parametrize("odd", ["", ":memory:", 5, None, "jobs/", "file:jobs.db"])
def test_an_invalid_path_is_refused(odd: Any) -> None:
    with pytest.raises(ValidationError, match="path"):
        open_readonly(odd)


def test_a_relative_path_is_resolved_when_the_view_is_opened(
    path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    waiting_in(path)
    monkeypatch.chdir(path.parent)
    view = open_readonly(b"jobs.db")
    monkeypatch.chdir("/")
    assert view.counts() == JobCounts()


# -- the serializer --------------------------------------------------------------------------------


def test_a_serializer_other_than_that_of_the_file_is_refused(path: Path) -> None:
    with managed(path) as manager:
        manager.push("emails")
    with pytest.raises(StorageError, match=r"serializer 'json', and 'pickle' cannot read"):
        open_readonly(path, PickleSerializer(allow_unsafe=True))
    assert open_readonly(path, JsonSerializer()).counts().waiting == 1
    with pytest.raises(ValidationError, match="serializer"):
        open_readonly(path, 5)  # type: ignore[arg-type]


def test_without_the_right_serializer_everything_except_data_and_results_is_shown(
    path: Path,
) -> None:
    pickled = PickleSerializer(allow_unsafe=True)
    with managed(path, serializer=pickled) as manager:
        made = manager.push("emails", {1j})
        manager.ack(manager.pull("emails"), {2j})
    view = open_readonly(path)
    assert view.counts().completed == 1
    job = view.get_job(made.id)
    assert job is not None
    for look in (lambda: job.data, lambda: job.return_value):
        with pytest.raises(SerializationError, match=r"'pickle': give it to open_readonly"):
            look()
    job = open_readonly(path, pickled).get_job(made.id)
    assert job is not None
    assert (job.data, job.return_value) == ({1j}, {2j})


def test_errors_of_data_and_results_that_cannot_be_decoded_name_the_job(path: Path) -> None:
    with managed(path) as manager:
        made = manager.push("emails", 1)
        manager.ack(manager.pull("emails"), 2)
    change(path, "UPDATE jobs SET data = x'5b', result = x'7b'")
    for serializer in (None, _Brittle()):
        job = open_readonly(path, serializer).get_job(made.id)
        assert job is not None
        with pytest.raises(SerializationError):
            _ = job.data
        with pytest.raises(SerializationError):
            _ = job.return_value
    caught = f"the result of job {made.id} cannot be decoded: KeyErr"
    with pytest.raises(SerializationError, match=caught):
        open_readonly(path, _Brittle()).get_result(made.id)


class _Brittle:
    name = "json"

    def dumps(self, value: object) -> bytes:
        return b""

    def loads(self, data: bytes) -> Any:
        raise KeyError(data)


# -- odd and damaged rows --------------------------------------------------------------------------

DAMAGE = [
    "UPDATE jobs SET meta = 'no JSON' WHERE id = ?",
    "UPDATE jobs SET meta = CAST(x'5bff5d' AS TEXT) WHERE id = ?",
    "UPDATE jobs SET meta = '[' || meta WHERE id = ?",
    "UPDATE jobs SET seq = 'x' WHERE id = ?",
]


def damaged(path: Path, damage: str, data: object = None) -> tuple[Any, list[str]]:
    """A view of a file with three jobs, of which the second is damaged, and their ids."""
    with managed(path) as manager:
        ids = [manager.push("emails", data).id for _ in range(3)]
    change(path, damage, ids[1])
    return open_readonly(path), ids


def dead(path: Path, clock: VirtualClock, count: int) -> list[str]:
    """Puts jobs into the dead letters of a file, one a second, the last one first."""
    with managed(path, clock) as manager:
        ids = [manager.push("emails", attempts=1).id for _ in range(count)]
        for job in reversed(manager.pull_batch("emails", count)):
            clock.advance(seconds=1)
            manager.fail(job, "no")
    return ids


@pytest.mark.parametrize("damage", DAMAGE)
def test_a_damaged_row_is_skipped_and_logged(
    path: Path, damage: str, caplog: pytest.LogCaptureFixture
) -> None:
    view, (first, second, third) = damaged(path, damage)
    assert sorted(job.id for job in view.get_jobs("emails")) == [first, third]
    assert sorted(job.id for job in view.iter_jobs("emails")) == [first, third]
    caught = [r.getMessage() for r in caplog.records if r.levelno == logging.WARNING]
    assert len(caught) == 2
    assert all(f"{second}' cannot be parsed" in text and "it is skipped" in text for text in caught)
    with pytest.raises(StorageError, match=f"job '{second}' cannot be parsed"):
        view.get_job(second)
    assert view.get_job(first) is not None
    assert view.counts().waiting == 3
    assert view.get_job(queue="emails", custom_id="x") is None


def test_a_missing_payload_raises(path: Path, caplog: pytest.LogCaptureFixture) -> None:
    view, ids = damaged(path, "DELETE FROM payloads WHERE id = ?", BIG)
    assert [job.id for job in view.get_jobs("emails")] == [ids[0], ids[2]]
    assert f"the payload of job '{ids[1]}' is missing" in caplog.text
    jobs = view.get_jobs("emails", with_data=False)
    assert [job.id for job in jobs] == ids
    with pytest.raises(StorageError, match=f"payload of job '{ids[1]}' is missing"):
        _ = jobs[1].data


def test_a_missing_result_reads_as_expired(path: Path) -> None:
    with managed(path) as manager:
        job = manager.push("emails")
        manager.ack(manager.pull("emails"), BIG)
    change(path, "DELETE FROM results")
    with pytest.raises(ResultExpiredError, match=f"job {job.id}"):
        open_readonly(path).get_result(job.id)


def test_a_damaged_id_does_not_end_iter_jobs(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("bunqueue_py.sqlite.readonly_engine._PAGE", 2)
    view, ids = damaged(path, "UPDATE jobs SET id = CAST(id || x'ff' AS TEXT) WHERE id = ?")
    assert [job.id for job in view.iter_jobs("emails")] == [ids[0], ids[2]]
    change(path, "UPDATE jobs SET id = CAST(id || x'ff' AS TEXT)")
    assert list(view.iter_jobs("emails")) == []


def test_dead_letters_come_in_the_order_in_which_they_failed(
    path: Path, clock: VirtualClock
) -> None:
    ids = dead(path, clock, 3)
    found = Queue("emails", open_readonly(path, clock=clock)).dlq.entries()
    assert [entry.job.id for entry in found] == ids[::-1]


def test_a_dead_letter_with_missing_details_is_shown(path: Path, clock: VirtualClock) -> None:
    dead(path, clock, 1)
    change(path, """UPDATE jobs SET entered = 1000, meta = '["welcome",""]'""")
    view = open_readonly(path)
    (entry,) = Queue("emails", view).dlq.entries()
    assert (entry.reason, entry.error, entry.attempts) == ("unknown", "", [])
    assert entry.entered_at == datetime(1970, 1, 1, 0, 0, 1, tzinfo=timezone.utc)
    assert Queue("emails", view).dlq.stats().by_reason == {"unknown": 1}


def test_a_damaged_dead_letter_is_skipped(
    path: Path, clock: VirtualClock, caplog: pytest.LogCaptureFixture
) -> None:
    ids = dead(path, clock, 3)
    change(path, DAMAGE[0], ids[1])
    view = open_readonly(path, clock=clock)
    assert [entry.job.id for entry in Queue("emails", view).dlq.entries()] == [ids[2], ids[0]]
    assert [entry.job.id for entry in Queue("emails", view).dlq.entries(offset=1)] == [ids[0]]
    assert Queue("emails", view).dlq.stats().total == 2
    assert "it is skipped" in caplog.text


def test_invalid_settings_are_skipped(path: Path) -> None:
    with managed(path) as manager:
        manager.push("emails")
        for queue in ("broken", "list", "text", "paused"):
            manager.pause(queue)
    change(path, "UPDATE rest SET body = '[' WHERE key = 'broken'")
    change(path, "UPDATE rest SET body = '[1]' WHERE key = 'list'")
    change(path, "UPDATE rest SET body = CAST(x'22ff22' AS TEXT) WHERE key = 'text'")
    view = open_readonly(path)
    assert view.queues() == ["emails", "paused"]
    assert view.counts() == JobCounts(waiting=1)


def test_a_blocked_job_has_the_state_waiting_children(path: Path) -> None:
    with managed(path) as manager:
        first = manager.push("emails")
        second = manager.push("emails", depends_on=[first])
        view = open_readonly(path)
        assert view.get_state(second.id) is JobState.WAITING_CHILDREN
        assert view.counts().waiting_children == 1


def test_a_timeline_is_shown_as_far_as_it_was_kept(path: Path, clock: VirtualClock) -> None:
    with managed(path, clock, max_timeline=100) as manager:
        job = manager.push("emails")
        for seconds in range(30):
            manager.change_delay(job, seconds + 1)
        shown = manager.get_job(job.id)
        assert shown is not None
        found = open_readonly(path, clock=clock).get_job(job.id)
    assert found is not None
    assert len(found.timeline) >= 30
    assert found.timeline == shown.timeline


def test_delays_end_by_the_current_time_of_the_view(path: Path, clock: VirtualClock) -> None:
    with managed(path, clock) as manager:
        job = manager.push("emails", delay=1)
    view = open_readonly(path, clock=clock)
    assert view.get_state(job.id) is JobState.DELAYED
    clock.advance(seconds=1)
    assert view.get_state(job.id) is JobState.WAITING
    assert view.now == clock.now
    real = open_readonly(path)
    assert abs(real.now - datetime(2030, 1, 1, tzinfo=timezone.utc)) > timedelta(days=1)
