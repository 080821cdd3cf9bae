"""What only a harness on PostgreSQL has: its schema, other processes, and transactions."""

from datetime import timedelta

import psycopg
import pytest

from bunqueue_py import (
    Backoff,
    ManagerClosedError,
    PostgresStorage,
    Queue,
    QueueManager,
    StorageError,
    ValidationError,
    Worker,
)
from bunqueue_py.testing import Harness, hang, pytest_plugin
from tests.support.postgres_server import VARIABLE

pytestmark = pytest.mark.slow

ONCE = Backoff.fixed(10, jitter=0)
bunqueue_postgres = pytest_plugin.bunqueue_postgres


def exists(sql, schema):
    return sql("select to_regnamespace(%s) is not null", [schema]).fetchone()[0]


def test_an_address_gives_each_harness_a_schema_until_it_closes(address, sql, monkeypatch, request):
    monkeypatch.setenv(VARIABLE, address)
    other = request.getfixturevalue("bunqueue_postgres")
    with Harness(f"{address}{'&' if '?' in address else '?'}schema=shop") as h:
        schema = h.manager.storage.schema
        assert schema not in ("shop", other.manager.storage.schema)
        job = h.queue("q").add("a")
        assert other.queue("q").counts().total == 0
        h.join().close()
        assert h.crash_and_restart().kept == [job.id]
        assert exists(sql, schema)
    assert not exists(sql, schema)
    assert [event.type for event in h.timeline(job)] == ["pushed"]


def test_the_fixture_needs_an_address(monkeypatch, request):
    monkeypatch.delenv(VARIABLE, raising=False)
    with pytest.raises(pytest.skip.Exception, match=VARIABLE):
        request.getfixturevalue("bunqueue_postgres")


def test_a_schema_locked_by_an_open_transaction_is_named(address, sql, monkeypatch):
    monkeypatch.setattr("bunqueue_py.testing.postgres.DROP_LOCK_MS", 1)
    h = Harness(address)
    schema = h.manager.storage.schema
    try:
        with psycopg.connect(address) as shop:
            with h.manager.joining(shop):
                h.queue("q").add("a")
            with pytest.raises(StorageError, match=f"{schema}.* not dropped.*transaction"):
                h.close()
    finally:
        sql(f"drop schema {schema} cascade")


def test_a_named_schema_is_kept_and_its_ids_and_tokens_are_not_repeated(storage):
    seen = set()
    for opening in (1, 2, 3):
        with Harness(storage) as h:
            h.worker("q", lambda job: seen.update((job.id, job.token)))
            h.queue("q").add("a")
            h.drain()
            assert h.queue("q").counts().completed == opening
    assert len(seen) == 6
    with pytest.raises(StorageError, match="virtual clock"):
        QueueManager(storage)


def test_the_schema_of_an_application_is_refused(storage):
    QueueManager(storage, background=False).close()
    with pytest.raises(StorageError, match="real clock"):
        Harness(storage)


def test_features_that_cannot_be_simulated_are_refused(address, schema):
    with pytest.raises(ValidationError, match="duties=True"):
        Harness(PostgresStorage(address, schema=schema, duties=False))
    with Harness(address) as h, pytest.raises(ValidationError, match="one clock"):
        h.set_wall_clock(h.now)


def test_a_job_of_a_transaction_appears_with_the_commit(address):
    with Harness(address) as h, psycopg.connect(address) as shop:
        q, begin = h.queue("q"), h.now
        h.worker(q, lambda job: job.now)
        with h.manager.joining(shop):
            q.add("undone")
            shop.rollback()
            job = q.add("kept", delay=60)
        assert h.drain().runs == 0
        assert not h.added(q)
        shop.commit()
        assert h.added(q) == [job]
        assert h.drain().completed == [job]
        assert job.result() == begin + timedelta(seconds=60)


def test_a_job_keeps_its_place_if_the_session_of_its_run_is_silent(address):
    with Harness(address) as h:
        first, _ = (h.queue("q").add(name, backoff=600) for name in "ab")
        killed = h.join()
        killed.run_pending()
        killed.pull("q")
        killed.backend.session.pulse = h.manager.backend.session.pulse  # Its own session is silent.
        h.advance(seconds=31)
        assert h.manager.pull("q") == first


def test_after_a_crash_a_job_comes_back_when_its_lock_expires(address):
    with Harness(address) as h:
        h.worker("q", lambda job: hang() if job.attempt == 1 else job.now, lock_duration=20)
        begin, job = h.now, h.queue("q").add("a", backoff=ONCE)
        h.run_until_idle()
        report = h.crash_and_restart()
        assert (report.kept, report.lost, report.in_memory) == ([job.id], [], False)
        assert len(h.manager.workers.list()) == 1
        with pytest.raises(AssertionError, match="worker has died"):
            h.assert_completed(job)
        h.drain()
        assert job.result() == begin + timedelta(seconds=20)
        assert job.refresh().stall_count == 1


def test_a_connected_process_survives_clock_jumps_and_a_crash(address):
    with Harness(address) as h:
        other, heard = h.join(), []
        other.events.subscribe(lambda event: heard.append(event.type))
        worker = Worker(Queue("q", other), lambda job: hang()).start()
        job = h.queue("q").add("a", delay=timedelta(days=365), backoff=ONCE)
        h.advance(days=365)
        assert heard == ["queue_created", "worker_joined", "pushed", "active"]
        h.crash_and_restart()
        h.worker("q", lambda job: "done")
        h.advance(minutes=2)
        assert job.refresh().state == "active"
        assert [info.stale for info in h.manager.workers.list()] == [False, False]
        h.lose_worker(worker)
        assert h.drain().completed == [job]
    with pytest.raises(ManagerClosedError):
        other.push("q")


def test_a_handler_may_wait_for_the_work_of_a_connected_process(address):
    with Harness(address) as h:
        Worker(Queue("parts", h.join()), lambda job: job.data * 2).start()
        h.worker("q", lambda job: h.queue("parts").add("a", 21).result())
        job = h.queue("q").add("a", attempts=1)
        h.drain()
        assert job.result() == 42


def test_health_is_checked_while_jobs_wait(address):
    with Harness(address) as h:
        begin, heard = h.now, []
        h.manager.events.subscribe(heard.append)
        h.queue("q").add("a")
        h.advance(seconds=340)
        (event,) = (event for event in heard if event.type == "health")
        assert 300 <= (event.timestamp - begin).total_seconds() <= 320
