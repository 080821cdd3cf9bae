"""One connection to the server. Statements go through psycopg's low-level interface, because its
cursors wait for an answer without a deadline."""

from __future__ import annotations

import json
import re
import select
from collections.abc import Callable, Sequence
from functools import cached_property
from queue import Empty, SimpleQueue
from typing import Any

from ..errors import StorageError, ValidationError
from ..sync import spawn

try:
    import psycopg
    from psycopg import pq
    from psycopg.conninfo import conninfo_to_dict
    from psycopg_pool import ConnectionPool, PoolTimeout
except ImportError as error:
    raise ImportError("PostgreSQL needs an extra: pip install 'bunqueue-py[postgres]'") from error

__all__ = ["ConnectionPool", "PoolTimeout", "psycopg"]

OPEN_S = 8.0
LOOK_S = 0.1
"""How often a wait asks whether it should go on."""

_DEFAULTS = {
    "connect_timeout": 4,
    "fallback_application_name": "bunqueue_py",
    "keepalives_idle": 10,
    "keepalives_interval": 5,
    "keepalives_count": 3,
    # keepalives cover only idle connections. This also keeps a call that was given up from
    # arriving minutes later
    "tcp_user_timeout": 15_000,
}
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


class Address:
    """A parsed URL. As text it has no password."""

    def __init__(self, url: str) -> None:
        try:
            parts: dict[str, Any] | None = dict(conninfo_to_dict(url))
        except (psycopg.Error, UnicodeError):  # its text would show the URL
            parts = None
        host, port, name = ((parts or {}).get(part, "") for part in ("host", "port", "dbname"))
        # a password with @ or / in it ends up in these
        if parts is None or "@" in host + name or port.strip("0123456789,"):
            raise ValidationError(
                "the address is not like postgresql://user:password@host:port/database?option=value"
                "; in a password, write @ as %40, / as %2F and % as %25"
            )
        self.options: dict[str, Any] = {**_DEFAULTS, **parts}
        self.options.update(client_encoding="UTF8", autocommit=True)
        if "," in host:
            self.options.setdefault("target_session_attrs", "read-write")
        self._shown = f"postgresql://{host}{port and ':'}{port}/{name}"

    def __str__(self) -> str:
        return self._shown

    def explain(self, error: object) -> str:
        """The error's text in one line, without the password."""
        text, password = str(error), self.options.get("password")
        return " ".join((text.replace(password, "***") if password else text).split())

    def connect(self) -> Connection:
        """Raises `StorageError`, within `OPEN_S` even if a name server does not answer."""
        found: SimpleQueue[Connection | str] = SimpleQueue()

        def attempt() -> None:
            try:
                found.put(Connection.connect(**self.options))
            except (psycopg.Error, UnicodeError) as error:
                found.put(self.explain(error))

        spawn("postgres-connect", attempt)
        try:
            outcome = found.get(timeout=OPEN_S)
        except Empty:
            outcome = f"no answer for {OPEN_S:g} s"
        if isinstance(outcome, str):
            raise StorageError(f"{self} cannot be opened: {outcome}")
        return outcome


class Connection(psycopg.Connection[Any]):
    """For one thread at a time. After any exception but `ServerError` it is closed."""

    #: what its session has been told of a virtual clock
    virtual_now: int | None = None
    #: in a pool: when it was opened, and whether it is out of the pool now
    opened_at = 0.0
    is_lent = False

    _is_direct: bool | None = None

    @cached_property
    def _statements(self) -> dict[str, bytes]:
        return {}

    def is_direct(self, gives_up: Callable[[], bool]) -> bool:
        """Whether it has one session of the server to itself. A pooler makes up a process id."""
        if self._is_direct is None:
            ((pid,),) = self.run("select pg_backend_pid()", None, gives_up)
            self._is_direct = int(pid) == self.pgconn.backend_pid
        return self._is_direct

    def prepare(self, statement: str, gives_up: Callable[[], bool]) -> None:
        """Has the server keep the statement for `run`, unless a pooler is in between."""
        if statement not in self._statements and self.is_direct(gives_up):
            name = f"s{len(self._statements)}"
            self.run(f"prepare {name} as {statement}", None, gives_up)
            self._statements[statement] = name.encode()

    def run(
        self, statement: str, values: Sequence[Any] | None, gives_up: Callable[[], bool]
    ) -> Rows:
        """Runs a statement; without `values`, several."""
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
                self._await(gives_up, writing=True)
            results = []
            while True:
                while raw.is_busy():
                    self._await(gives_up)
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
        columns, value_at = range(last.nfields), last.get_value
        return [tuple([value_at(row, i) for i in columns]) for row in range(last.ntuples)]

    def _await(self, gives_up: Callable[[], bool], *, writing: bool = False) -> None:
        while not is_ready([self.pgconn.socket], LOOK_S, writing=writing):
            if gives_up():
                raise Disconnected("the server has not answered in time")
        self.pgconn.consume_input()


def is_ready(sockets: list[int], seconds: float, *, writing: bool = False) -> bool:
    """Waits until one of the sockets can be read, or with `writing` also written."""
    if not hasattr(select, "poll"):  # elsewhere, `select` fails on sockets with high numbers
        return any(select.select(sockets, sockets if writing else [], sockets, seconds))
    poll = select.poll()
    for socket in sockets:
        poll.register(socket, select.POLLIN | select.POLLOUT if writing else select.POLLIN)
    return bool(poll.poll(seconds * 1000))


def parameter(value: Any) -> bytes | None:
    """A value as the server takes it; collections as JSON. Its texts can hold neither NUL nor half
    a surrogate pair, so these are replaced."""
    if value is None or isinstance(value, bytes):
        return value
    if isinstance(value, str):
        text = value.replace("\0", "\ufffd")
    elif type(value) in (int, float, bool):  # the `str` of a subclass may be a name
        text = str(value)
    else:
        text = _to_json(value)
        if "\\u0000" in text:
            text = _ESCAPED_NUL.sub(lambda found: found[1] or "\ufffd", text)
    return text.encode(errors="replace")
