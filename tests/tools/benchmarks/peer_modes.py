"""The task of `peers.py` with one setting changed: a library's faster mode, or one slot."""

from __future__ import annotations

from harness import Row, Settings
from peer_apps import (
    ON_A_FILE,
    ON_POSTGRES,
    PREFETCHING_ON_A_FILE,
    PREFETCHING_ON_POSTGRES,
    WITH_CELERY,
    WITH_HUEY,
    WITH_PGQUEUER,
    WITH_RQ,
    Side,
)
from peers import EMPTY, START, WAITING, cell, is_installed, markdown, spreads, time_sides

from tests.support.postgres_server import Server

COLUMNS = [EMPTY, WAITING, START]


def with_options(side: Side, options: str) -> Side:
    return side._replace(command=f"{side.command} {options}")


MODES = [
    (
        "no `timeout`, so with prefetch",
        ON_A_FILE._replace(source=ON_A_FILE.source.replace("timeout=20, ", ""), backlog=15_000),
    ),
    ("polling every ms", with_options(WITH_HUEY, "--delay 0.001 --max-delay 0.001")),
    ("`--pool threads`", with_options(WITH_CELERY, "--pool threads")),
    (
        "`SimpleWorker`",
        with_options(WITH_RQ, "--worker-class rq.SimpleWorker")._replace(backlog=400),
    ),
    ("concurrency 8", PREFETCHING_ON_POSTGRES),
    ("batches of 100", WITH_PGQUEUER._replace(concurrency=200, backlog=6_000)),
    ("concurrency 1", ON_A_FILE._replace(concurrency=1)),
    ("concurrency 1", PREFETCHING_ON_A_FILE._replace(concurrency=1)),
    ("concurrency 1", WITH_HUEY._replace(concurrency=1)),
    ("concurrency 1", ON_POSTGRES._replace(concurrency=1, backlog=300)),
    ("concurrency 1", WITH_PGQUEUER._replace(concurrency=1, backlog=300)),
]


def measure(settings: Settings) -> list[Row]:
    """Prints the medians as Markdown, and returns a row with the spread of each."""
    sides = {f"{side.name}: {mode}": side for mode, side in MODES if is_installed(side)}
    with Server() as server:
        results = time_sides(sides, server, settings)
    rows = [[name, *(cell(column, results[name][column]) for column in COLUMNS)] for name in sides]
    print(f"\n{markdown(['Queue', *COLUMNS], rows)}\n")
    return spreads(results, COLUMNS)
