"""One round of the crash test: a child process is killed, then the file is compared with its
journal."""

from __future__ import annotations

import json
import os
import random
import sqlite3
import struct
import subprocess
import sys
import time
import zlib
from base64 import b64decode
from collections import Counter
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from bunqueue_py import QueueManager
from bunqueue_py.sqlite.database import read_meta
from bunqueue_py.sqlite.recovery import replay
from tests.crashes.books import (
    PENDING,
    Balance,
    Entry,
    Journal,
    balance,
    hook_entry,
    line_of,
    read_journal,
    recovered,
)
from tests.support import ROOT
from tests.support.checks import check
from tests.support.processes import KILLED, SIGKILL
from tests.support.sqlite_files import crash_copy
from tests.support.storage_check import check_storage

Books = dict[tuple[int, int], dict[int, Entry]]
"""The jobs on disk, by generation and thread."""

Counts = dict[str, int]
"""The number of completed jobs of each queue, by its counts per minute."""


class Totals:
    """The sums over all rounds."""

    def __init__(self) -> None:
        self.points: Counter[str] = Counter()
        self.operations = self.commits = self.generations = 0

    def add(self, journal: Journal, balances: list[Balance]) -> None:
        self.generations += 1
        self.points[journal.point or "at random"] += 1
        self.commits += journal.commits
        self.operations += sum(found.returned for found in balances)

    def report(self) -> str:
        points = ", ".join(f"{point}: {n}" for point, n in sorted(self.points.items()))
        return (
            f"{self.generations} kills, {self.commits} commits, {self.operations} operations "
            f"returned, none of them lost; killed {points}"
        )


POINTS: list[dict[str, Any]] = [
    {"point": "random", "when": "at"},
    *({"point": "commit", "when": when} for when in ("before", "during", "after")),
    *(
        {"point": "statement", "when": when, "match": match}
        for when in ("before", "during", "after")
        for match in ("", "BEGIN", "INSERT", "UPDATE", "DELETE", "COMMIT")
    ),
    *({"point": "checkpoint", "when": when} for when in ("before", "during", "after")),
    *({"point": "swap", "when": when} for when in ("before", "after")),
    *({"point": "mark", "when": when} for when in ("before", "after")),
]


def plan_of(seed: int) -> dict[str, Any]:
    """Chooses the kill point for a seed."""
    rng = random.Random(seed)
    plan = dict(POINTS[seed % len(POINTS)] if seed % 3 else POINTS[0])
    span = {"mark": 1_000, "checkpoint": 1, "swap": 30, "commit": 8}.get(plan["point"], 12)
    if plan.get("match") == "DELETE":
        span = 4
    return {**plan, "n": rng.randint(1, span), "threads": rng.randint(1, 3), "seed": seed}


def kill_one(path: Path, generation: int, plan: dict[str, Any]) -> Journal:
    """Runs a child on the file until it is killed; returns its journal."""
    journal = path.with_name(f"journal{generation}")
    child_plan = {
        "seconds": 0.4,
        **plan,
        "path": str(path),
        "journal": str(journal),
        "generation": generation,
    }
    child = subprocess.Popen(
        [sys.executable, "-m", plan.get("module", "tests.crashes.child"), json.dumps(child_plan)],
        cwd=ROOT,
        env={**os.environ, "PYTHONPATH": str(ROOT)},
        stderr=subprocess.PIPE,
    )
    try:
        if plan["point"] == "random":
            while not journal.exists() and child.poll() is None:
                time.sleep(0.002)
            time.sleep(random.Random(plan["seed"]).uniform(0.0, plan.get("span", 0.35)))
            if child.poll() is None:
                os.kill(child.pid, SIGKILL)
        _, errors = child.communicate(timeout=60)
    finally:
        child.kill()
    assert child.returncode == KILLED, errors.decode()
    text = journal.read_text() if journal.exists() else ""
    assert '"broken"' not in text, text[text.index('"broken"') :]
    return read_journal(text.splitlines())


class StoredJob(NamedTuple):
    """A job as it stands in the file."""

    id: str
    queue: str
    state: int
    priority: int
    data: Any
    result: Any
    attempts_made: int
    options: dict[str, Any]
    custom_id: str | None
    key: str | None
    group: str | None


