"""`bunqueue-py move`: the database shows and does what the file would have."""

import json
import random
import sqlite3
import subprocess
import sys
from contextlib import closing, contextmanager
from datetime import timedelta
from pathlib import Path

import psycopg
import pytest

from bunqueue_py import (
    Backoff,
    Deduplication,
    FlowNode,
    FlowProducer,
    JobSpec,
    JsonSerializer,
    KeepJobs,
    ManagerConfig,
    Queue,
    QueueManager,
    StorageLockedError,
    UnrecoverableError,
    Worker,
    steps,
)
from bunqueue_py.core.clock import SystemClock
from bunqueue_py.postgres.move import move
from bunqueue_py.testing import Harness, VirtualClock
from tests.postgres import tools
from tests.released import table
from tests.released.releases import FILES, STORIES, TABLE_FILES, assert_same, copied
from tests.released.stored_names import load
from tests.released.stories import by_id
from tests.released.stories.opening import LATER
from tests.support.commands import files
from tests.support.faulty_disk import close_with_a_failing_disk
from tests.support.internals import memory_engine
from tests.support.sqlite_files import kill_with_a_journal
from tests.support.waiting import until
from tests.support.webhook_server import SECRET, URL, FakeReceiver

pytestmark = pytest.mark.slow
url, run = tools.url, tools.run
STATES = "waiting prioritized delayed waiting-children active completed failed".split()


@pytest.fixture
def job(path):
    with QueueManager(path) as manager:
        return manager.push("q", 21)


def look(manager, path):
    seen = by_id.look(manager, by_id.values.stored_in(path))
    for name in manager.queues():
        queue = Queue(name, manager)
        seen[f"order of {name}"] = [
            [j.id for j in manager.get_jobs(name, s, limit=1_000)] for s in STATES
        ]
        seen[f"settings of {name}"] = queue.limits.status(), queue.stalls.config, queue.dlq.config
        seen[f"groups of {name}"] = {
            g: (queue.groups[g].is_paused, queue.groups[g].counts_per_priority())
            for g in queue.groups
        }
        seen[f"keys of {name}"] = [queue.deduplication.owner(k) for k in ("k", "held", "short")]
        for job in manager.iter_jobs(name):
            seen["jobs"][job.id]["more"] = (
                [list(vars(attempt).values()) for attempt in job.failed_attempts],
                job.logs().total,
                job.children_ids and (job.children_values(), job.ignored_failures()),
            )
    schedulers = manager.schedulers
    seen["histories"] = [(s.paused, schedulers.history(s.queue, s.id)) for s in schedulers.list()]
    seen["webhooks"] = manager.webhooks.list()
    # Replace lone surrogates, as the PostgreSQL engine does because the server cannot store them.
    return json.loads(json.dumps(seen, default=str, ensure_ascii=False).encode(errors="replace"))


def story(where, path, now):
    clock, config = VirtualClock(now), by_id.values.config_for(path)
    with QueueManager(where, clock=clock, background=False, config=config) as manager:
        assert manager.verify().problems == ()
        told = look(manager, path)
        manager.push("mixed", name="after the move")
        told["ran"] = by_id.run_all(manager, clock)
        told["left"] = manager.counts()
        told["starts"] = [job.started_at for job in manager.get_jobs("limited")]
        assert manager.verify().problems == ()
        return told


def move_and_compare(path, storage, now):
    before = files(path)
    moved = move(path, storage, VirtualClock(now))
    assert files(path) == before
    told = story(storage, path, now)
    assert_same(told, story(path, path, now))
    assert moved.jobs == len(told["jobs"]) > 0


