"""Fixtures for the tests of commands and upgrades."""

from functools import partial

import pytest

from bunqueue_py.postgres.schema import _level_of, _Schema, _with_schema
from tests.support.commands import run_command


@pytest.fixture
def url(address, schema):
    """The same place as `storage`."""
    return f"{address}{'&' if '?' in address else '?'}schema={schema}"


@pytest.fixture
def run(capsys, monkeypatch):
    return partial(run_command, capsys, monkeypatch)


def has_schema(sql, name):
    return sql("select to_regnamespace(%s) is not null", [name]).fetchone()[0]


def stored_level(storage):
    """The version and revision of an existing schema."""
    return _level_of(_with_schema(storage, _Schema.settings))


@pytest.fixture
def role(sql, schema):
    name = f"{schema}_app"
    sql(f"create role {name}")
    yield name
    sql(f"drop owned by {name}; drop role {name}")


def grant_as_in_the_manual(sql, schema, role):
    sql(
        f"grant usage on schema {schema} to {role};"
        f"grant select, insert, update, delete on all tables in schema {schema} to {role};"
        f"grant usage on all sequences in schema {schema} to {role};"
        f"revoke execute on all functions in schema {schema} from public;"
        f"grant execute on all functions in schema {schema} to {role}"
    )
