"""Builds and posts the signed request of a delivery."""

from __future__ import annotations

import hmac
import json
from base64 import b64encode
from collections.abc import Callable
from contextlib import suppress
from email.utils import mktime_tz, parsedate_tz
from typing import Any

from bunqueue_py.core.engine.context import Context
from bunqueue_py.core.model.results import decode
from bunqueue_py.core.util.display import as_json_value
from bunqueue_py.core.util.json_tags import for_display
from bunqueue_py.core.util.numpy_pandas import has_array_or_series
from bunqueue_py.errors import ManagerClosedError
from bunqueue_py.webhooks.deliveries import PostResult, StoredEvent
from bunqueue_py.webhooks.model import (
    WEBHOOK_EVENTS,
    WebhookSpec,
    checked_target,
    is_our_header,
    signing_key,
)

TIMEOUT = 30.0
"""The timeout of one request, in seconds."""
MAX_DATA = 256 * 1024
"""The maximum length of a result in a body, in characters of JSON."""
_NAMES = {kind: name for name, kind in WEBHOOK_EVENTS.items()}

Body = dict[str, Any]


def body_of(event: StoredEvent, loads: Callable[[bytes], Any]) -> Body:
    """Returns the body that reports the event. `loads` decodes a job's result."""
    name, group, custom_id = event.labels or (None, None, None)
    return {
        "event": _NAMES.get(event.kind, event.kind),
        "timestamp": event.at_ms,
        "jobId": event.job_id,
        "queue": event.queue,
        "name": name,
        "group": group,
        "customId": custom_id,
        **_fields_of(event.kind, event.details or {}),
        **({} if event.result is None else _fields_of_result(event.result, loads)),
    }


def _fields_of(kind: str, details: dict[str, Any]) -> Body:
    fields: Body = {}
    if details.get("error") is not None:
        fields["error"] = details["error"]
    if details.get("is_result_omitted"):
        fields["dataOmitted"] = True
    elif kind == "pushed":
        fields["data"] = {"state": details["state"]}
    elif kind == "progress":
        fields["progress"] = details["percent"]
        if details["message"] is not None:
            fields["data"] = {"message": details["message"]}
    elif kind == "cancelled":
        fields["data"] = {"reason": details["reason"]}
    elif kind == "failed":
        fields["data"] = {"attempt": details["attempt"], "terminal": details["terminal"]}
        if details["terminal"]:
            fields["data"]["reason"] = details["reason"]
        else:
            fields["data"]["retryAt"] = details["retry_at_ms"]
    return fields


def _fields_of_result(result: bytes, loads: Callable[[bytes], Any]) -> Body:
    try:
        return {"data": result_as_json(result, loads)}
    except ManagerClosedError:
        raise
    except Exception:  # The application's serializer may raise anything.
        return {"dataOmitted": True}


def result_as_json(result: bytes, loads: Callable[[bytes], Any]) -> Any:
    """Decodes a result into the values of JSON, in the form that the dashboard shows. Raises
    `ValueError` for a result that is not sent, and whatever `loads` raises."""
    if has_array_or_series(result):
        raise ValueError("the displayed form of an array leaves out most of its values")
    with for_display():
        value = decode(loads, result, "the result")
    # This raises for NaN and infinity. A receiver expects a number there, and not a text.
    json.dumps(value, allow_nan=False, skipkeys=True, default=lambda _: None)
    plain = as_json_value(value, describe=str)
    if len(json.dumps(plain)) > MAX_DATA:
        raise ValueError("the result is too large")
    return plain


def post(
    context: Context,
    spec: WebhookSpec,
    delivery_id: str,
    body: Body,
    resolve: Callable[..., list[Any]],
    timeout: float,
) -> PostResult:
    """Posts the body once. Raises `ImportError` without the extra `webhooks`."""
    from bunqueue_py.webhooks import http

    content = json.dumps(body).encode()
    try:
        status, retry_after = http.post(
            checked_target(spec.url),
            content,
            _headers(spec, delivery_id, body["event"], content, context.wall()),
            timeout=timeout,
            elapsed_ns=context.clock.elapsed_ns,
            resolve=resolve,
            allow_private=context.config.allow_private_webhooks,
        )
    except http.PROBLEMS as error:
        if isinstance(error, http.MALFORMED) and not isinstance(error, OSError):
            # Do not quote the answer. It may repeat the request, with its path and its headers.
            return PostResult(None, f"{type(error).__name__}: the answer is not valid HTTP")
        is_local = isinstance(error, http.RefusedAddressError)
        return PostResult(None, error_text(error), is_local=is_local)
    if 200 <= status < 300:
        return PostResult(status, None)
    return PostResult(status, f"the answer was {status}", _wait_ms(retry_after, context.wall()))


def error_text(error: Exception) -> str:
    """Describes the error in a text that every storage accepts."""
    text = f"{type(error).__name__}: {error}"[:500]
    return "".join(character if character.isprintable() else " " for character in text)


def _wait_ms(retry_after: str | None, now_ms: int) -> int:
    """Returns the wait that a header `Retry-After` asks for, as seconds or as a date, or 0."""
    with suppress(ValueError, OverflowError):
        if retry_after and (date := parsedate_tz(retry_after)) is not None:
            return max(0, mktime_tz(date) * 1000 - now_ms)
        return max(0, round(float(retry_after or 0) * 1000))
    return 0


def _headers(
    spec: WebhookSpec, delivery_id: str, event: str, content: bytes, now_ms: int
) -> dict[str, str]:
    # A webhook that an earlier release has stored may still have one of our headers.
    headers = {name: text for name, text in spec.headers if not is_our_header(name)}
    if "user-agent" not in map(str.lower, headers):
        headers["User-Agent"] = "bunqueue_py"
    seconds = str(now_ms // 1000)
    headers |= {
        "Content-Type": "application/json",
        "webhook-id": delivery_id,
        "webhook-timestamp": seconds,
        "X-Webhook-Event": event,
        "X-Webhook-Id": delivery_id,
        "X-Webhook-Timestamp": str(now_ms),
    }
    if (secret := spec.secret) is not None:
        headers["webhook-signature"] = standard_signature(secret, delivery_id, seconds, content)
        headers["X-Webhook-Signature"] = signature(secret, str(now_ms), content)
    return headers


def signature(secret: str, timestamp: str, body: bytes) -> str:
    """The hex HMAC-SHA256 of `timestamp + "." + body`.

    >>> signature("s", "1", b"{}")[:8]
    'b253639b'
    """
    return hmac.digest(secret.encode(), timestamp.encode() + b"." + body, "sha256").hex()


def standard_signature(secret: str, message_id: str, timestamp: str, body: bytes) -> str:
    """Returns the Standard Webhooks 1.0 signature of the message id, timestamp and body.

    >>> standard_signature("s", "id", "1", b"{}")
    'v1,FBhQvUxwRZEwPkHvJlYP68fzcPeHBTuRJdaSnq1LtyA='
    """
    signed = f"{message_id}.{timestamp}.".encode() + body
    return "v1," + b64encode(hmac.digest(signing_key(secret), signed, "sha256")).decode()
