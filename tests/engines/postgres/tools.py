"""Fixtures for the tests of commands."""

from functools import partial

import pytest

from bunqueue_py.engines.postgres.schema import _level_of, _Schema, _with_schema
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
