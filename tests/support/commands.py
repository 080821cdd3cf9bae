"""Runs the command `bunqueue-py`, as a program or in this process."""

from __future__ import annotations

import io
import os
import re
import subprocess
import sys
from contextlib import contextmanager
from datetime import timedelta

from bunqueue_py import PickleSerializer, QueueManager
from bunqueue_py.cli import main
from bunqueue_py.testing import VirtualClock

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


def steps_of(transcript):
    """Each command of a transcript, with its output."""
    return [step.partition("\n")[::2] for step in re.split(r"(?m)^\$ ", transcript)[1:]]


def lasting_lines(text):
    """Without ids, processes and times, and in no order: stdout and stderr may overtake each
    other."""
    times = r"[\d-]{10} [\d:]{8}(\.\d{3} [+-]\d{4})?|[\d.]+ [smhd]\b( \d+ [smh]\b)?"
    text = re.sub(rf"\S*shop.py|[0-9a-f-]{{36}}|{times}|\S+:\d+", "*", text)
    return sorted(" ".join(line.split()) for line in text.splitlines())


def clock_in_the_past(**duration):
    """For a file that a command, on the real clock, finds that long after it was written."""
    with QueueManager() as manager:
        return VirtualClock(manager.now - timedelta(**duration))
