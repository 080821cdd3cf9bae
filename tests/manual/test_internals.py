"""The pages for maintainers name files and functions that exist, and their tables are right."""

import re
from collections.abc import Callable
from functools import reduce
from importlib import import_module
from pathlib import Path
from typing import Any

import pytest

from bunqueue_py.core.model.failure import Failure, cancellation
from bunqueue_py.core.model.job_record import (
    STATE_NAMES,
    IllegalTransition,
    JobRecord,
    new_delivery,
)
from bunqueue_py.core.model.options import Options
from bunqueue_py.core.util import locks
from bunqueue_py.types import FailureReason
from tests.support import ROOT
from tests.support.postgres_server import has_driver

PACKAGE = ROOT / "bunqueue_py"
PAGES = {
    path.relative_to(ROOT).as_posix(): path.read_text(encoding="utf-8")
    for path in sorted((ROOT / "docs" / "internals").rglob("*.md"))
}
PROSE = {
    page: re.sub(r"^ *```.*?^ *```$", "", text, flags=re.M | re.S) for page, text in PAGES.items()
}
NOT_OURS = {
    "rename",
    "ProcessPoolExecutor",
    "httpx",
}
"""Examples in the recipes, and names of other libraries."""


def names(text: str) -> list[str]:
    """Everything in code marks."""
    return re.findall(r"`([^`\n]+)`", text)


@pytest.mark.parametrize("page", PROSE)
def test_every_file_on_a_page_exists(page: str) -> None:
    paths = [
        name for name in names(PROSE[page]) if re.fullmatch(r"[\w./]+(\.py|\.txt|\.md|/)", name)
    ]
    gone = [path for path in paths if not (PACKAGE / path).exists() and not (ROOT / path).exists()]
    assert gone == []


@pytest.mark.parametrize("page", PROSE)
def test_a_name_cited_with_a_file_is_defined_in_that_file(page: str) -> None:
    """As in: `Queue.add` (`core/api/queue.py`)."""
    for name, path in re.findall(r"`([\w.]+)`\s+\(`([\w/]+)\.py`", PROSE[page]):
        if path.startswith("postgres/") and not has_driver():
            pytest.skip("psycopg cannot be imported")
        module = import_module(f"bunqueue_py.{path.replace('/', '.')}")
        try:
            reduce(getattr, name.split("."), module)
        except AttributeError:
            pytest.fail(f"{name} is not in {path}.py")


def test_each_part_of_the_design_names_a_test_that_exists() -> None:
    cited = re.findall(r"`(\S+)::(\w+)`", PROSE["docs/internals/design.md"])
    assert len(cited) == 24 + 7  # the modules and the background tasks
    for path, test in cited:
        assert f"def {test}(" in (ROOT / path).read_text(encoding="utf-8")


@pytest.mark.slow
def test_every_name_on_the_pages_is_in_the_code() -> None:
    sources = [*PACKAGE.rglob("*.py"), *(ROOT / "tests").rglob("*.py"), ROOT / "pyproject.toml"]
    sources += PACKAGE.rglob("*.sql")
    known = {
        word
        for path in sources
        if path != Path(__file__)
        for word in re.findall(r"\w+", path.read_text(encoding="utf-8"))
    }
    for page, text in PROSE.items():
        for name in names(text):
            if re.fullmatch(r"[A-Za-z_][\w.]*(\(.*\))?", name):
                words = set(re.findall(r"\w+", name.partition("(")[0])) - NOT_OURS
                assert words <= known, f"{page}: {name}"
        # Also check the names of the functions that the code blocks call.
        for block in re.findall(r"```text\n(.*?)```", PAGES[page], flags=re.S):
            calls = set(re.findall(r"(\w+)\(", re.sub("#.*", "", block))) - NOT_OURS
            assert calls <= known, page


def test_the_documented_lock_ranks_match_the_code() -> None:
    ranks = re.findall(r"^\| (\d+)", PROSE["docs/internals/locking.md"], flags=re.M)
    assert [int(rank) for rank in ranks] == [
        locks.MANAGER,
        locks.WORKER,
        locks.RECALL,
        locks.STORAGE,
        locks.SHARD,
        locks.LEAF,
        locks.CONNECTION,
    ]


def record_in(state: str) -> JobRecord:
    """A record in that state."""
    record = JobRecord("id", None, "job", Options(), 0, b"1")
    record.created_ms = record.run_at_ms = record.entered_ms = 0
    record.state = STATE_NAMES.index(state)
    return record


def test_the_documented_state_transitions_match_the_code() -> None:
    failure = Failure(FailureReason.UNKNOWN, "no")
    methods: dict[str, Callable[[JobRecord], Any]] = {
        "start": lambda record: record.start(
            new_delivery(record, "token", None, None, None, True), 1
        ),
        "complete": lambda record: record.complete(1, -1),
        "fail": lambda record: record.fail(failure, 1),
        "fail, cancelled": lambda record: record.fail(cancellation(None), 1),
        "requeue": lambda record: record.requeue(1, 1, "retrying"),
        "block": lambda record: record.block(1),
        "park": lambda record: record.park(1),
        "unblock": lambda record: record.unblock(1),
        "revive": lambda record: record.revive(1),
        "remove": lambda record: record.remove(),
    }
    allowed = set()
    for name, move in methods.items():
        for state in STATE_NAMES:
            record = record_in(state)
            try:
                move(record)
            except IllegalTransition:
                continue
            allowed.add((state, STATE_NAMES[record.state], name.partition(",")[0]))
    page = PROSE["docs/internals/state_machine.md"]
    listed = set()
    for before, after, method in re.findall(r"^\| (\w+) \| (\w+) \| `(\w+)` \|", page, flags=re.M):
        states = STATE_NAMES[:-1] if before == "any" else [before]
        listed |= {(state, after, method) for state in states}
    assert listed == allowed
