"""Runs programs that fork."""

from __future__ import annotations

import subprocess
import sys
import textwrap
from pathlib import Path

from tests.support.waiting import TIMEOUT

WITHOUT_HOOKS = """
import asyncio, concurrent.futures.thread, logging, os, random, threading, traceback
# Packages that are imported from here on hear of no fork, as under a server that forks in C.
os.register_at_fork = lambda **hooks: None
from bunqueue_py import *

def in_child(function):
    if not os.fork():
        try:
            print(function(), flush=True)
        except BaseException as error:
            print(type(error).__name__, flush=True)
        os._exit(0)
    os.wait()
"""


def run(folder: Path, *parts: str) -> list[str]:
    """Runs the program, and returns the lines that it printed."""
    (folder / "app.py").write_text("".join(map(textwrap.dedent, parts)))
    done = subprocess.run(
        [sys.executable, "app.py"], cwd=folder, capture_output=True, text=True, timeout=TIMEOUT
    )
    assert done.returncode == 0, done.stderr
    return done.stdout.splitlines()
