"""Runs the command `bunqueue-py`, as a program or in this process."""

from __future__ import annotations

import io
import os
import subprocess
import sys
from contextlib import contextmanager

from bunqueue_py import PickleSerializer
from bunqueue_py.cli import main

COMMAND = [sys.executable, "-m", "bunqueue_py"]


@contextmanager
def running(*command, **options):
    with subprocess.Popen(command, env=dict(os.environ), **options) as process:
        try:
            yield process
        finally:
            process.kill()


PICKLE = PickleSerializer(allow_unsafe=True)


def run_command(capsys, monkeypatch, *arguments, stdin=b""):
    """Returns the exit code, stdout and stderr of a command."""
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(stdin)))
    try:
        code = main(list(map(str, arguments)))
    except SystemExit as exit:
        code = exit.code
    return code, *capsys.readouterr()


def files(path):
    return {file.name: file.read_bytes() for file in path.parent.iterdir()}
