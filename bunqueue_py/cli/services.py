"""The commands that run until they are stopped."""

from __future__ import annotations

from argparse import Namespace
from contextlib import suppress
from functools import partial

from bunqueue_py._util.durations import shown
from bunqueue_py.cli.output import DONE, print_json, print_lines, say
from bunqueue_py.cli.place import find_place, import_from_here
from bunqueue_py.errors import ValidationError
from bunqueue_py.tasks import Tasks, TaskWorkers
from bunqueue_py.workers.worker import Worker


def run_workers(given: Namespace) -> int:
    if given.at or given.json or given.serializer:
        raise ValidationError(
            "run takes no --at, --json or --serializer: the module configures the storage"
        )
    target = import_from_here(given.target)
    options = {"concurrency": given.concurrency, "executor": given.executor}
    options = {name: value for name, value in options.items() if value is not None}
    if isinstance(target, Tasks):
        target = target.workers(*given.queue or (), **options)
    elif not isinstance(target, (TaskWorkers, Worker)):
        raise ValidationError(f"{given.target} must be a Tasks or a Worker, not {shown(target)}")
    elif options or given.queue:
        raise ValidationError(
            f"{given.target} is already configured; worker options apply only to a Tasks object"
        )
    for worker in [target] if isinstance(target, Worker) else target:
        worker.on("ready", partial(say, f"{worker!r} runs until SIGTERM or Ctrl-C"))
    target.run()
    return DONE


def serve_dashboard(given: Namespace) -> int:
    place = find_place(given)
    try:
        from bunqueue_py.web.server import LocalServer

        server = LocalServer(place.reading, given.port, given.hide, read_only=given.read_only)
    except ImportError as error:
        raise ValidationError(str(error)) from None
    except (OSError, OverflowError) as error:
        raise ValidationError(f"port {given.port} cannot be used: {error}") from None
    with server, suppress(KeyboardInterrupt):
        if given.json:
            print_json({"url": server.url})
        else:
            print_lines([server.url])
        say("anybody on this machine who has this link can use it; press Ctrl-C to stop")
        server.serve_forever()
    return DONE
