"""Creates the schema, brings it up to date, or refuses it. Its version is the number of files in
`sql/migrations`; every migration also replaces all of `sql/functions`."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from contextlib import closing
from importlib.resources import files
from typing import Any, NamedTuple

from bunqueue_py.clock import elapsed
from bunqueue_py.engines.postgres import sequences
from bunqueue_py.engines.postgres.connection import Address, Connection, Disconnected, ServerError
from bunqueue_py.engines.postgres.database import BEGIN
from bunqueue_py.errors import SchemaVersionError, StorageError
from bunqueue_py.storage.postgres import PostgresStorage

VERSION = 2
OLDEST_SERVER = 14

_SETTINGS = (
    # a queue's statistics are always out of date, so its plans must not depend on them
    "set plan_cache_mode = force_generic_plan set enable_seqscan = off "
    "set enable_bitmapscan = off set jit = off "
    # so that an abandoned call does not wait for ever
    "set lock_timeout = 5000"
)


class Server(NamedTuple):
    """What a manager learns when it opens the database. `identity`: see `IDENTITY`. `version`:
    that of the schema, which may be an older one for a manager that only reads."""

    identity: str
    needs_begin: bool
    round_trip_ms: float
    now_ms: int
    version: int


IDENTITY = "select concat(current_database(), ' ', extract(epoch from pg_postmaster_start_time()))"
"""Gives the same text on every connection to one database, until its server restarts. A copy of a
server has the same names, OIDs and system identifier, but not the same start time."""


def scripts(folder: str) -> list[str]:
    """The texts of the files in that folder of `sql`, in order."""
    paths = (files(__package__) / "sql" / folder).iterdir()
    return [
        each.read_text("utf-8") for each in sorted(paths, key=str) if each.name.endswith(".sql")
    ]


def prepare(storage: PostgresStorage, serializer: str, *, virtual_clock: bool) -> Server:
    """Makes the schema ready for use. Raises `StorageError`, and has changed nothing then."""
    return _with_schema(storage, lambda schema: schema.prepare(serializer, virtual_clock))  # type: ignore[no-any-return]


def stored_serializer(storage: PostgresStorage) -> str | None:
    """The name of the schema's serializer; `None` if there is no schema yet. Changes nothing."""
    settings = _with_schema(storage, _Schema.settings)
    return None if settings is None else str(settings["serializer"])


def _with_schema(storage: PostgresStorage, use: Callable[[_Schema], Any]) -> Any:
    address = Address(storage._address)
    with closing(address.connect()) as connection:
        try:
            return use(_Schema(connection, address, storage))
        except (Disconnected, ServerError) as error:
            problem = address.explain(error)
    raise StorageError(f"schema {storage.schema!r} of {address} cannot be opened: {problem}")


def newer_schema_error(place: str, version: int) -> SchemaVersionError:
    return SchemaVersionError(
        f"{place} has version {version}, and this release knows {VERSION}: upgrade bunqueue-py"
    )


def emptied_error(place: str) -> StorageError:
    return StorageError(
        f"{place} has its tables but not their rows, as after TRUNCATE or a dump without data: "
        "restore the rows, or drop the schema, which the next manager creates again"
    )