@pytest.mark.parametrize(
    ("folder", "name"),
    [file for file in FILES if file.values[1].endswith(".sqlite")],
    ids=lambda value: getattr(value, "name", value),
)
def test_a_file_written_by_a_release_can_be_moved(folder, name, tmp_path, storage, monkeypatch):
    FakeReceiver(monkeypatch)  # Some files have undelivered events.
    path = copied(folder, name, tmp_path)
    if name == "models.sqlite":  # Only this file's teller knows its classes.
        (visit,) = table.tellers(folder.name, name)
        move(path, storage, VirtualClock(visit.start))
        assert_same(table.story(folder.name, path, storage), STORIES[folder][name])
    elif name in TABLE_FILES:  # Only the teller of these files can compare their rows.
        move(path, storage, SystemClock())
        assert_same(table.story(folder.name, path, storage), STORIES[folder][name])
    elif Path(f"{path}.answers").exists():  # The batch resumes with its checkpoint and moved jobs.
        move(path, storage, SystemClock())
        (resume,) = table.tellers(folder.name, name)
        batch, calls = load(resume.module), []
        with QueueManager(storage) as manager:
            tasks, answers = batch.batch_of(manager, path, calls.append)
            with tasks.workers():
                assert [answer["row"] for answer in answers] == batch.ROWS
        assert sorted(map(batch.ROWS.index, calls)) == STORIES[folder][name]["calls"]
    else:
        move_and_compare(path, storage, LATER)


@pytest.mark.parametrize("head", [1_000, 0], ids=["in memory", "in tails"])
def test_undelivered_events_are_moved_with_their_webhook(path, storage, monkeypatch, head):
    monkeypatch.setattr("bunqueue_py.core.memory.shard.tail.HEAD", head)
    monkeypatch.setattr("bunqueue_py.core.memory.shard.tail.SHARED_BYTES", 0)
    receiver, clock = FakeReceiver(monkeypatch), VirtualClock()
    receiver.answers(500)
    options = {"clock": clock, "background": False}
    options["config"] = ManagerConfig(disable_failing_webhooks=False)
    with QueueManager(path, **options) as manager:
        hook = manager.webhooks.add(URL, "job.completed", secret=SECRET + "\0")
        for result in ("tried", "dead", "untried" * 1000):
            manager.push("q")
            manager.ack(manager.pull("q"), result)
        manager.run_pending()
        clock.advance(days=4)
        manager.run_pending()
        before = manager.webhooks.list()
    move(path, storage, clock)
    receiver.answers(200)
    with QueueManager(storage, **options) as manager:
        assert (manager.webhooks.list(), manager.verify().problems) == (before, ())
        assert manager.webhooks.retry(hook) == 1
        clock.advance(minutes=5)
        manager.push("q")
        manager.ack(manager.pull("q"), "new")
        manager.run_pending()
    assert {post.body["data"] for post in receiver.posts[2:]} == {
        "tried",
        "dead",
        "untried" * 1000,
        "new",
    }
    assert len({post.id for post in receiver.posts}) == 4


def test_jobs_keep_their_steps_and_continue_after_a_move(path, storage):
    ran, broken = [], {"fails"}

    def act(name):
        ran.append(name)
        if name in broken:
            raise UnrecoverableError("broken")
        return name

    def handler(job):
        return [steps.run("act", act, job.name), steps.wait("go", 86_400)]

    def steps_by_job(manager):
        return {n: [(s, s.value) for s in manager.job_steps(id)] for n, id in ids.items()}

    # With `max_completed_bytes=0`, the completed job leaves memory and is only in the file.
    with Harness(path, config=ManagerConfig(keep_completed=None, max_completed_bytes=0)) as h:
        h.worker("q", handler)
        ids = {name: h.queue("q").add(name).id for name in ("completes", "waits", "fails")}
        ids["early"] = h.queue("q").add("early", delay=3_600).id
        for name in ("completes", "early"):
            h.manager.signal(ids[name], "go", 1)
        h.manager.flush()
        h.advance(minutes=1, raise_errors=False)
        assert ids["completes"] not in memory_engine(h.manager).state.index
        before, now = steps_by_job(h.manager), h.now
    move(path, storage, VirtualClock(now))
    ran.clear()
    broken.clear()
    with Harness(storage, start=now) as h:
        assert (steps_by_job(h.manager), h.manager.verify().problems) == (before, ())
        h.worker("q", handler)
        h.manager.get_job(ids["fails"]).retry()
        assert all(h.manager.signal(ids[name], "go", 1) for name in ("waits", "fails"))
        h.advance(hours=1)
        assert [h.manager.get_result(id) for id in ids.values()] == [[name, 1] for name in ids]
        assert ran == ["fails", "early"]


