"""Opens a schema: checks it, creates or upgrades it if necessary, or refuses it."""

from __future__ import annotations

import json
import re
import threading
from collections.abc import Callable
from contextlib import closing
from functools import partial
from importlib.resources import files
from typing import Any, NamedTuple, TypeVar

from bunqueue_py.core.clock import elapsed
from bunqueue_py.core.engine.context import NamedRetention
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.errors import SchemaVersionError, StorageError
from bunqueue_py.postgres.connection import Address, Connection, Disconnected, ServerError
from bunqueue_py.postgres.database import BEGIN
from bunqueue_py.postgres.storage import PostgresStorage

# -- scripts ---------------------------------------------------------------------------------------
# The SQL files of this release, and the version and revision that they add up to.


class Level(NamedTuple):
    """How far a schema is upgraded. A new `version` locks out the processes of older releases, and
    a new `revision` does not. A missing schema has version 0."""

    version: int
    revision: int

    def __str__(self) -> str:
        return f"version {self.version}, revision {self.revision}"


CURRENT = Level(version=8, revision=0)
"""The level of the last file in `sql/migrations`."""


def _read_files(folder: str) -> dict[str, str]:
    """Returns the text of each file in that folder of `sql` by its name, in the order of names."""
    paths = sorted((files(__package__) / "sql" / folder).iterdir(), key=str)
    return {path.name: path.read_text("utf-8") for path in paths if path.name.endswith(".sql")}


def migrations() -> dict[Level, str]:
    """Returns the script that leads to each level, oldest first. A file's name begins with its
    version and its revision."""
    return {
        Level(*map(int, name.split("_")[:2])): text
        for name, text in _read_files("migrations").items()
    }


def functions() -> list[str]:
    """Returns the scripts that create or replace all functions and views."""
    return list(_read_files("functions").values())


def function_names() -> list[str]:
    """The names of our functions. An administrator or an extension may have added others."""
    return re.findall(r"replace function (\w+)", "".join(functions()))


# -- sequences -------------------------------------------------------------------------------------
# Moves sequences past the numbers that their tables already hold.
#
# Logical replication copies rows but not sequences. Numbers would then be given out twice: jobs
# could not finish, listeners would miss events, and new jobs would overtake old ones.


_log = get_logger("bunqueue_py.postgres")

_IDENTITIES = {
    "new_event": "id",
    **dict.fromkeys(
        ("queue", "outcome", "edge", "lane_change", "scheduled_job", "worker", "webhook"), "number"
    ),
}
_SEQUENCES = {
    # the step of each, and the columns that hold its numbers
    "positions": (131_072, ("job.arrival", "event.id", "schedule.version", "lane.turn")),
    **{f"{table}_{name}_seq": (1, (f"{table}.{name}",)) for table, name in _IDENTITIES.items()},
}
_INDEXED = ("event.id", "new_event.id", "outcome.number")


def _highest(columns: tuple[str, ...], *, exact: bool) -> str:
    """Returns an SQL expression for the highest number in these columns. Unless `exact` is set, the
    expression reads only a sample of a column that has no index."""
    parts = []
    for column in columns:
        table, name = column.split(".")
        limit = "" if exact or column in _INDEXED else " limit 1000"
        parts.append(f"(select max({name}) from (select {name} from $.{table}{limit}) sample)")
    return f"greatest({', '.join(parts)})"


# This query names the sequences that are behind their tables. A sequence that was just restarted
# has no last value, so only `nextval` shows its position.
_BEHIND = " union all ".join(
    f"select '{name}' from (select {_highest(columns, exact=False)} highest) h where case"
    f" when highest >= coalesce(pg_sequence_last_value('$.{name}') + {step}, 0)"
    f" then nextval('$.{name}') <= highest end"
    for name, (step, columns) in _SEQUENCES.items()
)


def catch_up(value: Callable[[str], Any], place: str) -> None:
    """Advances the sequences that are behind their tables, or raises `StorageError` if this role
    may not set them. `value` returns the only value of a query, in which `$.` stands for the
    schema."""
    behind = value(f"array({_BEHIND})")
    for name in behind:
        if not value(f"has_sequence_privilege('$.{name}', 'update')"):
            raise StorageError(
                f"the sequence {name} of {place} is behind its table, as after logical "
                "replication: open the schema once with the role that owns it"
            )
        value(
            f"select setval('$.{name}', highest) "
            f"from (select {_highest(_SEQUENCES[name][1], exact=True)} highest) h "
            f"where nextval('$.{name}') <= highest"
        )
    if behind:
        _log.warning("%s: advanced sequences that were behind: %s", place, ", ".join(behind))