def stored_jobs(connection: sqlite3.Connection) -> Iterator[StoredJob]:
    """All jobs of the file."""
    for job_id, queue, state, priority, meta, *parts in connection.execute(
        "SELECT id, queue, state, priority, meta, j.data, p.data, j.result, r.data"
        " FROM jobs j LEFT JOIN payloads p USING (id) LEFT JOIN results r USING (id)"
    ):
        _, options, *changed = json.loads(meta)
        _, _, attempts_made, result_size, *rest = changed or (0, None, 0, -1)
        custom_id, claim, extras = rest or (None, None, None)
        data, result = (here or apart for here, apart in (parts[:2], parts[2:]))
        assert result_size < 0 or isinstance(result, bytes), f"{job_id} has lost its result"
        yield StoredJob(
            job_id,
            queue,
            state,
            priority,
            json.loads(data),
            None if result_size < 0 else json.loads(result),
            attempts_made,
            json.loads(options or "{}"),
            custom_id,
            None if claim is None else claim[0],
            None if extras is None else extras.get("group"),
        )


@contextmanager
def left_behind(path: Path) -> Iterator[sqlite3.Connection | None]:
    """The file as it was left, with the changes in its journal. It is a copy, so that no job is
    recovered in the file itself. `None` if it is empty yet."""
    copy = crash_copy(path, path.with_name("copy.db"))
    try:
        with closing(sqlite3.connect(copy)) as connection:
            assert connection.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
            tables = connection.execute("SELECT COUNT(*) FROM sqlite_schema").fetchone()[0]
            if tables:
                leftover = replay(connection, str(path), read_meta(connection, "openings"))
                assert leftover.loss is None, "a kill has looked like damage"
            yield connection if tables else None
    finally:
        for suffix in ("", "-wal", "-shm"):
            Path(f"{copy}{suffix}").unlink(missing_ok=True)


def read_books(connection: sqlite3.Connection | None) -> tuple[Books, Counts]:
    """The contents of the file."""
    books: Books = {}
    logs: dict[str, list[tuple[int, str]]] = {}
    counts: Counts = {}
    if connection is None:
        return books, counts
    strays = connection.execute(
        "SELECT id FROM payloads UNION SELECT id FROM results EXCEPT SELECT id FROM jobs"
    ).fetchall()
    assert not strays, f"parts of jobs that are not there: {strays}"
    for kind, key, body in connection.execute("SELECT kind, key, body FROM rest"):
        owner, found = key.partition("\0")[0], json.loads(body)
        if kind == "log":
            number, _, _, text = found
            logs.setdefault(owner, []).append((number, text))
        elif kind == "webhook":
            _enter_hook(books, found["url"], on=found["enabled"])
        elif kind == "minutes":
            # Each minute of the hour has two counts: completed jobs, then failed jobs.
            minutes = struct.unpack("<120I", zlib.decompress(b64decode(found)))
            counts[owner] = counts.get(owner, 0) + sum(minutes[::2])
    for job in stored_jobs(connection):
        _enter(books, job, [text for _, text in sorted(logs.pop(job.id, []))])
    assert not logs, f"logs of jobs that are not there: {logs}"
    return books, counts


def _enter_hook(books: Books, url: str, *, on: bool) -> None:
    queue, k = url.split("/")[-2:]
    generation, t = (int(part[1:]) for part in queue.split("-")[:2])
    n, entry = hook_entry(queue, int(k), on=on)
    assert n not in books.setdefault((generation, t), {}), f"{url} is there twice"
    books[generation, t][n] = entry


def _enter(books: Books, job: StoredJob, log: list[str]) -> None:
    data, result = job.data, job.result
    generation, t = (int(part[1:]) for part in job.queue.split("-")[:2])
    assert data["pad"] == "x" * len(data["pad"])
    assert result is None or result == "r" * len(result)
    entry = Entry(
        job.queue,
        job.state,
        job.attempts_made,
        job.options.get("attempts", 3),
        len(data["pad"]),
        job.priority,
        job.custom_id,
        job.key,
        job.group,
        None if result is None else len(result),
        job.options.get("remove_on_complete") is True,
        len(log),
    )
    # The log has no gaps, and no lines of another job.
    assert log == [line_of(data["n"], number) for number in range(len(log))], log
    jobs = books.setdefault((generation, t), {})
    assert data["n"] not in jobs, f"job {data['n']} of {job.queue} is there twice"
    jobs[data["n"]] = entry


