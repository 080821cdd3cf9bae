"""The library's signal handlers, and the rules that they follow.

**Which signals stop a worker.** While `run()` blocks the main thread, SIGINT, SIGTERM and on
Windows Ctrl-Break request a graceful stop. So does SIGHUP, unless the application handles or
ignores SIGHUP, as under `nohup`. Afterwards, the earlier handlers are restored.

**What counts as a second request.** A second request ends the wait for running jobs. One stop
often arrives twice, because a supervisor signals a whole process group, and a launcher in that
group, such as `uv run`, forwards its own copy. So signals within half a second count as one
request, and the handlers stay for that time even if the workers end sooner. SIGHUP is never a
second request: a terminal that closes says nothing about how long to wait.

**What a forked child inherits.** Nothing of these rules: the child has the earlier handlers, and
its signals do not reach the parent. Otherwise a task could not terminate its own children, and
the attempt would stop the worker. Signals are blocked during the fork, because a signal can
arrive before the child has restored the handlers.

**What the library's own children do.** Worker processes and the keeper outlive these signals,
since Heroku and systemd send SIGTERM to every process of a service. The parent tells these
children when to end, and they also end when the parent dies. The keeper's script ignores the
signals by itself, because it must do so before it imports this package.
"""

from __future__ import annotations

import os
import signal
import sys
import threading
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from types import FrameType
from typing import TYPE_CHECKING

from bunqueue_py.core.clock import elapsed
from bunqueue_py.core.util.threads import on_main_thread

if TYPE_CHECKING:
    import socket


SAME_REQUEST_S = 0.5

if sys.platform == "win32":
    # Ctrl-Break is the only signal that can be sent to one program.
    _STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGBREAK)
    _HANGUP = None
else:
    _STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
    _HANGUP = signal.SIGHUP


class _Handler:
    """Does nothing, and remembers the handler that it replaces. `SIG_IGN` would not do, because the
    programs that a task starts would inherit it."""

    def __init__(self, number: int) -> None:
        self.earlier = signal.getsignal(number)

    def __call__(self, number: int, frame: FrameType | None) -> None:
        pass


class _ExitHandler(_Handler):
    def __call__(self, number: int, frame: FrameType | None) -> None:
        os._exit(128 + number)


def _has_default_action(number: int) -> bool:
    return signal.getsignal(number) == signal.SIG_DFL


def end_on_sigterm_as_process_1() -> None:
    """Makes SIGTERM end this process if it is a container's first process. The kernel drops a
    signal for that process unless it has a handler. This handler applies until workers install
    their own."""
    if os.getpid() == 1 and on_main_thread() and _has_default_action(signal.SIGTERM):
        signal.signal(signal.SIGTERM, _ExitHandler(signal.SIGTERM))


def leave_stopping_to_parent() -> None:
    """Makes a worker process outlive the signals that stop its parent."""
    if sys.platform == "win32":
        signal.signal(signal.SIGINT, signal.SIG_IGN)
        signal.signal(signal.SIGBREAK, signal.SIG_IGN)
    else:
        for number in _STOP_SIGNALS:
            if number == signal.SIGINT or _has_default_action(number):
                signal.signal(number, _Handler(number))


class StopRequests:
    """Lets a thread wait for a request to stop. `received` has the signal's name for each request.

    The thread waits on a socket, into which Python writes the number of each signal. A thread that
    waits for a lock instead can miss a signal that arrives just before the wait begins.
    """

    def __init__(self, reader: socket.socket, writer: socket.socket, caught: Iterable[int]) -> None:
        self.received: list[str] = []
        self._reader = reader
        self._writer = writer
        self._caught = frozenset(caught)
        #: While this is set, a signal is a duplicate of the last request.
        self._duplicates_until: float | None = None

    def wake(self) -> None:
        """Ends the current or the next `wait`. Any thread may call this."""
        with suppress(OSError):  # The socket is full, or closed after the last wait.
            self._writer.send(b"\0")

    def wait(self) -> None:
        """Waits for a signal or for `wake`. May return earlier."""
        until = self._duplicates_until
        self._reader.settimeout(None if until is None else max(0, until - elapsed.monotonic()))
        try:
            numbers = self._reader.recv(256)
        except (TimeoutError, BlockingIOError):
            # The time for duplicates ends only when the socket is empty. A task that keeps the GIL
            # can make this thread read a duplicate long after its arrival.
            self._duplicates_until = None
            return
        for number in numbers:
            if self._is_new_request(number):
                self.received.append(signal.Signals(number).name)
                self._duplicates_until = elapsed.monotonic() + SAME_REQUEST_S

    def _is_new_request(self, number: int) -> bool:
        if number not in self._caught or self._duplicates_until is not None:
            return False
        return number != _HANGUP or not self.received

    def wait_for_duplicates(self) -> None:
        """Waits until no duplicate of the last request is expected any more."""
        while self._duplicates_until is not None:
            self.wait()


@contextmanager
def stop_requests() -> Iterator[StopRequests]:
    """Catches the signals that stop a worker within the block, if this is the main thread."""
    import socket

    reader, writer = socket.socketpair()
    writer.setblocking(False)
    with reader, writer:
        if not on_main_thread():
            yield StopRequests(reader, writer, ())
            return
        handlers = {number: _Handler(number) for number in _STOP_SIGNALS if _may_catch(number)}
        requests = StopRequests(reader, writer, handlers)
        earlier_fd = signal.set_wakeup_fd(writer.fileno(), warn_on_full_buffer=False)
        try:
            for number, handler in handlers.items():
                signal.signal(number, handler)
            yield requests
            # A duplicate would otherwise kill the program while it saves its queue.
            requests.wait_for_duplicates()
        finally:
            for number, handler in handlers.items():
                signal.signal(number, handler.earlier)
            signal.set_wakeup_fd(earlier_fd)


def _may_catch(number: int) -> bool:
    if number == _HANGUP:
        return _has_default_action(number)
    # `None` means a handler that Python did not install, and so could not restore.
    return signal.getsignal(number) is not None


if sys.platform != "win32":
    #: the signal mask that each forking thread had before its fork
    _masks: dict[int, Iterable[int]] = {}

    def _block_before_fork() -> None:
        if any(isinstance(signal.getsignal(number), _Handler) for number in _STOP_SIGNALS):
            _masks[threading.get_ident()] = signal.pthread_sigmask(signal.SIG_BLOCK, _STOP_SIGNALS)

    def _unblock_after_fork() -> None:
        mask = _masks.pop(threading.get_ident(), None)
        if mask is not None:
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)

    def _restore_in_child() -> None:
        for number in _STOP_SIGNALS:
            while isinstance(handler := signal.getsignal(number), _Handler):
                signal.signal(number, handler.earlier or signal.SIG_DFL)
                signal.set_wakeup_fd(-1)
        _unblock_after_fork()
        _masks.clear()

    os.register_at_fork(
        before=_block_before_fork,
        after_in_parent=_unblock_after_fork,
        after_in_child=_restore_in_child,
    )
