"""`QueueManager`: joins the core's manager with the add-ons, and chooses its engine.

A program that uses none of the add-ons imports none, so each is imported at its first use.
"""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Callable, Iterator
from functools import cached_property, partial
from typing import TYPE_CHECKING, Any, Literal, cast

import bunqueue_py
from bunqueue_py._arguments import shown
from bunqueue_py.core.api.aio import AsyncCalls
from bunqueue_py.core.api.closing import Closable
from bunqueue_py.core.api.exit_hooks import EXIT_TIMEOUT, AtExit
from bunqueue_py.core.api.manager import Manager
from bunqueue_py.core.clock import Clock, Ids, SystemClock, SystemIds
from bunqueue_py.core.config import ManagerConfig
from bunqueue_py.core.engine.interface import Engine
from bunqueue_py.core.model.checks import check_clock, checked_bool
from bunqueue_py.core.serializers import Serializer
from bunqueue_py.core.session import unsupported
from bunqueue_py.core.storage import Storage
from bunqueue_py.core.util import forks
from bunqueue_py.core.util.callers import DJANGO_TEST_MODULE
from bunqueue_py.core.util.locks import delaying_forks
from bunqueue_py.core.util.process_role import in_child_of_worker
from bunqueue_py.errors import ValidationError
from bunqueue_py.managers import suites
from bunqueue_py.managers.addresses import is_postgres_address
from bunqueue_py.managers.declared_storages import declared_files, was_named_by_relative_path
from bunqueue_py.managers.file_paths import refuse_mistyped_file
from bunqueue_py.managers.inert_engines import DeferredEngine, InertEngine, is_client, must_be_inert
from bunqueue_py.managers.local_engine import LocalEngine
from bunqueue_py.managers.storages import (
    checked_storage,
    is_own_storage,
    is_postgres,
    is_sqlite,
    location_of,
)
from bunqueue_py.types import PathInput, Report

if TYPE_CHECKING:
    from bunqueue_py.postgres.django_databases import DjangoDatabase
    from bunqueue_py.postgres.engine import PostgresEngine
    from bunqueue_py.share.sharing import Sharing


