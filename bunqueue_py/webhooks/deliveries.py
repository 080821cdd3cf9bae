"""The deliveries of webhooks, and the rules for their retries.

A delivery is one event for one webhook. Its stored form, the state of its webhook, and the rules
for retries and health are the same for all engines.

Each webhook has a reserved queue, and a delivery is a job of that queue. The names of these queues
and the ids of their jobs begin with `RESERVED`, which no name or id of the application can.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Any, NamedTuple

from bunqueue_py._arguments import optional_datetime
from bunqueue_py.core.engine.health import Condition
from bunqueue_py.core.model.events import WEBHOOK_DISABLED
from bunqueue_py.core.storage import RESERVED
from bunqueue_py.webhooks.model import WEBHOOK_EVENTS, Webhook, WebhookSpec, host_of

MAX_UNDELIVERED = 100_000
"""How many deliveries a webhook keeps, dead ones included, if all of them stay in memory."""

# `16_webhooks.sql` repeats the next four limits.
MAX_BEFORE_PROGRESS = 1_000
"""A webhook with this many undelivered events gets no progress events."""
MAX_RESULT_BYTES = 1024 * 1024
"""A longer encoded result is not copied into a delivery, because the body would omit it."""
LEASE_MS = 60_000
"""A claimed delivery whose outcome is not reported in this time can be claimed again."""
EVENTS_TO_DISABLE = 10
"""Time alone must not disable a webhook: a receiver may refuse a few events and be healthy."""

FIRST_PAUSE_MS = 2_000
MAX_PAUSE_MS = 300_000
MAX_RETRY_AFTER_MS = 86_400_000
GIVE_UP_MS = 3 * 86_400_000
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
    - `failed_events`, `first_failed_event_ms`: the same for the first tries of events alone.
    - `paused_until_ms`: the end of the back-off that its retries share, which any success ends.
    - `asked_until_ms`: the end of the wait that the receiver has asked for with `Retry-After`.
    - `success_ms`, `error_ms`, `lost_ms`: when it last had a success, had a failure, and lost an
      event.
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
    failed_events: int = 0
    first_failed_event_ms: int | None = None
    paused_until_ms: int = 0
    asked_until_ms: int = 0
    success_ms: int | None = None
    error_ms: int | None = None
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
            last_success_at=optional_datetime(self.success_ms),
            last_error_at=optional_datetime(self.error_ms),
            failing_since=optional_datetime(self.failing_since_ms),
        )

    @property
    def kinds(self) -> list[str]:
        """The types of the events that it subscribes to."""
        return [WEBHOOK_EVENTS[name] for name in self.spec.events]

    def reset_failures(self) -> None:
        self.in_a_row = self.failed_events = self.paused_until_ms = 0
        self.failing_since_ms = self.first_failed_event_ms = None

    def count_failure(self, setback: Setback, now: int) -> bool:
        """Applies a failed try to an enabled webhook, and returns whether the webhook must be
        disabled. `end_delivery` does the same in SQL."""
        self.in_a_row += 1
        if self.failing_since_ms is None:
            self.failing_since_ms = now
        # A pause lasts as long as the webhook has been failing, so it doubles with each retry.
        pause_ms = min(max(now - self.failing_since_ms, setback.min_pause_ms), setback.max_pause_ms)
        self.paused_until_ms = max(self.paused_until_ms, now + pause_ms)
        self.asked_until_ms = max(self.asked_until_ms, now + setback.asked_ms)
        if not setback.counts_event:
            return setback.is_gone
        self.failed_events += 1
        if self.first_failed_event_ms is None:
            self.first_failed_event_ms = now
        return setback.is_gone or (
            setback.disable_after_ms is not None
            and self.failed_events >= EVENTS_TO_DISABLE
            and now - self.first_failed_event_ms >= setback.disable_after_ms
        )


def heirs_of(removed: Hook, hooks: Iterable[Hook]) -> list[Hook]:
    """Returns the webhooks that may get the deliveries of a removed one. A delivery passes to the
    first that subscribes to its event: enabled webhooks come first, then those of the same queue,
    and then newer ones."""
    spec = removed.spec

    def is_heir(other: WebhookSpec) -> bool:
        if other.queue == spec.queue:
            return other.url == spec.url
        # This webhook for all queues has left the events of one queue to the removed webhook.
        return other.queue is None and other.receiver == spec.receiver

    heirs = [hook for hook in hooks if hook.id != removed.id and is_heir(hook.spec)]
    heirs.reverse()
    return sorted(heirs, key=lambda hook: (not hook.enabled, hook.spec.queue != spec.queue))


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

    - `delay_ms`: how long the delivery itself waits; `None` makes it a dead letter.
    - `min_pause_ms`, `max_pause_ms`: the bounds of the pause that all retries of the webhook share.
    - `asked_ms`: how long the whole webhook waits, because of `Retry-After`.
    - `is_gone`: the receiver has answered 410, which disables the webhook.
    - `counts_event`: this was the event's first try, so the event counts against the webhook.
    - `disable_after_ms`: the webhook is disabled if enough such events span this time.
    """

    error: str
    delay_ms: int | None
    min_pause_ms: int
    max_pause_ms: int
    asked_ms: int
    is_gone: bool
    counts_event: bool
    disable_after_ms: int | None


def setback_of(
    claim: Claim, result: PostResult, now: int, jitter: float, *, disables_failing: bool
) -> Setback | None:
    """Decides what follows a try. Returns `None` after a success. `jitter` is from 0 to 1."""
    if result.error is None:
        return None
    share = 1 - jitter / 2
    backoff_ms = round(min(FIRST_PAUSE_MS << min(claim.tries, 20), MAX_PAUSE_MS) * share)
    # Only retries pause the retries. Otherwise new events that keep failing would starve them.
    pause_share = share if claim.tries else 0
    return Setback(
        error=result.error,
        delay_ms=backoff_ms if now - claim.created_ms <= GIVE_UP_MS else None,
        min_pause_ms=round(FIRST_PAUSE_MS * pause_share),
        max_pause_ms=round(MAX_PAUSE_MS * pause_share),
        asked_ms=min(result.retry_after_ms, MAX_RETRY_AFTER_MS),
        is_gone=result.status == GONE,
        # A script that lacks `allow_private_webhooks` must not disable the webhook for the service.
        counts_event=not claim.tries and not result.is_local,
        disable_after_ms=GIVE_UP_MS if disables_failing else None,
    )


def disabled_text(hook: Hook, error: str | None) -> str:
    return (
        f"webhook {hook.id} is disabled, because its deliveries to {host_of(hook.spec.url)} "
        f"failed: {error}. It gets no new events until you call webhooks.enable(id)"
    )


def webhook_conditions(hooks: Iterable[Hook], now: int) -> Iterator[Condition]:
    """Yields the problems of these webhooks for `health()`. A webhook that the application has
    disabled has none."""
    for hook in hooks:
        if hook.failing_since_ms is not None and not hook.enabled:
            yield _condition(WEBHOOK_DISABLED, hook, disabled_text(hook, hook.last_error))
        elif hook.failing_since_ms is not None:
            message = (
                f"the deliveries to {host_of(hook.spec.url)} of webhook {hook.id} keep failing: "
                f"{hook.last_error} ({hook.undelivered:,} undelivered)"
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