# -- upgrade ---------------------------------------------------------------------------------------
# `Upgrade`: creates a schema, or brings it to the current version and revision.
#
# A new version is one transaction, which waits until no process of an older release has work. A
# revision is applied beside running workers, in steps that can be repeated after a crash: first the
# tables, and then the functions together with the revision's number. So the new functions never run
# without their tables.


TABLE_LOCK_MS = 50
"""How long one try waits for a table. The calls of workers queue up behind that try."""
PAUSE_S = 0.45
"""The pause between two tries, in which the workers catch up."""
LONG_WAIT_S = 30
"""How long a process waits for one statement, or for the upgrade of another process. A longer
`timeout` of the storage extends this."""

_NEW_VALUE = re.compile(r"^alter type \w+ add value if not exists .*;$", re.MULTILINE)

_LOCK_ERRORS = ("55P03", "40P01")
"""Lock timeout and deadlock."""

FUNCTION_SETTINGS = {
    # A queue's statistics are always out of date, so its plans must not depend on them.
    "plan_cache_mode": "force_generic_plan",
    "enable_seqscan": "off",
    "enable_bitmapscan": "off",
    "jit": "off",
    "lock_timeout": "5000",  # Otherwise an abandoned call could wait for ever.
}
_SETTINGS = " ".join(f"set {name} = {value}" for name, value in FUNCTION_SETTINGS.items())

_OBJECTS = """
select oid, case relkind when 'S' then 'sequence' else 'table' end kind, oid::regclass::text name,
  relname short_name, relowner owner,
  coalesce(relacl, acldefault(case relkind when 'S' then 's' else 'r' end::"char", relowner)) acl
from pg_class where relnamespace = $1::regnamespace and relkind in ('r', 'v', 'S')
union all
select oid, 'function', oid::regprocedure::text, proname, proowner,
  coalesce(proacl, acldefault('f', proowner))
from pg_proc where pronamespace = $1::regnamespace
union all
select t.oid, 'type', t.oid::regtype::text, typname, typowner,
  coalesce(typacl, acldefault('T', typowner))
from pg_class c join pg_type t on t.oid = reltype
where relnamespace = $1::regnamespace and relkind = 'c'
"""

# Returns statements that give each new object the owner and the grants of `job`, `positions`,
# `add_ready_job` or `sent_job`, whichever is of its kind. $2 lists the objects that are not new.
# Tables come before sequences, because an identity sequence changes its owner only with its table.
_INHERIT = f"""
with objects as ({_OBJECTS})
select string_agg(statement, ';' order by new.kind desc, new.oid, step)
from objects new join objects old on old.kind = new.kind
  and old.short_name in ('job', 'positions', 'add_ready_job', 'sent_job'), lateral (
  select 1, format('alter %s %s owner to %s', new.kind, new.name, old.owner::regrole)
  where new.owner <> old.owner
  union all
  select 2, format('revoke all on %s %s from public', new.kind, new.name)
  union all
  select 3, format('grant %s on %s %s to %s', privilege_type, new.kind, new.name,
    case grantee when 0 then 'public' else grantee::regrole::text end)
  from aclexplode(old.acl)
) statements (step, statement)
where not $2::jsonb ? new.name
"""

# Each transaction that may be in the way, with its locks in the schema.
_HOLDERS = """
select json_agg(json_build_array(virtualtransaction, pid, application_name, mode, relname))
from pg_locks join pg_stat_activity using (pid) join pg_class on pg_class.oid = relation
where granted and datname = current_database() and pid <> pg_backend_pid()
  and relnamespace = to_regnamespace($1) and relkind in ('r', 'v')
"""

# Describes a job whose lock has not expired, or else a worker whose process has sent a pulse in the
# last five seconds. An idle worker matters, because a claim that it has sent already would wait
# for the migration, and then start a job. The query must work on every version of the schema.
_OLDER_WORK = """
select description from (
  select format(
    'a process of an older release holds the lock of job %s for another %s s',
    id, ceil((expires_ms - _now()) / 1000.0))
  from queue q, lateral (
    select id, coalesce(beat_ms + lease_ms, due_ms) expires_ms
    from job where queue = q.name and state = 'active' and arrival > 0
      and coalesce(beat_ms + lease_ms, due_ms) > _now() limit 1) running
  union all
  select format('the worker %s of an older release is running', w.id)
  from worker w join session s on s.id = w.session where s.seen_ms > _now() - 5000
) found (description) limit 1
"""

_UPGRADER = """
select pid from pg_locks join pg_database d on d.oid = database
where locktype = 'advisory' and granted and datname = current_database()
  and (classid::bigint << 32) | objid::bigint = hashtextextended($1, 0)
"""


class _OlderWork(Exception):
    """A process of an older release is working on the schema."""


