"""Webhooks and their deliveries: their checks, stored forms, and rules for retries and health."""

from __future__ import annotations

import ipaddress
import json
import re
from base64 import b64decode
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, NamedTuple
from urllib.parse import urlsplit

from bunqueue_py._arguments import optional_datetime, shown
from bunqueue_py.core.engine.health import Condition
from bunqueue_py.core.model.checks import checked_choices, checked_name
from bunqueue_py.core.model.events import WEBHOOK_DISABLED
from bunqueue_py.core.storage import RESERVED
from bunqueue_py.errors import ValidationError

# -- webhooks --------------------------------------------------------------------------------------
# Webhooks as users see them, and the checks of their arguments and addresses.


WEBHOOK_EVENTS = {
    "job.pushed": "pushed",
    "job.started": "active",
    "job.completed": "completed",
    "job.failed": "failed",
    "job.cancelled": "cancelled",
    "job.progress": "progress",
    "job.stalled": "stalled",
}
"""By name of an event for webhooks, the type of the `JobEvent`."""

MAX_URL = 2_048
MIN_SECRET_BYTES = 16
MAX_SECRET = 1_024
MAX_HEADERS = 32
_HEADER_NAME = re.compile(r"[A-Za-z0-9!#$%&'*+.^_`|~-]{1,128}")
_OURS = frozenset(
    "host content-length content-type transfer-encoding connection expect "
    "webhook-id webhook-timestamp webhook-signature".split()
)


@dataclass(frozen=True)
class Webhook:
    """A registered webhook. Its secret and the values of its headers are not shown.

    - `id`: identifies the webhook in later calls.
    - `url`: where the events are posted.
    - `events`: the names of the events that are sent, such as `job.failed`.
    - `queue`: the queue whose events are sent; `None` for all queues.
    - `enabled`: whether events are sent. It becomes false when the receiver answers 410, or when
      ten or more new events have failed over three days without a success, unless
      `disable_failing_webhooks` is off.
    - `has_secret`: whether the requests are signed.
    - `header_names`: the names of the additional HTTP headers.
    - `delivered`: number of successful deliveries since the webhook was added.
    - `failed`: number of deliveries that have failed permanently since then.
    - `failures_in_a_row`: number of failed requests since the last success.
    - `last_error`: why the last failed request failed.
    - `pending`: number of events that wait to be sent, or are being sent.
    - `dead`: number of dead letters, which `webhooks.retry` sends again.
    - `lost`: number of events that were deleted or dropped at the limit of 100,000. A file and
      PostgreSQL have no such limit.
    - `last_success_at`: when a request last succeeded.
    - `last_error_at`: when a request last failed.
    - `failing_since`: when the first request after the last success failed; `None` if none has.
    """

    id: str
    url: str
    events: tuple[str, ...]
    queue: str | None
    enabled: bool
    has_secret: bool
    header_names: tuple[str, ...] = ()
    delivered: int = 0
    failed: int = 0
    failures_in_a_row: int = 0
    last_error: str | None = None
    pending: int = 0
    dead: int = 0
    lost: int = 0
    last_success_at: datetime | None = None
    last_error_at: datetime | None = None
    failing_since: datetime | None = None


@dataclass(frozen=True)
class WebhookTest:
    """The result of `webhooks.test`.

    - `ok`: whether the receiver answered with a status from 200 to 299.
    - `status`: the HTTP status; `None` without an answer.
    - `error`: why the delivery failed; `None` if `ok`.
    """

    ok: bool
    status: int | None = None
    error: str | None = None


@dataclass(frozen=True)
class Target:
    """The parts of a checked URL. Requests use these, and do not parse the URL again."""

    scheme: str
    host: str
    port: int
    path: str


