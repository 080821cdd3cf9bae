"""Verifies, backs up, restores and upgrades a database file."""

from __future__ import annotations

import json
import os
import shutil
from collections.abc import Callable, Iterator
from contextlib import closing, nullcontext, suppress
from functools import partial
from itertools import count
from typing import NamedTuple

from bunqueue_py._arguments import shown
from bunqueue_py.core.clock import Clock
from bunqueue_py.core.model.job_record import COMPLETED, FAILED
from bunqueue_py.core.model.options import Options
from bunqueue_py.core.model.steps import STEP_KIND, read_step
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.errors import StorageCorruptError, StorageError, ValidationError
from bunqueue_py.managers.file_paths import absolute
from bunqueue_py.sqlite import database, journal, recovery, unflushed
from bunqueue_py.sqlite.connection import (
    BUSY,
    SQLITE_ERRORS,
    TEMPORARY_FOLDER_CODES,
    Connection,
    code_of,
    connect_immutable,
    connect_writable,
    explained,
    find_damage,
    has_log,
    log_files,
    open_connection,
    read_header,
    read_transaction,
    remove_database,
    remove_file,
    replace_file,
    sqlite3,
    sync_file,
    sync_folder,
    usable_path,
)
from bunqueue_py.sqlite.ownership import Ownership, open_like
from bunqueue_py.sqlite.reader import StoredRow, check_database, count_jobs, iterate_rows
from bunqueue_py.sqlite.recovery import (
    apply_leftover,
    leftover_in,
    overlay,
    read_abandoned,
    use_memory,
)
from bunqueue_py.sqlite.rows import RowDecoder, text_or_bytes
from bunqueue_py.types import JobCounts, PathInput, Report

# -- maintenance -----------------------------------------------------------------------------------
# Verifies, backs up and upgrades a database file. Only an upgrade needs the file to be closed.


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


# -- restore ---------------------------------------------------------------------------------------
# Replaces a database file by a backup, and keeps what it replaces under another name.
#
# SQLite would apply the old write-ahead log to the restored file, and no system call replaces both
# files at once. So the log is first merged into the old database and deleted. One rename then puts
# the backup in place. The old files are copied aside rather than renamed, because a manager that
# found no file after a kill would begin with an empty queue.


_PLACEHOLDER = b"This database was damaged, and its restore was interrupted. Restore it again.\n"


class Restored(NamedTuple):
    """The result of a restore.

    - `report`: the result of verifying the backup.
    - `set_aside`: the new name of the replaced file, or `None` if there was nothing to set aside.
    """

    report: Report
    set_aside: str | None


def restore(
    backup: str, path: str, clock: Clock, agrees: Callable[[Report], bool]
) -> Restored | None:
    """Replaces the database at `path` by a copy of `backup`, without migrating it. Both paths
    must have no symbolic links.

    After verifying the backup, calls `agrees` with the report to ask for confirmation. If `agrees`
    returns false, changes nothing and returns `None`. After an error or a kill, the database has
    either its old state or that of the backup.
    """
    if backup == path:
        raise ValidationError(f"the backup must not be {shown(path)} itself")
    ownership = Ownership.take_offline(path, clock)
    try:
        _refuse_other_application(path)
        report = verify(backup, clock.timeline_ms(), RowDecoder(Options()).row)
        if not report.ok:
            raise StorageCorruptError(
                f"the backup {shown(backup)} is damaged, and nothing was changed: "
                + "; ".join(report.problems[:3])
            )
        return Restored(report, _replace(backup, path, clock)) if agrees(report) else None
    except (*SQLITE_ERRORS, OSError) as error:
        raise explained(error, path) from error
    finally:
        ownership.release()


def _refuse_other_application(path: str) -> None:
    """Refuses to replace the database of another application. A missing or unreadable file may be
    replaced, since that is why people restore."""
    with suppress(*SQLITE_ERRORS), closing(connect_immutable(path)) as connection:
        header = read_header(connection)
        if header.application_id != database.APPLICATION_ID and not header.blank:
            database.check_header(header, path)


