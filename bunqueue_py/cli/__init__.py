"""The command `bunqueue-py`: its arguments, and which error becomes which exit code."""

from __future__ import annotations

import io
import logging
import re
import sys
from argparse import SUPPRESS, ArgumentParser, ArgumentTypeError, Namespace
from collections.abc import Callable, Sequence
from typing import NoReturn

from bunqueue_py._util.display import visible
from bunqueue_py._util.sync import end_on_sigterm_as_process_1
from bunqueue_py.cli import commands, services
from bunqueue_py.cli.output import EXIT_NEGATIVE, EXIT_UNAVAILABLE, EXIT_USAGE, say
from bunqueue_py.client.default_manager import DATA_PATH
from bunqueue_py.errors import BunqueueError, SerializationError, StorageError, ValidationError

EXIT_INTERRUPTED = 130
# not the example "user:password@" of our own messages
_PASSWORD = re.compile(r"(://[^\s:/@]*:)(?!password@)\S+(?=@)|(password=)[^\s&]+")
_SECONDS = {"": 1, "s": 1, "m": 60, "h": 3_600, "d": 86_400}


def main(arguments: Sequence[str] | None = None) -> int:
    """Runs one command, and returns its exit code."""
    end_on_sigterm_as_process_1()
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(errors="backslashreplace")
    args = _parse(list(sys.argv[1:] if arguments is None else arguments))
    # a manager's warnings, such as about the owner's different settings, are for applications
    log = logging.getLogger("bunqueue_py.share")
    level = log.level
    if args.command is not services.run_workers:
        log.setLevel(logging.ERROR)
    try:
        code: int = args.command(args)
        return code
    except KeyboardInterrupt:
        return EXIT_INTERRUPTED
    except BunqueueError as error:
        say(f"bunqueue-py: {_without_password(str(error))}")
        if isinstance(error, (ValidationError, SerializationError)):
            return EXIT_USAGE
        return EXIT_UNAVAILABLE if isinstance(error, StorageError) else EXIT_NEGATIVE
    finally:
        log.setLevel(level)


def _parse(arguments: list[str]) -> Namespace:
    defaults = {"at": None, "json": False, "serializer": None}
    args, unknown = _parser().parse_known_args(arguments, Namespace(**defaults))
    if unknown:
        # options are mixed with positional arguments, which only the subparser can handle
        arguments.remove(args.command_name)
        args = args.parser.parse_intermixed_args(arguments, Namespace(**defaults))
    return args


class _Parser(ArgumentParser):
    def error(self, message: str) -> NoReturn:
        super().error(visible(_without_password(message)))


def _without_password(message: str) -> str:
    """Hides passwords, since an error may quote an address like any other bad argument."""
    return _PASSWORD.sub(r"\1\2***", message)


def _seconds(text: str) -> float:
    match = re.fullmatch(r"(\d{1,9}(?:\.\d+)?) ?([smhd]?)", text)
    if match is None:
        raise ArgumentTypeError(
            f"{text!r} is not a duration: give seconds, or a value such as 10m, 2h or 7d"
        )
    return float(match[1]) * _SECONDS[match[2]]


def _number(text: str) -> int:
    if not re.fullmatch(r"\d{1,9}", text):
        raise ArgumentTypeError(f"{text!r} is not a non-negative integer")
    return int(text)


