"""`PostgresStorage`: where a manager finds its database."""

from __future__ import annotations

import re

from bunqueue_py._util.durations import to_ms
from bunqueue_py._util.reprs import shown
from bunqueue_py.errors import ValidationError
from bunqueue_py.model.checks import checked_bool, checked_int
from bunqueue_py.types import Duration

MAX_TIMEOUT_MS = 300_000
"""Well below the time for which the server keeps the receipt of a call."""

# also with a driver name, as in SQLAlchemy's URLs
_SCHEME = re.compile(r"postgres(?:ql)?(?:\+\w+)?://")
_QUOTES = "\"'"


class PostgresStorage:
    """Keeps the jobs in a PostgreSQL database, for any number of processes and machines.
    `QueueManager("postgresql://...")` is short for this with its defaults.

    `address`: a URL, as for `psql`. `schema`: contains all tables, and is created if it is missing;
    by default the address's `?schema=`, or "bunqueue". `connections` (1 to 1,000): how many calls
    this process can make at once. `timeout` (up to 300 s): how long a call is tried before it
    raises `StorageError`. `listen_address`: a direct address of the same database that bypasses a
    pooler such as PgBouncer, for LISTEN. `duties=False`: leaves deadlines, schedules, webhooks and
    clean-up to other processes.

    >>> PostgresStorage("postgresql://ann:secret@db/shop", schema="jobs")
    PostgresStorage('postgresql://...', schema='jobs')
    """

    _reads_only = False
    """For the commands that only read: the manager neither migrates nor writes anything."""
    _upgrades = True
    """False for a command that must write only to listen: the schema is used as it is."""

    def __init__(
        self,
        address: str,
        *,
        schema: str | None = None,
        connections: int = 8,
        timeout: Duration = 30,
        listen_address: str | None = None,
        duties: bool = True,
    ) -> None:
        self._address, named = _split_schema(_checked_address(address, "address"))
        if schema is None:
            schema = named[0] if named else "bunqueue"
        if any(name != schema for name in named):
            raise ValidationError("name one schema: in the address, or as schema=")
        self._listen_address = (
            None
            if listen_address is None
            else _split_schema(_checked_address(listen_address, "listen_address"))[0]
        )
        if not isinstance(schema, str) or not re.fullmatch("(?!pg_)[a-z_][a-z0-9_]{0,62}", schema):
            raise ValidationError(
                "schema must consist of 1 to 63 of the characters a-z 0-9 _, and begin neither "
                f"with a digit nor with pg_, not {shown(schema)}"
            )
        self.schema = schema
        self._connections = checked_int(connections, "connections", 1, 1_000)
        self._timeout_ms = to_ms(timeout, "timeout", zero=False)
        if self._timeout_ms > MAX_TIMEOUT_MS:
            raise ValidationError(f"timeout must be at most 300 seconds, not {shown(timeout)}")
        self._duties = checked_bool(duties, "duties")

    def __repr__(self) -> str:
        return f"PostgresStorage('postgresql://...', schema={self.schema!r})"


def is_postgres_address(value: object) -> bool:
    """Whether the value is a text that begins like the URL of a PostgreSQL database, also after
    whitespace or a quote."""
    return isinstance(value, str) and _SCHEME.match(value.lstrip().lstrip(_QUOTES)) is not None


def check_no_url_object(value: object, option: str) -> None:
    """Raises `ValidationError` for an address as an object of SQLAlchemy, Pydantic or the like."""
    if not isinstance(value, (str, bytes)) and _SCHEME.search(shown(value)):
        raise ValidationError(
            f"{option} must be a str that begins with postgresql://, not a {type(value).__name__} "
            "object: pass str(url), or url.render_as_string(hide_password=False) in SQLAlchemy"
        )


def _split_schema(address: str) -> tuple[str, list[str]]:
    """Takes `schema=` out of the options, since libpq does not know it."""
    base, _, query = address.rpartition("?")
    options = query.split("&")
    named = [each.removeprefix("schema=") for each in options if each.startswith("schema=")]
    others = "&".join(each for each in options if not each.startswith("schema="))
    return (f"{base}?{others}" if named else address), named


def _checked_address(value: str, option: str) -> str:
    check_no_url_object(value, option)
    if is_postgres_address(value):
        value = value.strip()  # a secret or a file often ends with a line break
        if value[0] in _QUOTES:
            raise ValidationError(
                f"{option} begins with a quote: remove the quotes around it. Some readers of env "
                "files, such as docker --env-file, keep them"
            )
    if not is_postgres_address(value) or not value.isprintable():
        raise ValidationError(
            f"{option} must be printable text like postgresql://user:password@host/database"
        )
    return _SCHEME.sub("postgresql://", value, count=1)
