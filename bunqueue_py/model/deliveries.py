"""A delivery is one event for one webhook. This module has its stored form, the state of its
webhook, and the rules for retries and health, which are the same for all engines.

Each webhook has a reserved queue, and a delivery is a job of that queue. The names of these queues
and the ids of their jobs begin with `RESERVED`, which no name or id of the application can.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Any, NamedTuple

from bunqueue_py.engines.rules.health import Condition
from bunqueue_py.model.events import WEBHOOK_DISABLED
from bunqueue_py.model.webhooks import WEBHOOK_EVENTS, Webhook, WebhookSpec

RESERVED = "/"

# `16_webhooks.sql` repeats the next four limits.
MAX_UNDELIVERED = 100_000
"""How many deliveries a webhook keeps, dead ones included."""
MAX_BEFORE_PROGRESS = 1_000
"""A webhook with this many undelivered events gets no progress events."""
MAX_RESULT_BYTES = 1024 * 1024
"""A longer encoded result is not copied into a delivery, because the body would omit it."""
LEASE_MS = 60_000
"""A claimed delivery whose outcome is not reported in this time can be claimed again."""

FIRST_PAUSE_MS = 2_000
MAX_PAUSE_MS = 300_000
MAX_RETRY_AFTER_MS = 86_400_000
GIVE_UP_MS = 3 * 86_400_000
FAILURES_TO_DISABLE = 10
"""Time alone must not disable a webhook, since no process may have run for most of it."""
FAILING_AFTER_MS = 300_000
"""A webhook is a problem for `health()` when it has failed for this long."""
LOSING_FOR_MS = 60_000
"""A webhook that stays near its limit is a problem for this long after a loss."""
GONE = 410


def delivery_queue(hook_id: str) -> str:
    """Returns the name of the queue that has the webhook's deliveries."""
    return f"{RESERVED}webhooks/{hook_id}"


class StoredEvent(NamedTuple):
    """The data of a delivery's job. `result` is still encoded."""

    kind: str
    queue: str | None
    job_id: str | None
    at_ms: int
    #: the job's name, group and custom id, if they are known
    labels: tuple[str, str | None, str | None] | None = None
    details: dict[str, Any] | None = None
    result: bytes | None = None

    def pack(self) -> bytes:
        """Returns one line of JSON, followed by the result. `_delivery_data` does that in SQL."""
        *head, details, result = self
        if result is not None and len(result) > MAX_RESULT_BYTES:
            details = {"is_result_omitted": True}
            result = None
        return json.dumps([*head, details]).encode() + b"\n" + (result or b"")

    @classmethod
    def unpack(cls, data: bytes) -> StoredEvent:
        """Raises `ValueError` or `TypeError` if the data is damaged."""
        head, _, result = data.partition(b"\n")
        return cls._make([*json.loads(head), result or None])


@dataclass
class Hook:
    """A webhook's settings and the state of its deliveries. Times are on the engine's timeline.

    - `undelivered`: the number of its deliveries, including the `dead` ones.
    - `in_a_row`, `failing_since_ms`: the number of failed tries since the last success, and when
      the first of them failed.
    - `paused_until_ms`: the end of its back-off, which any success ends.
    - `asked_until_ms`: the end of the wait that the receiver has asked for with `Retry-After`.
    - `lost_ms`: when it last lost an event.
    """

    id: str
    spec: WebhookSpec
    enabled: bool = True
    undelivered: int = 0
    dead: int = 0
    delivered: int = 0
    failed: int = 0
    lost: int = 0
    in_a_row: int = 0
    last_error: str | None = None
    failing_since_ms: int | None = None
    paused_until_ms: int = 0
    asked_until_ms: int = 0
    lost_ms: int | None = None

    def view(self) -> Webhook:
        """Returns the public snapshot of this webhook, without its secret or header values."""
        spec = self.spec
        return Webhook(
            id=self.id,
            url=spec.url,
            events=spec.events,
            queue=spec.queue,
            enabled=self.enabled,
            has_secret=spec.secret is not None,
            header_names=tuple(name for name, _ in spec.headers),
            delivered=self.delivered,
            failed=self.failed,
            failures_in_a_row=self.in_a_row,
            last_error=self.last_error,
            pending=self.undelivered - self.dead,
            dead=self.dead,
            lost=self.lost,
        )

    @property
    def kinds(self) -> list[str]:
        """The types of the events that it subscribes to."""
        return [WEBHOOK_EVENTS[name] for name in self.spec.events]

    def reset_failures(self) -> None:
        self.in_a_row = self.paused_until_ms = 0
        self.failing_since_ms = None