@dataclass(frozen=True)
class WebhookSpec:
    """The checked arguments of a new webhook. Users never get this, because it has the secret."""

    url: str
    events: tuple[str, ...]
    queue: str | None = None
    secret: str | None = field(default=None, repr=False)
    headers: tuple[tuple[str, str], ...] = field(default=(), repr=False)

    def is_same_as(self, other: WebhookSpec) -> bool:
        """Whether the two differ at most in the order and the case of the names of headers."""
        has_same_events = (self.queue, self.events) == (other.queue, other.events)
        return has_same_events and self.receiver == other.receiver

    @property
    def receiver(self) -> tuple[object, ...]:
        """Equal for webhooks whose requests a receiver cannot tell apart. Only one of them sends
        each event. `_receiver_of` does the same in SQL."""
        headers = sorted((name.lower(), value) for name, value in self.headers)
        return self.url, self.secret, *headers

    def as_json(self) -> dict[str, Any]:
        """Returns the stored form, whose keys are the arguments of `checked_webhook`."""
        return {**vars(self), "events": list(self.events), "headers": dict(self.headers)}


def _checked_url_text(url: object) -> str:
    if not isinstance(url, str) or not 1 <= len(url) <= MAX_URL:
        raise ValidationError(f"url must be text of 1 to {MAX_URL:,} characters, not {shown(url)}")
    if not url.isascii() or not url.isprintable() or " " in url or "\\" in url:
        raise ValidationError("url must be of printable ASCII without spaces and backslashes")
    return url


def checked_target(url: object) -> Target:
    """Checks an http(s) URL without credentials; returns its parts. Does not resolve the host.

    Raises `ValidationError`.
    """
    url = _checked_url_text(url)
    try:
        parts = urlsplit(url)
        host = parts.hostname
        port = parts.port
    except ValueError as error:
        raise ValidationError(f"url is not valid: {error}") from None
    if parts.scheme not in ("http", "https"):
        raise ValidationError(f"url must begin with http:// or https://, not {parts.scheme!r}")
    # parsers disagree on whether the host is before or after an @
    if "@" in parts.netloc:
        raise ValidationError("url must not have credentials in it; send them in headers")
    if not host or "%" in host or port == 0:
        raise ValidationError("url must name a host, and a port of 1 to 65535 if any")
    path = parts.path or "/"
    return Target(
        parts.scheme,
        host,
        port or (443 if parts.scheme == "https" else 80),
        f"{path}?{parts.query}" if parts.query else path,
    )


def host_of(url: str) -> str:
    """Returns the host of a checked URL, with its port if it has one. Unlike the path and the
    query, which often hold a token, that may be shown."""
    return urlsplit(url).netloc


def checked_webhook(
    url: object,
    events: object,
    queue: str | None,
    secret: object,
    headers: object,
) -> WebhookSpec:
    """Checks the arguments of a webhook. The `ValidationError` never shows the secret."""
    checked_target(url)
    assert isinstance(url, str)
    wanted = checked_choices(events, "events", WEBHOOK_EVENTS, among=", ".join(WEBHOOK_EVENTS))
    if not wanted:
        raise ValidationError("events must name at least one event")
    if secret is not None and (not isinstance(secret, str) or not 1 <= len(secret) <= MAX_SECRET):
        raise ValidationError(f"secret must be text of 1 to {MAX_SECRET:,} characters")
    if secret is not None:
        _checked_text(secret, "secret")
    ordered = tuple(name for name in WEBHOOK_EVENTS if name in wanted)
    return WebhookSpec(url, ordered, queue, secret, _headers(headers))


def check_new_webhook(spec: WebhookSpec) -> None:
    """Applies the rules that a stored webhook may break, because earlier releases lacked them."""
    if spec.secret is not None and len(signing_key(spec.secret)) < MIN_SECRET_BYTES:
        raise ValidationError(
            f"secret must have at least {MIN_SECRET_BYTES} bytes, or it could be guessed from one "
            "request: use secrets.token_urlsafe(32)"
        )
    for name, _ in spec.headers:
        if is_our_header(name):
            raise ValidationError(f"headers: {name} is set by the sender itself")


