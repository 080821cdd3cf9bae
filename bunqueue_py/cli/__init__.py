"""The command `bunqueue-py`, and which error becomes which exit code."""

from __future__ import annotations

import io
import logging
import sys
from collections.abc import Sequence

from bunqueue_py._util.signals import end_on_sigterm_as_process_1
from bunqueue_py.cli import services
from bunqueue_py.cli.arguments import parse
from bunqueue_py.cli.ending import exit_code_of
from bunqueue_py.cli.output import EXIT_USAGE, say, without_password
from bunqueue_py.errors import BunqueueError, SerializationError, ValidationError

EXIT_INTERRUPTED = 130


def main(arguments: Sequence[str] | None = None) -> int:
    """Runs one command, and returns its exit code."""
    end_on_sigterm_as_process_1()
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(errors="backslashreplace")
    args = parse(list(sys.argv[1:] if arguments is None else arguments))
    args.owns_process = arguments is None
    # a manager's warnings, such as about the owner's different settings, are for applications
    log = logging.getLogger("bunqueue_py.share")
    level = log.level
    if args.command not in (services.run_workers, services.keep_file):
        log.setLevel(logging.ERROR)
    try:
        code: int = args.command(args)
        return code
    except KeyboardInterrupt:
        return EXIT_INTERRUPTED
    except BunqueueError as error:
        say(f"bunqueue-py: {without_password(str(error))}")
        if isinstance(error, (ValidationError, SerializationError)):
            return EXIT_USAGE
        return exit_code_of(error)
    finally:
        log.setLevel(level)
