"""One connection to the server. Statements go through psycopg's low-level interface, because its
cursors wait for an answer without a deadline."""

from __future__ import annotations

import json
import os
import re
import select
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import cached_property
from queue import Empty, SimpleQueue
from typing import Any, TypeVar
from weakref import WeakSet

from bunqueue_py.core.clock import wait_in_steps
from bunqueue_py.core.util.threads import spawn
from bunqueue_py.errors import StorageError, ValidationError

try:
    import psycopg
    from psycopg import pq
    from psycopg.conninfo import conninfo_attempts, conninfo_to_dict, timeout_from_conninfo
    from psycopg_pool import ConnectionPool, PoolTimeout
except ImportError as error:
    raise ImportError("PostgreSQL needs an extra: pip install 'bunqueue-py[postgres]'") from error

__all__ = ["ConnectionPool", "PoolTimeout", "psycopg"]

RESOLVE_S = 8.0
"""How long the name server may take for each host. `connect_timeout` does not cover that."""
_T = TypeVar("_T")

POLL_S = 0.1
"""How often a wait checks whether it should be aborted."""

_DEFAULTS = {
    "connect_timeout": 4,
    "fallback_application_name": "bunqueue_py",
    "keepalives_idle": 10,
    "keepalives_interval": 5,
    "keepalives_count": 3,
    # Keepalives cover only idle connections, and this timeout covers those that are sending. It
    # also keeps an abandoned call from arriving minutes later.
    "tcp_user_timeout": 15_000,
}
_OTHER_DRIVERS = {"ssl": "sslmode", "currentSchema": "schema", "search_path": "schema"}
"""Options of asyncpg, JDBC and others, and their names here."""
_SERVER_IS_FULL = re.compile("too many (clients|connections)|connection slots|max_client_conn")
"""libpq gives no error code for a refused connection, so only the text shows the cause."""
_BINARY = pq.Format.BINARY
_SUCCESS = (pq.ExecStatus.TUPLES_OK, pq.ExecStatus.COMMAND_OK)
_ESCAPED_NUL = re.compile(r"(\\\\)|\\u0000")
_to_json = json.JSONEncoder(ensure_ascii=False, separators=(",", ":"), check_circular=False).encode

Rows = list[tuple[Any, ...]]
"""Each value is bytes, or `None`."""


class Disconnected(Exception):
    """The connection is lost, or the server has not answered in time."""


class ServerError(Exception):
    """The server has refused a statement. `code` is its SQLSTATE."""

    def __init__(self, result: pq.abc.PGresult) -> None:
        fields = pq.DiagnosticField
        self.code, self.detail, message = (
            (result.error_field(field) or b"").decode(errors="replace")
            for field in (fields.SQLSTATE, fields.MESSAGE_DETAIL, fields.MESSAGE_PRIMARY)
        )
        super().__init__(message or "the connection was lost")


class _Options(dict[str, Any]):
    """Hides the password from error reports, which show the `repr` of local variables."""

    def __repr__(self) -> str:
        return f"<the options {', '.join(self)}>"


