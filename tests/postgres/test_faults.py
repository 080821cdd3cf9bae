"""A server that answers but refuses calls, and schedulers that are fired late."""

import pytest

from bunqueue_py import (
    CronError,
    JobSpec,
    ManagerClosedError,
    ManagerConfig,
    PostgresStorage,
    Queue,
    QueueManager,
    StorageError,
    Worker,
)
from bunqueue_py.core.clock import SystemClock
from bunqueue_py.core.engine.interface import ClaimSpec
from bunqueue_py.postgres import schedules
from bunqueue_py.testing import VirtualClock
from tests.support.waiting import TIMEOUT, Gate, until
from tests.support.webhook_server import HookServer

pytestmark = pytest.mark.slow


@pytest.fixture
def refuse(sql, schema):
    """`refuse(table, condition, code)` has the server refuse such new rows, until the function that
    it returns is called."""

    def begin(table, condition="true", code="P0001"):
        sql(
            f"create function {schema}.refuse() returns trigger language plpgsql as "
            f"$$ begin raise 'out of order' using errcode = '{code}'; end $$;"
            f"create trigger refuse before insert or update on {schema}.{table} "
            f"for each row when ({condition}) execute function {schema}.refuse()"
        )
        return lambda: sql(f"drop function {schema}.refuse cascade")

    return begin


def has_problem(manager, text):
    return any(text in problem for problem in manager.health().problems)


@pytest.mark.parametrize(
    "state, code, text",
    [
        ("active", "P0001", "jobs cannot be delivered"),
        ("completed", "P0001", "jobs cannot be finished"),
        ("completed", "23505", "jobs cannot be finished"),
    ],
)
def test_a_call_retried_by_a_worker_shows_in_health_and_is_logged_once(
    address, schema, refuse, caplog, state, code, text
):
    errors = []
    with QueueManager(PostgresStorage(address, schema=schema, timeout=1)) as manager:
        job = manager.push("q", 7)
        mend = refuse("job", f"new.state = '{state}'", code)
        worker = Worker("q", lambda job: job.data, manager=manager)
        worker.on("error", errors.append)
        with worker:
            until(lambda: errors and has_problem(manager, text), "health says so")
            mend()
            assert job.result(TIMEOUT) == 7
            until(lambda: manager.health().ok, "health is ok again")
    assert sum(record.getMessage().startswith(text) for record in caplog.records) == 1


def test_an_ack_with_a_claim_begins_and_ends_a_fault(manager, refuse):
    manager.push_batch("q", [JobSpec("job", timeout=60)] * 2)
    job = manager.pull("q")

    def ack_and_claim():
        item = job.id, job.token, None
        return manager.backend.ack_and_claim([item], ClaimSpec("q", 1, 30_000, "w"))

    mend = refuse("job", "new.state = 'active'")
    for call in (ack_and_claim, lambda: manager.pull("q")):
        with pytest.raises(StorageError):
            call()
    assert has_problem(manager, "jobs cannot be finished")
    assert has_problem(manager, "jobs cannot be delivered")
    mend()
    ack_and_claim()
    assert manager.health().ok


def test_a_refused_add_is_a_fault_until_an_add_succeeds_or_a_minute_passes(storage, refuse):
    clock = VirtualClock()
    with QueueManager(storage, clock=clock, background=False) as manager:
        for recover in (lambda: manager.push("q"), lambda: clock.advance(seconds=60)):
            mend = refuse("job")
            with pytest.raises(StorageError, match="out of order"):
                manager.push("q")
            mend()
            assert has_problem(manager, "jobs cannot be added")
            recover()
            assert manager.health().ok


def test_an_ack_that_is_always_refused_does_not_stop_the_heartbeats(storage, refuse, sql, schema):
    gate = Gate()
    with QueueManager(storage) as manager:
        manager.push("q", name="runs on")
        mend = refuse("job", "new.state = 'completed'")

        def beat_ms():
            return sql(f"select beat_ms from {schema}.job where name = 'runs on'").fetchone()[0]

        def handler(job):
            if job.name == "runs on":
                gate(job)

        options = {"concurrency": 2, "lock_duration": 600, "heartbeat_interval": 0.1}
        with Worker("q", handler, manager=manager, **options):
            try:
                gate.await_begun()
                manager.push("q")
                until(lambda: has_problem(manager, "'beat of"), "the ack is sent again in vain")
                before = beat_ms()
                until(lambda: beat_ms() > before, "the lock is renewed")
            finally:
                mend()
                gate.open.set()


