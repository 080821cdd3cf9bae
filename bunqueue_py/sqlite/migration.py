"""Brings a file that an earlier release has written to the current version of the schema."""

from __future__ import annotations

import os
from contextlib import closing, suppress

from bunqueue_py._arguments import shown
from bunqueue_py.core.clock import Clock
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.errors import StorageError
from bunqueue_py.sqlite import database, ownership
from bunqueue_py.sqlite.connection import (
    SQLITE_ERRORS,
    Connection,
    connect_immutable,
    explained,
    read_header,
    read_transaction,
)
from bunqueue_py.sqlite.migration_steps import STEPS
from bunqueue_py.sqlite.ownership import Ownership, is_locked, read_owner
from bunqueue_py.sqlite.paths import usable_path
from bunqueue_py.sqlite.recovery import apply_unsaved_changes

_log = get_logger("bunqueue_py.storage")


def is_outdated(path: str) -> bool:
    """Whether the file, which has no owner, needs a migration. Returns `False` for a file that
    cannot be read, since opening it gives the better error."""
    with suppress(*SQLITE_ERRORS, OSError, StorageError):
        if os.path.exists(path):
            with closing(connect_immutable(path)) as connection:
                return 0 < read_header(connection).version < database.VERSION
    return False


def wait_before_opening_ms(path: str) -> int:
    """How long an opening that begins now will leave the file to processes of an older release."""
    lock_path = f"{path}.lock"
    waits = read_owner(lock_path).peers and not is_locked(lock_path) and is_outdated(path)
    return ownership.OLDER_PEERS_MS if waits else 0


def backup_path(path: str, version: int) -> str:
    """Where the database is copied before it is migrated from that version."""
    return f"{path}.v{version}.bak"


def migrate(connection: Connection, path: str) -> int:
    """Migrates the database if it has an older version, and returns the version that it had. The
    caller owns the file.

    The changes that the last process could not commit are in the old format. So they are committed
    first, and both the backup and the steps see them. If a step fails, the file keeps its version.
    """
    try:
        version = read_header(connection).version
        if version == database.VERSION:
            return version
        copy = backup_path(path, version)
        _log.info("%s has an older schema; copying it to %s and migrating it", path, copy)
        with database.transaction(connection):
            unsaved = apply_unsaved_changes(connection, path)
        unsaved.discard_files()
        database.copy_database(path, copy)
        with database.transaction(connection):
            run_steps(connection)
        # Move the new version from the write-ahead log into the main file, where it is checked
        # before the file is opened.
        database.checkpoint(connection)
    except (*SQLITE_ERRORS, OSError) as error:
        raise explained(error, path) from error
    return version


def run_steps(connection: Connection) -> None:
    """Runs the steps that the database lacks, in the caller's transaction."""
    for version in range(read_header(connection).version + 1, database.VERSION + 1):
        STEPS[version](connection)
        connection.execute(f"PRAGMA user_version = {version}")


def upgrade(path: str, clock: Clock) -> int:
    """Migrates a database without loading its jobs, and returns the version that it had. A file
    that needs no migration may be in use."""
    header = read_transaction(path, read_header)
    if header.blank:
        raise StorageError(f"{shown(path)} is empty: no manager has opened it yet")
    database.check_header(header, path)
    if header.version == database.VERSION:
        return header.version
    owned = Ownership.take_offline(usable_path(path), clock, is_outdated=is_outdated)
    try:
        with closing(database.open_database(path, create=False).connection) as connection:
            return migrate(connection, path)
    finally:
        owned.release()
