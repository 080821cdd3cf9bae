"""Makes programs of the pages in docs/with/, and runs them."""

import os
import re
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path

import pytest

from tests.support import ROOT
from tests.support.manual import TIMEOUT, blocks_of
from tests.support.old_releases import read_page


def needs(*modules: str) -> pytest.MarkDecorator:
    """Skips a test unless all are installed. Name a package before its modules."""
    missing = next((name for name in modules if find_spec(name) is None), None)
    return pytest.mark.skipif(missing is not None, reason=f"{missing} is not installed")


def write_page(manual: Path, name: str, folder: Path) -> None:
    """Writes each block to the file that its first line names; settings are added to theirs."""
    for block in blocks_of(read_page(manual, f"with/{name}.md")):
        if block.language == "python":
            named = re.match(r"# ([\w/]+\.py)\n", block.code)
            assert named, f"{name}.md: the block in line {block.line} names no file"
            mode = "a" if named[1].endswith("settings.py") else "w"
            with (folder / named[1]).open(mode, encoding="utf-8") as file:
                file.write(block.code + "\n")


def use_backport(project: Path) -> None:
    for path in project.rglob("*.py"):
        code = path.read_text("utf-8").replace("from django.tasks", "from django_tasks")
        path.write_text(re.sub(r"InvalidTask\b", "InvalidTaskError", code), "utf-8")


def python(folder: Path, *arguments: str, timeout: float = TIMEOUT) -> str:
    """Runs Python there, without the user's settings of Sentry and others. Returns its stdout."""
    foreign = ("SENTRY_", "OTEL_", "DJANGO_")
    environment = {key: value for key, value in os.environ.items() if not key.startswith(foreign)}
    run = subprocess.run(
        [sys.executable, *arguments],
        cwd=folder,
        env={**environment, "PYTHONPATH": str(ROOT)},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        encoding="utf-8",
        timeout=timeout,
    )
    assert run.returncode == 0, run.stdout + run.stderr
    return run.stdout
