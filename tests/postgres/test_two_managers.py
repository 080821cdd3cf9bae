"""Two managers on one database, as on two machines; and what clean-up does there."""

import json
import threading
from contextlib import ExitStack

import pytest

from bunqueue_py import (
    Ack,
    Deduplication,
    FlowNode,
    FlowProducer,
    JobFailedError,
    JobNotFoundError,
    JobSpec,
    ManagerConfig,
    PostgresStorage,
    Queue,
    QueueManager,
    Repeat,
    Worker,
)
from bunqueue_py.core.api import due_schedulers
from tests.support.checks import check
from tests.support.waiting import TIMEOUT, Gate, until
from tests.support.webhook_server import HookServer

pytestmark = pytest.mark.slow


@pytest.fixture
def machine(storage, clock):
    """`machine(**config)` opens a manager on the virtual clock, or a `real` one with threads."""

    def open_manager(real=False, **config):
        stepped = {} if real else {"clock": clock, "background": False}
        manager = stack.enter_context(
            QueueManager(storage, config=ManagerConfig(**config), **stepped)
        )
        stack.callback(check, manager)
        return manager

    with ExitStack() as stack:
        yield open_manager


def clean_up(manager, clock, seconds=10):
    clock.advance(seconds=seconds)
    manager.run_pending()


def test_jobs_released_or_added_on_another_machine_are_pulled_in_the_right_order(machine):
    a, b = machine(), machine()
    a.push_batch("q", [("n", n) for n in range(4)])
    first = b.pull("q")
    assert a.pull("q").data == 1
    b.release(first)
    b.push("q", "urgent", priority=1)
    assert [job.data for job in a.pull_batch("q", 9)] == ["urgent", 0, 2, 3]


def test_a_repeating_job_acked_on_another_machine_schedules_its_next_run(machine, clock):
    a, b = machine(), machine()
    a.push("q", "x" * 200_000, repeat=Repeat(every=60))
    job = a.pull("q")
    assert b.ack(job.id, token=job.token).applied
    clock.advance(seconds=60)
    assert a.pull("q").data == job.data == "x" * 200_000


def test_limits_count_the_starts_of_all_machines(machine, clock):
    a, b = machine(), machine()
    Queue("q", a).limits.set_rate_limit(3, 10)
    a.push_batch("q", [("n", n) for n in range(9)])
    assert len(a.pull_batch("q", 2)) == 2
    clock.advance(seconds=9)
    assert len(b.pull_batch("q", 9)) == 1
    clock.advance(seconds=1)
    assert len(b.pull_batch("q", 9)) == 2


def test_each_scheduled_time_creates_one_job(machine, clock):
    managers = machine(), machine()
    for manager in managers:
        Queue("q", manager).schedulers.upsert("s", every=5, prevent_overlap=False)
    for _ in range(4):
        clock.advance(seconds=5)
        for manager in managers:
            manager.run_pending()
    assert managers[0].counts("q").waiting == 4


def test_a_missed_scheduled_time_runs_only_with_catch_up(machine, clock, caplog):
    first = machine()
    Queue("plain", first).schedulers.upsert("s", every=3600, catch_up=False)
    Queue("eager", first).schedulers.upsert("s", every=3600, catch_up=True)
    clock.advance(hours=3, minutes=5)
    machine().run_pending()
    assert [first.counts(name).waiting for name in ("plain", "eager")] == [0, 1]
    first.run_pending()
    (warning,) = caplog.messages
    assert "`bunqueue-py schedules run plain/s`" in warning


def test_all_machines_get_the_same_events_with_the_same_numbers(machine):
    a, b = machine(), machine()
    here, there = [], []
    a.events.subscribe(here.append)
    b.events.subscribe(there.append)
    a.push("q")
    b.ack(b.pull("q"), 7)
    a.run_pending()
    b.run_pending()
    assert here == there
    kinds = ["queue_created", "pushed", "active", "completed", "empty"]
    assert [(event.sequence, event.type) for event in here] == list(enumerate(kinds, 1))
    assert here[3].result == 7


def test_a_webhook_gets_each_event_from_one_machine(machine):
    a, b = (machine(real=True, allow_private_webhooks=True) for _ in range(2))
    with HookServer() as server:
        a.webhooks.add(server.url("/ok"), "job.pushed")
        b.webhooks.add(server.url("/ok"), "job.failed")
        jobs = [manager.push("q") for manager in (a, b) * 20]
        until(lambda: b.webhooks.list()[0].delivered == 40, "all are delivered")
        assert sorted(json.loads(r.body)["jobId"] for r in server.requests) == sorted(
            j.id for j in jobs
        )


