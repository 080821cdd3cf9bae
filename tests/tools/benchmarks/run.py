"""One command for all benchmarks: `python tests/tools/benchmarks/run.py`.

Prints one table of medians with their floors and aims. The exit status says
whether the measuring itself worked and never how fast anything was.
"""

from __future__ import annotations

import argparse
import importlib
import json
import logging
import os
import platform
import sys
import traceback
from collections.abc import Sequence
from dataclasses import asdict
from pathlib import Path
from time import perf_counter
from typing import Any

from harness import ROOT, Row, Settings, progress, table

BENCHMARKS = {
    "peers": "peers",
    "modes": "peer_modes",
    "ways": "peer_ways",
    "deployment": "deployment",
    "cycle": "cycle",
    "push": "push",
    "workers": "workers",
    "latency": "latency",
    "pools": "pools_and_sequences",
    "schedules": "schedules",
    "memory": "memory",
    "backlog": "large_backlog",
    "backlog_memory": "backlog_memory",
    "growth": "growth",
    "script": "in_process",
    "finding": "finding",
    "bunqueue": "peer_bunqueue",
    "huey": "peer_huey",
    "equal": "equal_guarantees",
    "idle": "idle",
    "metrics": "metrics",
    "sqlite": "sqlite",
    "sweep": "sweep",
    "shared": "shared",
    "keeper": "keeper_costs",
    "tools": "tools",
    "steps": "peer_dbos",
    "pipelines": "peer_celery",
    "pgqueuer": "peer_pgqueuer",
    "postgres": "postgres_load",
    "network": "postgres_network",
}
"""Names on the command line, and the modules that do the measuring."""


def main(arguments: Sequence[str] | None = None) -> int:
    """Measure, print, and return 0, or 1 if a benchmark raised."""
    options = parser().parse_args(arguments)
    rounds = options.rounds or (3 if options.quick else 5)
    settings = Settings(quick=options.quick, rounds=rounds, against=options.against)
    sys.path.insert(0, str(ROOT))  # the checkout's package, installed or not
    # Many benchmarks close a manager in memory that still has jobs, of which it would warn.
    logging.getLogger("bunqueue_py").setLevel(logging.ERROR)
    about = environment(settings)
    print("  ".join(f"{key} {value}" for key, value in about.items()), flush=True)

    rows: list[Row] = []
    crashed = []
    began = perf_counter()
    for name in ["revision"] if options.against else options.only or BENCHMARKS:
        try:
            rows += importlib.import_module(BENCHMARKS.get(name, name)).measure(settings)
        except Exception:  # One broken benchmark must not discard the results of the others.
            traceback.print_exc()
            crashed.append(name)
        progress(f"{name}: done after {perf_counter() - began:.0f} s in all")
    print(table(rows))
    for name in crashed:
        print(f"{name}: crashed, see above")
    if options.json is not None:
        write_json(options.json, about, rows)
    return 1 if crashed else 0


def parser() -> argparse.ArgumentParser:
    made = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    made.add_argument("--quick", action="store_true", help="three short rounds")
    which = made.add_mutually_exclusive_group()
    which.add_argument("--only", nargs="+", choices=list(BENCHMARKS), metavar="NAME")
    which.add_argument(
        "--against", default="", metavar="REVISION", help="compares with that commit"
    )
    made.add_argument("--rounds", type=positive, help="5, or 3 with --quick, unless given")
    made.add_argument("--json", type=Path, metavar="FILE", help="every round's value as well")
    return made


def positive(text: str) -> int:
    value = int(text)
    if value < 1:
        raise argparse.ArgumentTypeError(f"{text} is not at least 1")
    return value


def environment(settings: Settings) -> dict[str, Any]:
    """The machine and the settings on which the results depend."""
    load = os.getloadavg()[0] if hasattr(os, "getloadavg") else float("nan")
    return {
        "python": platform.python_version(),
        "system": platform.system(),
        "cores": os.cpu_count(),
        "load": round(load, 2),
        "form": "quick" if settings.quick else "full",
        "rounds": settings.rounds,
    }


def write_json(path: Path, about: dict[str, Any], rows: Sequence[Row]) -> None:
    """Writes the table as JSON, with the value of each round."""
    listed = [{**asdict(row), "median": row.median, "verdict": row.verdict} for row in rows]
    text = json.dumps({"environment": about, "rows": listed}, indent=1, ensure_ascii=False)
    path.write_text(text + "\n", encoding="utf-8")


if __name__ == "__main__":
    sys.exit(main())
