"""The command `events`."""

from __future__ import annotations

import json
import threading
from argparse import Namespace
from contextlib import suppress
from typing import Any

from bunqueue_py.cli.location import NOT_OPEN, find_location
from bunqueue_py.cli.output import EXIT_OK, local_time, print_json, print_lines, say
from bunqueue_py.core.model.events import FIELDS, JobEvent
from bunqueue_py.core.util.display import as_json_value
from bunqueue_py.core.util.json_tags import for_display
from bunqueue_py.core.util.threads import wait_for_event
from bunqueue_py.errors import BunqueueError, SerializationError, StorageError


def follow_events(args: Namespace) -> int:
    manager = find_location(args).open_for_listening()
    if manager is None:
        raise StorageError(f"the file has no events to follow, since {NOT_OPEN}")
    ended = threading.Event()
    errors = list[BunqueueError]()

    def show(event: JobEvent) -> None:
        fields = _event_fields(event)
        try:
            if not (print_json(fields) if args.json else print_lines([_event_line(fields)])):
                ended.set()
        except BunqueueError as error:
            errors.append(error)
            ended.set()

    with manager, suppress(KeyboardInterrupt):
        manager.events.subscribe(show, args.queue, args.type)
        say("following events; press Ctrl-C to stop")
        wait_for_event(ended, None)
    if errors:
        raise errors[0]
    return EXIT_OK


def _event_fields(event: JobEvent) -> dict[str, Any]:
    fields = {}
    for name in FIELDS:
        # Omit a result that cannot be decoded without the application's serializer.
        with suppress(SerializationError), for_display():
            if (value := getattr(event, name)) is not None:
                fields[name] = value
    return fields


def _event_line(fields: dict[str, Any]) -> str:
    words = [local_time(fields.pop("timestamp"))]
    words += [fields.pop(name, "") or "-" for name in ("queue", "type", "job_id")]
    del fields["sequence"]
    for name, value in as_json_value(fields).items():
        words.append(f"{name}={json.dumps(value, ensure_ascii=False)}")
    return "  ".join(words)