def books_of(manager: QueueManager, path: Path) -> Books:
    """Checks that the manager's memory and its file agree, and returns the jobs in the file."""
    check(manager)
    check_storage(manager, str(path))
    with closing(sqlite3.connect(f"file:{path}?mode=ro", uri=True)) as connection:
        return read_books(connection)[0]


def differences(found: Books, expected: Books) -> str:
    pairs = [
        (key, n, found.get(key, {}).get(n), expected.get(key, {}).get(n))
        for key in {**found, **expected}
        for n in {**found.get(key, {}), **expected.get(key, {})}
    ]
    wrong = [pair for pair in pairs if pair[2] != pair[3]]
    return f"{len(wrong)} wrong (thread, number, found, expected): {wrong[:5]}"


def play(path: Path, seed: int, totals: Totals) -> None:
    """Starts and kills one to three child processes in turn."""
    generations = random.Random(seed).choice((1, 1, 2, 3))
    _play(path, [plan_of(seed + 1000 * n) for n in range(generations)], totals)


def play_one(path: Path, plan: dict[str, Any], totals: Totals) -> None:
    _play(path, [plan], totals)


def _play(path: Path, plans: list[dict[str, Any]], totals: Totals) -> None:
    before: Books = {}
    for generation, plan in enumerate(plans):
        journal = kill_one(path, generation, plan)
        if not path.exists():
            continue
        with left_behind(path) as connection:
            books, counts = read_books(connection)
        balances = [
            balance(t, journal, books.get((generation, t), {})) for t in sorted(journal.done)
        ]
        assert not (lost := [each.first_lost for each in balances if each.first_lost]), lost
        totals.add(journal, balances)
        _check_older(books, before, generation, journal)
        for found in balances:
            _check_counts(counts, found, journal)
        before = books
    if path.exists():
        _recover(path, before)


def _check_older(books: Books, before: Books, generation: int, journal: Journal) -> None:
    """The jobs of earlier children must be either all unchanged or all recovered. Once the new
    child has committed anything, they must be recovered."""
    older = {key: jobs for key, jobs in books.items() if key[0] < generation}
    after = {key: recovered(jobs) for key, jobs in before.items()}
    if not (older == before and not journal.commits):
        assert older == after, differences(older, after)


def _check_counts(counts: Counts, found: Balance, journal: Journal) -> None:
    """The counts by the minute include no job that has not finished."""
    ops = [*journal.done[found.t][: found.kept], journal.under_way.get(found.t, {"op": ""})]
    acked: Counter[str] = Counter()
    for op in ops:
        if op["op"] == "ack":
            acked[op["q"]] += len(op["items"])
    for queue in acked:
        assert counts.get(queue, 0) <= acked[queue], (queue, counts[queue], acked[queue])


def _recover(path: Path, before: Books) -> None:
    expected = {key: recovered(jobs) for key, jobs in before.items()}
    manager = QueueManager(path)
    try:
        found = books_of(manager, path)
        assert found == expected, differences(found, expected)
        _finish_all(manager, expected)
        check(manager)
        check_storage(manager, str(path))
    finally:
        manager.close()
    with QueueManager(path) as manager:
        left = [entry for jobs in books_of(manager, path).values() for entry in jobs.values()]
        assert PENDING not in {entry.state for entry in left}


def _finish_all(manager: QueueManager, expected: Books) -> None:
    """Every pending job runs once, and no other."""
    for jobs in expected.values():
        for queue in {entry.queue for entry in jobs.values()}:
            got: list[int] = []
            while pulled := manager.pull_batch(queue, 100):
                for job in pulled:
                    got.append(job.data["n"])
                    assert manager.ack(job).applied
            pending = [n for n, e in jobs.items() if e.queue == queue and e.state == PENDING]
            assert sorted(got) == sorted(pending)
