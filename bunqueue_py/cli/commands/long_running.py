"""The long-running commands, which run until they are stopped."""

from __future__ import annotations

from argparse import Namespace
from contextlib import suppress

from bunqueue_py.cli.app import app_path
from bunqueue_py.cli.location import find_location
from bunqueue_py.cli.output import EXIT_OK, print_json, print_lines, say
from bunqueue_py.cli.service.keeping import keep
from bunqueue_py.cli.service.running import load_service, named_target
from bunqueue_py.cli.values import APP
from bunqueue_py.errors import ValidationError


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