def test_a_dead_letter_keeps_its_long_inputs_steps_and_log_in_a_move(path, storage):
    long = "long " * 2000

    def fail(job):
        job.log("a line")
        steps.run("page", str, long)
        raise UnrecoverableError("broken")

    def resume(job):
        return [steps.run("page", str, "again"), job.children_values()]

    with Harness(path) as h:
        h.worker("inputs", lambda job: long + job.name)
        h.worker("q", fail)
        inputs = {
            name: h.queue("inputs").add(name, remove_on_complete=name == "at once").id
            for name in ("at once", "before the move", "after the move")
        }
        job_id = h.queue("q").add("last", depends_on=list(inputs.values())).id
        h.run_until_idle(raise_errors=False)
        h.queue("inputs").remove(inputs["before the move"])
        assert len(memory_engine(h.manager).state.results.in_file) == 3
        now = h.now
    move(path, storage, VirtualClock(now))
    with Harness(storage, start=now) as h:
        h.queue("inputs").remove(inputs["after the move"])
        job = h.manager.get_job(job_id)
        assert [line.text for line in job.logs().entries] == ["a line"]
        h.worker("q", resume)
        job.retry()
        h.run_until_idle()
        values = {id: long + name for name, id in inputs.items()}
        assert h.manager.get_result(job_id) == [long, values]
        assert h.manager.verify().problems == ()


def test_a_move_preserves_order_outcomes_rate_windows_and_histories(path, storage):
    dice = random.Random(1)
    with Harness(path) as h:
        manager = h.manager
        h.worker("quick", lambda job: [job.log(str(n)) for n in range(103)] and job.name)
        manager.push("quick", remove_on_complete=KeepJobs(age=86_400))
        gone = JobSpec("planned", remove_on_complete=True)
        manager.schedulers.upsert("quick", "s", every=3_000, limit=4, job=gone)
        manager.schedulers.upsert("quick", "paused", every=60)
        manager.schedulers.run_now("quick", "paused")
        manager.schedulers.pause("quick", "paused")
        children = [FlowNode("quick", f"child {n}", remove_on_complete=True) for n in range(40)]
        bad = FlowNode(
            "bad", "bad", attempts=1, remove_on_fail=True, on_failure="ignore_dependency"
        )
        FlowProducer(manager).add(
            FlowNode("top", "top", children=[*children, bad, FlowNode("ahead", "last")])
        )
        manager.fail(manager.pull("bad"), "torn")
        h.advance(hours=2)
        h.queue("bad").dlq.configure(auto_retry=True, retry_interval=600)
        manager.push("bad", name="again", attempts=1)
        manager.fail(manager.pull("bad", owner="somebody"), KeyError("no"))
        limited = h.queue("limited")
        limited.limits.set_rate_limit(3, 3_600)
        limited.groups["g"].set_rate_limit(2, 7_200)
        for n in range(5):
            limited.add(f"limited {n}", group="g", remove_on_complete=KeepJobs(count=2))
        for _ in range(2):
            manager.ack(manager.pull(limited))
        # The queue is named "ahead" so that it sorts before "mixed". `run_all` empties the queues
        # in alphabetical order, so it completes `first` and then runs its dependents in "mixed"
        # before it advances the clock.
        first = manager.push("ahead", deduplication=Deduplication("k", ttl=3_600))
        manager.push("ahead", deduplication=Deduplication("short", ttl=1))
        for n in range(80):
            choices = {
                "priority": dice.randint(-1, 2),
                "lifo": True,
                "group": dice.choice("cab"),
                "depends_on": [first],
                **dice.choice([{"delay": n}, {"run_at": h.now + timedelta(seconds=n)}]),
            }
            options = {name: value for name, value in choices.items() if dice.random() < 0.25}
            manager.push("mixed", name=str(n), backoff=Backoff.fixed(3, jitter=0), **options)
            h.advance(seconds=dice.randint(0, 1))
            if n % 20 == 19:
                manager.fail(manager.pull("mixed"), "once")
        now = h.now + timedelta(seconds=20)
    move_and_compare(path, storage, now)


