"""Finds the keepers and the other processes of a test, from outside.

A process belongs to a test if it runs in the test's folder. That still holds after its parent has
died, and leaves out the processes of other tests.
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

import psutil

_KEEPER = os.path.join("bunqueue_py", "share", "keeper")


def is_keeper(command: list[str]) -> bool:
    """Whether that is a keeper's command line."""
    return any(_KEEPER in argument for argument in command)


def _runs_in(process: psutil.Process, folder: Path) -> bool:
    """False if the process has exited, even if nobody has waited for it yet."""
    try:
        return os.path.samefile(process.cwd(), folder)
    except (psutil.Error, OSError):
        return False


def processes_in(folder: Path) -> list[psutil.Process]:
    found = []
    for pid in psutil.pids():
        with suppress(psutil.Error):
            process = psutil.Process(pid)
            if _runs_in(process, folder):
                found.append(process)
    return found


def keepers_in(folder: Path) -> list[psutil.Process]:
    """The keepers that run in the folder, including those that start or stand by."""
    found = []
    for process in processes_in(folder):
        with suppress(psutil.Error):
            if is_keeper(process.cmdline()):
                found.append(process)
    return found


def parent_in(process: psutil.Process, folder: Path) -> int | None:
    """The id of the process that has started this one, or `None` if either has exited."""
    with suppress(psutil.Error):
        parent = process.parent()
        if parent is not None and _runs_in(parent, folder):
            return parent.pid
    return None


def kill_all(processes: list[psutil.Process]) -> None:
    """Kills those of the processes that still exist."""
    for process in processes:
        with suppress(psutil.NoSuchProcess):
            process.kill()