def test_a_failing_webhook_sender_shows_in_health(storage, sql, schema):
    with QueueManager(storage, config=ManagerConfig(allow_private_webhooks=True)) as manager:
        sql(f"alter function {schema}.claim_delivery rename to hidden")
        with HookServer() as server:
            manager.webhooks.add(server.url("/ok"), "job.pushed")
            until(lambda: has_problem(manager, "webhooks cannot be delivered"), "health says so")
            sql(f"alter function {schema}.hidden rename to claim_delivery")
            until(lambda: manager.health().ok, "health is ok again")


# -- schedulers ------------------------------------------------------------------------------------


def test_schedulers_that_are_due_together_are_fired_in_batches(storage):
    clock = VirtualClock()
    with QueueManager(storage, clock=clock, background=False) as manager:
        for i in range(120):
            manager.schedulers.upsert("q", f"s{i}", every=60, job=JobSpec("n", i))
        clock.advance(seconds=60)
        before = manager.stats().storage.commits
        manager.run_pending()
        assert manager.stats().storage.commits - before < 30
        assert [job.data for job in manager.pull_batch("q", 200)] == list(range(120))


class SkippingClock(SystemClock):
    """Real time, plus `skipped_ms`."""

    def __init__(self):
        super().__init__()
        real, self.skipped_ms = self.timeline_ms, 0
        self.timeline_ms = lambda: real() + self.skipped_ms

    def wait(self, lock, timeout_ms):
        return super().wait(lock, 20 if timeout_ms is None else min(timeout_ms, 20))


@pytest.mark.parametrize("steps, fired", [([20] * 6, 1), ([120], 0)], ids=["running", "frozen"])
def test_a_scheduled_time_counts_as_missed_only_if_no_process_was_running(
    storage, sql, schema, steps, fired
):
    def pulses():
        return next(task.runs for task in manager.health().tasks if task.name == "pulse")

    clock = SkippingClock()
    with QueueManager(storage, clock=clock) as manager:
        manager.schedulers.upsert("q", "s", every=3600, catch_up=False)
        for seconds in steps:
            clock.skipped_ms += seconds * 1000
            until(lambda least=pulses() + 1: pulses() >= least, "it has run")  # noqa: B008
        # The second manager has just started, so it must rely on the first to know whether a
        # process was running at the scheduled time.
        with QueueManager(storage):
            sql(
                f"update {schema}.schedule set planned_ms = late, "
                "progress = jsonb_set(progress, '{planned_ms}', to_jsonb(late)) "
                f"from (select {schema}._now() - 100000 late) past"
            )
            query = f"select planned_ms > {schema}._now() from {schema}.schedule"
            until(lambda: sql(query).fetchone()[0], "the next time is planned")
        assert manager.counts("q").waiting == fired


def test_a_scheduler_that_one_machine_cannot_compute_stays_due_and_delays_no_other(
    manager, clock, monkeypatch
):
    plan_firing = schedules.plan_firing

    def without_cron(definition, *args):
        if definition.limit == 7:
            raise CronError("the extra 'cron' is missing")
        return plan_firing(definition, *args)

    Queue("broken", manager).schedulers.upsert("first", every=60, limit=7)
    Queue("q", manager).schedulers.upsert("second", every=60)
    clock.advance(seconds=60)
    with monkeypatch.context() as patch:
        patch.setattr(schedules, "plan_firing", without_cron)
        manager.run_pending()
        assert (manager.counts("broken").waiting, manager.counts("q").waiting) == (0, 1)
        assert has_problem(manager, "scheduler 'first' of queue 'broken' does not run here")
    clock.advance(seconds=30)
    manager.run_pending()
    assert manager.counts("broken").waiting == 1
    assert not has_problem(manager, "does not run here")


def test_an_add_is_retried_on_a_new_connection_if_the_server_has_become_a_replica(
    manager, refuse, sql, schema
):
    sql(f"create sequence {schema}.tries")
    refuse("job", f"nextval('{schema}.tries') = 1", "25006")
    job = manager.push("q")
    assert manager.pull_batch("q", 2) == [job]


def test_a_manager_that_is_interrupted_while_it_opens_is_closed(storage, monkeypatch):
    managers = []

    def interrupt(manager):
        managers.append(manager)
        raise KeyboardInterrupt

    monkeypatch.setattr("bunqueue_py.managers.queue_manager.AtExit", interrupt)
    with pytest.raises(KeyboardInterrupt):
        QueueManager(storage)
    with pytest.raises(ManagerClosedError):
        managers[0].push("q")
