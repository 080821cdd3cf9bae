"""Webhooks as users see them, and the checks of their arguments and addresses."""

from __future__ import annotations

import ipaddress
import re
from base64 import b64decode
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any
from urllib.parse import urlsplit

from bunqueue_py._arguments import shown
from bunqueue_py.core.model.checks import checked_choices, checked_name
from bunqueue_py.errors import ValidationError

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
