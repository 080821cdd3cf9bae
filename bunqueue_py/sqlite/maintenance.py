"""Verifies, backs up and upgrades a database file. Only an upgrade needs the file to be closed."""

from __future__ import annotations

import json
import os
from collections.abc import Callable, Iterator
from contextlib import closing, nullcontext, suppress

from bunqueue_py._arguments import shown
from bunqueue_py.core.clock import Clock
from bunqueue_py.core.model.job_record import COMPLETED, FAILED
from bunqueue_py.core.model.steps import STEP_KIND, read_step
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.errors import StorageCorruptError, StorageError, ValidationError
from bunqueue_py.managers.file_paths import absolute
from bunqueue_py.sqlite import database
from bunqueue_py.sqlite.connection import (
    BUSY,
    SQLITE_ERRORS,
    TEMPORARY_FOLDER_CODES,
    Connection,
    code_of,
    connect_writable,
    explained,
    has_log,
    open_connection,
    read_header,
    read_transaction,
    sqlite3,
)
from bunqueue_py.sqlite.integrity import find_damage
from bunqueue_py.sqlite.journal_overlay import overlay, use_memory
from bunqueue_py.sqlite.ownership import Ownership
from bunqueue_py.sqlite.paths import log_files, remove_file, usable_path
from bunqueue_py.sqlite.reader import StoredRow, check_database, count_jobs, iterate_rows
from bunqueue_py.sqlite.recovery import apply_leftover, leftover_in, read_abandoned
from bunqueue_py.sqlite.rows import text_or_bytes
from bunqueue_py.types import JobCounts, PathInput, Report

_log = get_logger("bunqueue_py.storage")

MAX_PROBLEMS = 100
_BATCH = 500

# This query fails if a table of the queue, or one of its columns, is missing.
_ALL_COLUMNS = (
    "SELECT meta.key, value, jobs.id, queue, seq, state, priority, run_at, entered, jobs.meta, "
    "jobs.data, result, payloads.id, payloads.data, results.id, results.data, kind, rest.key, body "
    "FROM meta, jobs, payloads, results, rest LIMIT 0"
)

# The inconsistencies that `verify` looks for. Each has a description, and a query that returns the
# number of affected rows and one of their job ids.
_INCONSISTENCIES = (
    (
        "payloads that belong to no job",
        "SELECT COUNT(*), MIN(id) FROM payloads WHERE id NOT IN (SELECT id FROM jobs)",
    ),
    (
        "results that belong to no job",
        "SELECT COUNT(*), MIN(id) FROM results WHERE id NOT IN (SELECT id FROM jobs)",
    ),
    (
        "jobs without a payload",
        "SELECT COUNT(*), MIN(id) FROM jobs "
        "WHERE (data IN (0, 1) OR data IS NULL) AND id NOT IN (SELECT id FROM payloads)",
    ),
    (
        "jobs that have their payload twice",
        "SELECT COUNT(*), MIN(id) FROM payloads "
        "WHERE id IN (SELECT id FROM jobs WHERE typeof(data) = 'blob')",
    ),
    (
        "jobs that have their result twice",
        "SELECT COUNT(*), MIN(id) FROM results "
        "WHERE id IN (SELECT id FROM jobs WHERE typeof(result) = 'blob')",
    ),
    (
        "steps that belong to no job",
        "SELECT COUNT(*), MIN(job) FROM ("
        " SELECT CAST(substr(CAST(key AS BLOB), 1, instr(CAST(key AS BLOB), x'00') - 1) AS TEXT)"
        f" job FROM rest WHERE kind = '{STEP_KIND}') WHERE job NOT IN (SELECT id FROM jobs)",
    ),
    (
        "jobs in a state that does not exist",
        "SELECT COUNT(*), MIN(id) FROM jobs WHERE state NOT BETWEEN 0 AND 5",
    ),
)


def verify(path: str, now_ms: int, decode: Callable[[StoredRow], object]) -> Report:
    """Reads all of the database at the real path `path` in one transaction, and reports up to 100
    problems. `decode` gets the row of every job, and raises if it cannot read it.

    A damaged file is reported; one that cannot be read, or is not ours, raises `StorageError`. A
    manager may use the database meanwhile, but cannot truncate the write-ahead log.
    """
    journal = read_abandoned(path)

    def check(connection: Connection) -> tuple[int, list[str], JobCounts | None]:
        connection.text_factory = text_or_bytes
        if journal:
            use_memory(connection)
        version = check_database(connection, path)
        return version, *_find_problems(connection, path, journal, now_ms, decode)

    try:
        file_version, problems, jobs = read_transaction(path, check)
    except StorageCorruptError as error:
        problems = [str(error)]
        jobs = None
    version = None if jobs is None else file_version
    log_size = _file_size(path + "-wal")
    return Report(not problems, tuple(problems), jobs, _file_size(path), log_size, version)