def is_our_header(name: str) -> bool:
    return name.lower() in _OURS or name.lower().startswith("x-webhook-")


def signing_key(secret: str) -> bytes:
    """Returns the key of the Standard Webhooks signature: the decoded bytes if the secret is
    `whsec_` followed by base64, and otherwise its text."""
    if secret.startswith("whsec_"):
        encoded = secret.removeprefix("whsec_")
        with suppress(ValueError):
            return b64decode(encoded + "=" * (-len(encoded) % 4), validate=True) or secret.encode()
    return secret.encode()


def _checked_text(text: str, option: str) -> None:
    try:
        text.encode()
    except UnicodeEncodeError:
        raise ValidationError(f"{option} must be valid text") from None


def _headers(headers: Any) -> tuple[tuple[str, str], ...]:
    if headers is None:
        return ()
    if not isinstance(headers, Mapping):
        raise ValidationError("headers must be a mapping of names to values")
    if len(headers) > MAX_HEADERS:
        raise ValidationError(f"headers may be at most {MAX_HEADERS}, not {len(headers)}")
    return tuple(_checked_header(name, value) for name, value in headers.items())


def _checked_header(name: object, value: object) -> tuple[str, str]:
    if not isinstance(name, str) or not _HEADER_NAME.fullmatch(name):
        raise ValidationError(f"headers: {shown(name)} is not a valid header name")
    if not (
        isinstance(value, str) and len(value) <= 4_096 and value.isascii() and value.isprintable()
    ):
        raise ValidationError(f"headers: the value of {name} must be printable ASCII text")
    return name, value


_LOCAL_TRANSLATION = ipaddress.IPv6Network("64:ff9b:1::/48")
_EMBEDDING = (
    (ipaddress.IPv6Network("64:ff9b::/96"), 0),
    (ipaddress.IPv6Network("2002::/16"), 80),
)
"""Networks whose addresses contain an IPv4 address, and the number of bits after it."""


def is_public(address: str) -> bool:
    """Whether an address is on the public internet.

    It is not if it is loopback, private, shared, link-local (which includes metadata services),
    multicast, reserved or unspecified, or if it is translated to such an address.

    >>> is_public("127.0.0.1"), is_public("::ffff:10.0.0.1"), is_public("1.1.1.1")
    (False, False, True)
    """
    ip = ipaddress.ip_address(address.partition("%")[0])
    if isinstance(ip, ipaddress.IPv6Address):
        if ip.ipv4_mapped is not None:
            ip = ip.ipv4_mapped
        elif ip.teredo is not None or ip.is_site_local or ip in _LOCAL_TRANSLATION:
            return False
        else:
            for network, shift in _EMBEDDING:
                if ip in network:
                    ip = ipaddress.IPv4Address(int(ip) >> shift & 0xFFFFFFFF)
                    break
    return ip.is_global and not ip.is_multicast and not ip.is_reserved


def refused_addresses(host: str, addresses: Iterable[str]) -> str | None:
    """Returns why a host with these addresses must not be connected to; `None` if it may.

    All addresses must be public, because any of them may be used.
    """
    for address in addresses:
        try:
            public = is_public(address)
        except ValueError:
            public = False
        if not public:
            return (
                f"{host} resolves to {address}, which is not a public address; "
                "ManagerConfig(allow_private_webhooks=True) allows those"
            )
    return None


def checked_webhook_id(hook_id: object) -> str:
    """Returns the id of a webhook, given as such or as a `Webhook`."""
    return checked_name(getattr(hook_id, "id", hook_id), "id")


# -- deliveries ------------------------------------------------------------------------------------
# A delivery is one event for one webhook. This section has its stored form, the state of its
# webhook, and the rules for retries and health, which are the same for all engines.
#
# Each webhook has a reserved queue, and a delivery is a job of that queue. The names of these
# queues and the ids of their jobs begin with `RESERVED`, which no name or id of the application
# can.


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
