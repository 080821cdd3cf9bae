"""Paths and addresses as people type them, and as env files pass them on."""

import os
import traceback
from pathlib import Path

import pytest

from bunqueue_py import PostgresStorage, QueueManager, SqliteStorage, Tasks, ValidationError
from tests.support.commands import run_command

PASSWORD = "sesame"
WITHOUT_SCHEME = [
    "shop:sesame@db.invalid/orders",
    "shop:sesame@db.invalid:5432",
    "s:sesame@db.invalid/orders?sslmode=require",
    "shop:sesame@[::1]:5432/orders",
    "shop:sesame@[::1]",
    "shop:sesame@localhost",
    "shop:sesame-password=x@db.invalid/orders",
    "shop:it's-sesame@db.invalid/orders/",
    "shop:sesame@db.invalid:5432/orders.live",
    "shop:sesame@db.invalid/orders&sslmode=require",
    "shop:sesame@db.invalid/orders?sslrootcert=C:/root.pem",
    "shop:open/sesame@db.invalid/orders",
    "shop@server:open@sesame@one.invalid:5432,two.invalid:5432/orders",
    "shop:sesame@/orders?host=/run/invalid",
    "db.invalid/orders?password=sesame",
    "db.invalid:5432/orders?password=open@sesame",
    "shop@db.invalid?sslmode=require&password=sesame",
    "//shop:sesame@db.invalid/orders",
    "postgresql//shop:sesame@db.invalid/orders",
    "postgresql:shop:sesame@db.invalid/orders",
    '"shop:sesame@db.invalid/orders"\n',
]


@pytest.fixture(autouse=True)
def empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize("address", WITHOUT_SCHEME)
def test_an_address_without_its_scheme_is_refused_without_its_password(address):
    for take in (QueueManager, Tasks, SqliteStorage, PostgresStorage):
        for value in (address, (address,)):
            with pytest.raises(ValidationError) as caught:
                take(value)
            assert PASSWORD not in "".join(traceback.format_exception(caught.value))
    assert os.listdir() == []


def test_an_address_with_a_long_token_is_refused_for_its_missing_scheme():
    with pytest.raises(ValidationError, match="without its scheme"):
        QueueManager(f"shop:{PASSWORD * 200}@db.invalid/orders")


@pytest.mark.parametrize("address", WITHOUT_SCHEME)
def test_the_command_does_not_repeat_such_a_password(address, capsys, monkeypatch):
    for before in (["status", "--at"], ["upgrade"], []):
        code, out, err = run_command(capsys, monkeypatch, *before, address)
        assert code == 2
        assert PASSWORD not in out + err


def test_a_prefix_before_an_address_is_named_as_the_mistake():
    with pytest.raises(ValidationError, match=r"remove the prefix, such as jdbc:$"):
        Tasks("jdbc:postgresql://db.invalid/orders?password=sesame")


@pytest.mark.posix
@pytest.mark.parametrize(
    "name",
    [
        *("jobs.db ", " jobs.db", "jobs.db\t", "jobs.sqlite3 #was old.db", "jobs # the queue"),
        *("jobs.db\r", "jobs.db\n", '"jobs.db"', "'jobs.db'"),
    ],
)
def test_a_name_with_stray_characters_is_refused_unless_the_file_exists(name, caplog):
    with pytest.raises(ValidationError, match="env file"):
        QueueManager(name)
    assert not list(Path().iterdir())
    Path(name).touch()
    QueueManager(name).close()
    assert caplog.messages == []


@pytest.mark.parametrize("separator", [r":\/\/", ":\\\\", " ://", "/://", ":", ";//", "//"])
@pytest.mark.parametrize("rest", ["db.invalid/orders", "db", "/orders" + "x" * 100_000], ids=len)
@pytest.mark.parametrize("opened", [QueueManager, Tasks, SqliteStorage, QueueManager.open_readonly])
def test_a_mistyped_address_is_refused_without_its_password(opened, separator, rest):
    address = f"postgresql{separator}ann:sesame@{rest}"
    with pytest.raises(ValidationError) as caught:
        opened(address)
    assert "sesame" not in "".join(traceback.format_exception(caught.value))
    assert not list(Path().iterdir())


@pytest.mark.posix
@pytest.mark.parametrize(
    "name",
    ["Order # 7.db", "v1.2 #3.db", " new/jobs.db", "to:ann@shop.org/jobs.db", "Ada's.db"],
)
def test_an_unusual_name_opens_without_a_warning(name, caplog):
    Path(name).parent.mkdir(exist_ok=True)
    QueueManager(SqliteStorage(name)).close()
    assert caplog.messages == []


@pytest.mark.posix
def test_a_new_file_whose_name_begins_with_jdbc_is_refused():
    with pytest.raises(ValidationError, match="prefix such as jdbc:"):
        QueueManager("jdbc:sqlite:jobs.db")


def test_a_backup_to_a_dash_warns_and_writes_that_file(capsys, monkeypatch):
    with QueueManager("jobs.db") as manager:
        manager.push("mail")
    code, _, err = run_command(capsys, monkeypatch, "backup", "-", "--at", "jobs.db")
    assert code == 0
    assert "cannot write to stdout" in err
    with QueueManager("-") as copy:
        assert copy.counts("mail").waiting == 1
