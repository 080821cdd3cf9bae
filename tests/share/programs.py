"""Other processes that share the file of a test."""

from __future__ import annotations

import os
import subprocess
import sys
import textwrap
from collections.abc import Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path

import pytest

from bunqueue_py import QueueManager
from tests.support.freezing import frozen

HEAD = """
import os, sys, time
from bunqueue_py import *
path = sys.argv[1]
def say(*values): print(*values, flush=True)
"""


class Program:
    """Another process that runs some code with the path of the file."""

    def __init__(self, path: Path, code: str, environment: Mapping[str, str]) -> None:
        self.process = subprocess.Popen(
            [sys.executable, "-c", HEAD + textwrap.dedent(code), str(path)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            env={**os.environ, **environment},
        )

    @property
    def pid(self) -> int:
        return self.process.pid

    def read(self) -> str:
        """The next line that it prints."""
        assert self.process.stdout is not None
        return self.process.stdout.readline().strip()

    def go_on(self) -> None:
        """Ends its `input()`."""
        assert self.process.stdin is not None
        self.process.stdin.write("\n")
        self.process.stdin.flush()

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def frozen(self) -> AbstractContextManager[None]:
        return frozen(self.process)


@contextmanager
def program(path: Path, code: str, **environment: str) -> Iterator[Program]:
    started = Program(path, code, environment)
    try:
        yield started
    finally:
        started.process.kill()
        started.process.communicate()


@contextmanager
def impatient(manager: QueueManager) -> Iterator[None]:
    """Shortens `answer_timeout` only while no answer can come: a busy machine answers late."""
    calls = manager._engine.calls
    with pytest.MonkeyPatch.context() as patch:
        for waits in filter(None, (calls, calls.link)):
            patch.setattr(waits, "_timeout_s", 0.1)
        yield


OWNER = "manager = QueueManager(path, share=True); say('open'); input()"


def address_file(path: Path) -> Path:
    """The file through which other processes find the owner."""
    return Path(f"{path}.pipe/key" if sys.platform == "win32" else f"{path}.sock")


def problems(manager: QueueManager) -> str:
    return " ".join(manager.health().problems)
