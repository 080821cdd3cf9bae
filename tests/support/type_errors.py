"""Runs mypy on a program that marks its expected errors with `# error`."""

import subprocess
import sys

import pytest

from tests.support import ROOT


def run_mypy(program, folder):
    """Returns the lines of mypy's errors, the marked lines, and mypy's output."""
    pytest.importorskip("mypy")
    (folder / "program.py").write_text(program)
    done = subprocess.run(
        [sys.executable, "-m", "mypy", "--follow-imports=silent", str(folder / "program.py")],
        cwd=ROOT,
        capture_output=True,
        text=True,
    )
    errors = [line for line in done.stdout.splitlines() if ": error: " in line]
    found = [int(line.split(".py:")[1].split(":")[0]) for line in errors]
    marked = [n for n, line in enumerate(program.splitlines(), 1) if line.endswith("# error")]
    return found, marked, done.stdout