def test_a_handler_is_notified_of_a_cancel_on_another_machine(machine):
    a, b = machine(real=True), machine(real=True)
    reasons = []
    with Worker(
        Queue("q", a),
        lambda job: job.cancelled.wait(TIMEOUT) and reasons.append(job.cancelled.reason),
    ):
        job = b.push("q")
        until(lambda: [w.job_ids for w in b.workers.list()] == [(job.id,)], "it runs")
        b.cancel(job)
        until(lambda: reasons == ["cancelled"], "the handler is told")
    assert b.workers.list() == []


def test_a_worker_requeues_no_job_of_a_same_named_worker_on_another_machine(machine):
    a, b, gate = machine(real=True), machine(real=True), Gate()
    with Worker(Queue("q", a), gate, name="mailer"):
        job = b.push("q")
        gate.await_begun()
        Worker(Queue("q", b), gate, name="mailer").start().close()
        gate.open.set()
        job.result(TIMEOUT)
    assert [step.state for step in job.refresh().timeline] == ["waiting", "active", "completed"]


def test_slots_without_prefetch_claim_no_more_jobs_than_they_run(machine):
    queue, gate = Queue("q", machine(real=True)), Gate()
    queue.add_bulk([("n", n) for n in range(20)])
    with Worker(queue, gate, concurrency=8, prefetch=1):
        gate.await_begun(8)
        assert queue.counts().active == 8
        gate.open.set()
        queue.wait_until_empty(TIMEOUT)


@pytest.mark.parametrize("prefetch", [1, "auto"])
def test_a_quick_job_is_acked_while_jobs_claimed_with_it_still_run(machine, prefetch):
    queue, gate = Queue("q", machine(real=True)), Gate()
    handlers = {"quick": lambda job: None, "slow": gate}
    with Worker(queue, handlers, concurrency=8, prefetch=prefetch, lock_duration=3600):
        queue.add("quick").result(TIMEOUT)  # by now all threads are idle
        jobs = queue.add_bulk([("quick", None)] * 3 + [("slow", None)] * 5)
        for job in jobs[:3]:
            job.result(TIMEOUT)
        gate.open.set()


def test_short_jobs_awaiting_their_ack_keep_their_locks_and_slots(machine, monkeypatch):
    manager, ran, answered = machine(real=True), [], threading.Event()
    queue, db = Queue("q", manager), manager.backend.db
    renewed = []
    send, repeatable = db._send_at_once, db.repeatable

    def note_renewals(function, *values):
        if function == "renew_runs":
            renewed.append(set(values[0]))
        return repeatable(function, *values)

    with Worker(
        queue, lambda job: ran.append(job.id), concurrency=8, prefetch=1, heartbeat_interval=0.05
    ):
        queue.add("first").result(TIMEOUT)  # by now all threads are idle
        monkeypatch.setattr(db, "_send_at_once", lambda *a: answered.wait(TIMEOUT) and send(*a))
        monkeypatch.setattr(manager.backend.db, "repeatable", note_renewals)
        queue.add_bulk([("n", n) for n in range(50)])
        try:
            until(lambda: len(renewed) > 2 and renewed[-1] >= set(ran[1:]), "all are renewed")
            assert queue.counts().active <= 8
        finally:
            answered.set()


def test_each_job_in_a_chain_costs_one_statement(machine, monkeypatch):
    manager, callers = machine(real=True), []
    jobs = FlowProducer(manager).chain([FlowNode("q", "link") for _ in range(50)])
    db, send = manager.backend.db, manager.backend.db._send
    monkeypatch.setattr(
        db,
        "_send",
        lambda *a, **k: callers.append(threading.current_thread().name) or send(*a, **k),
    )
    with Worker(Queue("q", manager), lambda job: None, name="links", prefetch=8):
        jobs[-1].result(TIMEOUT)
    assert 50 <= callers.count("bunqueue-links-0") <= 50 + 5


def test_a_failure_propagates_through_a_long_chain(machine):
    manager = machine()
    jobs = FlowProducer(manager).chain([FlowNode("q", "link") for _ in range(1_000)])
    manager.fail(manager.pull("q"), "the cause", unrecoverable=True)
    with pytest.raises(JobFailedError, match="the cause"):
        jobs[-1].result(0)


