"""Starts `bunqueue-py run` on a small application, for the tests of the keeper."""

import signal
import subprocess
import textwrap
from contextlib import contextmanager
from pathlib import Path

from bunqueue_py import QueueManager
from tests.support.commands import COMMAND, running
from tests.support.processes import runs, signal_every_process
from tests.support.waiting import TIMEOUT, until

HEAD = """
import ctypes, logging, os, sys, time
from bunqueue_py import *

with open("imported", "a") as imported:
    print(os.getpid(), file=imported)

def keep_the_gil(seconds):
    if sys.platform == "win32":
        ctypes.PyDLL("kernel32").Sleep(round(seconds * 1000))
    else:
        ctypes.PyDLL(None).poll(None, 0, round(seconds * 1000))
"""

APP = """
tasks = Tasks("jobs.db")

@tasks.task(name="pid")
def pid():
    return os.getpid()
"""


class Service:
    """The command's process, whose output goes to a file."""

    def __init__(self, process, log):
        self.process = process
        self.pid = process.pid
        self._log = log

    @property
    def log(self):
        return self._log.read_text(encoding="utf-8")

    def await_log(self, text):
        until(lambda: self.process.poll() is not None or text in self.log, f"{text!r} is logged")
        assert text in self.log

    def send(self, number=signal.SIGTERM):
        """Signals every process of the service."""
        if self.process.poll() is None:
            signal_every_process(self.pid, number)

    def stop(self, number=signal.SIGTERM):
        """Signals every process of the service, and returns the exit code."""
        self.send(number)
        return self.process.wait(TIMEOUT)

    def stop_main_process(self):
        """Like `stop`, but as Docker does it."""
        self.process.terminate()
        return self.process.wait(TIMEOUT)


def write_app(code=APP):
    Path("shop.py").write_text(HEAD + textwrap.dedent(code))


@contextmanager
def service(*command, ready="runs until SIGTERM"):
    """Runs the workers of `shop.py` in the current folder."""
    log = Path(f"{len(list(Path().glob('*.log')))}.log")
    command = command or (*COMMAND, "run", "shop:tasks")
    with log.open("w") as out, running(*command, stdout=out, stderr=subprocess.STDOUT) as process:
        started = Service(process, log)
        started.await_log(ready)
        yield started


def owner(**options):
    with QueueManager("jobs.db", share="join", **options) as manager:
        return manager.health().owner


def await_exit(pid):
    until(lambda: not runs(pid), f"process {pid} has exited")
