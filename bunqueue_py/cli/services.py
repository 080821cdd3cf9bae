"""The commands that run until they are stopped."""

from __future__ import annotations

from argparse import Namespace
from contextlib import suppress
from functools import partial

from bunqueue_py._util.durations import shown
from bunqueue_py.cli.location import find_location, import_from_here
from bunqueue_py.cli.output import EXIT_OK, print_json, print_lines, say
from bunqueue_py.errors import ValidationError
from bunqueue_py.tasks import Tasks, TaskWorkers
from bunqueue_py.workers.worker import Worker


def run_workers(args: Namespace) -> int:
    if args.at or args.json or args.serializer:
        raise ValidationError(
            "run takes no --at, --json or --serializer: the module configures the storage"
        )
    target = import_from_here(args.target)
    options = {"concurrency": args.concurrency, "executor": args.executor}
    options = {name: value for name, value in options.items() if value is not None}
    if isinstance(target, Tasks):
        target = target.workers(*args.queue or (), **options)
    elif not isinstance(target, (TaskWorkers, Worker)):
        raise ValidationError(f"{args.target} must be a Tasks or a Worker, not {shown(target)}")
    elif options or args.queue:
        raise ValidationError(
            f"{args.target} is already configured; worker options apply only to a Tasks object"
        )
    for worker in [target] if isinstance(target, Worker) else target:
        worker.on("ready", partial(say, f"{worker!r} runs until SIGTERM or Ctrl-C"))
    target.run()
    return EXIT_OK


def serve_dashboard(args: Namespace) -> int:
    location = find_location(args)
    try:
        from bunqueue_py.web.server import LocalServer

        server = LocalServer(
            location.open_for_reading, args.port, args.hide, read_only=args.read_only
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
