"""The failure of a job with many dependents takes long. Here, a lock on one dependent makes it."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress

import psycopg
import pytest

from bunqueue_py import FlowNode, JobSpec, PostgresStorage, QueueManager, StorageError, Worker
from bunqueue_py.engines.postgres import database
from tests.support.waiting import Gate, until

pytestmark = [pytest.mark.slow, pytest.mark.threads]


@pytest.fixture
def blocked_calls(sql, schema):
    query = (
        "select now() - query_start > make_interval(secs => %s) from pg_stat_activity"
        " where wait_event_type = 'Lock' and strpos(query, %s) > 0"
    )
    return lambda seconds=0: any(row[0] for row in sql(query, [seconds, schema]))


@pytest.fixture
def slow_dependents(address, schema):
    """Adds dependents to a job. Until the block ends, a failure cannot reach all of them."""

    @contextmanager
    def block(manager, root):
        jobs = manager.push_batch("q", [JobSpec("job", depends_on=[root]) for _ in range(300)])
        with psycopg.connect(address) as connection:
            connection.execute(f"select from {schema}.job where id = %s for update", [jobs[-1].id])
            yield jobs

    return block


@pytest.fixture
def beat_ms(sql, schema):
    return lambda job: sql(f"select beat_ms from {schema}.job where id = %s", [job.id]).fetchone()[
        0
    ]


@pytest.mark.parametrize("cause", ["fail", "cancel", "timeout", "ttl"])
def test_a_failure_commits_although_its_caller_has_stopped_waiting(
    address, schema, slow_dependents, blocked_calls, cause
):
    with QueueManager(PostgresStorage(address, schema=schema), background=False) as patient:
        deadline = {cause: 0.01} if cause in ("timeout", "ttl") else {}
        root = patient.push("root", attempts=1, **deadline)
        pulled = None if cause == "ttl" else patient.pull("root", lock_duration=600)
        with slow_dependents(patient, root) as dependents:
            hasty = QueueManager(
                PostgresStorage(address, schema=schema, timeout=1), background=False
            )
            calls = {
                "fail": lambda: hasty.fail(pulled, "no"),
                "cancel": lambda: hasty.cancel(root.id),
            }

            def has_given_up():
                with suppress(StorageError):
                    calls.get(cause, hasty.run_pending)()
                return blocked_calls(1)

            until(has_given_up, "the server is still at work")
            hasty.close()
        until(lambda: patient.get_state(dependents[-1]) == "failed", "the failure is committed")
        assert patient.counts("q").failed == len(dependents)


@pytest.mark.parametrize("is_resent", [False, True])
def test_the_heartbeats_of_other_jobs_do_not_wait_for_a_failure(
    address, schema, slow_dependents, blocked_calls, beat_ms, monkeypatch, is_resent
):
    monkeypatch.setattr(database, "FAIL_FAST_S", 0.2)
    gate = Gate()

    def handler(job):
        if job.name == "root":
            raise ValueError
        gate(job)

    with QueueManager(PostgresStorage(address, schema=schema, timeout=300)) as manager:
        fail, errors = manager.backend.fail, [StorageError("the server is away")] * is_resent

        def fail_unless_away(*arguments, **options):
            if errors:
                raise errors.pop()
            return fail(*arguments, **options)

        monkeypatch.setattr(manager.backend, "fail", fail_unless_away)
        healthy, root = manager.push("work"), manager.push("work", name="root", attempts=1)
        worker = Worker(
            "work",
            handler,
            manager=manager,
            concurrency=2,
            lock_duration=600,
            heartbeat_interval=0.1,
        )
        with slow_dependents(manager, root) as dependents:
            worker.start()
            gate.await_begun()
            until(lambda: blocked_calls(0.5), "the failure is under way")
            for _ in range(2):
                before = beat_ms(healthy)
                until(lambda before=before: beat_ms(healthy) > before, "a heartbeat")
        until(lambda: manager.get_state(dependents[-1]) == "failed", "the failure")
        gate.open.set()
        worker.close()
        assert (healthy.refresh().state, healthy.refresh().attempts_made) == ("completed", 0)
        assert root.refresh().attempts_made == 1


def test_a_heartbeat_renews_the_lock_of_a_job_that_is_adding_a_child(manager, sql, schema, beat_ms):
    sql(
        f"create function {schema}.nap() returns trigger language plpgsql as"
        " 'begin perform pg_sleep(1); return new; end';"
        f"create trigger nap before insert on {schema}.job for each row"
        f" when (new.name = 'child') execute function {schema}.nap()"
    )
    is_napping = (
        "select from pg_stat_activity where wait_event = 'PgSleep' and strpos(query, %s) > 0"
    )
    manager.push("q")
    parent = manager.pull("q", lock_duration=600)
    before = beat_ms(parent)
    with ThreadPoolExecutor() as pool:
        adding = pool.submit(manager.add_child, parent, FlowNode("child", "q"))
        until(lambda: adding.done() or sql(is_napping, [schema]).rowcount, "the child is added")
        assert manager.heartbeat_batch([parent]) == [True]
        adding.result()
    assert beat_ms(parent) != before
