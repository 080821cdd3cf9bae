"""`Upgrade`: creates a schema, or brings it to the current version and revision.

A new version is one transaction, which waits until no process of an older release has work. A
revision is applied beside running workers, in steps that can be repeated after a crash: first the
tables, and then the functions together with the revision's number. So the new functions never run
without their tables.
"""

from __future__ import annotations

import json
import re
import threading
from collections.abc import Callable
from functools import partial
from typing import Any

from bunqueue_py.core.clock import elapsed
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.errors import StorageError
from bunqueue_py.postgres.connection import Address, Connection, ServerError
from bunqueue_py.postgres.database import BEGIN
from bunqueue_py.postgres.sql_files import CURRENT, Level, function_names, functions, migrations
from bunqueue_py.postgres.storage import PostgresStorage

_log = get_logger("bunqueue_py.postgres")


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
