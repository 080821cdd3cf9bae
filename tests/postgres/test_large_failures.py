"""The failure of a job with many dependents takes long. Here, a lock on one dependent makes it."""

import logging
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from itertools import chain, repeat
from unittest.mock import DEFAULT, Mock

import psycopg
import pytest

from bunqueue_py import FlowNode, JobSpec, PostgresStorage, QueueManager, StorageError, Worker
from bunqueue_py.postgres import database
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


def fail_once_in_an_outage(manager, monkeypatch):
    effects = chain([StorageError("the server is away")], repeat(DEFAULT))
    fail = Mock(wraps=manager.backend.fail, side_effect=effects)
    monkeypatch.setattr(manager.backend, "fail", fail)
    return fail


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
        if is_resent:
            fail_once_in_an_outage(manager, monkeypatch)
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


def test_a_resent_outcome_waits_for_its_commit_under_another_isolation_level(
    address, schema, slow_dependents, blocked_calls, monkeypatch
):
    monkeypatch.setattr(database, "FAIL_FAST_S", 0.1)
    options = "options=-cdefault_transaction_isolation%3Dserializable"
    strict = f"{address}{'&' if '?' in address else '?'}{options}"
    with QueueManager(PostgresStorage(strict, schema=schema)) as manager:
        fail = fail_once_in_an_outage(manager, monkeypatch)
        root = manager.push("work", attempts=1)
        with slow_dependents(manager, root) as dependents:
            worker = Worker("work", lambda job: 1 / 0, manager=manager).start()
            until(lambda: blocked_calls(1), "the resent failure is under way")
        until(lambda: manager.get_state(dependents[-1]) == "failed", "the failure")
        # Count before the close, which sends the failure again if the reply is still on its way.
        assert fail.call_count == 2
        worker.close()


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


@pytest.mark.parametrize("error", ["short", "long\0" + "." * 7_500], ids=len)
def test_a_slow_failure_is_logged_once(manager, slow_dependents, blocked_calls, caplog, error):
    root = manager.push("root", attempts=1)
    pulled = manager.pull("root", lock_duration=600)
    with ThreadPoolExecutor() as pool:
        with slow_dependents(manager, root):
            failing = pool.submit(manager.fail, pulled, error)
            until(lambda: blocked_calls(1.1), "the failure is slow")
        failing.result()
    [record] = [each for each in caplog.records if getattr(each, "job_id", None) == root.id]
    assert f"failed permanently, attempt 1 of 1: {error[:4]}" in record.getMessage()
    assert record.failure_reason == "max_attempts_exceeded"


def test_a_retry_that_fails_while_the_first_failure_is_logged_is_logged_once(manager, monkeypatch):
    logged, retries, gate = [], [], Gate()
    change = manager.backend.db.change

    def held_change(*arguments):
        gate(Mock())
        return change(*arguments)

    def note(record):
        logged.append(record.getMessage())
        if len(logged) == 1:
            retry = manager.pull("q")
            monkeypatch.setattr(manager.backend.db, "change", held_change)
            retries.append(pool.submit(manager.fail, retry, "no"))
            gate.await_begun()

    monkeypatch.setattr(logging.getLogger("bunqueue_py.jobs"), "filters", [note])
    manager.push("q", backoff=0)
    with ThreadPoolExecutor() as pool:
        manager.fail(manager.pull("q"), "no")
        gate.open.set()
        retries[0].result()
    assert ["attempt 1" in line for line in logged] == [True, False]
