"""The command `bunqueue-py`."""

from __future__ import annotations

import io
import sys
from collections.abc import Sequence

from bunqueue_py.cli.arguments import parse
from bunqueue_py.core.util.signals import end_on_sigterm_as_process_1


def main(arguments: Sequence[str] | None = None) -> int:
    """Runs one command, and returns its exit code."""
    end_on_sigterm_as_process_1()
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(errors="backslashreplace")
    args = parse(list(sys.argv[1:] if arguments is None else arguments))
    args.owns_process = arguments is None
    # The commands import the engines and the workers, which `--help` and a usage error do not need.
    from bunqueue_py.cli.dispatch import run_command

    return run_command(args)