def _scripts_after(level: Level) -> list[str]:
    return [script for reached, script in migrations().items() if reached > level]


class SchemaConnection:
    """A connection for opening one schema, with a deadline for each statement."""

    def __init__(self, connection: Connection, address: Address, storage: PostgresStorage) -> None:
        self._connection = connection
        self.address = address
        self.name = storage.schema
        self.quoted = f'"{storage.schema}"'
        self.place = f"schema {storage.schema!r} of {address}"
        self.timeout_s = storage._timeout_ms / 1000
        self.statement_timeout_s = min(5, self.timeout_s)

    def allow_long_statements(self) -> None:
        self.statement_timeout_s = max(self.timeout_s, LONG_WAIT_S)

    def run(self, statement: str, *values: Any) -> Any:
        deadline = elapsed.monotonic() + self.statement_timeout_s
        return self._connection.run(
            statement, values or None, lambda: elapsed.monotonic() > deadline
        )

    def value(self, query: str, *values: Any) -> Any:
        return json.loads(self.run(f"select to_json(({query}))::text", *values)[0][0] or "null")

    def is_renamed(self) -> bool:
        """Whether the functions look for their tables in a schema of another name."""
        query = (
            "select format('search_path=%I, pg_temp', $1::text) <> all(proconfig) from pg_proc "
            "where pronamespace = quote_ident($1)::regnamespace and proname = 'add_ready_job'"
        )
        return bool(self.value(query, self.name))


