"""Puts the managers and harnesses of a test on one engine; see the fixture `engine`.

Each function changes what `QueueManager()` and `Harness()` without a storage mean, and checks the
engine's data when the manager closes. A manager that names its storage is left alone.
"""

import itertools
import os
import threading

import pytest

from bunqueue_py import ManagerConfig, PostgresStorage, QueueManager, SqliteStorage
from bunqueue_py.core.writer import Writer
from bunqueue_py.managers import queue_manager
from bunqueue_py.share.engine import SharedEngine
from bunqueue_py.share.links import SocketLink
from bunqueue_py.share.protocol import PROTOCOL, Greeting, this_process
from bunqueue_py.share.server import Server
from bunqueue_py.share.takeover import Takeover
from bunqueue_py.share.waits import _Watch
from bunqueue_py.sqlite.database import VERSION as SCHEMA
from bunqueue_py.sqlite.presence import new_process_number
from bunqueue_py.testing import Harness
from tests.support.checks import check, is_open
from tests.support.internals import memory_engine, postgres_engine
from tests.support.storage_check import check_storage
from tests.support.waiting import TIMEOUT


def use_files(patch, folder):
    """Each manager gets a new file in the folder. Returns the storages that were made."""
    checked, storages = queue_manager.checked_storage, []
    start_writer = Writer.start

    def checked_storage(given):
        if given is not None:
            return checked(given)
        storages.append(SqliteStorage(folder / f"{len(storages)}.db"))
        return storages[-1]

    def compare_with_file(manager):
        engine = manager.backend
        # Skip the comparison if the manager is connected to another owner, since it then has no
        # state in memory. Also skip it while workers run, since they keep changing the state.
        if type(engine) is not SharedEngine and not engine.attached():
            storage = memory_engine(manager).state.storage
            if storage in storages:
                check_storage(manager, storage.real_path)

    def start_without_syncing(writer, *arguments, **options):
        for storage in storages:
            if storage._session is not None and storage._session.writer is writer:
                storage._skip_syncing()  # no test here cuts the power
        start_writer(writer, *arguments, **options)

    patch.setattr(queue_manager, "checked_storage", checked_storage)
    patch.setattr(Writer, "start", start_without_syncing)
    _before_close(patch, compare_with_file)
    return storages


def use_own_storages(patch, folder):
    """Each manager gets a new storage of the page `docs/own_storage.md`. A test is skipped when it
    asks such a manager for a feature that only SQLite and PostgreSQL have."""
    from tests.support.own_storage import TableStorage

    checked, numbers = queue_manager.checked_storage, itertools.count()

    def checked_storage(given):
        return TableStorage(folder / f"{next(numbers)}.db") if given is None else checked(given)

    def skip(feature, storage_name):
        pytest.skip(f"a storage of your own has no {feature}")

    patch.setattr(queue_manager, "checked_storage", checked_storage)
    patch.setattr("bunqueue_py.core.session.unsupported", skip)
    patch.setattr("bunqueue_py.managers.local_engine.unsupported", skip)


def use_shared_files(patch, folder):
    """Each manager connects to the owner of a new file, which runs in this process too. A harness
    owns its file, and gives the test the manager of `Harness.join()`. Returns the managers that
    were connected."""
    storages, opened = use_files(patch, folder), []
    make_engine = QueueManager._make_engine
    harness_manager = Harness.manager.fget

    def connect(manager, config, clock, ids, storage, **options):
        owner = make_engine(manager, config, clock, ids, storage, **options)
        if storage not in storages:
            return owner
        opened.append(manager)
        return _ConnectedEngine(manager, owner)

    def connected_manager(harness):
        owner = harness_manager(harness)
        if owner.storage not in storages:
            return owner
        if "connected" not in vars(owner):
            owner.connected = harness.join()
        return owner.connected

    patch.setattr(QueueManager, "_make_engine", connect)
    patch.setattr(Harness, "manager", property(connected_manager))
    return opened