def _parser() -> ArgumentParser:
    # without defaults, so that these options may come before or after the command
    common = _Parser(add_help=False, argument_default=SUPPRESS)
    common.add_argument(
        "--at",
        metavar="PLACE",
        help=f"a file, or postgresql://...[?schema=NAME]; by default ${DATA_PATH}",
    )
    common.add_argument("--json", action="store_true", help="print JSON")
    common.add_argument(
        "--serializer", metavar="MODULE:NAME", help="the application's serializer, if it has one"
    )
    parser = _Parser(
        prog="bunqueue-py",
        description="Inspect and manage the queues in a file or in PostgreSQL.",
        epilog="Exit codes: 0 success, 1 negative result, 2 usage error, 3 queue unavailable.",
        parents=[common],
    )
    choices = parser.add_subparsers(required=True, metavar="COMMAND")

    def command(
        name: str, run: Callable[[Namespace], int], text: str, has_file: bool = True
    ) -> Callable[..., object]:
        subparser = choices.add_parser(
            name, help=text, description=text, parents=[common] if has_file else []
        )
        subparser.set_defaults(command=run, command_name=name, parser=subparser)
        return subparser.add_argument

    def filters(option: Callable[..., object]) -> None:
        option("--name", help="only jobs of this name")
        option("--error", metavar="TEXT", help="only jobs with this text in their last error")
        option("--find", metavar="TEXT", help="only jobs with this text in id, name, error or data")

    def selection(option: Callable[..., object]) -> None:
        option("jobs", nargs="*", metavar="JOB", help=job_help + "; - reads them from stdin")
        option("--all", metavar="QUEUE", help="all jobs of this queue that match the filters")
        filters(option)
        option("--older-than", **time, help="only jobs that have been in their state this long")
        option("--yes", "-y", action="store_true", help="do not ask for confirmation")

    time = {"type": _seconds, "metavar": "TIME"}
    job_help = "an id, or QUEUE/CUSTOM-ID"

    option = command("status", commands.show_status, "show one line for each queue")
    option("queues", nargs="*", metavar="QUEUE")
    option("--watch", action="store_true", help="refresh every 2 seconds, until Ctrl-C")
    option("--max-wait", **time, help="exit with 1 if a job has waited longer for a worker")
    option(
        "--max-failed",
        type=_number,
        metavar="N",
        help="exit with 1 if there are more than N dead letters",
    )

    option = command("jobs", commands.show_jobs, "list the jobs of a queue, newest first")
    option("queue", metavar="QUEUE")
    option("--state", choices=commands.STATES, metavar="STATE", help="%(choices)s")
    filters(option)
    option(
        "--limit",
        type=_number,
        default=20,
        metavar="N",
        help="number of jobs to show (default: 20)",
    )
    option(
        "--look-at",
        type=_number,
        default=10_000,
        metavar="N",
        help="number of jobs to search (default: 10000)",
    )

    option = command("job", commands.show_job, "show one job with its attempts, log and data")
    option("job", metavar="JOB", help=job_help)

    option = command("add", commands.add_job, "add a job, and print its id")
    option("queue", metavar="QUEUE")
    option("name", metavar="NAME")
    option("data", nargs="?", default="null", metavar="JSON", help="the job's data; - reads stdin")
    option("--delay", **time, help="wait at least this long before running the job")
    option("--priority", type=int, metavar="N", help="jobs with a higher priority run first")
    option("--attempts", type=_number, metavar="N", help="maximum number of attempts")
    option("--custom-id", metavar="ID", help="add nothing while a job with this id is unfinished")
    option("--wait", action="store_true", help="wait for the job, and print its result instead")
    option("--timeout", **time, help="maximum time to wait")

    option = command("retry", commands.retry_jobs, "run finished jobs or dead letters again")
    selection(option)
    option("--one", action="store_true", help="retry only the newest job, as a trial")
    option("--spread", **time, help="spread the retries evenly over this duration")

    option = command("remove", commands.remove_jobs, "delete jobs")
    selection(option)
    states = [state for state in commands.STATES if state != "active"]
    option("--state", choices=states, metavar="STATE", help="with --all: %(choices)s")

    option = command("pause", commands.pause_queues, "stop starting jobs; running jobs continue")
    option("queues", nargs="+", metavar="QUEUE")
    option = command("resume", commands.resume_queues, "resume paused queues")
    option("queues", nargs="+", metavar="QUEUE")

    option = command(
        "move", commands.move_queues, "copy a file's queues into PostgreSQL", has_file=False
    )
    option("file", metavar="FILE", help="must not be open in any process; is left unchanged")
    option("address", metavar="ADDRESS", help="postgresql://...[?schema=NAME]")
    option("--json", action="store_true", default=SUPPRESS, help="print JSON")

    option = command("run", services.run_workers, "run workers until SIGTERM", has_file=False)
    option("target", metavar="MODULE:NAME", help="a Tasks object, its workers(...), or a Worker")
    option("--queue", action="append", help="only this queue of the Tasks; may be repeated")
    option(
        "--concurrency", type=_number, metavar="N", help="concurrent jobs per queue (default: 1)"
    )
    option(
        "--executor",
        choices=("thread", "process"),
        help="for tasks that set no executor (default: thread)",
    )

    option = command("web", services.serve_dashboard, "serve the dashboard on 127.0.0.1")
    option("--port", type=_number, default=0, metavar="N", help="default: a free port")
    option("--hide", action="append", default=[], metavar="KEY", help="a key or pattern to hide")
    option("--read-only", action="store_true", help="allow no changes")
    return parser
