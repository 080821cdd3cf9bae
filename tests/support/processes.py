"""Signalling processes and asking about them, in the same way on every system."""

import os
import signal
import subprocess
import sys
import time
from contextlib import suppress

SIGKILL = 9
"""Windows has no `signal.SIGKILL`. There, `os.kill` ends the process at once with this exit
code."""

KILLED = SIGKILL if sys.platform == "win32" else -SIGKILL
"""The `returncode` of a process that `os.kill(pid, SIGKILL)` has ended."""


def signal_self(number: int) -> None:
    """Sends this process a signal that it can handle: on Windows `os.kill` would end it."""
    if sys.platform == "win32":
        signal.raise_signal(number)
    else:
        os.kill(os.getpid(), number)


def signal_every_process(pid: int, number: int = signal.SIGTERM) -> None:
    """Signals a process and all its descendants at once, as a platform does. The descendants come
    first, since that is the harder order for a worker."""
    # Import psutil only here, because programs that run without the extra `test` use this module
    # too.
    import psutil

    processes = []
    with suppress(psutil.NoSuchProcess):
        processes.append(psutil.Process(pid))
        if sys.platform != "win32":  # On Windows, a signal would kill the descendants at once.
            processes += processes[0].children(recursive=True)
    for process in reversed(processes):
        with suppress(psutil.NoSuchProcess):
            process.send_signal(number)


def open_descriptors() -> int:
    """Counts the open file descriptors. On Windows, sockets have none and are not counted."""
    if sys.platform != "win32":
        return len(os.listdir("/dev/fd"))
    found = 0
    for number in range(8192):  # This is the limit of the C runtime on Windows.
        with suppress(OSError):
            os.get_inheritable(number)
            found += 1
    return found


def exists(pid: int) -> bool:
    """Whether the process exists. On POSIX, a zombie still exists."""
    if sys.platform == "win32":  # On Windows, signal 0 would send Ctrl-C.
        import _winapi

        try:
            handle = _winapi.OpenProcess(_winapi.SYNCHRONIZE, False, pid)
        except OSError:
            return False
        try:
            return _winapi.WaitForSingleObject(handle, 0) == _winapi.WAIT_TIMEOUT
        finally:
            _winapi.CloseHandle(handle)
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    return True


def runs(pid: int) -> bool:
    """Whether any thread of the process is alive. Its files and pipes stay open until the last
    thread has ended."""
    if sys.platform == "win32":
        return exists(pid)
    if sys.platform != "linux":
        asked = subprocess.run(["ps", "-o", "stat=", "-p", str(pid)], capture_output=True)
        return asked.stdout.strip()[:1] not in (b"", b"Z")
    try:
        with open(f"/proc/{pid}/stat", encoding="ascii") as file:
            state = file.read().rpartition(")")[2].split()[0]
        return state not in "ZX" or len(os.listdir(f"/proc/{pid}/task")) > 1
    except (FileNotFoundError, ProcessLookupError):  # The process may end during the read.
        return False


def pause_between_signals() -> None:
    """Waits so long that a worker counts the next signal as a second request."""
    time.sleep(1.5)
