"""Which function runs which command, and which error becomes which exit code."""

from __future__ import annotations

import logging
from argparse import Namespace
from collections.abc import Callable

from bunqueue_py._util.loggers import get_logger
from bunqueue_py.cli.commands import (
    add,
    job_list,
    jobs,
    long_running,
    monitoring,
    schedules,
    storage,
    task_overview,
)
from bunqueue_py.cli.output import EXIT_USAGE, say, without_password
from bunqueue_py.cli.service.shutdown import exit_code_of
from bunqueue_py.errors import BunqueueError, SerializationError, ValidationError

EXIT_INTERRUPTED = 130

COMMANDS: dict[str, Callable[[Namespace], int]] = {
    "status": monitoring.show_status,
    "tasks": task_overview.show_tasks,
    "health": monitoring.show_health,
    "workers": monitoring.show_workers,
    "events": monitoring.follow_events,
    "jobs": job_list.show_jobs,
    "job": jobs.show_job,
    "add": add.add_jobs,
    "retry": jobs.retry_jobs,
    "remove": jobs.remove_jobs,
    "cancel": jobs.cancel_jobs,
    "signal": jobs.send_signal,
    "promote": jobs.promote_jobs,
    "pause": jobs.pause_queues,
    "resume": jobs.resume_queues,
    "schedules": schedules.manage_schedules,
    "backup": storage.back_up,
    "restore": storage.restore_backup,
    "upgrade": storage.upgrade_storage,
    "move": storage.move_queues,
    "run": long_running.run_workers,
    "keep": long_running.keep_file,
    "web": long_running.serve_dashboard,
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
