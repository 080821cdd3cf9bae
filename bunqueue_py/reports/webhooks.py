"""The webhooks of a manager, or of a file that is only read."""

from __future__ import annotations

import json
from contextlib import suppress
from functools import partial

from bunqueue_py._arguments import datetime_to_ms
from bunqueue_py.core.api.manager import Manager
from bunqueue_py.core.memory.registries.reserved import RESERVED_KIND
from bunqueue_py.core.model.job_record import FAILED
from bunqueue_py.managers.queue_manager import QueueManager
from bunqueue_py.sqlite.connection import Connection
from bunqueue_py.sqlite.reader import list_metadata
from bunqueue_py.sqlite.readonly_manager import ReadonlyManager
from bunqueue_py.sqlite.rows import text_of
from bunqueue_py.sqlite.unflushed import MALFORMED
from bunqueue_py.webhooks.deliveries import Hook, delivery_queue, webhook_conditions
from bunqueue_py.webhooks.model import Webhook
from bunqueue_py.webhooks.stored import hook_from
from bunqueue_py.webhooks.tails import Line, tail_queue

# The ids of deliveries begin with a slash, and "0" is the next character.
_COUNTS = f"""SELECT queue, COUNT(*), SUM(state IS {FAILED}) FROM jobs
    WHERE id >= '/' AND id < '0' GROUP BY queue"""


def list_webhooks(manager: Manager) -> list[Webhook]:
    """Returns all webhooks, oldest first."""
    if isinstance(manager, ReadonlyManager):
        return [hook.view() for hook in _stored_hooks(manager)]
    assert isinstance(manager, QueueManager)
    return manager.webhooks.list()


def stored_webhook_problems(view: ReadonlyManager) -> list[str]:
    """Returns what `health()` would say of the file's webhooks."""
    now = datetime_to_ms(view.now, "now")
    conditions = webhook_conditions(_stored_hooks(view), now)
    return [each.message for each in conditions if each.holds(now)]


def _stored_hooks(view: ReadonlyManager) -> list[Hook]:
    return view._engine.reader.read(partial(_read_hooks, datetime_to_ms(view.now, "now")))


def _read_hooks(now: int, connection: Connection) -> list[Hook]:
    hooks = []
    for key, body in list_metadata(connection, RESERVED_KIND):
        with suppress(*MALFORMED, AttributeError):  # A manager skips a damaged row too.
            hooks.append(hook_from(text_of(key), json.loads(text_of(body)), 0, now))
    counts = {queue: numbers for queue, *numbers in connection.execute(_COUNTS)} if hooks else {}
    for hook in hooks:
        queue = delivery_queue(hook.id)
        in_tails = {line: counts.get(tail_queue(queue, line), [0])[0] for line in Line}
        others, dead = counts.get(queue, [0, 0])
        hook.undelivered = others + sum(in_tails.values())
        hook.dead = dead + in_tails[Line.DEAD]
        hook.lost_ms = None  # A file has no limit at which it loses events.
    return hooks
