"""The warning about a large backlog, and the limit that refuses adds."""

import asyncio
import sqlite3
from contextlib import closing

import pytest

from bunqueue_py import (
    BacklogFullError,
    Deduplication,
    FlowNode,
    FlowProducer,
    JobSpec,
    ManagerConfig,
    Queue,
    QueueManager,
    Repeat,
    Tasks,
    ValidationError,
    steps,
)
from bunqueue_py.testing import Harness
from tests.support.checks import break_off, pass_time

in_memory = pytest.mark.differs_on("postgres", "Backlog", reason="the jobs are in the database")


def data(size):
    """A value that is encoded in that many bytes."""
    return "x" * (size - 2)


def warnings(caplog):
    return [r.getMessage() for r in caplog.records if "the backlog is large" in r.getMessage()]


class TestWarning:
    @pytest.fixture
    def config(self):
        return ManagerConfig(backlog_alarm_bytes=1000, shards=4)

    @in_memory
    def test_all_queues_count_and_it_is_logged_once_without_a_listener(self, manager, caplog):
        for i in range(10):
            manager.push(f"q{i}", data(100))
        assert not warnings(caplog)
        manager.push("q", data(100))
        assert len(warnings(caplog)) == 1
        manager.push("q", data(100))
        (problem,) = manager.health().problems
        assert "1,200 bytes" in problem
        assert "backlog_alarm_bytes is 1,000" in problem
        assert len(warnings(caplog)) == 1

    @in_memory
    def test_it_is_logged_again_after_the_backlog_was_normal(self, manager, queue, clock, caplog):
        for _ in range(2):
            queue.add("n", data(1001))
            pass_time(manager, clock, 30)
            queue.drain()
            pass_time(manager, clock, 30)
        assert len(warnings(caplog)) == 2

    @in_memory
    def test_events_report_the_start_and_the_end_at_80_percent(self, manager, queue, clock):
        received = []
        manager.events.subscribe(received.append, types="health")
        jobs = [queue.add("n", data(size)) for size in (800, 100, 200)]
        for problems in (1, 1, 0):
            pass_time(manager, clock, 20)
            assert len(manager.health().problems) == problems
            jobs.pop().remove()
        assert [(event.reason, event.count) for event in received] == [
            ("backlog_large", 1100),
            ("backlog_normal", 800),
        ]

    @in_memory
    def test_update_data_can_cause_it(self, queue, caplog):
        queue.add("n").update_data(data(1001))
        assert len(warnings(caplog)) == 1

    @in_memory
    def test_a_retry_can_cause_it(self, queue, caplog):
        dead = queue.add("n", data(600))
        dead.discard()
        queue.add("n", data(600))
        assert not warnings(caplog)
        dead.retry()
        assert len(warnings(caplog)) == 1

    def test_postgres_has_no_warning(self, manager, queue, engine):
        queue.add("n", data(1001))
        assert manager.health().ok == (engine == "postgres")


