"""`Database`: calls the SQL functions over a pool of connections, and retries each call until it is
answered or times out."""

from __future__ import annotations

import json
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from dataclasses import dataclass
from functools import cache
from math import inf
from typing import Any, NamedTuple

from bunqueue_py import errors
from bunqueue_py.core.clock import Clock, SystemIds, elapsed
from bunqueue_py.core.engine.error_texts import OR_UNCOMMITTED, closed_error
from bunqueue_py.core.engine.faults import Faults
from bunqueue_py.core.model.patience import should_fail_fast
from bunqueue_py.core.util import forks
from bunqueue_py.errors import BunqueueError, ForkedManagerError, StorageError, StorageFullError
from bunqueue_py.postgres.connection import (
    Address,
    Connection,
    ConnectionPool,
    Disconnected,
    PoolTimeout,
    Rows,
    ServerError,
    psycopg,
)
from bunqueue_py.postgres.storage import PostgresStorage

CLOSING_S = 2.0
"""How long a call may take while the manager closes."""
FAIL_FAST_S = 5.0
"""How long a fail-fast call may take. It fails at once if an outage is already known."""
LOCK_WAIT_S = 0.25
"""How long one try of `change_unless_locked` or `change_at_once` waits for a lock."""
FAULT_MS = 60_000
"""How long a refused call counts as a fault if it is not made again. Workers retry sooner."""
COLLIDING_S = 2.0
"""A call that has had conflicts for this long counts as a fault, although it is still retried."""
IDLE_S = 10.0
"""How often the pool closes one of the connections that it has not needed since the last time."""
READ_ONLY_S = 2.0
"""How long a new connection to a read-only server is kept. A hosted server whose disk is nearly
full can stay read-only for hours, and would otherwise get a new connection for each try."""

_OURS = "BQ001"
_DISK_FULL = "53100"
_LOCKED = "55P03"
_READ_ONLY = "25006"
_COLLISIONS = frozenset({"40001", "40P01", "23505", _LOCKED})
"""Serialization failure, deadlock, unique violation, lock timeout: the call has not been done."""
_WRONG_SERVER = ("08", "57P", _READ_ONLY, "25P03", "53300")
"""The SQLSTATE prefixes which mean that the connection has failed, or that its server shuts down,
has become a replica, or is full."""

_BAD_INPUT = (_OURS, "22", "54")
"""The SQLSTATE prefixes of errors that the caller must deal with: a refusal by our functions, a
data exception, or an exceeded limit."""
_JOB_PATH = {
    **dict.fromkeys(("add_ready_job", "add_jobs"), "added"),
    "claim": "delivered",
    **dict.fromkeys(
        ("complete", "fail", "release", "give_up", "release_rate_limited", "refuse_job", "suspend"),
        "finished",
    ),
}
"""The SQL functions whose failure is reported as a health problem, each with the word that
completes the message "jobs cannot be ..."."""

_STORED_ANSWER = (
    "select jsonb_build_array(answer, null)::text from $.receipt where sent_ms = $1 and call = $2"
)

_call_timeout: ContextVar[float] = ContextVar("bunqueue_py call timeout")

Note = Sequence[Any]
"""A kind and a subject: something that an SQL function asks Python to do after the commit."""


@contextmanager
def call_timeout(seconds: float) -> Iterator[None]:
    """Sets the timeout of each call in the block, in place of the storage's `timeout`. In nested
    blocks, the shortest timeout applies."""
    before = _call_timeout.set(min(seconds, _call_timeout.get(inf)))
    try:
        yield
    finally:
        _call_timeout.reset(before)


class Locked(Exception):
    """Another transaction holds a lock that the call needs. The call has had no effect."""


class Outage(NamedTuple):
    """Since when the server has been unreachable, and the latest error."""

    since_ms: int
    error: str


