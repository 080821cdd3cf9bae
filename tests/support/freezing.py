"""Suspends and resumes a child process, on POSIX systems and on Windows."""

import ctypes
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any


@contextmanager
def frozen(process: subprocess.Popen[Any]) -> Iterator[None]:
    """The process does not run within the block, and may be killed there."""
    if sys.platform == "win32":
        handle = ctypes.c_void_p(process._handle)
        assert ctypes.windll.ntdll.NtSuspendProcess(handle) == 0
        try:
            yield
        finally:
            ctypes.windll.ntdll.NtResumeProcess(handle)
    else:
        process.send_signal(signal.SIGSTOP)
        # Wait until the process has stopped, since it can still answer requests before that.
        os.waitpid(process.pid, os.WUNTRACED)
        try:
            yield
        finally:
            process.send_signal(signal.SIGCONT)