class QueueManager(Manager):
    """Opens the storage, manages the queues and their jobs, and runs the maintenance tasks.

    - `storage`: `None` or `MemoryStorage()` keep jobs in memory only. A path also keeps them in
      that SQLite file, where the next manager finds them; `SqliteStorage(path, ...)` has more
      settings. An address like `postgresql://db/app`, or a `PostgresStorage`, keeps them in that
      database, for any number of processes and machines. Any other `Storage` keeps them where
      its author has chosen.
    - `config`: a `ManagerConfig`.
    - `clock`: replaces the system's clock.
    - `background=False`: starts no threads; call `run_pending()` instead.
    - `share=True`: several processes can open the same file. The first process owns the file, and
      the others connect to the owner. `share="join"` never owns the file, and waits for an owner.

    Use it as a context manager, or call `close()`. Raises `StorageError` if the storage cannot be
    opened. An `Exception` that ends the `with` block fails the attempt of the first unfinished job
    that the block's thread has pulled. Under a suite plugin or Django's test runner, a manager on
    the application's storage is a stand-in on the test's harness.

    One thread fires schedules, enforces timeouts, retries stalled jobs and cleans up. With a file,
    a second thread saves the changes.

    While a manager is open, setting the system clock affects only timestamps such as `run_at`, and
    cron expressions, which repeat no run. Delays, locks and limits use elapsed time. But a date
    that is wrong at a start cannot be told from downtime, so delays can end and jobs can expire too
    soon. On a device without a clock of its own, start the program after the time has been
    synchronised.

    >>> with QueueManager() as manager:
    ...     job = manager.push("sums", [1, 2, 3])
    ...     held = manager.pull("sums")
    ...     manager.ack(held, sum(held.data))
    ...     job.result()
    Outcome(applied=True, reason=None)
    6
    >>> import os, tempfile
    >>> with tempfile.TemporaryDirectory() as folder:
    ...     path = os.path.join(folder, "jobs.db")
    ...     with QueueManager(path) as manager:
    ...         job = manager.push("sums", [1, 2, 3])
    ...     with QueueManager(path) as manager:
    ...         manager.pull("sums").data
    [1, 2, 3]
    """

    aio: AsyncCalls
    """Coroutine versions of the manager's blocking methods."""

    # This uses `cast`, because an annotation would make `get_type_hints` fail: `Sharing` is
    # imported only if needed.
    _sharing = cast("Sharing | None", None)
    _is_of_harness = _is_stand_in = False
    _django_database = cast("DjangoDatabase | None", None)
    """The Django database that stores the jobs, as configured when this manager opened. `None`
    unless the storage comes from `PostgresStorage.from_django`."""
    _storage_location: str | None = None
    """Identifies the manager's storage: managers with different values use different storages. It
    is `None` in a test `Harness`, and in a manager that was created without opening its storage."""
    _replaced_storage: object = None
    """In a test: the application's storage that this manager replaces, if any."""

    def __init__(
        self,
        storage: Storage | bunqueue_py.PostgresStorage | PathInput | None = None,
        *,
        config: ManagerConfig | None = None,
        clock: Clock | None = None,
        background: bool = True,
        share: bool | Literal["join"] = False,
        _ids: Ids | None = None,
        _may_join: bool = False,
    ) -> None:
        _check_options(config, clock, background)
        config = config or ManagerConfig()
        suite = None if self._is_of_harness else suites.current_suite()
        if suite is not None and suite.takes_over(self, storage, config, share):
            return
        # Forks wait until the manager is open. Otherwise the child would inherit half-imported
        # modules and an open file.
        with delaying_forks():
            forks.notice()
            is_inert = not self._is_of_harness and must_be_inert(storage, share)
            checked = None if is_inert else checked_storage(storage)
            self._source = storage
            self._config = config
            self._share = share
            # Each engine gets a new id generator. With a shared one, a forked child would repeat
            # its parent's tokens.
            self._new_ids: Callable[[], Ids] = lambda: _ids or SystemIds()
            clock = clock or SystemClock()
            # The import fails if OpenTelemetry is not installed. It comes before the storage is
            # opened, so that this failure leaves nothing open.
            if config.tracing is not False:
                from bunqueue_py.observe import tracing

                self._add_tracer, self._tracing = tracing.tracers_for(config.tracing)
            if is_inert:
                engine = self._inert_engine(clock, background, share, _may_join)
            else:
                engine = self._choose_engine(checked, clock, background, share)
            self._begin(engine)
            self.aio = AsyncCalls(self)
            vars(self).pop("metrics", None)  # A harness opens its manager again after a crash.
            with self._opening(engine.current()):
                self._at_exit = AtExit(self)

    def _reserve_id(self) -> str:
        return self._new_ids().job_id()

    def _choose_engine(
        self,
        storage: Storage | bunqueue_py.PostgresStorage | None,
        clock: Clock,
        background: bool,
        share: bool | Literal["join"],
    ) -> Engine:
        config, ids = self._config, self._new_ids
        if is_postgres(storage):
            # A database is always shared. `share` is still accepted, so that a program can move
            # from a file to PostgreSQL by changing only the address.
            if share != "join":
                checked_bool(share, "share")
            return self._make_postgres_engine(config, clock, ids(), storage, threaded=background)
        if is_sqlite(storage):
            given_path = declared_files.get(storage._path, storage._given_path)
            refuse_mistyped_file(storage._path, given_path)
            self._relative_file = storage._path if was_named_by_relative_path(storage) else None

        def memory_engine(config: ManagerConfig) -> LocalEngine:
            return self._make_engine(config, clock, ids(), storage, threaded=background)

        if share is False:
            return memory_engine(config)
        from bunqueue_py.share.sharing import Sharing, checked_share

        shared = checked_share(share, storage, background=background)
        sharing = Sharing(self, *shared, config, clock, memory_engine)
        engine = sharing.find_engine()
        self._sharing = sharing
        return engine

    @contextlib.contextmanager
    def _opening(self, engine: Engine) -> Iterator[None]:
        """Opens the engine. Shuts it down again if opening fails or the `with` block raises."""
        try:
            engine.open()
            if self._sharing is not None:
                self._sharing.opened()
            yield
        except BaseException:
            # After Ctrl-C or an error, the caller gets no manager that it could close.
            if self._sharing is not None:
                self._sharing.abort_open()
            engine.abort_open()
            raise
        if self._django_database is not None:
            self._django_database.release_to_test_runner(partial(self.close, EXIT_TIMEOUT))

    def _inert_engine(
        self, clock: Clock, background: bool, share: bool | Literal["join"], may_join: bool
    ) -> Engine:
        """Returns a placeholder engine that opens nothing and refuses all calls, so that importing
        the application adds no jobs and starts no workers.

        In a worker process, handlers may need the storage later. There, the result is a
        `DeferredEngine`, which connects on first use, if the manager uses PostgreSQL, or
        `share="join"`, or both `share=True` and `may_join`.
        """
        inert = InertEngine(self, self._config, clock, self._new_ids())
        connects = is_client(self._source, share)
        joins_owner = may_join and share is True and self._source is not None
        if not (in_child_of_worker() and (connects or joins_owner)):
            return inert

        @delaying_forks()
        def connect() -> Engine:
            engine = self._choose_engine(checked_storage(self._source), clock, background, "join")
            with self._opening(engine):
                self._missing_worker.file = self._relative_file
                self._engine = engine
            return engine

        deferred = DeferredEngine(
            inert, connect, threaded=background, owner_is_optional=not connects
        )
        return cast(Engine, deferred)

    def _make_engine(
        self,
        config: ManagerConfig,
        clock: Clock,
        ids: Ids,
        storage: Storage | None,
        *,
        threaded: bool,
    ) -> LocalEngine:
        return LocalEngine(self, config, clock, ids, storage, threaded=threaded)

    def _make_postgres_engine(
        self,
        config: ManagerConfig,
        clock: Clock,
        ids: Ids,
        storage: bunqueue_py.PostgresStorage,
        *,
        threaded: bool,
    ) -> PostgresEngine:
        from bunqueue_py.postgres.engine import PostgresEngine
        from bunqueue_py.postgres.storage import AliasStorage

        if isinstance(storage, AliasStorage):
            self._django_database = storage._database()
            storage = storage._fixed_to(self._django_database)
        return PostgresEngine(self, config, clock, ids, storage, threaded=threaded)

    @property
    def _engine(self) -> Engine:
        """The current engine. Unless the engine is only in memory, first checks whether the process
        has forked. Do not bypass this property for an engine with a file or connection, or a forked
        child could use its parent's file or connection."""
        if self._in_memory is None:
            if not forks.unforked[0]:
                forks.notice()
            if DJANGO_TEST_MODULE in sys.modules:
                suites.current_suite()  # This may turn the manager into a stand-in.
        return self._current_engine

    @_engine.setter
    def _engine(self, engine: Engine) -> None:
        self._current_engine = engine
        self._in_memory = engine if engine.is_in_memory else None

    @property
    def _actual(self) -> Manager:
        if DJANGO_TEST_MODULE in sys.modules:
            suites.current_suite()  # This may turn the manager into a stand-in.
        return self._actual if self._is_stand_in else self

    @property
    def _closes(self) -> Closable:
        return self._sharing or self._engine

    @property
    def _is_deferred(self) -> bool:
        """Whether this manager is in a worker process, and connects on first use."""
        return isinstance(self._current_engine, DeferredEngine)

    @property
    def _is_inert(self) -> bool:
        """Whether this manager refuses all calls. Asking may make a deferred manager connect."""
        return isinstance(self._current_engine.current(), InertEngine)

    def _start_anew(self, engine: Engine) -> None:
        if not isinstance(engine, DeferredEngine | InertEngine):
            self._storage_location = location_of(self._relative_file or self._source, engine)
        super()._start_anew(engine)

    async def _connect_async(self) -> None:
        if self._is_deferred:  # Connecting may wait for the owner of a shared file.
            await self._call_async(lambda: self._engine.check_open())

    def _check_location(self, queue: str, location: object) -> None:
        if not isinstance(location, str) or self._storage_location in (None, location):
            return
        # A test may pass the application's `Queue` to its `Harness` to give the queue's name.
        if not (self._is_of_harness or suites.running_suites):
            raise ValidationError(
                f"the Queue {queue!r} belongs to another manager than the one that would get these "
                "jobs: add them with queue.manager, or give only the queue's name"
            )

    def _reopen(self) -> QueueManager | None:
        """Opens another manager on the file or database of this closed one. Returns `None` if the
        close is not over, or if this manager was in memory or belongs to a harness."""
        is_over = self._closer.is_over
        if not is_over or self._is_of_harness or checked_storage(self._source) is None:
            return None
        # The working directory may have changed since a relative path was resolved.
        path = None if is_sqlite(self._source) else self._relative_file
        return QueueManager(path or self._source, config=self._config, share=self._share)

    # -- add-ons, each imported at its first use -----------------------------------------------

    @cached_property
    def metrics(self) -> bunqueue_py.Metrics:
        """The metrics for Prometheus."""
        return bunqueue_py.Metrics(lambda: self._engine, self._task_runs)

    # Before Python 3.12, `cached_property` has one lock for all objects. A forked child could
    # inherit it from a thread that waits for the fork, and could then never take it.
    vars(metrics)["lock"] = contextlib.nullcontext()

    @property
    def webhooks(self) -> bunqueue_py.Webhooks:
        """Webhooks: HTTP requests that report events to other programs."""
        return cast("LocalEngine", self._engine).webhooks

    def _joining_async(self, connection: Any) -> contextlib.AbstractAsyncContextManager[None]:
        with forks.barrier:
            from bunqueue_py.transactions.blocks import joining_async

        return joining_async(self, connection)

    @contextlib.contextmanager
    def joining(self, connection: Any) -> Iterator[None]:
        """Jobs that this thread or asyncio task adds inside the block become part of the
        connection's transaction: they are enqueued if, and only if, the transaction commits.

        `connection`: an `sqlite3.Connection`, or for queues in PostgreSQL a `psycopg.Connection` to
        their database; also an SQLAlchemy session or connection, or Django's connection. Raises
        `ValidationError` if it is closed, in autocommit mode, or belongs to another thread. An add
        raises `StorageError` if the database is locked or read-only.

        >>> import os, sqlite3, tempfile
        >>> with tempfile.TemporaryDirectory() as folder, QueueManager() as manager:
        ...     shop = sqlite3.connect(os.path.join(folder, "shop.db"))
        ...     with shop, manager.joining(shop):
        ...         job = manager.push("emails", {"order": 17})
        ...     shop.close()
        ...     manager.pull("emails", timeout=30).data
        {'order': 17}
        """
        with forks.barrier:
            from bunqueue_py.transactions.blocks import joining

        with joining(self, connection):
            yield

    def backup(self, path: PathInput) -> None:
        """Copies the file to `path`, with all jobs accepted before the call. Other calls
        continue meanwhile. Blocks until the copy is complete and on disk. `SqliteStorage.backup`
        does the same without a manager.

        Raises `StorageError`, and `ValidationError` for a manager without a file. If the copy is
        damaged, raises `StorageCorruptError` instead of replacing an older backup.

        >>> import os, tempfile
        >>> with tempfile.TemporaryDirectory() as folder:
        ...     copy = os.path.join(folder, "copy.db")
        ...     with QueueManager(os.path.join(folder, "jobs.db")) as manager:
        ...         job = manager.push("sums", [1, 2, 3])
        ...         manager.backup(copy)
        ...     with QueueManager(copy) as manager:
        ...         manager.counts("sums").waiting
        1
        """
        self._engine.backup(path)

    def verify(self) -> Report:
        """Writes all changes to the file, then reads all of it and reports any problems. Other
        calls continue meanwhile. `SqliteStorage.verify` does the same without a manager. On
        PostgreSQL, checks the tables for consistency.

        Raises `StorageError`, and `ValidationError` for a manager in memory.

        >>> import os, tempfile
        >>> with tempfile.TemporaryDirectory() as folder:
        ...     with QueueManager(os.path.join(folder, "jobs.db")) as manager:
        ...         job = manager.push("sums", [1, 2, 3])
        ...         report = manager.verify()
        >>> report.ok, report.jobs.waiting
        (True, 1)
        """
        return self._engine.verify()

    @classmethod
    def open_readonly(
        cls, path: PathInput, serializer: Serializer | None = None, *, clock: Clock | None = None
    ) -> bunqueue_py.ReadonlyManager:
        """Opens the file at `path` for reading only. Another process may have it open in a manager
        at the same time. Calls that would change something raise `StorageError`; see
        `ReadonlyManager`.

        - `serializer`: the one that the file was written with, if not `JsonSerializer`.
        - `clock`: replaces the system's clock, for deciding which delayed jobs are due.

        Raises `StorageError` if there is no such file, or if it is not a bunqueue_py database.

        >>> import os, tempfile
        >>> with tempfile.TemporaryDirectory() as folder:
        ...     path = os.path.join(folder, "jobs.db")
        ...     with QueueManager(path) as manager:
        ...         job = manager.push("sums", [1, 2, 3])
        ...         manager.flush()
        ...         with QueueManager.open_readonly(path) as view:
        ...             view.counts("sums").waiting
        1
        """
        if is_postgres(path) or is_postgres_address(path):
            raise ValidationError(
                "open_readonly() takes a file, not an address (postgresql://...): "
                "use QueueManager(PostgresStorage(address, duties=False))"
            )
        if is_own_storage(path):
            raise unsupported("open_readonly()", type(path).__name__)
        with forks.barrier:
            from bunqueue_py.sqlite.readonly_manager import open_readonly

        return open_readonly(path, serializer, clock=clock)


def _check_options(config: ManagerConfig | None, clock: Clock | None, background: bool) -> None:
    if config is not None and not isinstance(config, ManagerConfig):
        raise ValidationError(f"config must be a ManagerConfig, not {shown(config)}")
    checked_bool(background, "background")
    check_clock(clock)
    if background and getattr(clock, "is_virtual", False):
        raise ValidationError(
            "a virtual clock only advances manually, so threads would wait on it forever: "
            "pass background=False and step with run_pending()"
        )