@in_memory
class TestLimit:
    @pytest.fixture
    def config(self):
        return ManagerConfig(max_backlog_bytes=1000, shards=4)

    @pytest.fixture
    def full(self, manager):
        return manager.push("other", data(1000), attempts=1)

    def test_an_add_is_refused_until_a_job_has_finished(self, manager, queue, full):
        with pytest.raises(BacklogFullError, match=r"1,000 bytes.*add 10, and max_backlog_bytes"):
            queue.add("n", data(10))
        run = manager.pull("other")
        break_off(manager)
        with pytest.raises(BacklogFullError):
            queue.add("n", data(10))
        manager.ack(run)
        queue.add("n", data(1000))

    def test_a_batch_or_flow_is_refused_as_a_whole(self, manager, queue):
        with pytest.raises(BacklogFullError):
            queue.add_bulk([("n", data(600))] * 2)
        with pytest.raises(BacklogFullError):
            FlowProducer(manager).add(
                FlowNode("q", "n", data(600), children=[FlowNode("other", "n", data(600))])
            )
        assert manager.counts().total == 0

    def test_tasks_and_coroutines_are_refused(self, manager, queue, full):
        @Tasks(manager).task(name="greet")
        def greet(name): ...

        with pytest.raises(BacklogFullError):
            greet.delay("Ann")
        with pytest.raises(BacklogFullError):
            asyncio.run(queue.aio.add("n", 1))

    def test_a_duplicate_is_not_refused(self, queue):
        by_id = JobSpec("n", data(500), custom_id="a")
        by_key = JobSpec("n", data(500), deduplication=Deduplication("k"))
        queue.add_bulk(
            [by_id, by_key, JobSpec("n", data(900), deduplication=Deduplication("k")), by_id]
        )
        assert queue.add("n", data(500), custom_id="a").duplicate
        assert all(job.duplicate for job in queue.add_bulk([by_id, by_key]))

    def test_a_replacement_counts_only_by_how_much_larger_it_is(self, queue):
        dedup = Deduplication("k", mode="replace")
        queue.add("n", data(900), deduplication=dedup)
        queue.add("n", data(1000), deduplication=dedup)
        with pytest.raises(BacklogFullError):
            queue.add("n", data(1001), deduplication=dedup)
        assert queue.counts().total == 1

    def test_a_retry_is_not_refused(self, manager, queue, full):
        manager.fail(manager.pull("other"), "no")
        queue.add("n", data(1000))
        full.retry()
        assert manager.counts().waiting == 2

    def test_a_schedule_is_not_refused(self, manager, queue, clock, full):
        queue.schedulers.upsert("tick", every=10)
        pass_time(manager, clock, 11)
        assert queue.counts().waiting

    def test_a_repeat_is_not_refused(self, manager, queue):
        queue.add("n", repeat=Repeat(every=10)).update_data(data(2000))
        manager.ack(manager.pull(queue))
        assert queue.counts().delayed == 1

    def test_a_child_is_not_refused(self, manager, full):
        manager.pull("other").add_child(FlowNode("q", "n", data(10)))
        assert manager.counts().waiting == 1

    def test_a_committed_transaction_is_not_refused(self, manager, queue, full, tmp_path):
        with closing(sqlite3.connect(tmp_path / "shop.db")) as shop:
            with shop, manager.joining(shop):
                queue.add("n", data(10))
                FlowProducer(manager).add(FlowNode("q", "n", data(10)))
            manager.run_pending()
        assert queue.counts().waiting == 2


@pytest.mark.not_on("memory file shared", reason="they have the limit")
def test_postgres_refuses_the_limit():
    with pytest.raises(ValidationError, match=r"max_backlog_bytes.*PostgreSQL"):
        QueueManager(config=ManagerConfig(max_backlog_bytes=1000))


class TestSteps:
    @pytest.fixture
    def h(self):
        with Harness(config=ManagerConfig(backlog_alarm_bytes=1000, max_backlog_bytes=1000)) as h:
            yield h

    @in_memory
    def test_steps_and_signals_count_while_their_job_is_unfinished(self, h):
        def handler(job):
            steps.run("download", data, 600)
            steps.wait("approval", 60)

        def is_full():
            try:
                h.queue("other").add("n", "x").remove()
            except BacklogFullError:
                return True
            return False

        h.worker("q", handler)
        job = h.queue("q").add("n")
        h.run_until_idle()
        assert not is_full()
        job.signal("note", data(600))
        assert is_full()
        assert not h.manager.health().ok
        h.manager.cancel(job)
        assert not is_full()
        job.retry()
        assert is_full()
        job.signal("approval")
        h.drain()
        assert not is_full()


@in_memory
@pytest.mark.parametrize("way", ["push", "batch", "flow"])
def test_tags_count_towards_the_limit(way):
    options = {"tags": [letter * 100 for letter in "abcd"]}
    with QueueManager(config=ManagerConfig(max_backlog_bytes=1000)) as manager:
        add = {
            "push": lambda: manager.push("q", **options),
            "batch": lambda: manager.push_batch("q", [JobSpec("job", **options)]),
            "flow": lambda: FlowProducer(manager).add(FlowNode("q", "job", **options)),
        }[way]
        for _ in range(2):
            add()
            add()
            with pytest.raises(BacklogFullError):
                add()
            manager.ack(manager.pull("q"))
            Queue("q", manager).drain()
