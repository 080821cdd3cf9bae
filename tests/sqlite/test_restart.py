"""A regular restart changes nothing visible, and later behaviour is the same as without it."""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Iterator
from contextlib import closing
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from bunqueue_py import (
    Backoff,
    Deduplication,
    FlowNode,
    FlowProducer,
    GroupFullError,
    Job,
    JobSpec,
    KeepJobs,
    ManagerConfig,
    Queue,
    QueueManager,
    ResultExpiredError,
    SqliteStorage,
    ValidationError,
)
from bunqueue_py.core.storage import unescaped
from bunqueue_py.testing import SeededIds, VirtualClock
from tests.support.checks import break_off, check
from tests.support.internals import memory_engine
from tests.support.own_storage import TableStorage
from tests.support.storage_check import check_storage

LARGE = "x" * 5000
KEYS = [
    Deduplication(f"{mode}-{hold}", ttl, mode, hold)  # type: ignore[arg-type]
    for mode in ("skip", "extend", "replace")
    for hold, ttl in (("live", None), ("live", 15), ("ttl", 15))
]


class RestartableApp:
    """A manager on a virtual clock that can be closed and opened again."""

    def __init__(self, path: Path | None, kind: Callable[[Path], Any] = SqliteStorage) -> None:
        self.kind = kind
        self.path = path
        self.clock = VirtualClock()
        self.ids = SeededIds()
        self.open()

    def open(self) -> None:
        self.manager = QueueManager(
            None if self.path is None else self.kind(self.path),
            clock=self.clock,
            background=False,
            config=ManagerConfig(shards=1),
            _ids=self.ids,
        )
        self.queue = Queue("q", self.manager)

    def close(self) -> None:
        check(self.manager)
        if self.path is not None and self.kind is SqliteStorage:
            check_storage(self.manager, str(self.path))
        self.manager.close()

    def restart(self) -> None:
        """Reopens the file. Does nothing for a manager in memory."""
        if self.path is not None:
            self.close()
            self.open()

    def pull(self) -> Job:
        job = self.manager.pull("q")
        assert job is not None
        return job

    def wait(self, seconds: float) -> None:
        self.clock.advance(seconds=seconds)
        self.manager.run_pending()