def test_a_second_move_duplicates_nothing_even_after_the_jobs_are_deleted(run, path, job, url):
    with QueueManager(url) as manager:
        manager.push("other")
        with Worker(Queue("q", manager), lambda job: job.data * 2):
            code, out, _ = run("move", path, url, "--json")
            assert (code, json.loads(out)["jobs"]) == (0, 1)
            assert manager.get_job(job.id).result(30) == 42
        manager.obliterate("q")
        QueueManager(path).close()
        code, _, err = run("move", path, url)
        assert (code, "from a file before" in err, manager.counts().total) == (1, True, 1)


def test_a_target_that_already_uses_the_queue_is_refused(run, path, job, url):
    with QueueManager(url) as manager:
        plans = Queue("q", manager).schedulers
        for use, undo in (
            (manager.push, manager.obliterate),
            (manager.pause, manager.resume),
            (lambda name: plans.upsert(name, every=600), plans.remove),
        ):
            use("q")
            code, _, err = run("move", path, url)
            assert (code, "queue 'q' has jobs" in err, manager.get_job(job.id)) == (1, True, None)
            undo("q")
        assert run("move", path, url)[0] == 0


def test_an_unavailable_file_is_refused(run, path, job, url, sql, schema):
    for share in (False, True):
        with QueueManager(path, share=share):
            code, _, err = run("move", path, url)
            assert (code, "is in use" in err) == (3, True)
    for content in (path.read_bytes()[:200] + b"\xff" * 30_000, b"dear diary" * 100, b""):
        path.write_bytes(content)
        code, _, err = run("move", path, url)
        assert (code, "bunqueue-move" in err, files(path)) == (3, False, {"jobs.db": content})
    assert run("move", path.with_name("none"), url)[0] == 3
    assert (run("move", url, path)[0], run("move", path, path)[0]) == (2, 2)
    assert not tools.has_schema(sql, schema)


def test_a_job_that_cannot_be_moved_is_reported(run, path, job, url):
    with closing(sqlite3.connect(path)) as connection, connection:
        connection.execute("UPDATE jobs SET queue = 'no name'")
    code, _, err = run("move", path, url)
    assert (code, job.id in err) == (3, True)


@contextmanager
def held_move(path, url, address, schema, sql, monkeypatch):
    """A move that has sent its jobs, and waits until the block ends."""
    # A killed move leaves its copy of the file in TMPDIR, so point that at the test's own folder.
    monkeypatch.setenv("TMPDIR", str(path.parent))
    sql(f"alter function {schema}.move_rows reset lock_timeout")
    with QueueManager(path) as manager:
        manager.push("q", deduplication=Deduplication("k"))
    with psycopg.connect(address) as other:
        other.execute(f"lock {schema}.unique_key in share mode")
        command = [sys.executable, "-m", "bunqueue_py", "move", path, url]
        with subprocess.Popen(command) as process:
            try:
                waits = "select from pg_locks where not granted and relation = %s::regclass"
                until(lambda: sql(waits, [f"{schema}.unique_key"]).rowcount, "the move waits", 50)
                yield process
            finally:
                other.rollback()


def test_a_move_is_rolled_back_if_it_is_killed_or_the_counts_differ(
    run, path, job, url, address, schema, sql, monkeypatch
):
    with QueueManager(url, background=False) as manager:
        with held_move(path, url, address, schema, sql, monkeypatch) as process:
            with pytest.raises(StorageLockedError):
                QueueManager(path)
            process.kill()
        assert (manager.queues(), manager.get_job(job.id)) == ([], None)
        with held_move(path, url, address, schema, sql, monkeypatch) as process:
            stray = manager.push("q")
        assert (process.returncode, manager.counts().total) == (1, 1)
        stray.remove()
        assert (run("move", path, url)[0], manager.counts().total) == (0, 2)


