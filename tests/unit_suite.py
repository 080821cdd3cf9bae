"""`load(module)`: the tests of a unit test file, to run them with other fixtures
(`tests/conformance`)."""

from __future__ import annotations

import importlib
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Any

import pytest

CASES = 2
"""How many cases of one test are run again; what they differ in is seldom what matters there."""


def load(name: str, suite: str = "unit") -> dict[str, Any]:
    """Everything in that module."""
    module = importlib.import_module(f"tests.{suite}.{name}")
    return {key: value for key, value in vars(module).items() if not key.startswith("__")}


def thin_out(
    config: pytest.Config,
    items: list[pytest.Item],
    folder: Path,
    in_every_run: Collection[str],
    left_out: Mapping[str, str],
) -> None:
    """Runs less in that folder: of each test a few cases that lie far apart, none that is slow, and
    none of `left_out`, which says why. Files that are not in `in_every_run` are marked slow."""
    cases: dict[tuple[Path, str, object], list[pytest.Item]] = {}
    for item in items:
        if folder in item.path.parents:
            way = item.callspec.params.get("joined") if hasattr(item, "callspec") else None
            name = getattr(item, "originalname", item.name)
            cases.setdefault((item.path, name, way), []).append(item)
    gone: set[pytest.Item] = set()
    for (_, name, _), of_one in cases.items():
        if name in left_out:
            for item in of_one:
                item.add_marker(pytest.mark.skip(reason=left_out[name]))
        step = max(1, (len(of_one) - 1) / (CASES - 1))
        kept = {of_one[min(round(i * step), len(of_one) - 1)] for i in range(CASES)}
        slow = {
            i for i in of_one if i.get_closest_marker("slow") and getattr(i, "cls", None) is None
        }
        gone.update(item for item in of_one if item not in kept or item in slow)
        if of_one[0].path.name not in in_every_run:
            for item in of_one:
                item.add_marker(pytest.mark.slow)
    config.hook.pytest_deselected(items=[item for item in items if item in gone])
    items[:] = [item for item in items if item not in gone]
