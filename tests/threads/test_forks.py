"""Children that bypass Python's fork hooks or its exit handlers."""

import os
import subprocess
import sys
import textwrap
from pathlib import Path

import pytest

from tests.threads.waiting import TIMEOUT

pytestmark = [pytest.mark.slow, pytest.mark.skipif(not hasattr(os, "fork"), reason="needs fork")]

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


@pytest.mark.parametrize("owns", [True, False])
def test_a_child_forked_without_hooks_connects_by_itself(tmp_path: Path, owns: bool) -> None:
    code = f"""
    owner = QueueManager("jobs.db", share=True)
    manager = owner if {owns} else QueueManager("jobs.db", share=True)
    manager.push("q")

    def add_from_threads():
        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            list(pool.map(manager.push, "qqqq"))
        return os.getpid() in manager.health().joined

    def listen():
        heard = threading.Event()
        manager.events.subscribe(lambda event: heard.set())
        manager.push("q")
        return heard.wait(30)

    in_child(add_from_threads)
    in_child(listen)
    print(owner.counts("q").waiting)
    """
    assert run(tmp_path, WITHOUT_HOOKS, code) == ["True", "True", "6"]


def test_children_forked_without_hooks_make_different_ids(tmp_path: Path) -> None:
    code = """
    manager = QueueManager("jobs.db", share=True)
    manager.push("q")
    for _ in range(2):
        in_child(lambda: manager.push("q").id[-8:])
    """
    first, second = run(tmp_path, WITHOUT_HOOKS, code)
    assert first != second


def test_a_child_forked_without_hooks_cannot_use_an_unshared_manager(tmp_path: Path) -> None:
    code = """
    manager, in_memory = QueueManager("jobs.db"), QueueManager()
    in_child(lambda: manager.push("q"))
    in_child(lambda: manager.counts("q"))
    in_child(manager.close)
    in_child(in_memory.health)
    in_child(lambda: Worker(Queue("q", in_memory), print).start())
    in_child(lambda: QueueManager("own.db").push("q", "own").data)
    """
    assert run(tmp_path, WITHOUT_HOOKS, code) == [*["ForkedManagerError"] * 5, "own"]