def test_jobs_waiting_in_an_outbox_are_moved_too(run, path, url):
    with closing(sqlite3.connect(path.with_name("shop.db"))) as connection:
        with QueueManager(path) as manager, manager.joining(connection):
            job = manager.push("q", 1)
        connection.commit()
    assert QueueManager.open_readonly(path).get_job(job.id) is None
    assert run("move", path, url)[0] == 0
    with QueueManager(url) as manager:
        assert manager.pull("q").id == job.id


def test_jobs_in_an_outbox_that_belong_to_another_file_are_not_moved(run, path, url):
    first, second = QueueManager(path), QueueManager(path.with_name("other.db"))
    with closing(sqlite3.connect(path.with_name("shop.db"))) as connection:
        with first, second:
            for manager, data in ((first, "moves"), (second, "stays")):
                with manager.joining(connection):
                    manager.push("q", data)
        connection.commit()
    assert run("move", path, url)[0] == 0
    with QueueManager(url) as manager:
        assert [job.data for job in manager.get_jobs("q")] == ["moves"]


def test_nothing_is_moved_while_an_outbox_is_locked(run, path, url):
    with closing(sqlite3.connect(path.with_name("shop.db"))) as connection:
        with QueueManager(path) as manager, manager.joining(connection):
            job = manager.push("q", 1)
        connection.commit()
        connection.execute("BEGIN EXCLUSIVE")
        assert "nothing was moved: jobs in the outbox" in run("move", path, url)[2]
    assert run("move", path, url)[0] == 0
    with QueueManager(url) as manager:
        assert manager.pull("q").id == job.id


def test_a_large_move_handles_an_unknown_serializer_and_jobs_that_are_only_on_disk(
    run, path, url, slow_rounds
):
    class Backwards(JsonSerializer):
        name = "backwards"

        def dumps(self, value):
            return b"\xff\0" + super().dumps(value)[::-1]

        def loads(self, data):
            return super().loads(data[:1:-1])

    count, long = slow_rounds(2_500, 140_000), "x" * 3_000_000
    config = ManagerConfig(serializer=Backwards(), keep_completed=None, max_completed_bytes=0)
    with QueueManager(path, config=config) as manager:
        for _ in range(3):
            last = manager.push("done", long, custom_id="nightly")
            manager.ack(manager.pull("done"), long)
            manager.flush()
            manager.push("done")
            manager.ack(manager.pull("done"))
        for first in range(0, count, 500):
            manager.push_batch("q", [("n", n) for n in range(first, first + 500)])
    assert run("move", path, url)[0] == 0
    with QueueManager(url, config=config) as manager:
        assert manager.counts() == QueueManager.open_readonly(path).counts()
        found = manager.get_job(queue="done", custom_id="nightly")
        assert (found.id, found.data == found.result() == long) == (last.id, True)
        manager.push("q", count)
        last_jobs = manager.get_jobs("q", offset=count - 99)
        assert [job.data for job in last_jobs] == list(range(count - 99, count + 1))
        assert [job.data for job in manager.pull_batch("q", 1_100)] == list(range(1_100))


def test_the_journal_of_a_killed_process_is_moved_too(run, url, path, tmp_path):
    kill_with_a_journal(path, tmp_path / "backup.db")
    assert run("move", path, url)[0] == 0
    with QueueManager(url) as manager:
        assert [job.name for job in manager.get_jobs("q")] == ["early", "recent"]


def test_a_job_that_ran_during_a_close_with_a_failing_disk_keeps_its_attempt(run, path, url, disk):
    job = close_with_a_failing_disk(path, disk)
    assert run("move", path, url)[0] == 0
    with QueueManager(url) as manager:
        assert manager.pull("q").id == job.id
