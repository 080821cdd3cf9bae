"""Ends the subprocesses of a handler when its worker process dies or is killed.

Each worker process leads a session, and so a process group, which subprocesses inherit. Killing
the group kills them all. A group within the terminal's session would not do, because the terminal
suspends a background group when one of its members reads input or changes the terminal's modes.

Windows has no such groups. There, the subprocesses outlive the worker process.
"""

from __future__ import annotations

import multiprocessing
import os
import signal
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import NoReturn


@contextmanager
def own_process_group() -> Iterator[None]:
    """Makes this worker process the leader of a new process group. On Linux, the whole group is
    also killed if the parent process ends while the `with` block runs. The worker process does all
    its work inside that block."""
    if sys.platform != "win32":
        # `setsid` fails if this process already leads a group, which the application's main module
        # may have created when it was imported.
        with suppress(PermissionError):
            os.setsid()
    _kill_group_with_parent(True)
    try:
        yield
    finally:
        _kill_group_with_parent(False)


def _kill_group_with_parent(enabled: bool) -> None:
    """Asks Linux to kill this process group when the parent process ends, or withdraws that
    request. The trigger is that the parent's end of multiprocessing's pipe closes.

    A thread of the worker process also watches the parent, but cannot act while a handler keeps the
    GIL. Without Linux's help, this process could survive when a supervisor kills the parent's
    group.
    """
    parent = multiprocessing.parent_process()
    if sys.platform == "linux" and parent is not None:
        import fcntl

        with suppress(OSError):  # A sandbox may refuse these calls.
            fcntl.fcntl(parent.sentinel, fcntl.F_SETOWN, -os.getpid())
            fcntl.fcntl(parent.sentinel, fcntl.F_SETSIG, signal.SIGKILL)
            fcntl.fcntl(parent.sentinel, fcntl.F_SETFL, os.O_ASYNC if enabled else 0)


def exit_as_orphan() -> NoReturn:  # pragma: no cover - the process kills itself
    """Kills this worker process and the subprocesses that its handlers have started. Called when
    the parent process has ended."""
    kill_group(os.getpid(), has_ended=False)
    os._exit(1)


def kill_group(pid: int, *, has_ended: bool) -> None:
    """Kills the group of the worker process `pid`, if it has one. `has_ended`: the process itself
    has ended, so the system may have given its id to another process."""
    if sys.platform != "win32":
        if has_ended:
            # The system does not reuse a process id while a group with that id has members. So if a
            # process has this id now, our group is gone, and the kill could hit an unrelated one.
            with suppress(ProcessLookupError):
                os.getpgid(pid)
                return
        with suppress(ProcessLookupError, PermissionError):
            os.killpg(pid, signal.SIGKILL)