@dataclass(slots=True)
class _Call:
    """A statement, and what its tries so far have shown. Times are in seconds."""

    statement: str
    values: Sequence[Any]
    if_resent: Sequence[Any] | None
    receipt: Sequence[Any] | None
    began: float
    timeout: float
    #: the additional time for a batch
    extra: float
    by_index: bool
    #: why the last try has failed; `None` during the first try
    problem: str | None = None
    #: a try has lost its connection, and may have been committed
    is_in_doubt: bool = False
    #: the last try has timed out at a lock
    is_locked: bool = False


class Database:
    """Each call is one statement and one transaction. `$.` in a query stands for the schema.

    `needs_begin`: the server's default isolation is not the READ COMMITTED that the functions need.
    """

    def __init__(
        self, storage: PostgresStorage, clock: Clock, faults: Faults, *, needs_begin: bool
    ) -> None:
        self.address = Address(storage._address, storage._credentials)
        self.timeout_s = storage._timeout_ms / 1000
        self.on_notes: Callable[[Sequence[Note]], None] = lambda notes: None
        self.outage: Outage | None = None
        self.commits = 0
        self._prefix = f'"{storage.schema}".'
        self._clock = clock
        self._faults = faults
        self._generation = forks.generation
        #: when the server last refused each function of `_JOB_PATH` that has not succeeded since
        self._refused_ms: dict[str, int] = {}
        self._is_virtual = getattr(clock, "is_virtual", False)
        self._needs_begin = needs_begin
        self._new_call_id = SystemIds().token
        self._closing_since = inf
        self._has_given_up = False
        self._closed = threading.Event()
        #: calls that wait for a database lock retry one at a time, so that together they use only
        #: one connection
        self._lock_retry = threading.Lock()
        self._connect_error: str | None = None
        self._spare: dict[str, Connection] = {}
        #: borrowed connections that were not returned because of Ctrl-C
        self._leaked: list[Connection] = []
        #: the start of the last try that lost its connection. Connections that were opened earlier
        #: may be dead too
        self._lost_at = -inf
        #: `_lost_at` at the end of the last outage. Tries on older connections are aborted
        self._outage_at = -inf
        self._pool = ConnectionPool(
            connection_class=self._connection_class(),
            min_size=1,
            max_size=storage._connections,
            max_idle=IDLE_S,
            # The pool closes an old connection before it opens the next. On a full server, another
            # client would take that slot, and heartbeats could be left without a connection.
            max_lifetime=inf,
            name="postgres",
            num_workers=1,
            # Stop reconnecting soon, because the pool's back-off would grow to minutes. A waiting
            # call triggers the next attempt instead.
            reconnect_timeout=1,
            open=False,
        )

    def _connection_class(self) -> type[Connection]:
        leaked = self._leaked

        class Pooled(Connection):
            @classmethod
            def connect(cls, *args: Any, **options: Any) -> Any:
                try:
                    connection = super().connect(*args, **(options | self.address.renew_options()))
                except psycopg.Error as error:
                    self._connect_error = str(error)  # the pool only logs it
                    raise
                self._connect_error = None
                connection.opened_at = elapsed.monotonic()
                return connection

            def __del__(self, *_: Any) -> None:
                if self.is_lent:
                    leaked.append(self)

        return Pooled

    def open(self) -> None:
        self._pool.open()

    @property
    def is_inherited(self) -> bool:
        """Whether the pool was open at a fork, so that its connections belong to the parent."""
        forks.notice()
        return self._generation != forks.generation and not self._closed.is_set()

    def check_not_inherited(self) -> None:
        if self.is_inherited:
            raise ForkedManagerError(
                "this worker or listener belongs to the parent process; create a new one in the "
                "child"
            )

    def begin_to_close(self) -> None:
        """From now on calls wait only briefly, so that a close does not depend on the server."""
        self._closing_since = min(self._closing_since, elapsed.monotonic())

    def close(self) -> None:
        self._closed.set()
        if (connection := self._spare.pop("last", None)) is not None:
            connection.close()
        self._pool.close(timeout=0.5)

    # -- calls -------------------------------------------------------------------------------

    def change(self, function: str, *values: Any, size: int = 0) -> Any:
        """Calls a function exactly once, however often it has to be sent. It gets more time for a
        batch of `size` jobs."""
        return self._commit(_finished(function, len(values)), values, size)

    def change_unless_locked(self, function: str, *values: Any, size: int) -> Any:
        """Calls a function exactly once, in tries that each wait only briefly for a lock. Use it if
        an application's transaction may block the function. Otherwise such calls would use up all
        connections, and stay on the server after their timeout."""
        statement = _with_lock_timeout(function, len(values))
        return self._commit(statement, (*values, _lock_wait_ms(size)), size)

    def change_at_once(self, function: str, *values: Any, size: int) -> Any:
        """Calls a function exactly once, or raises `Locked` after one short wait for a lock."""
        (first,) = self._send_at_once(_with_lock_timeout(function, len(values)), values, size)
        return self._answer_of(first[0])

    def change_with_rows(self, function: str, *values: Any, size: int) -> tuple[Any, Rows | None]:
        """Calls a function that returns rows, exactly once, or raises `Locked` after one short wait
        for a lock. The last column of the first row must have the reply of the SQL function
        `finish`. Returns the answer in that reply, and the other rows. The rows are `None` if the
        server's reply was lost, so that only the stored answer is known."""
        statement = f"select * from {_call(function, len(values) + 3)}"
        first, *rows = self._send_at_once(statement, values, size)
        return self._answer_of(first[-1]), None if len(first) == 1 else rows

    def _send_at_once(self, statement: str, values: Sequence[Any], size: int) -> Rows:
        """Sends a statement. After a lock timeout, raises `Locked` instead of retrying, unless an
        earlier try has lost its connection. The statement's parameters are the call's time and id,
        the values, and the lock timeout."""
        receipt = self._clock.timeline_ms(), self._new_call_id()
        values = [*receipt, *values, _lock_wait_ms(size)]
        return self._send(statement, values, receipt, size=size, waits_for_locks=False)

    def change_directly(self, function: str, *values: Any) -> Any:
        """Calls a function exactly once, without wrapping it in the SQL function `finish`. So the
        function must itself store its answer for a resent call, and return `[answer, notes]`."""
        return self._commit(f"select {_call(function, len(values) + 2)}", values)

    def repeatable(self, function: str, *values: Any) -> Any:
        """Calls a function that changes something, and may run twice."""
        return self._commit(_finished(function, len(values)), values, once=False)

    def _commit(self, query: str, values: Sequence[Any], size: int = 0, once: bool = True) -> Any:
        receipt = self._clock.timeline_ms(), self._new_call_id() if once else None
        rows = self._send(query, [*receipt, *values], receipt if once else None, size=size)
        return self._answer_of(rows[0][0])

    def _answer_of(self, reply: bytes) -> Any:
        self.commits += 1
        answer, notes = json.loads(reply.decode())
        if notes:
            self.on_notes(notes)
        return answer

    def read(self, function: str, *values: Any) -> Any:
        """Calls a function that changes nothing."""
        return self.value(_call(function, len(values)), *values)

    def rows(self, function: str, *values: Any, if_resent: Sequence[Any] | None = None) -> Rows:
        """Calls a function that returns rows, usually of the SQL type `sent_job`. `if_resent`
        replaces `values` after a try has lost its connection."""
        statement = f"select * from {_call(function, len(values))}"
        return self._send(statement, values, if_resent=if_resent)

    def select(self, query: str, *values: Any) -> Rows:
        """The rows of a query whose columns are text or bytes."""
        return self._send(query, values)

    def value(self, query: str, *values: Any, by_index: bool = False, size: int = 0) -> Any:
        """Returns the only value of a query, or `None` if it has no row. The query gets more time
        for `size` jobs.

        `by_index` turns off JIT and sequential scans, for a query with many lookups in an index.
        The server would take far longer to compile such a query than to run it, and if most rows
        have the same key, would read the whole table for each lookup."""
        rows = self._send(f"select to_json(({query}))::text", values, by_index=by_index, size=size)
        text = rows[0][0]
        return None if text is None else json.loads(text)

    def table(self, query: str, *values: Any, by_index: bool = False) -> list[Any]:
        """Returns the rows of a query as dicts. `replies.py` has types for the rows that are
        passed between functions."""
        rows = f"select json_agg(found) from ({query}) found"
        return self.value(rows, *values, by_index=by_index) or []

    def notify(self, channel: str, message: Any) -> None:
        self._send("select pg_notify($1, $2)", (channel, message))

    # -- tries -------------------------------------------------------------------------------

    def check_fail_fast(self) -> None:
        """Raises `StorageError` if the caller wants to fail fast and an outage is known."""
        if (outage := self.outage) is not None and should_fail_fast():
            raise StorageError(outage.error)

    def _send(
        self,
        statement: str,
        values: Sequence[Any],
        receipt: Sequence[Any] | None = None,
        *,
        size: int = 0,
        if_resent: Sequence[Any] | None = None,
        waits_for_locks: bool = True,
        by_index: bool = False,
    ) -> Rows:
        self.check_not_inherited()
        self.check_fail_fast()
        began = elapsed.monotonic()
        timeout = _call_timeout.get(self.timeout_s)
        pause = 0.002
        call = _Call(statement, values, if_resent, receipt, began, timeout, size / 1000, by_index)
        while (rows := self._try_with_connection(call)) is None:
            # Keep trying if an earlier try has lost its connection: it may itself hold the lock.
            if call.is_locked and not (waits_for_locks or call.is_in_doubt):
                raise Locked
            # After a lock timeout, do not begin a try that would have to be aborted.
            is_last = call.is_locked and elapsed.monotonic() > began + timeout - 3 * LOCK_WAIT_S
            if is_last or self._is_late(call):
                raise self._give_up(call)
            self._closed.wait(pause)
            pause = min(pause * 2, 0.2)
        if self._refused_ms:
            for function in _on_job_path(statement):
                self._end_fault(function)
        return rows

    def _is_late(self, call: _Call) -> bool:
        # The first try gets half of the timeout, so that a silent connection can still be replaced.
        timeout = call.timeout / 2 if call.problem is None else call.timeout
        grace = 0 if self._has_given_up else CLOSING_S + call.extra
        limit = min(call.began + timeout + call.extra, max(call.began, self._closing_since) + grace)
        if should_fail_fast():
            limit = min(limit, call.began + (0 if self.outage else FAIL_FAST_S))
        return elapsed.monotonic() >= limit or self._closed.is_set()

    def _try_with_connection(self, call: _Call) -> Rows | None:
        """Borrows a connection for one try. Returns `None` if the call should be tried again."""

        def should_abort() -> bool:
            return connection.opened_at < self._outage_at or self._is_late(call)

        tried_at = elapsed.monotonic()
        may_retry = False
        try:
            if call.is_locked and not (may_retry := self._lock_retry.acquire(timeout=LOCK_WAIT_S)):
                raise PoolTimeout
            call.is_locked = False
            connection = self._borrow()
        except (PoolTimeout, psycopg.OperationalError):
            call.problem = self._connect_error or "no connection is free, and no new one was made"
        else:
            try:
                receipt = call.receipt if call.is_in_doubt else None
                return self._try(
                    connection, call.statement, call.values, receipt, should_abort, call.by_index
                )
            except Disconnected as error:
                call.problem = str(error)
                call.is_in_doubt = True
                call.values = call.if_resent or call.values
                if connection.closed:  # A connection to a read-only server may stay open.
                    self._lost_at = max(self._lost_at, tried_at)
            except ServerError as error:
                self._raise_unless_collision(call, error)
            except BaseException:  # After Ctrl-C, the connection's state is unknown.
                connection.close()
                raise
            finally:
                self._return(connection)
        finally:
            if may_retry:
                self._lock_retry.release()
        return None

    def _raise_unless_collision(self, call: _Call, error: ServerError) -> None:
        if error.code not in _COLLISIONS:
            self._begin_fault(call.statement, error)
            raise self._error_of(error) from None
        call.problem = str(error)
        call.is_locked = error.code == _LOCKED
        is_lasting = elapsed.monotonic() - call.began > min(COLLIDING_S, call.timeout / 2)
        if is_lasting and not call.is_locked:
            self._begin_fault(call.statement, error)

    def _borrow(self) -> Connection:
        while True:
            connection = self._spare.pop("last", None) or self._from_pool()
            if connection.opened_at > self._lost_at:
                return connection
            connection.close()
            self._return(connection)

    def _from_pool(self) -> Connection:
        while self._leaked:
            with suppress(IndexError):  # another thread took the last one
                self._to_pool(self._leaked.pop())
        connection = self._pool.getconn(0.25)
        connection.is_lent = True
        return connection

    def _to_pool(self, connection: Connection) -> None:
        connection.is_lent = False
        self._pool.putconn(connection)

    def _return(self, connection: Connection) -> None:
        """Returns the connection, but keeps one out of the pool. The pool uses its connections
        round-robin, and a server process that has just worked answers sooner."""
        kept = self._pool.max_size > 1 and not connection.closed and not self._closed.is_set()
        # Keep no spare while a call waits for the pool. That call would not see the spare, and a
        # full server would allow it no new connection.
        kept = kept and not self._pool.get_stats()["requests_waiting"]
        if not kept or self._spare.setdefault("last", connection) is not connection:
            self._to_pool(connection)

    def _try(
        self,
        connection: Connection,
        statement: str,
        values: Sequence[Any],
        receipt: Sequence[Any] | None,
        should_abort: Callable[[], bool],
        by_index: bool = False,
    ) -> Rows:
        """Makes one try. `receipt` identifies an earlier try that may have been committed; if this
        one fails, the stored answer of that one is returned."""
        try:
            rows = self._run(connection, statement, values, should_abort, by_index)
        except ServerError as error:
            if not error.code or error.code.startswith(_WRONG_SERVER):
                if error.code != _READ_ONLY or self._should_reconnect(connection):
                    connection.pgconn.finish()
                # Do not read the stored answer from this server. If it is a former primary, the new
                # primary may lack that commit.
                raise Disconnected(str(error)) from None
            if receipt is None:
                raise
            if not (rows := self._try(connection, _STORED_ANSWER, receipt, None, should_abort)):
                raise
        if self.outage is not None:
            self.outage = None
            self._has_given_up = False
            self._outage_at = self._lost_at
        return rows

    def _should_reconnect(self, connection: Connection) -> bool:
        """Whether to replace this connection to a read-only server, in case the address now leads
        to a new primary. A closing manager has no time to wait, so it always reconnects."""
        age_s = elapsed.monotonic() - connection.opened_at
        return age_s > min(READ_ONLY_S, self.timeout_s / 4) or self._closing_since < inf

    def _run(
        self,
        connection: Connection,
        statement: str,
        values: Sequence[Any],
        should_abort: Callable[[], bool],
        by_index: bool,
    ) -> Rows:
        # Prepare only function calls, since a query's plan would outlast the statistics that it was
        # made for.
        is_call = not statement.startswith("select to_json(")
        statement = statement.replace("$.", self._prefix)
        if is_call:
            connection.prepare(statement, should_abort)
        begin = BEGIN if self._needs_begin else None
        if self._is_virtual and connection.virtual_now != (now := self._clock.timeline_ms()):
            if connection.is_direct(should_abort):
                connection.run(f"set bunqueue.now = {now:d}", None, should_abort)
                connection.virtual_now = now
            else:  # behind a pooler, other clients share this session and would see that time
                begin = f"{BEGIN}; set local bunqueue.now = {now:d}"
        if by_index:
            begin = f"{begin or BEGIN}; set local jit = off; set local enable_seqscan = off"
        if begin is None:
            return connection.run(statement, values, should_abort)
        connection.run(begin, None, should_abort)
        try:
            return connection.run(statement, values, should_abort)
        finally:
            if not connection.closed:
                connection.run("commit", None, should_abort)  # after an error, this rolls back

    def _begin_fault(self, statement: str, error: ServerError) -> None:
        """Records that the server refuses one kind of call. `outage` does not cover that, since the
        server answers."""
        functions = _on_job_path(statement)
        if functions and not error.code.startswith(_BAD_INPUT):
            # If `complete_and_claim` has failed, blame only `complete`. The claim is then made on
            # its own.
            function = functions[0]
            text = f"jobs cannot be {_JOB_PATH[function]}: {self._error_of(error)}"
            self._faults.begin(function, text)
            self._refused_ms[function] = self._clock.timeline_ms()

    def _end_fault(self, function: str) -> None:
        if self._refused_ms.pop(function, None) is not None:
            self._faults.end(function)

    def forget_old_failures(self) -> None:
        """Ends faults after `FAULT_MS`. A process that was taken out of service as unhealthy may
        never repeat the call that would end them."""
        for function, at_ms in self._refused_ms.copy().items():
            if self._clock.timeline_ms() - at_ms >= FAULT_MS:
                self._end_fault(function)

    def _error_of(self, error: ServerError) -> BunqueueError:
        if error.code == _OURS:
            return error_from(json.loads(error.detail))
        kind = StorageFullError if error.code == _DISK_FULL else StorageError
        return kind(f"{self.address}: {self.address.explain(error)}")

    def _give_up(self, call: _Call) -> BunqueueError:
        may_be_done = call.is_in_doubt and call.receipt is not None
        if self._closed.is_set() and not may_be_done:
            return closed_error()
        if call.is_locked:
            text = f"{self.address}: another transaction still holds a lock that the call needs"
        else:
            self._has_given_up = self._closing_since < inf
            text = f"{self.address}: {self.address.explain(call.problem)}"
            before = self.outage
            self.outage = Outage(before.since_ms if before else self._clock.timeline_ms(), text)
        return StorageError(f"{text}. The call may have taken effect" if may_be_done else text)