def _find_problems(
    connection: Connection,
    path: str,
    journal: bytes,
    now_ms: int,
    decode: Callable[[StoredRow], object],
) -> tuple[list[str], JobCounts | None]:
    problems: list[str] = []
    jobs = None
    try:
        problems += _check_length(connection, path)
        problems += find_damage(connection, "integrity_check", database.TABLES)[:MAX_PROBLEMS]
        problems += [f"there is no table {name}" for name in database.missing_tables(connection)]
        leftover = leftover_in(journal, connection, path)
        problems += filter(None, [leftover.loss])
        overlay(connection, leftover.entries, path)
        jobs = _total(count_jobs(connection, now_ms))
        problems += _check_consistency(connection)
        problems += _check_indexes(connection)
        for problem in _check_rows(connection, decode):
            problems.append(problem)
            if len(problems) >= MAX_PROBLEMS:
                break
    except sqlite3.DatabaseError as error:
        if not problems:
            raise
        sorts_in_memory = connection.execute("PRAGMA temp_store").fetchone()[0]
        if code_of(error) in TEMPORARY_FOLDER_CODES and not sorts_in_memory:
            raise  # `read_transaction` tries again without the temporary folder.
        problems.append(str(explained(error, path)))
    return problems, jobs


def _check_length(connection: Connection, path: str) -> Iterator[str]:
    """Checks that the last page is whole, since SQLite reads its missing end as zeros. If the log
    has content, the last pages may be there instead."""
    (pages,) = connection.execute("PRAGMA page_count").fetchone()
    (page_size,) = connection.execute("PRAGMA page_size").fetchone()
    if _file_size(path + "-wal") == 0 and _file_size(path) < pages * page_size:
        yield "the end of the file is missing"


def _check_consistency(connection: Connection) -> Iterator[str]:
    for what, query in _INCONSISTENCIES:
        count, first = connection.execute(query).fetchone()
        if count:
            yield f"{count:,} {what}, for example {first}"


def _check_indexes(connection: Connection) -> Iterator[str]:
    """Checks that each partial index has one entry for each of its jobs. From SQLite 3.46 on,
    `integrity_check` does not count these entries."""
    for index, state in (("completed", COMPLETED), ("failed", FAILED)):
        counts = []
        for clause in (f"INDEXED BY {index}", "NOT INDEXED"):
            query = f"SELECT COUNT(*) FROM main.jobs {clause} WHERE state = {state}"
            try:
                counts += connection.execute(query).fetchone()
            except sqlite3.OperationalError as error:
                yield f"the index {index} cannot be used: {error}"
                break
        else:
            if counts[0] != counts[1]:
                yield f"the index {index} has {counts[0]:,} entries for {counts[1]:,} jobs"


def _check_rows(connection: Connection, decode: Callable[[StoredRow], object]) -> Iterator[str]:
    for row in iterate_rows(connection, _BATCH):
        try:
            decode(row)
        except MemoryError:
            raise
        except Exception as error:  # a damaged row can cause any error
            yield f"the row of job {row[0]} cannot be read: {type(error).__name__}: {error}"
    query = "SELECT CAST(key AS BLOB), CAST(body AS BLOB) FROM rest WHERE kind = ?"
    for key, body in connection.execute(query, (STEP_KIND,)):
        try:
            read_step(key.decode(), json.loads(body))
        except (ValueError, TypeError, RecursionError) as error:
            yield f"the step {shown(key)} cannot be read: {type(error).__name__}: {error}"


def _total(counts: dict[str, JobCounts]) -> JobCounts:
    sums: dict[str, int] = {}
    for queue_counts in counts.values():
        for state, n in vars(queue_counts).items():
            sums[state] = sums.get(state, 0) + n
    return JobCounts(**sums)


def _file_size(path: str) -> int:
    try:
        return os.path.getsize(path)
    except OSError:
        return 0