class Upgrade:
    """Creates or upgrades one schema. `read_level` reads the schema's level, and raises if the
    schema must not be touched. `serializer` and `virtual_clock` are stored with a new version."""

    def __init__(
        self,
        db: SchemaConnection,
        read_level: Callable[[], Level],
        serializer: str,
        virtual_clock: bool,
    ) -> None:
        self._db = db
        self._read_level = read_level
        self._serializer = serializer
        self._virtual_clock = virtual_clock
        self._path = f"search_path = {db.quoted}, pg_temp"
        self._last_script = ""
        db.allow_long_statements()

    def run(self, level: Level) -> bool:
        """Upgrades a schema that was found at `level`. Returns False if another process was
        faster."""
        if level.version < CURRENT.version:
            below = Level(CURRENT.version, 0)
            # A transaction cannot use an enum's value that it has added. Older releases do not mind
            # a value that no row has, so those statements go first, in a transaction of their own.
            if level.version and (values := _NEW_VALUE.findall("\n".join(_scripts_after(level)))):
                self._step(partial(self._change_tables, *values), below)
            if self._step(self._migrate, below):
                return True
            level = self._read_level()
        for script in _scripts_after(level):
            self._step(partial(self._change_tables, script))
        return self._step(self._replace_functions)

    def follow_rename(self) -> None:
        """Points the functions at the schema's new name. Replaces none of them, since they may
        belong to a newer revision."""
        db = self._db
        self._begin()
        called = db.value(
            "select array_agg(f.oid::regprocedure::text) from pg_proc f join pg_proc model "
            "using (pronamespace), unnest(model.proconfig) setting "
            "where pronamespace = $1::regnamespace and model.proname = 'add_ready_job' "
            "and starts_with(setting, 'search_path=') and setting = any(f.proconfig)",
            db.quoted,
        )
        db.run(";".join(f"alter function {name} set {self._path}" for name in called))
        db.run("commit")

    # -- the steps ---------------------------------------------------------------------------

    def _migrate(self) -> None:
        db = self._db
        level = self._read_level()
        # IF NOT EXISTS would ask for the right to create a schema even if it exists
        if not db.value("select true from pg_namespace where nspname = $1", db.name):
            db.run(f"create schema {db.quoted}")
        if level.version and not self._virtual_clock:  # On a virtual clock, no lock would expire.
            self._refuse_older_work()
        self._change_tables(*_scripts_after(level))
        if level.version:
            db.run("update bunqueue_schema set version = $1", CURRENT.version)
        else:
            db.run(
                "insert into bunqueue_schema values ($1, $2, $3)",
                CURRENT.version,
                self._serializer,
                self._virtual_clock,
            )
        self._replace_functions()

    def _refuse_older_work(self) -> None:
        """Keeps all other processes from changing jobs until this transaction ends. Raises
        `_OlderWork` if one of them has work: it could not report the end of its job after the
        migration, so the job would run twice."""
        self._last_script = "lock table job in exclusive mode"
        self._db.run(self._last_script)
        if description := self._db.value(_OLDER_WORK):
            raise _OlderWork(description)

    def _change_tables(self, *texts: str) -> None:
        """Runs scripts. What they create gets the owner and the grants of the older objects,
        because every release checks its rights on all tables and sequences of the schema."""
        db = self._db
        names = db.value(f"select json_agg(name) from ({_OBJECTS}) objects", db.quoted)
        for text in texts:
            self._last_script = text
            db.run(f"{text}\n;select")  # the server gives no result for a script without statements
        if names and (statements := db.value(_INHERIT, db.quoted, names)):
            db.run(statements)

    def _replace_functions(self) -> None:
        db = self._db
        self._change_tables(*functions())
        called = db.value(
            "select array_agg(oid::regprocedure::text) from pg_proc where pronamespace = "
            "$1::regnamespace and $2::jsonb ? proname and not starts_with(proname, '_')",
            db.quoted,
            function_names(),
        )
        db.run(";".join(f"alter function {name} set {self._path} {_SETTINGS}" for name in called))
        # `change_unless_locked` and the application set their own lock timeouts for these.
        for name in ("add_jobs", "add_jobs_joined", "lock_for_adds"):
            db.run(f"alter function {name} reset lock_timeout")
        db.run("update bunqueue_schema set revision = $1", CURRENT.revision)

    # -- locks -------------------------------------------------------------------------------

    def _step(self, change: Callable[[], None], below: Level | None = None) -> bool:
        """Makes the change in a transaction of its own, unless another process has brought the
        schema to the level `below` meanwhile. Returns whether it made the change."""
        db = self._db
        self._begin()
        is_needed = self._read_level() < (below or CURRENT)
        # The lock for upgrades stays held between the tries, so that only one process at a time
        # gets in the way of the workers.
        db.run(f"set local lock_timeout = {TABLE_LOCK_MS}; savepoint try")
        if is_needed:
            self._retry(change)
        db.run("commit")
        return is_needed

    def _begin(self) -> None:
        """Begins a transaction that keeps other processes from changing the schema.

        This process waits for its turn outside of a transaction. Otherwise, behind a pooler, a few
        waiting processes would occupy all the connections that the workers need.
        """
        db = self._db
        lock = f"{self._db.name} migration"
        deadline = elapsed.monotonic() + db.statement_timeout_s
        while True:
            # The role's timeouts are meant for the application's queries.
            db.run(
                f"{BEGIN}; set local statement_timeout = 0; set local lock_timeout = 0;"
                f"set local {self._path}; set local check_function_bodies = off"
            )
            if db.value("pg_try_advisory_xact_lock(hashtextextended($1, 0))", lock):
                return
            db.run("rollback")
            if elapsed.monotonic() >= deadline:
                pid = db.value(_UPGRADER, lock)
                holder = f"the server process {pid}" if pid else "another process"
                raise self._gave_up(f"{holder} holds the advisory lock for upgrades")
            threading.Event().wait(PAUSE_S)

    def _retry(self, change: Callable[[], None]) -> None:
        """Repeats the change until nothing is in its way. Raises `StorageError` after the storage's
        timeout."""
        deadline = elapsed.monotonic() + self._db.timeout_s
        older_work = None
        while True:
            try:
                change()
                return
            except _OlderWork as error:
                if older_work is None:
                    _log.warning("%s needs an upgrade, and waits because %s", self._db.place, error)
                older_work = str(error)
            except ServerError as error:
                if error.code not in _LOCK_ERRORS:
                    raise
            self._db.run("rollback to try")
            if elapsed.monotonic() >= deadline:
                if older_work is not None:
                    when = "when all older processes have stopped, and their locks have expired"
                    raise self._gave_up(older_work, when)
                raise self._gave_up(self._describe_holder())
            threading.Event().wait(PAUSE_S)

    def _describe_holder(self) -> str:
        """Names the transaction that is in the way. The server does not say which lock has timed
        out, so this looks for transactions that outlast a pause, and prefers one that has locked a
        table which the last script names."""
        db = self._db
        earlier = db.value(_HOLDERS, db.quoted) or []
        threading.Event().wait(PAUSE_S)
        db.value("pg_stat_clear_snapshot()::text")
        lasting = [each for each in db.value(_HOLDERS, db.quoted) or [] if each in earlier]
        if not lasting:
            return "other transactions keep locking its tables"
        words = set(re.findall(r"\w+", re.sub("--.*", "", self._last_script)))
        _, pid, application, mode, table = max(lasting, key=lambda each: each[-1] in words)
        holder = f"the server process {pid} ({application or 'unnamed'})"
        return f"{holder} holds the lock {mode} on {table}"

    def _gave_up(self, reason: str, when: str = "when that transaction has ended") -> StorageError:
        return StorageError(
            f"{self._db.place} cannot be upgraded now: {reason}. Running processes are not "
            f"affected. Try again {when}"
        )


# -- schema ----------------------------------------------------------------------------------------
# Opens a schema: checks it, has it created or upgraded if necessary, or refuses it.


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