BEGIN = "begin isolation level read committed; set local idle_in_transaction_session_timeout = '5s'"
"""Begins a transaction. The idle timeout keeps a frozen process from holding its locks."""


def error_from(described: dict[str, Any]) -> BunqueueError:
    """The exception that `_error` in SQL describes."""
    kind: type[BunqueueError] = getattr(errors, described["class"])
    message = described["message"]
    if kind is errors.JobNotFoundError and message.endswith("never existed or was removed"):
        message += OR_UNCOMMITTED
    return kind(message, **described["attributes"])


def _on_job_path(statement: str) -> list[str]:
    if "$.complete_and_claim(" in statement:
        return ["complete", "claim"]
    return [name for name in _JOB_PATH if f"$.{name}(" in statement]


def _lock_wait_ms(size: int) -> int:
    return round(LOCK_WAIT_S * 1000) + size


def _with_lock_timeout(function: str, count: int) -> str:
    return f"{_finished(function, count)} from set_config('lock_timeout', ${count + 3}, true)"


def _finished(function: str, count: int) -> str:
    return f"select $.finish($1, $2, to_jsonb({_call(function, count, 3)}))"


@cache
def _call(function: str, count: int, first: int = 1) -> str:
    return f"$.{function}({', '.join(f'${first + i}' for i in range(count))})"