def test_text_that_the_server_cannot_store_is_replaced(machine):
    manager = machine()
    manager.push("q", attempts=1)
    job = manager.pull("q")
    job.log("a\0b")
    manager.fail(job, "a\0b \\u0000 '; --")
    assert job.logs().entries[0].text == "a\ufffdb"
    assert job.refresh().error == "a\ufffdb \\u0000 '; --"


@pytest.mark.parametrize("config", [{"keep_completed": 2}, {"max_completed_bytes": 250}])
def test_clean_up_keeps_the_newest_completed_jobs_of_all_queues(machine, clock, config):
    manager = machine(**config, keep_results=0)
    jobs = [manager.push(name, "x" * 100) for name in "abab"]
    dependent = manager.push("c", depends_on=jobs[:1])
    for name in "abab":
        manager.ack(manager.pull(name), 7)
    clean_up(manager, clock)
    assert [manager.get_state(job) for job in jobs] == ["unknown"] * 2 + ["completed"] * 2
    assert jobs[1].result(0) == 7
    clean_up(manager, clock, 60)
    with pytest.raises(JobNotFoundError):
        jobs[1].result(0)
    assert dependent.children_values() == {jobs[0].id: 7}


def test_clean_up_keeps_the_logs_that_were_written_last(machine, clock):
    manager = machine(keep_logs_jobs=1)
    manager.push_batch("q", [("n", n) for n in range(2)])
    jobs = manager.pull_batch("q", 2)
    for job in reversed(jobs):
        job.log("line")
        clock.advance(seconds=1)
    clean_up(manager, clock)
    assert [job.logs().total for job in jobs] == [1, 0]


def test_deleted_jobs_leave_no_rows_behind(machine, clock, sql, schema):
    manager = machine(keep_completed=0, keep_results=0)
    stop = manager.events.subscribe(lambda event: None)
    Queue("q", manager).limits.set_rate_limit(99, 1, ttl=5)
    keys = [Deduplication(str(n), ttl=5, hold="ttl") for n in range(9)]
    jobs = manager.push_batch("q", [JobSpec("n", group=k.key, deduplication=k) for k in keys])
    manager.push("q", depends_on=jobs)
    while taken := manager.pull_batch("q", 9):
        taken[0].log("line")
        manager.ack_batch(map(Ack, taken))
    stop()
    for _ in range(3):
        clean_up(manager, clock, 6 * 86_400)
    tables = sql("select tablename from pg_tables where schemaname = %s", [schema]).fetchall()
    in_use = {name for (name,) in tables if sql(f"select from {schema}.{name}").rowcount}
    assert in_use == {"bunqueue_schema", "leader", "session"}


def test_stats_count_the_jobs_of_all_machines_before_and_after_clean_up(machine, clock):
    a, b = machine(), machine()
    a.push_batch("q", [("n", n) for n in range(10)])
    b.ack(b.pull("q"))
    clock.advance(seconds=1)
    assert a.stats().throughput == pytest.approx((3, 0.3, 0))
    for _ in range(2):
        stats = a.stats()
        assert (stats.totals, stats.counts) == ((10, 1, 0), b.counts("q"))
        assert [minute.count for minute in Queue("q", a).metrics("completed")] == [1]
        clean_up(b, clock, 60)


def test_a_queue_is_idle_only_while_no_machine_takes_its_jobs(machine, clock):
    a, b, reasons = machine(queue_idle_after=30), machine(), []
    a.events.subscribe(lambda event: reasons.append(event.reason), types=["health"])
    a.push_batch("q", [("n", n) for n in range(9)])
    for _ in range(6):
        b.ack(b.pull("q"))
        clean_up(a, clock)
    assert reasons == []
    clean_up(a, clock, 30)
    b.pull("q")
    clean_up(a, clock)
    assert reasons == ["queue_idle", "queue_active"]


def test_a_manager_without_duties_does_not_wait_for_a_due_scheduler(address, schema, monkeypatch):
    monkeypatch.setattr(due_schedulers, "next_pause_ms", lambda *_: pytest.fail("the call waits"))
    with QueueManager(PostgresStorage(address, schema=schema, duties=False)) as manager:
        queue = Queue("q", manager)
        queue.schedulers.upsert("sync", every=3600, immediately=True)
        queue.wait_until_empty()
        assert queue.schedulers.get("sync").runs == 0