@pytest.fixture(params=[SqliteStorage, TableStorage])
def app(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[RestartableApp]:
    app = RestartableApp(tmp_path / "jobs.db", request.param)
    yield app
    app.close()


def result_of(manager: QueueManager, job: Job) -> Any:
    """Its result, or `None` where that is gone."""
    try:
        return manager.get_result(job)
    except ResultExpiredError:
        return None


def picture(app: RestartableApp) -> dict[str, Any]:
    """What the public interface shows of the queue. Ignores the order of jobs that entered their
    state in the same millisecond, which a restart changes to the order of admission."""
    manager, queue = app.manager, app.queue
    listed = {
        state: manager.get_jobs("q", states=(state,), limit=1000)
        for state in ("waiting", "prioritized", "delayed", "active", "completed", "failed")
    }
    jobs = {
        state: sorted(
            ({**job.to_dict(), "result": result_of(manager, job)} for job in found),
            key=lambda shown: shown["id"],
        )
        for state, found in listed.items()
    }
    return {
        "jobs": jobs,
        "finished": [job.finished_at for job in (*listed["completed"], *listed["failed"])],
        "queues": manager.queues(),
        "counts": queue.counts(),
        "priorities": queue.counts_per_priority(),
        "paused": queue.is_paused,
        "limits": queue.limits.status(),
        "groups": {
            name: (group.pending(), group.active(), group.is_paused, group.counts_per_priority())
            for name in queue.groups
            for group in [queue.groups[name]]
        },
        "stalls": queue.stalls.config,
        "dead": (queue.dlq.config, queue.dlq.stats(), queue.dlq.entries()),
        "keys": {key.key: queue.deduplication.owner(key.key) for key in KEYS},
    }


def what_follows(app: RestartableApp) -> list[Any]:
    """The next two minutes: all runs with their times, and the outcomes of pushes."""
    manager, queue, seen = app.manager, app.queue, []
    for i in range(12):
        manager.run_pending()
        while (job := manager.pull("q")) is not None:
            seen.append((app.clock.now, job.id, job.name, job.data, job.attempt, job.progress))
            if job.name == "bad" and job.attempts_made < 4:
                manager.fail(job, ValueError("again"))
            else:
                manager.ack(job, job.data)
        answer = queue.add("again", i, custom_id="c", delay=12)
        seen.append(("custom id", answer.id, answer.duplicate))
        for key in KEYS:
            answer = queue.add("again", i, deduplication=key, delay=4)
            seen.append((key.key, answer.id, answer.duplicate))
        if i == 5:
            queue.resume()
            queue.groups["b"].resume()
        seen.append((queue.counts(), queue.limits.status(), queue.dlq.stats()))
        app.clock.advance(seconds=10)
    seen.append(picture(app))
    return seen


def waiting(app: RestartableApp) -> None:
    for i in range(5):
        app.queue.add("job", i)


def priorities_and_lifo(app: RestartableApp) -> None:
    for i in range(12):
        app.queue.add("job", i, priority=(0, 5, -3)[i % 3], lifo=i % 4 == 1)
    app.queue.change_priority(app.queue.get_jobs()[0], 7)
    app.queue.change_priority(app.queue.get_jobs()[3], 0, lifo=True)


def delayed_and_promoted(app: RestartableApp) -> None:
    jobs = [app.queue.add("job", i, delay=10 * (i % 4) + 5, priority=i % 2) for i in range(8)]
    app.queue.promote(jobs[3])
    app.queue.change_delay(jobs[4], 33)
    app.wait(6)
    app.queue.add("late", 1)


def at_a_moment(app: RestartableApp) -> None:
    app.clock.set_wall_clock(app.clock.now + timedelta(hours=5))
    wall = app.clock.now + timedelta(hours=5)
    for seconds in (30, 10, 50, -20):
        app.queue.add("job", seconds, run_at=wall + timedelta(seconds=seconds))
    app.queue.add("job", "by the timeline", delay=20)


def grouped(app: RestartableApp) -> None:
    for i in range(9):
        app.queue.add("job", i, group="abc"[i % 3], priority=i % 2)
    app.queue.add("job", "of none")
    app.queue.groups["b"].pause()
    app.queue.groups["c"].set_concurrency(1)
    app.queue.groups["a"].set_rate_limit(1, per=25)
    app.queue.groups["empty"].cool_down(100)
    with pytest.raises(GroupFullError):
        app.queue.add("job", group="a", group_limit=3)


def paused(app: RestartableApp) -> None:
    waiting(app)
    app.queue.pause()


def limited(app: RestartableApp) -> None:
    waiting(app)
    app.queue.limits.set_concurrency(3)
    app.queue.limits.set_rate_limit(2, per=30)
    app.manager.ack(app.pull())
    app.wait(7)
    app.manager.ack(app.pull())


def limited_for_a_while(app: RestartableApp) -> None:
    waiting(app)
    app.queue.limits.set_rate_limit(1, per=60, ttl=20)
    app.queue.limits.cool_down(15)
    app.wait(3)


def limits_that_have_ended(app: RestartableApp) -> None:
    limited_for_a_while(app)
    app.queue.groups["b"].cool_down(5)
    app.wait(50)


def keys_of_live_jobs(app: RestartableApp) -> None:
    for i in range(2):
        for key in KEYS:
            app.queue.add("job", i, deduplication=key, delay=30)
        app.wait(5)


def keys_of_jobs_that_have_ended(app: RestartableApp) -> None:
    for gone in (False, True):
        for key in KEYS:
            key = Deduplication(f"{key.key}", key.ttl, key.mode, key.hold)
            app.queue.add("job", gone, deduplication=key, remove_on_complete=gone)
        while (job := app.manager.pull("q")) is not None:
            app.manager.ack(job)
        app.wait(8 if gone else 16)


def keys_of_jobs_that_are_gone(app: RestartableApp) -> None:
    for key in KEYS:
        app.queue.remove(app.queue.add("job", deduplication=key))
    app.wait(5)
    for key in KEYS:
        app.queue.add("job", deduplication=key, delay=1)
    app.queue.deduplication.release("skip-ttl")


def custom_ids(app: RestartableApp) -> None:
    app.queue.add("one", 1, custom_id="a")
    app.manager.ack(app.pull(), 1)
    app.queue.add("two", 2, custom_id="b", delay=5)
    app.queue.add("three", 3, custom_id="c", remove_on_complete=True)
    app.manager.ack(app.pull())
    app.queue.add("four", 4, custom_id="a", delay=5)


def dead_letters(app: RestartableApp) -> None:
    app.queue.dlq.configure(True, retry_interval=20, max_retries=2, max_age=90, max_entries=3)
    for i in range(5):
        app.queue.add("bad", i, attempts=1 + i % 2, backoff=Backoff.fixed(3), stack_trace_limit=i)
    for _ in range(5):
        while (job := app.manager.pull("q")) is not None:
            app.manager.fail(job, ValueError(f"{job.data}"))
        app.wait(7)
    app.queue.dlq.retry(app.queue.dlq.entries()[0].job)


def completed(app: RestartableApp) -> None:
    results = (None, 0, "small", LARGE, [None], {"a": LARGE}, "y" * 4094, "y" * 4095)
    for result in results:
        app.queue.add("job", result)
        app.manager.ack(app.pull(), result)
        app.wait(1)
    app.queue.retry(app.queue.get_jobs(("completed",))[3])
    app.queue.clean(0, state="completed", limit=1)


def kept_for_a_while(app: RestartableApp) -> None:
    for i in range(6):
        keep = (KeepJobs(count=2), KeepJobs(age=25), True)[i % 3]
        app.queue.add("job", i, remove_on_complete=keep, remove_on_fail=keep, attempts=1)
        job = app.pull()
        if i < 3:
            app.manager.fail(job, "boom")
        else:
            app.manager.ack(job, i)
        app.wait(2)


def retries(app: RestartableApp) -> None:
    for i, rule in enumerate((7, Backoff.fixed(9), Backoff.custom(three_times), timedelta(1))):
        app.queue.add("bad", i, attempts=3, backoff=rule)
    while (job := app.manager.pull("q")) is not None:
        app.manager.fail(job, ValueError("first"))


def stalled(app: RestartableApp) -> None:
    app.queue.stalls.configure(True, interval=10, max_stalls=2, grace=1)
    app.queue.add("job", 1, backoff=0, stall_timeout=20)
    app.queue.add("job", 2, backoff=0, attempts=5)
    for _ in range(2):
        app.manager.pull("q", lock_duration=2)
        app.wait(3)


def payloads(app: RestartableApp) -> None:
    for first in ("small", LARGE, "z" * 4094, "z" * 4095):
        for then in ("other", LARGE + "!", None):
            job = app.queue.add("job", first)
            if then is not None:
                app.manager.flush()
                app.queue.update_data(job, then)


def progress_and_tags(app: RestartableApp) -> None:
    app.queue.add("bad", 1, tags=["red", "blue"], attempts=4, backoff=5, timeout=50, ttl=70)
    job = app.pull()
    job.update_progress(41.5, "nearly")
    app.manager.fail(job, "boom")
    app.queue.add("job", 2, tags=["ä"], ttl=40, delay=5).change_delay(39)
    app.queue.discard(app.queue.add("job", 3))


def given_back(app: RestartableApp) -> None:
    waiting(app)
    app.manager.release(app.pull(), delay=15)
    app.manager.release(app.pull())


def three_times(attempt: int, error: BaseException | str) -> float:
    """A module-level back-off function, so that a file can store it by name."""
    return attempt * 3


LIVES: list[Callable[[RestartableApp], None]] = [
    waiting,
    priorities_and_lifo,
    delayed_and_promoted,
    at_a_moment,
    grouped,
    paused,
    limited,
    limited_for_a_while,
    limits_that_have_ended,
    keys_of_live_jobs,
    keys_of_jobs_that_have_ended,
    keys_of_jobs_that_are_gone,
    custom_ids,
    dead_letters,
    completed,
    kept_for_a_while,
    retries,
    stalled,
    payloads,
    progress_and_tags,
    given_back,
]


@pytest.mark.parametrize("life", LIVES, ids=lambda life: life.__name__)
def test_a_restart_changes_nothing_visible(
    app: RestartableApp, life: Callable[[RestartableApp], None]
) -> None:
    life(app)
    before = picture(app)
    for _ in range(2):
        app.restart()
        assert picture(app) == before


@pytest.mark.slow
@pytest.mark.parametrize("life", LIVES, ids=lambda life: life.__name__)
def test_a_queue_behaves_the_same_with_and_without_a_restart(
    app: RestartableApp, life: Callable[[RestartableApp], None]
) -> None:
    other = RestartableApp(None)
    for each in (app, other):
        life(each)
        each.restart()
    try:
        for after, without in zip(what_follows(app), what_follows(other), strict=True):
            assert after == without
    finally:
        other.close()
    before = picture(app)
    app.restart()
    assert picture(app) == before


# -- back-offs that are functions ------------------------------------------------------------------


@pytest.mark.parametrize(
    "wait", [lambda n, e: 1, RestartableApp.wait, RestartableApp.__init__, print]
)
def test_a_custom_back_off_is_refused_only_if_it_cannot_be_stored(
    app: RestartableApp, wait: Any
) -> None:
    importable = "lambda" not in wait.__name__
    if importable:
        assert not app.queue.add("job", backoff=Backoff.custom(wait)).duplicate
        return
    for _ in range(2):
        with pytest.raises(ValidationError, match=r"^backoff must be a function at the top"):
            app.queue.add("job", backoff=Backoff.custom(wait), attempts=2)
        with pytest.raises(ValidationError, match=r"^jobs\[1\]: backoff must be a function"):
            app.manager.push_batch("q", [("a", 1), JobSpec("b", 2, backoff=Backoff.custom(wait))])
    assert app.queue.counts().total == 0


def test_a_back_off_may_be_a_lambda_without_a_file() -> None:
    app = RestartableApp(None)
    app.queue.add("job", backoff=Backoff.custom(lambda n, e: 1))
    app.close()


def test_a_back_off_function_stored_by_name_is_used_after_a_restart(app: RestartableApp) -> None:
    job = app.queue.add("job", attempts=5, backoff=Backoff.custom(three_times))
    for n in (1, 2, 3):
        app.restart()
        app.manager.fail(app.pull(), "boom")
        found = app.manager.get_job(job.id)
        assert found is not None
        assert found.run_at == app.clock.now + timedelta(seconds=3 * n)
        app.restart()
        app.wait(3 * n)


# -- keys that are held by jobs that are gone ------------------------------------------------------


def rows_of(app: RestartableApp, kind: str) -> list[str]:
    app.manager.flush()
    if app.kind is TableStorage:
        storage = memory_engine(app.manager).state.storage
        return [unescaped(row.key) for row in storage.select("kind = ?", kind)]
    with closing(sqlite3.connect(f"file:{app.path}?mode=ro", uri=True)) as connection:
        rows = connection.execute("SELECT key FROM rest WHERE kind = ?", [kind]).fetchall()
    return [key for (key,) in rows]


def held_rows(app: RestartableApp) -> list[str]:
    return sorted(key.partition("\0")[2] for key in rows_of(app, "held_key"))


def hold(app: RestartableApp, key: str, ttl: float = 10, **options: Any) -> Job:
    """Adds and removes a job whose key stays held for `ttl`."""
    job = app.queue.add("job", deduplication=Deduplication(key, ttl, hold="ttl"), **options)
    app.queue.remove(job)
    return job


@pytest.mark.slow
def test_expired_held_keys_are_deleted_from_the_file_as_newer_ones_are_taken(
    app: RestartableApp,
) -> None:
    for i in range(60):
        hold(app, f"k{i}", 1)
        app.clock.advance(milliseconds=250)
    assert len(held_rows(app)) <= 10
    assert app.manager.stats().memory["deduplication_keys"] <= 10


def test_a_held_key_of_a_deleted_job_is_removed_from_the_file_when_it_is_reused(
    app: RestartableApp,
) -> None:
    hold(app, "k")
    assert held_rows(app) == ["k"]
    app.wait(11)
    app.queue.add("live", deduplication=Deduplication("k"))
    assert held_rows(app) == []


def test_a_released_held_key_is_deleted_from_the_file(app: RestartableApp) -> None:
    hold(app, "k")
    assert app.queue.deduplication.release("k") is True
    assert held_rows(app) == []
    app.restart()
    assert app.queue.deduplication.owner("k") is None


def test_a_held_key_that_expired_while_closed_is_deleted_from_the_file(app: RestartableApp) -> None:
    hold(app, "k")
    hold(app, "longer", 100)
    app.close()
    app.clock.advance(seconds=50)
    app.open()
    assert held_rows(app) == ["longer"]


def test_extending_a_held_key_of_a_deleted_job_is_stored(app: RestartableApp) -> None:
    gone = hold(app, "k", 10)
    app.wait(8)
    again = app.queue.add("job", deduplication=Deduplication("k", 10, "extend"))
    assert (again.id, again.duplicate) == (gone.id, True)
    app.restart()
    app.wait(9)
    assert app.queue.deduplication.owner("k") == gone.id
    app.wait(1)
    assert app.queue.deduplication.owner("k") is None


def test_a_rebuild_keeps_only_held_keys_that_have_not_expired(app: RestartableApp) -> None:
    hold(app, "short", 5)
    hold(app, "long", 50)
    app.clock.advance(seconds=6)
    break_off(app.manager)
    assert app.queue.deduplication.owner("long") is not None
    assert held_rows(app) == ["long"]


# -- dependencies ----------------------------------------------------------------------------------


def many(manager: QueueManager, queue: str, **options: Any) -> list[Job]:
    """More dependencies than fit into the row of their dependent."""
    return manager.push_batch(queue, [JobSpec("n", **options)] * 40)


def test_dependency_edges_of_a_deleted_job_are_removed_from_the_file(app: RestartableApp) -> None:
    job = app.queue.add("job", depends_on=many(app.manager, "first"))
    assert rows_of(app, "edges")
    job.remove()
    assert not rows_of(app, "edges")


def test_the_tombstone_of_a_dependency_is_removed_from_the_file_with_its_last_dependent(
    app: RestartableApp,
) -> None:
    first = app.queue.add("first", remove_on_complete=True)
    app.queue.add("second", depends_on=[first])
    app.manager.ack(app.pull())
    assert rows_of(app, "proof") == [first.id]
    app.manager.ack(app.pull())
    assert rows_of(app, "proof") == []


def test_a_completed_job_whose_many_dependencies_are_gone_can_run_again_after_a_restart(
    app: RestartableApp,
) -> None:
    manager = app.manager
    job = app.queue.add("job", depends_on=many(manager, "first", remove_on_complete=True))
    for first in manager.pull_batch("first", 40):
        manager.ack(first)
    manager.ack(app.pull())
    app.restart()
    app.manager.retry(job.id)
    assert app.pull().id == job.id


def test_a_changed_dependency_edge_is_written_even_if_its_shard_has_no_other_change(
    path: Path,
) -> None:
    def edges() -> list[Any]:
        with closing(sqlite3.connect(f"file:{path}?mode=ro", uri=True)) as connection:
            return connection.execute("SELECT body FROM rest WHERE kind = 'edges'").fetchall()

    config = ManagerConfig(shards=2)  # "q" and "first" are in different shards
    storage = SqliteStorage(path, flush_interval=3600, max_lag=3600)  # writes only at a flush
    with QueueManager(storage, config=config) as manager:
        firsts = many(manager, "first")
        manager.push("q", depends_on=firsts, on_dependency_failure="ignore")
        manager.flush()
        before = edges()
        firsts[0].discard()
        check(manager)
        manager.flush()
        check(manager)
        assert edges() != before


# -- dead letters ----------------------------------------------------------------------------------


def test_retry_and_expiry_times_removed_by_new_settings_stay_removed_after_a_restart(
    app: RestartableApp,
) -> None:
    app.queue.dlq.configure(auto_retry=True, retry_interval=60, max_age=600)
    app.queue.add("job", 1)
    app.manager.fail(app.pull(), "boom", unrecoverable=True)
    app.queue.add("job", 2, attempts=1)
    app.manager.fail(app.pull(), "boom")
    assert [entry.next_retry_at is None for entry in app.queue.dlq.entries()] == [True, False]
    app.queue.dlq.configure(auto_retry=False, max_age=None)
    app.restart()
    for entry in app.queue.dlq.entries():
        assert (entry.next_retry_at, entry.expires_at) == (None, None)
    assert app.queue.dlq.stats().retriable == 0


# -- admission numbers -----------------------------------------------------------------------------


def test_a_job_released_between_two_restarts_keeps_its_position(
    app: RestartableApp,
) -> None:
    first, second = (app.queue.add("job", n) for n in (1, 2))
    app.restart()
    app.manager.release(app.pull())
    app.restart()
    assert [app.pull(), app.pull()] == [first, second]


# -- the order in which jobs entered their state ---------------------------------------------------


def moved_about(app: RestartableApp) -> list[int]:
    """Adds jobs that become ready in a different order than they were added. Returns their data in
    the order of becoming ready."""
    queue, clock = app.queue, app.clock
    for n in range(6):
        queue.add("job", n, delay=3 if n == 1 else 0, group="g" if n > 4 else None, lifo=n == 4)
        clock.advance(seconds=1)
    jobs = {job.data: job for job in queue.get_jobs()}
    for priority in (7, 0):
        queue.change_priority(jobs[0], priority)
        clock.advance(seconds=1)
    app.manager.release(app.pull())  # This pulls the fifth job, which is LIFO.
    clock.advance(seconds=1)
    queue.add("job", 6)
    return [2, 3, 1, 5, 0, 4, 6]


@pytest.mark.parametrize("broken_off", [False, True])
def test_ready_jobs_are_listed_in_the_order_of_becoming_ready_after_a_restart(
    app: RestartableApp, broken_off: bool
) -> None:
    order = moved_about(app)
    assert [job.data for job in app.queue.get_jobs("waiting")] == order
    if broken_off:
        break_off(app.manager)
    else:
        app.restart()
    assert [job.data for job in app.queue.get_jobs("waiting")] == order


@pytest.mark.parametrize("broken_off", [False, True])
def test_prioritized_jobs_are_listed_in_the_order_of_becoming_ready_after_a_restart(
    app: RestartableApp, broken_off: bool
) -> None:
    app.queue.add("job", "first", priority=1)
    app.clock.advance(seconds=1)
    app.queue.add("job", "second", priority=1, lifo=True)
    app.clock.advance(seconds=1)
    app.queue.add("job", "third", priority=1)
    if broken_off:
        break_off(app.manager)
    else:
        app.restart()
    assert [job.data for job in app.queue.get_jobs("prioritized")] == ["first", "second", "third"]


def test_clean_finds_the_oldest_jobs_after_a_restart(app: RestartableApp) -> None:
    order = moved_about(app)
    app.restart()
    gone = app.queue.clean(3, state="waiting")
    assert len(gone) == 4
    assert [job.data for job in app.queue.get_jobs("waiting")] == order[4:]


@pytest.mark.slow
def test_retry_all_revives_whole_chains_after_a_restart(tmp_path: Path) -> None:
    app = RestartableApp(tmp_path / "jobs.db")
    for _ in range(20):
        FlowProducer(app.manager).chain([FlowNode("q", step) for step in "abc"])
    while job := app.manager.pull("q"):
        if job.name == "a":
            app.manager.ack(job)
        else:
            app.manager.fail(job, "down", unrecoverable=True)
    app.manager.push("q", delay=3600)
    app.manager.close()
    app.open()
    with app.manager as manager:
        assert Queue("q", manager).dlq.retry_all() == 40
