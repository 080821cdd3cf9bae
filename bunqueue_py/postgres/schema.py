"""Opens a schema, which may have to be created or upgraded first."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing
from functools import partial
from typing import Any, NamedTuple, TypeVar

from bunqueue_py.core.clock import elapsed
from bunqueue_py.core.engine.retention import NamedRetention
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.errors import SchemaVersionError, StorageError
from bunqueue_py.postgres.connection import Address, Disconnected, ServerError
from bunqueue_py.postgres.serial_numbers import catch_up
from bunqueue_py.postgres.sql_files import CURRENT, Level, function_names
from bunqueue_py.postgres.storage import PostgresStorage
from bunqueue_py.postgres.upgrade import SchemaConnection, Upgrade

_log = get_logger("bunqueue_py.postgres")


VERSION = CURRENT.version
OLDEST_SERVER = 14
OLDEST_READABLE = 2
"""The oldest version of the schema that a command can read without upgrading it."""

_PERMISSION_DENIED = "42501"
_T = TypeVar("_T")


class Server(NamedTuple):
    """What a manager learns when it opens the database. `identity`: see `IDENTITY`. `version`:
    that of the schema, which may be an older one for a manager that only reads.
    `retention`: the stored retention settings."""

    identity: str
    needs_begin: bool
    round_trip_ms: float
    now_ms: int
    version: int
    retention: NamedRetention


IDENTITY = "select concat(current_database(), ' ', extract(epoch from pg_postmaster_start_time()))"
"""Gives the same text on every connection to one database, until its server restarts. A copy of a
server has the same names, OIDs and system identifier, but not the same start time."""


def prepare(
    storage: PostgresStorage,
    serializer: str,
    *,
    virtual_clock: bool,
    retention: NamedRetention | None = None,
) -> Server:
    """Makes the schema ready for use, or raises `StorageError`. Stores the settings in `retention`,
    unless the storage is read-only."""
    return _with_schema(
        storage, lambda schema: schema.prepare(storage, serializer, virtual_clock, retention)
    )


def stored_serializer(storage: PostgresStorage) -> str | None:
    """The name of the schema's serializer; `None` if there is no schema yet. Changes nothing."""
    settings = _with_schema(storage, _Schema.settings)
    return None if settings is None else str(settings["serializer"])


def upgrade(storage: PostgresStorage) -> tuple[Level, Level]:
    """Upgrades an existing schema, whatever its serializer. Returns its level before and after."""
    return _with_schema(storage, _Schema.upgrade_existing)


def _level_of(settings: dict[str, Any]) -> Level:
    return Level(settings["version"], settings.get("revision", 0))


def _with_schema(storage: PostgresStorage, use: Callable[[_Schema], _T]) -> _T:
    address = Address(storage._address, storage._credentials)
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


