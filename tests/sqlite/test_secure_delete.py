"""With `secure_delete`, the data of a deleted job leaves the file, whichever process owns it."""

from pathlib import Path

import pytest

from bunqueue_py import QueueManager, SqliteStorage, ValidationError
from bunqueue_py.cli import main

SECRET = "card 4111"


def add_secret(manager):
    job = manager.push("q", SECRET * 10_000)
    manager.flush()
    return job.id


def has_secret(path):
    files = Path(path).parent.glob(f"{Path(path).name}*")
    return any(SECRET.encode() in file.read_bytes() for file in files if file.is_file())


@pytest.mark.parametrize("secure_delete", [True, False])
@pytest.mark.parametrize("keeper", ["0", pytest.param("1", marks=pytest.mark.slow)])
def test_the_owner_overwrites_a_removed_job(path, monkeypatch, secure_delete, keeper):
    QueueManager(SqliteStorage(path, secure_delete=not secure_delete)).close()
    monkeypatch.setenv("BUNQUEUE_KEEPER", keeper)
    with QueueManager(SqliteStorage(path, secure_delete=secure_delete), share=True) as manager:
        manager.remove(add_secret(manager))
    assert has_secret(path) is not secure_delete


def test_a_command_follows_the_setting_of_the_application(path):
    with QueueManager(SqliteStorage(path, secure_delete=True)) as manager:
        job_id = add_secret(manager)
    assert has_secret(path)
    assert main(["--at", str(path), "remove", job_id]) == 0
    assert not has_secret(path)


def test_the_setting_applies_to_the_connection_that_replaces_a_broken_one(path):
    storage = SqliteStorage(path, secure_delete=True)
    with QueueManager(storage, background=False) as manager:
        job_id = add_secret(manager)
        storage._session._committer._broken = True
        manager.remove(job_id)
    assert not has_secret(path)


def test_the_setting_must_be_a_boolean(path):
    with pytest.raises(ValidationError, match="secure_delete"):
        SqliteStorage(path, secure_delete="no")