def heirs_of(removed: Hook, hooks: Iterable[Hook]) -> list[Hook]:
    """Returns the webhooks that may get the deliveries of a removed one. A delivery passes to the
    first that subscribes to its event: enabled webhooks come first, and then newer ones."""
    place = removed.spec.url, removed.spec.queue
    heirs = [h for h in hooks if h.id != removed.id and (h.spec.url, h.spec.queue) == place]
    heirs.reverse()
    return sorted(heirs, key=lambda hook: not hook.enabled)


class Claim(NamedTuple):
    """A delivery that a sender is about to try. `hook` is a copy, and `tries` counts the earlier
    tries of this delivery."""

    job_id: str
    token: str
    hook: Hook
    tries: int
    created_ms: int
    data: bytes


class PostResult(NamedTuple):
    """The result of one request.

    - `status`: the HTTP status, or `None` without a response.
    - `error`: what went wrong, or `None` on success.
    - `retry_after_ms`: the wait that the response has asked for.
    - `is_local`: this process has sent nothing, for example because it does not allow the address.
    """

    status: int | None
    error: str | None
    retry_after_ms: int = 0
    is_local: bool = False


class Setback(NamedTuple):
    """What a failed try changes.

    - `pause_ms`, `asked_ms`: how long the webhook waits for its back-off, and for `Retry-After`.
    - `delay_ms`: how long the delivery itself waits; `None` makes it a dead letter.
    - `disable_after_ms`: the webhook is disabled if it has been failing for this long.
    """

    error: str
    pause_ms: int
    asked_ms: int
    delay_ms: int | None
    disable_after_ms: int | None


def setback_of(
    claim: Claim, result: PostResult, now: int, jitter: float, *, disables_failing: bool
) -> Setback | None:
    """Decides what follows a try. Returns `None` after a success. `jitter` is from 0 to 1."""
    if result.error is None:
        return None
    pause_ms = _backoff_ms(claim.hook.in_a_row, jitter)
    asked_ms = min(result.retry_after_ms, MAX_RETRY_AFTER_MS)
    delay_ms = None
    if now - claim.created_ms <= GIVE_UP_MS:
        delay_ms = max(pause_ms, asked_ms, _backoff_ms(claim.tries, jitter))
    disable_after_ms = None
    if result.status == GONE:
        disable_after_ms = 0
    # A script that lacks `allow_private_webhooks` must not disable the webhook for the service.
    elif (
        disables_failing and not result.is_local and claim.hook.in_a_row + 1 >= FAILURES_TO_DISABLE
    ):
        disable_after_ms = GIVE_UP_MS
    return Setback(result.error, pause_ms, asked_ms, delay_ms, disable_after_ms)


def _backoff_ms(earlier_failures: int, jitter: float) -> int:
    longest_ms = min(FIRST_PAUSE_MS << min(earlier_failures, 20), MAX_PAUSE_MS)
    return round(longest_ms * (1 - jitter / 2))


def disabled_text(hook_id: str, error: str | None) -> str:
    return (
        f"webhook {hook_id} is disabled, because its deliveries failed: {error}. It gets no new "
        "events until you call webhooks.enable(id)"
    )


def webhook_conditions(hooks: Iterable[Hook], now: int) -> Iterator[Condition]:
    """Yields the problems of these webhooks for `health()`. A webhook that the application has
    disabled has none."""
    for hook in hooks:
        if hook.failing_since_ms is not None and not hook.enabled:
            yield _condition(WEBHOOK_DISABLED, hook, disabled_text(hook.id, hook.last_error))
        elif hook.failing_since_ms is not None:
            message = (
                f"the deliveries of webhook {hook.id} keep failing: {hook.last_error} "
                f"({hook.undelivered:,} undelivered)"
            )
            from_ms = hook.failing_since_ms + FAILING_AFTER_MS
            yield _condition("webhook_failing", hook, message, from_ms)
        if hook.enabled and _is_losing(hook, now):
            message = (
                f"webhook {hook.id} is losing events, because it keeps at most "
                f"{MAX_UNDELIVERED:,} undelivered ones ({hook.lost:,} lost so far)"
            )
            yield _condition("webhook_full", hook, message)


def _condition(reason: str, hook: Hook, message: str, from_ms: int = 0) -> Condition:
    return Condition(reason, hook.id, message, {"error": message}, from_ms)


def _is_losing(hook: Hook, now: int) -> bool:
    if hook.lost_ms is None:
        return False
    # A receiver that is merely too slow keeps its webhook just below the limit most of the time.
    is_recent = now - hook.lost_ms < LOSING_FOR_MS
    return hook.undelivered >= (MAX_UNDELIVERED * 0.9 if is_recent else MAX_UNDELIVERED)