def _replace(backup: str, path: str, clock: Clock) -> str | None:
    staged = path + ".restoring"
    aside = next(name for n in count(1) if not _files_of(name := f"{path}.replaced-{n}"))
    try:
        _stage(backup, staged, clock, like=path if os.path.exists(path) else backup)
        _copy_aside(path, aside)
        _detach_log(path, aside)
        replace_file(staged, path)
        sync_folder(os.path.dirname(path))
    finally:
        # A failed cleanup must not hide an error from above. The next restore deletes the leftover
        # file.
        with suppress(OSError):
            remove_database(staged)
    # Clear away the old database's journal and its files of unwritten changes. If a kill prevents
    # this, no harm is done: `_stage` has marked the restored database so that they are never
    # applied to it.
    remove_file(path + journal.SUFFIX)
    unflushed.set_aside(path, aside)
    return aside if _files_of(aside) else None


def _files_of(path: str) -> list[str]:
    names = (*log_files(path), path + journal.SUFFIX, path + unflushed.SUFFIX, path)
    return [name for name in names if os.path.lexists(name)]


def _stage(backup: str, staged: str, clock: Clock, like: str) -> None:
    remove_database(staged)
    database.copy_database(backup, staged, like)
    with closing(connect_writable(staged)) as connection:
        connection.execute("BEGIN")
        # Apply the backup's own journal, if there is one. The backup may be a crashed database that
        # an earlier restore has saved together with its journal.
        recovery.replay(connection, backup, unflushed.last_opening(connection))
        unflushed.outdate_unflushed(connection, clock.wall_ms())
        database.mark_as_used(connection)
        connection.execute("COMMIT")
    remove_log(staged)


def _copy_aside(path: str, aside: str) -> None:
    """Copies the database at `path`, with its log files and journal, to the name `aside`.

    Copies raw bytes, because SQLite may be unable to read a damaged database. Closing a file
    releases this process's SQLite locks on it, which is harmless here because no connection is
    open.
    """
    try:
        # Copy the main file last, so that an interruption never leaves a copied database without
        # its write-ahead log.
        for name in filter(os.path.exists, (*log_files(path), path + journal.SUFFIX, path)):
            copy = aside + name.removeprefix(path)
            with open(name, "rb") as old, open(copy, "xb", opener=partial(open_like, name)) as new:
                shutil.copyfileobj(old, new)
            sync_file(copy)
        sync_folder(os.path.dirname(path))
    except BaseException:
        _remove_copy(aside)
        raise


def _remove_copy(aside: str) -> None:
    for name in _files_of(aside):
        remove_file(name)


def _detach_log(path: str, aside: str) -> None:
    """Deletes the write-ahead log of the database that is about to be replaced.

    The restore may be interrupted afterwards, so a healthy database first gets the log's changes,
    and a damaged database is left in a state that managers still refuse to open.
    """
    # Let SQLite merge the log only if the file has content. An empty file with a log is damaged,
    # but SQLite would discard the log, and the file would then pass for a new database.
    if os.path.exists(path) and os.path.getsize(path) > 1:
        try:
            remove_log(path)
            return
        except SQLITE_ERRORS as error:
            if not isinstance(explained(error, path), StorageCorruptError):
                raise
        except StorageError as error:
            _remove_copy(aside)
            raise StorageError(f"{shown(path)} was not replaced: {error}") from error
    if os.path.exists(path) and has_log(path):
        # The database is damaged. Overwrite its header, so that no manager can open it. Without its
        # log, the file might otherwise open and show a state that never existed.
        with open(path, "r+b") as file:
            file.write(_PLACEHOLDER)
        sync_file(path)
    for name in log_files(path):
        remove_file(name)
    sync_folder(os.path.dirname(path))
