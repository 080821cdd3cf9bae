"""Starts a web server as a process, and sends it requests."""

from __future__ import annotations

import contextlib
import http.client
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from tests.support import ROOT
from tests.support.waiting import until

TIMEOUT = 60

UWSGI = shutil.which("uwsgi", path=os.path.dirname(sys.executable))


class Server:
    """A program that runs in the folder, and whose output goes to a file there."""

    def __init__(
        self, folder: Path, command: Sequence[str], listener: socket.socket | None
    ) -> None:
        self._log = folder / f"{Path(command[0]).name}.log"
        with self._log.open("w") as log:
            self.process = subprocess.Popen(
                command if command[0] == UWSGI else [sys.executable, "-m", *command],
                cwd=folder,
                env={
                    **os.environ,
                    "PYTHONPATH": f"{folder}{os.pathsep}{ROOT}",
                    "PYTHONUNBUFFERED": "1",
                },
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                pass_fds=() if listener is None else (listener.fileno(),),
            )

    def read_until(self, pattern: str, count: int = 1) -> list[str]:
        """Waits until the output has that many matches, and returns them."""

        def found() -> list[str]:
            # The server may have written only a part of the last character.
            return re.findall(pattern, self._log.read_text(errors="replace"))

        until(lambda: len(found()) >= count, f"{count} times {pattern} in {self._log}", TIMEOUT)
        return found()

    def stop(self) -> int:
        """Sends SIGTERM, and returns the exit code."""
        self.process.terminate()
        return self.process.wait(TIMEOUT)


@contextlib.contextmanager
def serve(folder: Path, *command: str, listener: socket.socket | None = None) -> Iterator[Server]:
    """Runs a program during the block, and then asserts that SIGTERM stops it."""
    server = Server(folder, command, listener)
    try:
        yield server
        assert server.stop() in (0, -signal.SIGTERM), server._log.read_text()
    finally:
        server.process.kill()
        server.process.wait(TIMEOUT)


def ask(port: int, method: str, path: str, body: str = "") -> Any:
    """One request; returns the JSON of the answer."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT)
    with contextlib.closing(connection):
        connection.request(method, path, body, {"Content-Type": "application/json"})
        answer = connection.getresponse()
        text = answer.read().decode()
        assert answer.status == 200, text
        return json.loads(text)