class _ConnectedEngine(SharedEngine):
    """Reaches its owner through a socket (on Windows, a named pipe), and opens and closes that
    owner. Without threads, `run_pending` also does the owner's work."""

    def __init__(self, manager, owner):
        config, path = owner.state.config, owner.state.storage.real_path
        super().__init__(manager, config, owner.clock, lambda _: None, threaded=owner.runs_threads)
        self.owner = owner
        takeover = Takeover(owner.state, 0)
        takeover.end()
        self.server = Server(owner, path, takeover)
        self.server.start()
        greeting = Greeting(
            PROTOCOL,
            "",
            SCHEMA,
            config.serializer.name,
            os.getpid(),
            0,
            this_process(),
            new_process_number(),
        )
        self.calls.use(SocketLink(path, greeting, self.take_notice, id, TIMEOUT))
        (self.peer,) = self.server._peers.values()

    def open(self):
        self.owner.open()

    def run_pending(self):
        done = self.owner.run_pending()
        self._receive_notices()
        return done + super().run_pending()

    def deliver_events(self):
        self._receive_notices()
        return super().deliver_events()

    def _receive_notices(self):
        if not self.runs_threads and not self.calls.closed and self.peer.notices.drain():
            received = threading.Event()
            self._waits._watches[0] = _Watch(None, lambda *_: received.set())
            self.peer.readers.echo(0)
            self.peer.notices.drain()
            assert received.wait(TIMEOUT)

    def close(self, deadline):
        self._receive_notices()
        try:
            ended, problem = super().close(deadline)
        finally:
            self.server.close()
            owner_ended, owner_problem = self.owner.close(deadline)
        return ended and owner_ended, problem or owner_problem


def use_postgres(patch, address, schemas):
    """Each manager and harness gets an empty schema, and so does each new path of a harness.
    Returns the managers that were opened."""
    init_manager, init_harness = QueueManager.__init__, Harness.__init__
    opened, harness_schemas = {}, {}

    def open_manager(manager, storage=None, **options):
        if storage is not None or type(manager) is not QueueManager:
            return init_manager(manager, storage, **options)
        number = next(n for n in itertools.count() if n not in opened or not is_open(opened[n]))
        serializer = getattr(options.get("config"), "serializer", ManagerConfig().serializer)
        name = schemas.empty(number, serializer.name, hasattr(options.get("clock"), "is_virtual"))
        init_manager(manager, PostgresStorage(address, schema=name), **options)
        opened[number] = manager

    def open_harness(harness, storage=None, *arguments, **options):
        if storage is None or isinstance(storage, os.PathLike):
            key = storage or harness
            if key not in harness_schemas:
                default = ManagerConfig().serializer
                serializer = getattr(options.get("config"), "serializer", default).name
                harness_schemas[key] = schemas.empty(f"h{len(harness_schemas)}", serializer, True)
            storage = PostgresStorage(address, schema=harness_schemas[key])
        init_harness(harness, storage, *arguments, **options)
        opened[harness] = harness.manager

    def check_tables(manager):
        if postgres_engine(manager) is not None:
            check(manager)
            assert [
                t.error
                for t in postgres_engine(manager).context.maintenance_stats.all()
                if t.failures
            ] == []

    patch.setattr(QueueManager, "__init__", open_manager)
    patch.setattr(Harness, "__init__", open_harness)
    _before_close(patch, check_tables)
    return opened.values()


def _before_close(patch, call):
    close = QueueManager.close

    def checked_close(manager, *arguments, **options):
        try:
            if not manager._closer.has_begun and is_open(manager):
                call(manager)
        finally:
            done = close(manager, *arguments, **options)
        return done

    patch.setattr(QueueManager, "close", checked_close)


class Schemas:
    """Schemas that are emptied and used again, which is much faster than creating them."""

    def __init__(self, sql):
        self._sql = sql
        self._names = set()

    def name_of(self, number):
        return f"bunqueue_suite_{os.getpid()}_{number}"

    def empty(self, number, serializer, virtual_clock):
        name = self.name_of(number)
        self._names.add(name)
        tables = self._sql(
            "select tablename from pg_tables where schemaname = %s", [name]
        ).fetchall()
        if tables:
            emptied = {table for (table,) in tables} - {"bunqueue_schema", "leader"}
            self._sql(
                "".join(f"delete from {name}.{table};" for table in emptied)
                + f"update {name}.leader set until_ms = 0;"
                + f"select setval('{name}.worker_numbers', 1, false)"
            )
            self._sql(
                f"update {name}.bunqueue_schema "
                "set serializer = %s, virtual_clock = %s, retention = default",
                [serializer, virtual_clock],
            )
        return name

    def drop(self):
        for name in self._names:
            self._sql(f"drop schema if exists {name} cascade")
