"""`Signals`: tells this and other processes what a commit has changed. A signal only saves a poll,
so a lost signal causes only a delay."""

from __future__ import annotations

import json
import socket
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager, suppress

from bunqueue_py.core.clock import elapsed, new_secret
from bunqueue_py.core.engine.faults import Faults
from bunqueue_py.core.engine.waiters import Waiter
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.core.util.threads import spawn
from bunqueue_py.errors import BunqueueError
from bunqueue_py.postgres.connection import Address, Connection, is_ready
from bunqueue_py.postgres.database import Database, call_timeout
from bunqueue_py.postgres.storage import PostgresStorage

_log = get_logger("bunqueue_py.postgres")

POLL_MS, NO_LISTEN_POLL_MS = 1_000, 200
"""The pause between two polls: while LISTEN works, and while it does not."""
POLL_TIMEOUT_S = 4.0
"""The timeout of a poll. It is short, since a poll on a silent connection holds up all queues."""
NOTIFY_PAUSE_S = 0.02
"""The pause between two NOTIFYs of one process. Each takes a server-wide lock."""
CHECK_S = 5.0
SIGNALS_PER_MESSAGE = 25
"""This many signals of the maximum length fit into the 8,000 bytes of a NOTIFY."""

_ENDED_JOBS = """array(
  select wanted from json_array_elements_text($1) wanted
  where (
    select state <= 'active' and (not extras ? 'sequence' or $.hold_before(id) is null)
    from $.job where id = wanted) is not true)"""
"""Those of the given jobs that have finished, were deleted, or are held by a dead letter."""

Signal = tuple[str, str]
"""A kind and a subject: `ready` and a queue, `outcome` and a job, or one that `on_signal` knows."""