def backup(path: str, target: PathInput, clock: Clock) -> str:
    """Copies the database at the real path `path`, as one consistent snapshot, to `target`. Returns
    the real path of the copy once it is on disk. A manager can keep writing meanwhile.

    `target` is a new file, or an older backup of the same file that no manager has ever opened.
    The finished copy replaces it in one step, unless the copy is damaged; after an error `target`
    is unchanged.
    """
    real = usable_path(absolute(target, "target"), "target")
    if not os.path.exists(path):
        raise StorageError(f"{shown(path)} cannot be copied: there is no such file")
    if real == path or (os.path.exists(real) and os.path.samefile(real, path)):
        raise ValidationError(f"target must not be {shown(path)} itself")
    ownership = Ownership.take(real, 0, clock)
    try:
        if os.path.exists(real):
            _check_replaceable(real)
        journal = read_abandoned(path)

        def finish(copy: str) -> None:
            is_sound = _check_copy(copy, path, real)
            if _file_size(real):
                _check_same_file(copy, path, real)
            # A damaged copy is kept even if the journal cannot be applied to it.
            with nullcontext() if is_sound else suppress(StorageCorruptError):
                _add_journal(copy, journal, path)

        database.copy_database(path, real, finish=finish)
    finally:
        ownership.release()
    return real


def _check_same_file(copy: str, path: str, target: str) -> None:
    identity, of_backup = (
        read_transaction(each, database.read_identity) for each in (copy, target)
    )
    if not database.may_be_same_file(identity, of_backup):
        raise StorageError(
            f"{shown(target)} is the backup of another file, and was kept. If {shown(path)} was "
            "lost and created anew, restore the backup. Otherwise name a new target"
        )


def _add_journal(copy: str, journal: bytes, path: str) -> None:
    """Applies to the copy what a dead process has left in the journal of the file at `path`."""
    if not journal:
        return
    try:
        with closing(connect_writable(copy)) as connection, database.transaction(connection):
            apply_leftover(connection, leftover_in(journal, connection, path), path)
        remove_log(copy)
    except SQLITE_ERRORS as error:
        raise explained(error, copy) from error


def _check_copy(copy: str, path: str, target: str) -> bool:
    """Returns whether the copy is sound, since SQLite copies pages without checking them. If it is
    not, raises if `target` is an older backup, and logs an error if `target` is new."""
    with suppress(StorageCorruptError):
        # In the copy, the missing end of a page has become zeros, so look at the source for that.
        is_cut = read_transaction(path, lambda source: any(_check_length(source, path)))
        if not is_cut and read_transaction(copy, _is_sound):
            return True
    if _file_size(target):
        raise StorageCorruptError(
            f"{shown(path)} is damaged, so the older backup {shown(target)} was kept. To copy the "
            "file anyway, name a new target"
        )
    _log.error("%s is damaged, and so is its backup %s: keep the older backups", path, target)
    return False


def _is_sound(connection: Connection) -> bool:
    """Whether the pages and tables are whole. Does not decode rows, because one unreadable row must
    not stop the backups of all other jobs."""
    if read_header(connection).version in database.READABLE and not _has_all_columns(connection):
        return False
    return not find_damage(connection, "integrity_check", database.TABLES)


def _has_all_columns(connection: Connection) -> bool:
    try:
        connection.execute(_ALL_COLUMNS).fetchall()
    except sqlite3.OperationalError:
        return False
    # The query ignores the case of a table's name, but opening the file does not.
    return not database.missing_tables(connection)


def _check_replaceable(real: str) -> None:
    try:
        if os.path.getsize(real) == 0 and not has_log(real):
            return  # An empty file, such as one from `tempfile`, is safe to replace.
        if read_transaction(real, read_header).application_id != database.APPLICATION_ID:
            raise StorageError(f"{shown(real)} is a database of another application")
        if not read_transaction(real, database.is_unused_copy):
            raise StorageError(
                f"{shown(real)} is not a backup, or has been used as a queue's file since. Check "
                "that the file to copy and the target are not swapped"
            )
        if has_log(real):
            remove_log(real)
    except (*SQLITE_ERRORS, StorageError) as error:
        what = explained(error, real) if isinstance(error, SQLITE_ERRORS) else error
        kind = StorageCorruptError if isinstance(what, StorageCorruptError) else StorageError
        raise kind(
            f"target already exists and is not replaced: {what}. Name a new file, or remove it"
        ) from error


def remove_log(real: str) -> None:
    """Writes the write-ahead log into the database and deletes the log, so that SQLite cannot apply
    it to a later file of that name. Raises `StorageError` if another program has the file open."""
    with closing(open_connection(real, "mode=rw", busy_seconds=0.5)) as connection:
        # Exclusive mode detects other users of the file: the checkpoint then fails even if another
        # program's connection is idle.
        connection.execute("PRAGMA locking_mode = EXCLUSIVE").fetchall()
        try:
            connection.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchall()
        except sqlite3.OperationalError as error:
            if code_of(error) != BUSY:
                raise
            raise StorageError("another program has it open") from error
    # Apple's SQLite leaves the empty log files behind when the connection is closed.
    for name in log_files(real):
        remove_file(name)
