"""A webhook's row in a file, or in another storage of the memory engine.

The row has the system's time, which is `lead_ms` ahead of the engine's timeline.
"""

from __future__ import annotations

from typing import Any

from bunqueue_py.core.model.checks import checked_int
from bunqueue_py.core.model.codec import LIMIT
from bunqueue_py.webhooks import deliveries
from bunqueue_py.webhooks.deliveries import Hook
from bunqueue_py.webhooks.model import checked_webhook

_COUNTS = ("delivered", "failed", "lost", "in_a_row", "failed_events")
_PAST_TIMES = ("failing_since_ms", "first_failed_event_ms", "success_ms", "error_ms", "lost_ms")
_WAITS = {
    "paused_until_ms": deliveries.MAX_PAUSE_MS,
    "asked_until_ms": deliveries.MAX_RETRY_AFTER_MS,
}
"""The ends of a webhook's waits, each with the longest such wait."""


def body_of(hook: Hook, lead_ms: int) -> dict[str, Any]:
    """Returns the body of the webhook's row, as data for JSON."""
    body = hook.spec.as_json() | {"enabled": hook.enabled, "last_error": hook.last_error}
    body |= {name: getattr(hook, name) for name in _COUNTS}
    for name in (*_PAST_TIMES, *_WAITS):
        if time_ms := getattr(hook, name):
            body[name] = time_ms + lead_ms
    return body


def hook_from(hook_id: str, body: dict[str, Any], lead_ms: int, now: int) -> Hook:
    """Returns the webhook of a row, without the counts of its deliveries. Raises `ValueError` and
    the like if the row is damaged."""
    spec = checked_webhook(
        body["url"], body["events"], body["queue"], body["secret"], body["headers"]
    )
    hook = Hook(hook_id, spec, enabled=body["enabled"] is True)
    if (error := body.get("last_error")) is not None:
        hook.last_error = str(error)
    for name in _COUNTS:
        setattr(hook, name, checked_int(body.get(name, 0), name, 0, LIMIT))
    for name in body.keys() & {*_PAST_TIMES, *_WAITS}:
        time_ms = checked_int(body[name], name, 0, LIMIT) - lead_ms
        # The date may have been set back since.
        setattr(hook, name, min(time_ms, now + _WAITS.get(name, 0)))
    return hook