class Signals:
    """Sends signals with NOTIFY, receives them with LISTEN, and polls for the `ready` and `outcome`
    signals that did not arrive. Each of the three has a thread that starts at its first use."""

    def __init__(
        self,
        db: Database,
        storage: PostgresStorage,
        faults: Faults,
        on_signal: Callable[[Signal], None],
        check_open: Callable[[], None],
        *,
        threaded: bool,
    ) -> None:
        self._db = db
        self._faults = faults
        self._channel = storage.schema
        self._direct = None if storage._listen_address is None else Address(storage._listen_address)
        self._on_signal = on_signal
        self._check_open = check_open
        self._threaded = threaded
        self._name = new_secret()
        # reentrant: the garbage collector may end a waiting coroutine at any time
        self._lock = threading.RLock()
        self._waiters: dict[Signal, dict[Waiter, None]] = {}
        self._unsent: dict[Signal, None] = {}
        #: held while signals are sent, so that `close` waits for those that the thread has taken
        self._sending = threading.RLock()
        self._has_unsent = threading.Event()
        self._closed = threading.Event()
        self._threads: dict[str, threading.Thread] = {}
        self._stop_listening: socket.socket | None = None
        self.poll_ms = NO_LISTEN_POLL_MS

    # -- in this process ---------------------------------------------------------------------

    @contextmanager
    def waking(self, waiter: Waiter, signal: Signal) -> Iterator[None]:
        """Registers the waiter for the signal during the block."""
        self.listen()
        if self.polls_for(signal):
            self._start("postgres-poll", self._keep_polling)
        try:
            with self._lock:
                self._waiters.setdefault(signal, {})[waiter] = None
            yield
        finally:
            with self._lock:
                waiters = self._waiters.get(signal, {})
                waiters.pop(waiter, None)
                if not waiters:
                    self._waiters.pop(signal, None)

    def is_awaited(self, signal: Signal) -> bool:
        return signal in self._waiters

    def rearm(self, waiter: Waiter) -> None:
        with self._lock:
            waiter.rearm()

    def wake(self, waiter: Waiter) -> None:
        with self._lock:
            waiter.wake()

    def wake_all(self) -> None:
        for signal in list(self._waiters):
            self._deliver(signal)

    def _deliver(self, signal: Signal) -> None:
        for waiter in tuple(self._waiters.get(signal, ())):
            self.wake(waiter)
        self._on_signal(signal)

    def _start(self, name: str, work: Callable[[], None]) -> None:
        if self._threaded and name not in self._threads:
            with self._lock:
                if name not in self._threads and not self._closed.is_set():
                    self._threads[name] = spawn(name, work)

    # -- sending -----------------------------------------------------------------------------

    def send(self, signals: Sequence[Signal]) -> None:
        """Delivers the signals here at once, and elsewhere soon."""
        with self._lock:
            self._unsent.update(dict.fromkeys(signals))
        for signal in signals:
            self._deliver(signal)
        if not self._threaded:
            self._notify()
        elif not self._has_unsent.is_set():
            try:
                self._start("postgres-notify", self._keep_sending)
            except RuntimeError:
                # No thread can start, as at exit. The caller's change is committed, so send the
                # signals here instead of raising.
                self._notify()
            else:
                self._has_unsent.set()

    def _keep_sending(self) -> None:
        while not self._closed.is_set():
            self._has_unsent.wait()
            self._has_unsent.clear()
            self._notify()
            self._closed.wait(NOTIFY_PAUSE_S)

    def _notify(self) -> None:
        with self._sending, suppress(BunqueueError), call_timeout(2):
            with self._lock:
                signals, self._unsent = list(self._unsent), {}
            for i in range(0, len(signals), SIGNALS_PER_MESSAGE):
                message = [self._name, *signals[i : i + SIGNALS_PER_MESSAGE]]
                self._db.notify(self._channel, message)

    # -- polling -----------------------------------------------------------------------------

    def polls_for(self, signal: Signal) -> bool:
        """Whether the waiters for this signal are woken even if it is lost."""
        return self._threaded and signal[0] in ("ready", "outcome")

    def _keep_polling(self) -> None:
        """Asks about all awaited queues and jobs at once, so that no waiter polls for itself."""
        db = self._db
        while not self._closed.wait(self.poll_ms / 1000):
            self._poll("ready", lambda queues: db.read("queues_with_work", queues, self.poll_ms))
            self._poll("outcome", lambda job_ids: db.value(_ENDED_JOBS, job_ids))

    def _poll(self, kind: str, select: Callable[[list[str]], list[str]]) -> None:
        """Delivers the awaited signals of one kind whose subjects `select` returns."""
        if subjects := [subject for each, subject in list(self._waiters) if each == kind]:
            # After an error all waiters are woken, so that each learns of the error by itself.
            with suppress(Exception), call_timeout(min(POLL_TIMEOUT_S, self._db.timeout_s)):
                self._check_open()
                subjects = select(subjects)
            for subject in subjects:
                self._deliver((kind, subject))

    # -- listening ---------------------------------------------------------------------------

    def listen(self) -> None:
        """Begins to receive the signals of other processes."""
        self._start("postgres-listen", self._keep_listening)

    def _keep_listening(self) -> None:
        address = self._direct or self._db.address
        stop, self._stop_listening = socket.socketpair()
        with stop, self._stop_listening:
            while not self._closed.is_set():
                try:
                    with closing(address.connect()) as connection:
                        self._listen_on(connection, stop)
                        return
                except Exception as error:
                    # Catch every error, because nothing would start this thread again.
                    self.poll_ms = NO_LISTEN_POLL_MS
                    if not self._closed.is_set():
                        text = f"LISTEN fails, so this process polls: {address.explain(error)}"
                        self._faults.begin("listen", text)
                self._closed.wait(0.5)

    def _listen_on(self, connection: Connection, stop: socket.socket) -> None:
        def soon() -> Callable[[], bool]:
            deadline = elapsed.monotonic() + CHECK_S
            return lambda: self._closed.is_set() or elapsed.monotonic() > deadline

        raw = connection.pgconn
        if self._direct is None and not connection.is_direct(soon()):
            # Behind a pooler, a LISTEN would stay with a server session that other clients get.
            _log.info("%s is a pooler: polling, since no listen_address is given", self._db.address)
            self._faults.end("listen")
            return
        connection.run(f'listen "{self._channel}"', None, soon())
        self._faults.end("listen")
        self.poll_ms = POLL_MS
        self.wake_all()  # signals may have been missed
        while not self._closed.is_set():
            while (message := raw.notifies()) is not None:
                self._receive(message.extra)
            if is_ready([raw.socket, stop.fileno()], CHECK_S):
                raw.consume_input()
            else:
                connection.run("select", None, soon())

    def _receive(self, message: bytes) -> None:
        try:
            sender, *pairs = json.loads(message)
            signals = [(str(kind), str(subject)) for kind, subject in pairs]
        except (ValueError, TypeError):
            return  # something else uses a channel of this name
        if sender != self._name:
            for signal in signals:
                self._deliver(signal)

    def close(self, timeout: float | None) -> bool:
        """Sends what is left. Returns whether its threads have ended in time."""
        with self._lock:
            self._closed.set()
        self._has_unsent.set()
        if self._stop_listening is not None:
            with suppress(OSError):
                self._stop_listening.send(b".")
        self._notify()
        for thread in self._threads.values():
            thread.join(1 if timeout is None else min(1, timeout))
        return not any(thread.is_alive() for thread in self._threads.values())