class Address:
    """A parsed URL. Its `str` leaves out the password. `credentials` returns the user and
    password for each new connection."""

    def __init__(self, url: str, credentials: Callable[[], dict[str, Any]] | None = None) -> None:
        self._credentials = credentials
        try:
            parts: dict[str, Any] | None = _Options(conninfo_to_dict(url))
        except (psycopg.Error, UnicodeError):  # The error's message would reveal the URL.
            parts = None
        if parts is None and (unknown := _unknown_option(url)):
            instead = _OTHER_DRIVERS.get(unknown)
            raise ValidationError(
                f"the address is not valid: libpq has no option {unknown!r}: "
                + (f"write {instead}= instead" if instead else "remove it")
            )
        host, port, name = ((parts or {}).get(part, "") for part in ("host", "port", "dbname"))
        # Parts of a password with an unescaped @ or / end up in the host, port or database name.
        if parts is None or ("@" in url and "@" in host + name) or port.strip("0123456789,"):
            raise ValidationError(
                "the address does not have the form "
                "postgresql://user:password@host:port/database?option=value; in a password, write "
                "@ as %40, / as %2F and % as %25"
            )
        self.options: dict[str, Any] = _Options({**_DEFAULTS, **parts})
        if "connect_timeout" not in parts and os.environ.get("PGCONNECT_TIMEOUT"):
            del self.options["connect_timeout"]
        self.options.update(client_encoding="UTF8", autocommit=True)
        if "," in host:
            self.options.setdefault("target_session_attrs", "read-write")
        self._shown = f"postgresql://{host}{port and ':'}{port}/{name}"

    def __str__(self) -> str:
        return self._shown

    def explain(self, error: object) -> str:
        """The error's text in one line, without the password. For a full server, it names the
        remedies."""
        text = str(error)
        if password := self.options.get("password"):
            text = text.replace(password, "***")
        if _SERVER_IS_FULL.search(text):
            text += (
                " (close unused managers, raise the server's connection limit, lower "
                "PostgresStorage(connections=...) in each process, or share connections through "
                "PgBouncer)"
            )
        return " ".join(text.split())

    def renew_options(self) -> dict[str, Any]:
        """Returns the options for a new connection. Raises `psycopg.OperationalError` if the
        credentials cannot be read, so that callers treat that like any failure to connect."""
        if self._credentials is not None:
            options = _Options(self.options)
            options.pop("user", None)
            options.pop("password", None)
            try:
                options.update(self._credentials())
            except Exception as error:  # The application's database engine may raise anything.
                raise psycopg.OperationalError(f"the credentials cannot be read: {error}") from None
            self.options = options
        return self.options

    def connect(self) -> Connection:
        """Opens a connection, and allows `connect_timeout` for each address of each host. Raises
        `StorageError` on failure. Does not hang even if a name server does not answer."""
        results: SimpleQueue[Connection | str | int] = SimpleQueue()

        # No local variable of this frame holds the options, since error reports would show them.
        def attempt() -> None:
            options = self.options
            try:
                results.put(len(conninfo_attempts(options)) * timeout_from_conninfo(options))
                results.put(Connection.connect(**self.renew_options()))
            except (psycopg.Error, UnicodeError) as error:
                results.put(self.explain(error))

        hosts = self.options.get("host", os.environ.get("PGHOST", ""))
        seconds = RESOLVE_S * (hosts.count(",") + 1)
        spawn("postgres-connect", attempt)
        try:
            while isinstance(outcome := _next_item(results, seconds), int):
                seconds += outcome
        except Empty:
            outcome = f"no answer for {seconds:g} s"
        if isinstance(outcome, str):
            raise StorageError(f"{self} cannot be opened: {outcome}")
        return outcome


def _next_item(queue: SimpleQueue[_T], seconds: float) -> _T:
    """Like `queue.get`, but Ctrl-C always interrupts it."""
    items: list[_T] = []

    def get(step_s: float) -> bool:
        with suppress(Empty):
            items.append(queue.get(timeout=step_s))
        return bool(items)

    if not wait_in_steps(get, seconds):
        raise Empty
    return items[0]


def _unknown_option(url: str) -> str | None:
    """The first option of the URL that libpq does not know, unless that may be part of a
    password."""
    keywords = {option.keyword.decode() for option in pq.Conninfo.get_defaults()}
    for option in url.rpartition("@")[2].partition("?")[2].split("&"):
        name = option.partition("=")[0]
        if name.endswith("password"):
            break
        if name not in keywords and option != "ssl=true" and re.fullmatch(r"[\w.-]+=.*", option):
            return name
    return None


