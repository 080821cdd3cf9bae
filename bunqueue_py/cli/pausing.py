"""The commands `pause` and `resume`."""

from __future__ import annotations

from argparse import Namespace
from collections.abc import Callable

from bunqueue_py.cli.location import find_location, known_queues
from bunqueue_py.cli.output import EXIT_OK, report
from bunqueue_py.cli.typed_inputs import require_queues
from bunqueue_py.core.api.manager import Manager


def pause_queues(args: Namespace) -> int:
    return _change_queues(args, Manager.pause, "paused")


def resume_queues(args: Namespace) -> int:
    return _change_queues(args, Manager.resume, "resumed")


def _change_queues(args: Namespace, change: Callable[[Manager, str], None], action: str) -> int:
    location = find_location(args)
    with location.open_for_writing() as manager:
        require_queues(args.queues, known_queues(location, manager))
        for name in args.queues:
            change(manager, name)
    report(args, {action: args.queues}, f"{action} {', '.join(args.queues)}")
    return EXIT_OK
