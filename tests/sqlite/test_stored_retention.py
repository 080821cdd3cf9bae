"""The settings that delete data are stored, and only a process that names one changes it."""

import sqlite3
from contextlib import closing
from dataclasses import replace

import pytest

from bunqueue_py import (
    JobSpec,
    KeepJobs,
    ManagerConfig,
    PostgresStorage,
    Queue,
    QueueManager,
    SqliteStorage,
    ValidationError,
)
from tests.support.pulling import pulled
from tests.support.waiting import until

NAMED = {
    "keep_completed": None,
    "max_completed_bytes": 1 << 40,
    "keep_results": 7,
    "keep_logs_jobs": 20_000,
    "completed_metrics_days": 100,
    "max_timeline": 50,
}


@pytest.fixture(params=["file", pytest.param("postgres", marks=pytest.mark.slow)])
def opened(request, path, clock):
    """`opened(**config)` opens another manager on the same storage."""
    storage = path
    if request.param == "postgres":
        address, schema = map(request.getfixturevalue, ("address", "schema"))
        storage = PostgresStorage(address, schema=schema)
    return lambda **config: QueueManager(
        storage, clock=clock, background=False, config=ManagerConfig(**config)
    )


def shared(path, share=True, **config):
    return QueueManager(path, share=share, config=ManagerConfig(**config))


def complete(manager, jobs):
    for _ in range(jobs):
        manager.push("q")
        manager.ack(pulled(manager, "q"))


def kept_after_clean_up(manager, clock):
    clock.advance(seconds=10)
    manager.run_pending()
    return manager.counts("q").completed


def settings(manager):
    return {name: getattr(manager._engine.retention, name) for name in NAMED}


def test_a_process_changes_only_the_settings_that_it_names(opened):
    opened(**NAMED).close()
    with opened() as script:
        assert settings(script) == NAMED
    opened(keep_completed=50_000).close()
    with opened() as script:
        assert settings(script) == NAMED | {"keep_completed": 50_000}


def test_the_stored_limit_applies_to_a_process_with_default_settings(opened, clock):
    opened(keep_completed=3).close()
    with opened() as script:
        complete(script, 5)
        assert kept_after_clean_up(script, clock) == 3
        with pytest.raises(ValidationError, match="exceeds keep_completed=3"):
            script.push("q", remove_on_complete=KeepJobs(count=4))


def test_a_process_with_default_settings_cuts_no_timeline(opened):
    with opened(max_timeline=50) as application:
        job = application.push("q")
        for _ in range(15):
            application.release(pulled(application, "q"))
    with opened() as script:
        assert len(script.get_job(job.id).timeline) == 31


def test_a_scheduler_goes_on_after_the_limit_has_fallen_below_its_count(opened, clock):
    with opened() as manager:
        job = JobSpec("tick", remove_on_complete=KeepJobs(count=10))
        Queue("q", manager).schedulers.upsert("tick", every=60, job=job)
    with opened(keep_completed=3) as manager:
        clock.advance(seconds=60)
        manager.run_pending()
        assert pulled(manager, "q").name == "tick"


def test_a_copy_of_a_config_names_no_further_setting():
    config = replace(ManagerConfig(keep_results=10_000), shards=1)
    assert config._named_retention() == {"keep_results": 10_000}
    assert config.keep_completed == 50_000


def test_a_connected_process_changes_the_limit_of_the_owner_and_the_file(path, caplog):
    with shared(path, keep_completed=None) as owner:
        complete(owner, 5)
        shared(path, "join").close()
        assert owner.counts("q").completed == 5
        shared(path, "join", keep_completed=2).close()
        assert owner.counts("q").completed == 2
    assert "ManagerConfig" not in caplog.text
    with QueueManager(path) as script:
        assert settings(script)["keep_completed"] == 2


def test_a_takeover_does_not_undo_a_later_change(path):
    with shared(path) as owner, shared(path, keep_completed=2) as old:
        shared(path, "join", keep_completed=100).close()
        complete(owner, 5)
        owner.close()
        until(lambda: old._sharing._owned is not None, "the takeover")
        assert old.counts("q").completed == 5


@pytest.mark.slow
def test_a_running_process_on_postgres_follows_a_change(address, schema, clock):
    storage = PostgresStorage(address, schema=schema)
    stepped = {"clock": clock, "background": False}
    with QueueManager(storage, config=ManagerConfig(keep_completed=2), **stepped) as old:
        QueueManager(storage, config=ManagerConfig(keep_completed=4), **stepped).close()
        complete(old, 5)
        assert kept_after_clean_up(old, clock) == 4


def test_a_damaged_limit_deletes_nothing(path, caplog):
    QueueManager(path, config=ManagerConfig(keep_completed=10)).close()
    with closing(sqlite3.connect(path)) as connection, connection:
        connection.execute("UPDATE rest SET body = '[-1]' WHERE kind = 'retention'")
    with QueueManager(path) as manager:
        assert settings(manager)["keep_completed"] is None
    assert "'keep_completed' is damaged" in caplog.text


def test_secure_delete_stays_until_a_process_names_it(path):
    for given, expected in (True, 1), (None, 1), (False, 0), (None, 0):
        storage = SqliteStorage(path) if given is None else SqliteStorage(path, secure_delete=given)
        with QueueManager(storage, background=False):
            connection = storage._session._committer.connection
            assert (connection.execute("PRAGMA secure_delete").fetchone() == (1,)) == expected


def test_a_command_keeps_everything_only_in_a_file_that_stores_no_setting(path):
    def limit_of_command():
        storage = SqliteStorage(path)
        storage._is_for_command = True
        with QueueManager(storage) as command:
            return settings(command)["keep_completed"]

    assert limit_of_command() is None
    with QueueManager(path, config=ManagerConfig(max_timeline=5)) as application:
        assert settings(application)["keep_completed"] == 50_000
    assert limit_of_command() == 50_000


@pytest.mark.slow
def test_a_move_takes_along_the_settings_that_the_schema_lacks(path, address, schema):
    from bunqueue_py.postgres.move import move  # It cannot be imported without libpq.

    storage = PostgresStorage(address, schema=schema)
    QueueManager(path, config=ManagerConfig(**NAMED)).close()
    QueueManager(storage, config=ManagerConfig(max_timeline=5)).close()
    move(path, storage)
    with QueueManager(storage) as script:
        assert settings(script) == NAMED | {"max_timeline": 5}