class _Schema(SchemaConnection):
    def prepare(
        self,
        storage: PostgresStorage,
        serializer: str,
        virtual_clock: bool,
        retention: NamedRetention | None,
    ) -> Server:
        version, encoding, isolation, read_only = self.value(
            "select array_agg(current_setting(name)) from unnest(array['server_version_num', "
            "'server_encoding', 'transaction_isolation', 'transaction_read_only']) name"
        )
        if int(version) < OLDEST_SERVER * 10_000 or encoding != "UTF8":
            raise StorageError(
                f"{self.place} needs PostgreSQL {OLDEST_SERVER} or later and the encoding UTF8, "
                f"not {int(version) // 10_000} and {encoding}"
            )
        if read_only == "on" and not storage._reads_only:
            raise StorageError(f"{self.place} is read-only: name the primary server")
        level = self._checked_level(serializer, virtual_clock)
        if storage._upgrades and not storage._reads_only:
            if self._upgrade(level, serializer, virtual_clock) and level.version:
                _log.warning("%s was upgraded from %s to %s", self.place, level, CURRENT)
            level = max(level, CURRENT)
        elif level.version < OLDEST_READABLE:
            raise StorageError(
                f"{self.place} has {level}, which this release cannot read: run "
                "`bunqueue-py upgrade` first"
            )
        elif self.is_renamed():
            raise self._renamed_error()
        if not storage._reads_only:
            self._check_writable()
            if retention:
                self.value(f"{self.quoted}.change_retention($1)", retention)
        # The schema of an earlier release, which a command may read, has no such column.
        stored = self.value(f"select to_jsonb(s)->'retention' from {self.quoted}.bunqueue_schema s")
        identity = self.value(IDENTITY)
        began = elapsed.monotonic()
        now = self.value("floor(date_part('epoch', clock_timestamp()) * 1000)::bigint")
        round_trip_ms = (elapsed.monotonic() - began) * 1000
        needs_begin = isolation != "read committed"
        return Server(identity, needs_begin, round_trip_ms, now, level.version, stored or {})

    def upgrade_existing(self) -> tuple[Level, Level]:
        row = self.settings()
        if row is None:
            raise StorageError(f"{self.place} has no queues")
        level = _level_of(row)
        self._upgrade(level, row["serializer"], row["virtual_clock"])
        return level, max(level, CURRENT)

    def _upgrade(self, level: Level, serializer: str, virtual_clock: bool) -> bool:
        """Upgrades the schema if necessary, and repairs it if it was renamed. Returns whether this
        process has made an upgrade."""
        if level >= CURRENT and not self.is_renamed():
            return False
        if level.version and level < CURRENT:
            self._warn_of_subscribers()
        read_level = partial(self._checked_level, serializer, virtual_clock)
        steps = Upgrade(self, read_level, serializer, virtual_clock)
        try:
            has_upgraded = level < CURRENT and steps.run(level)
            if self.is_renamed():
                steps.follow_rename()
            return has_upgraded
        except ServerError as error:
            if error.code != _PERMISSION_DENIED or not level.version:
                raise
            problem = self.address.explain(error)
        if level >= CURRENT:
            raise self._renamed_error()
        raise StorageError(
            f"{self.place} has {level}, and this role cannot upgrade it to {CURRENT} ({problem}): "
            "run `bunqueue-py upgrade` with the role that owns the schema"
        )

    def _warn_of_subscribers(self) -> None:
        query = (
            "select string_agg(distinct pubname, ', ') from pg_publication_tables "
            "where schemaname = $1"
        )
        if publications := self.value(query, self.name):
            _log.warning(
                "%s needs an upgrade, and is part of a publication (%s). A subscriber that has not "
                "been upgraded first may stop replicating all tables, until it has the new columns",
                self.place,
                publications,
            )

    def _check_writable(self) -> None:
        self._check_rights()
        if not self.value(f"exists (select from {self.quoted}.leader)"):
            raise emptied_error(self.place)
        self.allow_long_statements()
        catch_up(lambda query: self.value(query.replace("$.", f"{self.quoted}.")), self.place)

    def settings(self) -> dict[str, Any] | None:
        """The row of `bunqueue_schema`; `None` if the schema is missing or empty."""
        names = self.value(
            "select array_agg(name) from pg_namespace n, lateral ("
            " select relname name from pg_class where relnamespace = n.oid"
            " union all select proname from pg_proc where pronamespace = n.oid"
            ") objects where nspname = $1",
            self.name,
        )
        if not names:
            return None
        row: dict[str, Any] = {}
        if "bunqueue_schema" in names:
            row = self.value(f"select s from {self.quoted}.bunqueue_schema s") or {}
        if not row and {"bunqueue_schema", "add_ready_job"} <= set(names):
            raise emptied_error(self.place)
        if not isinstance(row.get("version"), int):
            raise StorageError(
                f"{self.place} belongs to something else, and was not touched: name another "
                "schema with ?schema=... in the address"
            )
        if row["version"] > VERSION:
            raise newer_schema_error(self.place, row["version"])
        return row

    def _checked_level(self, serializer: str, virtual_clock: bool) -> Level:
        row = self.settings()
        if row is None:
            return Level(0, 0)
        if row["serializer"] != serializer:
            raise StorageError(
                f"{self.place} uses the serializer {row['serializer']!r}, and this manager "
                f"{serializer!r}: give all processes the same one"
            )
        if row["virtual_clock"] != virtual_clock:
            raise StorageError(
                f"{self.place} runs on {'the real' if virtual_clock else 'a virtual'} clock, and "
                "this manager does not: give tests a schema of their own"
            )
        return _level_of(row)

    def _renamed_error(self) -> StorageError:
        return StorageError(
            f"{self.place} was renamed, and its functions still use the tables under the old "
            "name: open it once with the role that owns it, or rename it back"
        )

    def _check_rights(self) -> None:
        # Either right on a sequence allows `nextval`. The role pg_write_all_data has only UPDATE.
        lacking = self.value(
            "select min(name::text) from ("
            " select relname from pg_class, unnest('{select,insert,update,delete}'::text[]) p"
            " where relnamespace = $1::regnamespace and not case"
            "  when relkind in ('r', 'v') then has_table_privilege(oid, p)"
            "  when relkind = 'S' then has_sequence_privilege(oid, 'usage, update') end"
            " union all select proname from pg_proc"
            " where pronamespace = $1::regnamespace and not has_function_privilege(oid, 'execute')"
            "  and proname = any(string_to_array($2, ' '))"
            ") objects (name)",
            self.quoted,
            " ".join(function_names()),
        )
        if lacking is not None:
            raise StorageError(
                f"{self.place} cannot be opened: permission denied for {lacking}. Grant SELECT, "
                "INSERT, UPDATE and DELETE on all its tables, USAGE on all its sequences, and "
                "EXECUTE on all its functions"
            )