class Connection(psycopg.Connection[Any]):
    """A connection for one thread at a time. It is closed if a statement raises any exception other
    than `ServerError`."""

    #: the virtual time that was last set in its session
    virtual_now: int | None = None
    #: in a pool: when it was opened, and whether it is out of the pool now
    opened_at = 0.0
    is_lent = False

    _is_direct: bool | None = None
    #: the process that opened it, and the status of its socket
    _origin: tuple[int, os.stat_result]

    @classmethod
    def connect(cls, *args: Any, **options: Any) -> Any:
        connection = super().connect(*args, **options)
        if hasattr(os, "fork"):
            connection._origin = os.getpid(), os.fstat(connection.pgconn.socket)
            _opened.add(connection)
        return connection

    @cached_property
    def _statements(self) -> dict[str, bytes]:
        return {}

    def is_direct(self, should_abort: Callable[[], bool]) -> bool:
        """Whether the connection has a server session to itself, without a pooler in between. A
        pooler reports a made-up process id."""
        if self._is_direct is None:
            ((pid,),) = self.run("select pg_backend_pid()", None, should_abort)
            self._is_direct = int(pid) == self.pgconn.backend_pid
        return self._is_direct

    def prepare(self, statement: str, should_abort: Callable[[], bool]) -> None:
        """Prepares the statement for `run`, unless a pooler is in between."""
        if statement not in self._statements and self.is_direct(should_abort):
            name = f"s{len(self._statements)}"
            self.run(f"prepare {name} as {statement}", None, should_abort)
            self._statements[statement] = name.encode()

    def run(
        self, statement: str, values: Sequence[Any] | None, should_abort: Callable[[], bool]
    ) -> Rows:
        """Runs a statement. Without `values`, the text may contain several statements."""
        raw = self.pgconn
        try:
            if values is None:
                raw.send_query(statement.encode())
            else:
                name = self._statements.get(statement)
                send = raw.send_query_params if name is None else raw.send_query_prepared
                send(
                    name or statement.encode(),
                    list(map(parameter, values)),
                    param_formats=[value.__class__ is bytes for value in values],
                    result_format=_BINARY,
                )
            while raw.flush():
                self._await(should_abort, writing=True)
            results = []
            while True:
                while raw.is_busy():
                    self._await(should_abort)
                if (result := raw.get_result()) is None:
                    break
                results.append(result)
        except BaseException as error:
            raw.finish()
            if isinstance(error, (psycopg.OperationalError, OSError)):
                raise Disconnected(str(error)) from None
            raise
        last = results[-1]
        if last.status not in _SUCCESS:
            raise ServerError(last)
        columns = range(last.nfields)
        value_at = last.get_value
        return [tuple([value_at(row, i) for i in columns]) for row in range(last.ntuples)]

    def _await(self, should_abort: Callable[[], bool], *, writing: bool = False) -> None:
        while not is_ready([self.pgconn.socket], POLL_S, writing=writing):
            if should_abort():
                raise Disconnected("the server has not answered in time")
        self.pgconn.consume_input()


_opened: WeakSet[Connection] = WeakSet()


def drop_inherited_connections() -> None:
    """In a forked child: closes its copies of the parent's sockets, which would keep the sessions
    open after the parent's end. `close` would end them for the parent too."""
    for connection in list(_opened):
        pid, status = connection._origin
        if pid != os.getpid():
            _opened.discard(connection)
            with suppress(psycopg.Error, OSError):  # The connection is closed already.
                # a daemon may have closed the descriptor, and opened something else since
                if os.path.samestat(os.fstat(socket := connection.pgconn.socket), status):
                    # libpq still counts the descriptor as its own, so keep its number in use.
                    with open(os.devnull, "rb") as null:
                        os.dup2(null.fileno(), socket, inheritable=False)


def is_ready(sockets: list[int], seconds: float, *, writing: bool = False) -> bool:
    """Waits until one of the sockets can be read, or with `writing` also written."""
    # Prefer `poll`. On the systems that have it, `select` fails for high descriptor numbers.
    if sys.platform == "win32" or not hasattr(select, "poll"):
        return any(select.select(sockets, sockets if writing else [], sockets, seconds))
    poll = select.poll()
    for socket in sockets:
        poll.register(socket, select.POLLIN | select.POLLOUT if writing else select.POLLIN)
    return bool(poll.poll(seconds * 1000))


def parameter(value: Any) -> bytes | None:
    """Encodes a query parameter; collections become JSON. NUL and lone surrogates are replaced,
    because PostgreSQL cannot store them in text."""
    if value is None or isinstance(value, bytes):
        return value
    if isinstance(value, str):
        text = value.replace("\0", "\ufffd")
    elif type(value) in (int, float, bool):  # the `str` of a subclass may be a name
        text = str(value)
    else:
        text = _to_json(value)
        if "\\u0000" in text:
            text = _ESCAPED_NUL.sub(lambda match: match[1] or "\ufffd", text)
    return text.encode(errors="replace")
