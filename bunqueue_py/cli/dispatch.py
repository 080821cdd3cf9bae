"""Which function runs which command, and which error becomes which exit code."""

from __future__ import annotations

import logging
from argparse import Namespace
from collections.abc import Callable
from contextlib import suppress

from bunqueue_py.cli import (
    add,
    events,
    health,
    job_changes,
    job_details,
    job_list,
    pausing,
    schedules,
    sequences,
    status,
    storage,
    task_overview,
)
from bunqueue_py.cli.application import app_path
from bunqueue_py.cli.keeping import keep
from bunqueue_py.cli.location import find_location
from bunqueue_py.cli.output import (
    EXIT_OK,
    EXIT_USAGE,
    print_json,
    print_lines,
    say,
    without_password,
)
from bunqueue_py.cli.running import load_service, named_target
from bunqueue_py.cli.shutdown import exit_code_of
from bunqueue_py.cli.typed_values import APP
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.errors import BunqueueError, SerializationError, ValidationError


def run_workers(args: Namespace) -> int:
    load_service(_application("run", args), vars(args)).run(say, owns_process=args.owns_process)
    return EXIT_OK


def keep_file(args: Namespace) -> int:
    keep(_application("keep", args), vars(args), say)
    return EXIT_OK


def _application(command: str, args: Namespace) -> str | None:
    """The application's MODULE:NAME, or `None` for a Django backend."""
    if args.at or args.json or args.serializer:
        raise ValidationError(
            f"{command} takes no --at, --json or --serializer: the module configures the storage"
        )
    path = named_target(vars(args))
    if path is None and not args.backend:
        path = app_path(args)
        if path is None:
            raise ValidationError(
                f"name the application, as in: {command} shop:tasks. Or set {APP}"
            )
    return path


def serve_dashboard(args: Namespace) -> int:
    location = find_location(args)
    # A comma may separate keys or be part of one key, so both readings are hidden.
    listed = [part.strip() for key in args.hide if "," in key for part in key.split(",")]
    try:
        from bunqueue_py.web.server import LocalServer

        server = LocalServer(
            location.open_for_reading,
            args.port,
            [*args.hide, *filter(None, listed)],
            read_only=args.read_only,
            connect_for_action=location.connect_if_possible,
        )
    except ImportError as error:
        raise ValidationError(str(error)) from None
    except (OSError, OverflowError) as error:
        raise ValidationError(f"port {args.port} cannot be used: {error}") from None
    with server, suppress(KeyboardInterrupt):
        if args.json:
            print_json({"url": server.url})
        else:
            print_lines([server.url])
        say("anybody on this machine who has this link can use it; press Ctrl-C to stop")
        server.serve_forever()
    return EXIT_OK


EXIT_INTERRUPTED = 130

COMMANDS: dict[str, Callable[[Namespace], int]] = {
    "status": status.show_status,
    "tasks": task_overview.show_tasks,
    "health": health.show_health,
    "workers": health.show_workers,
    "sequences": sequences.show_sequences,
    "events": events.follow_events,
    "jobs": job_list.show_jobs,
    "job": job_details.show_job,
    "add": add.add_jobs,
    "retry": job_changes.retry_jobs,
    "remove": job_changes.remove_jobs,
    "cancel": job_changes.cancel_jobs,
    "signal": job_changes.send_signal,
    "promote": job_changes.promote_jobs,
    "pause": pausing.pause_queues,
    "resume": pausing.resume_queues,
    "schedules": schedules.manage_schedules,
    "backup": storage.back_up,
    "restore": storage.restore_backup,
    "upgrade": storage.upgrade_storage,
    "move": storage.move_queues,
    "run": run_workers,
    "keep": keep_file,
    "web": serve_dashboard,
}


def run_command(args: Namespace) -> int:
    """Returns the exit code."""
    # Most commands hide the warnings about a shared file, such as that its owner has different
    # settings. Those warnings are meant for applications.
    log = get_logger("bunqueue_py.share").logger
    level = log.level
    if args.command_name not in ("run", "keep"):
        log.setLevel(logging.ERROR)
    try:
        return COMMANDS[args.command_name](args)
    except KeyboardInterrupt:
        return EXIT_INTERRUPTED
    except BunqueueError as error:
        say(f"bunqueue-py: {without_password(str(error))}")
        if isinstance(error, (ValidationError, SerializationError)):
            return EXIT_USAGE
        return exit_code_of(error)
    finally:
        log.setLevel(level)
