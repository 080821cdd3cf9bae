"""Fixtures for the tests of commands."""

import io

import pytest

from bunqueue_py.cli import main


@pytest.fixture
def url(address, schema):
    """The same place as `storage`."""
    return f"{address}{'&' if '?' in address else '?'}schema={schema}"


@pytest.fixture
def run(capsys, monkeypatch):
    """Returns the exit code, stdout and stderr of a command."""

    def run(*arguments):
        monkeypatch.setattr("sys.stdin", io.StringIO())
        try:
            code = main(list(map(str, arguments)))
        except SystemExit as exit:
            code = exit.code
        return code, *capsys.readouterr()

    return run


def has_schema(sql, name):
    return sql("select to_regnamespace(%s) is not null", [name]).fetchone()[0]