class _Schema:
    def __init__(self, connection: Connection, address: Address, storage: PostgresStorage) -> None:
        self._connection = connection
        self._name = storage.schema
        self._quoted = f'"{storage.schema}"'
        self._place = f"schema {storage.schema!r} of {address}"
        self._reads_only = storage._reads_only
        self._timeout_s = storage._timeout_ms / 1000
        self._statement_timeout_s = min(5, self._timeout_s)

    def _run(self, statement: str, *values: Any) -> Any:
        deadline = elapsed.monotonic() + self._statement_timeout_s
        return self._connection.run(
            statement, values or None, lambda: elapsed.monotonic() > deadline
        )

    def _value(self, query: str, *values: Any) -> Any:
        return json.loads(self._run(f"select to_json(({query}))::text", *values)[0][0] or "null")

    def prepare(self, serializer: str, virtual_clock: bool) -> Server:
        version, encoding, isolation, read_only = self._value(
            "select array_agg(current_setting(name)) from unnest(array['server_version_num', "
            "'server_encoding', 'transaction_isolation', 'transaction_read_only']) name"
        )
        if int(version) < OLDEST_SERVER * 10_000 or encoding != "UTF8":
            raise StorageError(
                f"{self._place} needs PostgreSQL {OLDEST_SERVER} or later and the encoding UTF8, "
                f"not {int(version) // 10_000} and {encoding}"
            )
        if self._reads_only:
            schema_version = self._checked_version(serializer, virtual_clock)
            if self._is_renamed():
                raise self._renamed_error()
        else:
            schema_version = VERSION
            self._make_writable(serializer, virtual_clock, is_read_only=read_only == "on")
        identity = self._value(IDENTITY)
        began = elapsed.monotonic()
        now = self._value("floor(date_part('epoch', clock_timestamp()) * 1000)::bigint")
        round_trip_ms = (elapsed.monotonic() - began) * 1000
        return Server(identity, isolation != "read committed", round_trip_ms, now, schema_version)

    def _make_writable(self, serializer: str, virtual_clock: bool, *, is_read_only: bool) -> None:
        if is_read_only:
            raise StorageError(f"{self._place} is read-only: name the primary server")
        if self._checked_version(serializer, virtual_clock) < VERSION or self._is_renamed():
            self._migrate(serializer, virtual_clock)
        self._check_rights()
        if not self._value(f"exists (select from {self._quoted}.leader)"):
            raise emptied_error(self._place)
        self._statement_timeout_s = max(self._timeout_s, 30)
        sequences.catch_up(
            lambda query: self._value(query.replace("$.", f"{self._quoted}.")), self._place
        )

    def settings(self) -> dict[str, Any] | None:
        """The row of `bunqueue_schema`; `None` if the schema is missing or empty."""
        names = self._value(
            "select array_agg(name) from pg_namespace n, lateral ("
            " select relname name from pg_class where relnamespace = n.oid"
            " union all select proname from pg_proc where pronamespace = n.oid"
            ") objects where nspname = $1",
            self._name,
        )
        if not names:
            return None
        row: dict[str, Any] = {}
        if "bunqueue_schema" in names:
            row = self._value(f"select s from {self._quoted}.bunqueue_schema s") or {}
        if not row and {"bunqueue_schema", "add_ready_job"} <= set(names):
            raise emptied_error(self._place)
        if not isinstance(row.get("version"), int):
            raise StorageError(
                f"{self._place} belongs to something else, and was not touched: name another "
                "schema with ?schema=... in the address"
            )
        if row["version"] > VERSION:
            raise newer_schema_error(self._place, row["version"])
        return row

    def _checked_version(self, serializer: str, virtual_clock: bool) -> int:
        row = self.settings()
        if row is None:
            return 0
        if row["serializer"] != serializer:
            raise StorageError(
                f"{self._place} uses the serializer {row['serializer']!r}, and this manager "
                f"{serializer!r}: give all processes the same one"
            )
        if row["virtual_clock"] != virtual_clock:
            raise StorageError(
                f"{self._place} runs on {'the real' if virtual_clock else 'a virtual'} clock, and "
                "this manager does not: give tests a schema of their own"
            )
        return int(row["version"])

    def _is_renamed(self) -> bool:
        """Whether its functions look for their tables in a schema of another name."""
        return bool(
            self._value(
                "select format('search_path=%I, pg_temp', $1::text) <> all(proconfig) from pg_proc "
                "where pronamespace = quote_ident($1)::regnamespace and proname = 'add_ready_job'",
                self._name,
            )
        )

    def _check_owner(self) -> None:
        if not self._value(
            "select bool_and(pg_has_role(proowner, 'usage')) from pg_proc "
            "where pronamespace = $1::regnamespace",
            self._quoted,
        ):
            raise self._renamed_error()

    def _renamed_error(self) -> StorageError:
        return StorageError(
            f"{self._place} was renamed, and its functions still use the tables under the old "
            "name: open it once with the role that owns it, or rename it back"
        )

    def _migrate(self, serializer: str, virtual_clock: bool) -> None:
        self._statement_timeout_s = max(self._timeout_s, 30)
        # the role's limits are meant for the application's queries
        wait_ms = round(self._statement_timeout_s * 1000)
        self._run(f"{BEGIN}; set local lock_timeout = {wait_ms}; set local statement_timeout = 0")
        self._run(
            "select pg_advisory_xact_lock(hashtextextended($1, 0))", f"{self._name} migration"
        )
        # another process may have done it meanwhile
        version = self._checked_version(serializer, virtual_clock)
        if version < VERSION or self._is_renamed():
            if version == VERSION:
                self._check_owner()
            # IF NOT EXISTS would ask for the right to create a schema even if it exists
            if not self._value("select true from pg_namespace where nspname = $1", self._name):
                self._run(f"create schema {self._quoted}")
            path = f"search_path = {self._quoted}, pg_temp"
            self._run(f"set local {path}; set local check_function_bodies = off")
            for script in (*scripts("migrations")[version:], *scripts("functions")):
                self._run(script)
            called = self._value(
                "select array_agg(oid::regprocedure::text) from pg_proc "
                "where pronamespace = $1::regnamespace and not starts_with(proname, '_')",
                self._quoted,
            )
            self._run(";".join(f"alter function {name} set {path} {_SETTINGS}" for name in called))
            # their callers set it: `change_unless_locked`, and the application
            for name in ("add_jobs", "add_jobs_joined"):
                self._run(f"alter function {name} reset lock_timeout")
            self._run("delete from bunqueue_schema")
            self._run(
                "insert into bunqueue_schema values ($1, $2, $3)",
                VERSION,
                serializer,
                virtual_clock,
            )
        self._run("commit")

    def _check_rights(self) -> None:
        lacking = self._value(
            "select min(name::text) from ("
            " select relname from pg_class, unnest('{select,insert,update,delete}'::text[]) p"
            " where relnamespace = $1::regnamespace and not case"
            "  when relkind in ('r', 'v') then has_table_privilege(oid, p)"
            "  when relkind = 'S' then has_sequence_privilege(oid, 'usage') end"
            " union all select proname from pg_proc"
            " where pronamespace = $1::regnamespace and not has_function_privilege(oid, 'execute')"
            "  and proname = any(string_to_array($2, ' '))"
            ") objects (name)",
            self._quoted,
            # only ours: an administrator or an extension may have added functions
            " ".join(re.findall(r"replace function (\w+)", "".join(scripts("functions")))),
        )
        if lacking is not None:
            raise StorageError(
                f"{self._place} cannot be opened: permission denied for {lacking}. Grant SELECT, "
                "INSERT, UPDATE and DELETE on all its tables, USAGE on all its sequences, and "
                "EXECUTE on all its functions"
            )
