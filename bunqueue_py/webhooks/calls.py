"""`manager.webhooks`: its interface, and the part that is the same for all engines."""

from __future__ import annotations

import socket
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from bunqueue_py.core.engine.alarms import Alarm
from bunqueue_py.core.engine.context import Context
from bunqueue_py.core.model.checks import QueueObject, name_of_queue
from bunqueue_py.core.util.locks import check_no_lock_held, unranked_lock
from bunqueue_py.errors import ValidationError
from bunqueue_py.webhooks.deliveries import Claim, Hook, Setback, StoredEvent
from bunqueue_py.webhooks.model import (
    Webhook,
    WebhookSpec,
    WebhookTest,
    check_new_webhook,
    checked_target,
    checked_webhook,
    checked_webhook_id,
    refused_addresses,
)

if TYPE_CHECKING:
    from bunqueue_py.webhooks.sender import Sender


class Webhooks(ABC):
    """The webhooks of a manager. They need the extra `webhooks`.

    Each event is stored together with its cause, and posted as JSON, `{event, timestamp, jobId,
    queue, name, group, customId, data?, error?, progress?}`, with the headers of Standard
    Webhooks. A request has 30 seconds, and succeeds with a status from 200 to 299. A failed
    delivery is retried for three days, and then becomes a dead letter. An event may arrive twice,
    with the same `webhook-id`.
    """

    def __len__(self) -> int:
        return len(self.list())

    @abstractmethod
    def add(
        self,
        url: str,
        events: str | Iterable[str],
        queue: QueueObject | str | None = None,
        secret: str | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> str:
        """Registers a webhook and returns its id. With a file, the webhook survives restarts; its
        secret and headers are then stored unencrypted. If a webhook with the same URL, queue,
        events, secret and headers exists, returns its id, and does not enable it. Webhooks with
        the same URL, secret and headers send each event only once.

        - `events`: any of `job.pushed`, `job.started`, `job.completed`, `job.failed`,
          `job.cancelled`, `job.progress`, `job.stalled`.
        - `queue`: the queue whose events are sent; `None` for all.
        - `secret`: the key of the signatures, of at least 16 bytes.
        - `headers`: further HTTP headers. They cannot replace those of the sender, except
          `User-Agent`.

        Raises `ValidationError` for a URL that is not http(s) or contains credentials. Unless
        `allow_private_webhooks` is set, the host must have only public addresses, which is checked
        again at every connection. Raises `ImportError` without the extra.

        A URL has at most 2,048 characters, a secret at most 1,024, and a webhook at most 32
        headers.
        """

    @abstractmethod
    def list(self) -> list[Webhook]:
        """All webhooks, in the order in which they were added."""

    @abstractmethod
    def remove(self, hook_id: str | Webhook) -> bool:
        """Removes a webhook; returns whether it existed. Its undelivered events pass to another
        webhook with the same URL and queue that subscribes to them, or else are deleted. A request
        in progress may still arrive."""

    @abstractmethod
    def enable(self, hook_id: str | Webhook) -> bool:
        """Sends events to the webhook again, and ends its back-off; returns whether it was
        disabled. Raises `ValidationError` for an unknown id."""

    @abstractmethod
    def disable(self, hook_id: str | Webhook) -> bool:
        """Stops sending to the webhook; returns whether it was enabled. It keeps its undelivered
        events, and gets no new ones. Raises `ValidationError` for an unknown id."""

    @abstractmethod
    def retry(self, hook_id: str | Webhook) -> int:
        """Gives each dead letter of the webhook another try, and returns how many there were.
        Raises `ValidationError` for an unknown id."""

    @abstractmethod
    def test(self, hook_id: str | Webhook) -> WebhookTest:
        """Posts an event `webhook.test` to the webhook now, once, whether enabled or not, and
        returns the result. Blocks for up to 30 seconds. Raises `ValidationError` for an unknown
        id."""


class SendingWebhooks(Webhooks):
    """Webhooks that this process sends itself. A subclass stores them and their deliveries."""

    is_held = False
    """Whether `step` and `close` send nothing, as on a harness."""

    def __init__(self, context: Context, check_open: Callable[[], None], *, threaded: bool) -> None:
        self._context = context
        self._check_open = check_open
        self._threaded = threaded
        self.resolve: Callable[..., list[Any]] = socket.getaddrinfo
        #: wakes the sender; it may be set under a shard's lock
        self._alarm = Alarm()
        self._sender: Sender | None = None
        self._sender_lock = unranked_lock()
        self._is_closing = False

    def add(
        self,
        url: str,
        events: str | Iterable[str],
        queue: QueueObject | str | None = None,
        secret: str | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> str:
        from bunqueue_py.webhooks import http

        self._check_open()
        name = None if queue is None else name_of_queue(queue)
        spec = checked_webhook(url, events, name, secret, headers)
        if not self._context.config.allow_private_webhooks:
            target = checked_target(url)
            # If the host name cannot be resolved now, accept the URL. Each delivery checks for
            # private addresses again when it connects.
            with suppress(OSError):
                addresses = http.addresses_of(target.host, target.port, self.resolve)
                refused = refused_addresses(target.host, (str(entry[4][0]) for entry in addresses))
                if refused is not None:
                    raise ValidationError(f"url is refused: {refused}")
        existing = [hook for hook in self._hooks_at(spec) if hook.spec.is_same_as(spec)]
        if existing:
            return max(existing, key=lambda hook: hook.enabled).id
        check_new_webhook(spec)
        return self._add(Hook(self._context.new_id(), spec))

    def list(self) -> list[Webhook]:
        self._check_open()
        return [hook.view() for hook in self._hooks()]

    def remove(self, hook_id: str | Webhook) -> bool:
        self._check_open()
        hook = self._find(checked_webhook_id(hook_id))
        return hook is not None and self._remove(hook)

    def enable(self, hook_id: str | Webhook) -> bool:
        return self._set_enabled(self._existing(hook_id).id, True)

    def disable(self, hook_id: str | Webhook) -> bool:
        return self._set_enabled(self._existing(hook_id).id, False)

    def retry(self, hook_id: str | Webhook) -> int:
        return self._retry(self._existing(hook_id))

    def test(self, hook_id: str | Webhook) -> WebhookTest:
        from bunqueue_py.webhooks.requests import TIMEOUT, body_of, post

        context = self._context
        spec = self._existing(hook_id).spec
        check_no_lock_held()
        body = body_of(StoredEvent("webhook.test", None, None, context.now()), context.loads)
        result = post(context, spec, context.new_id(), body, self.resolve, TIMEOUT)
        return WebhookTest(result.error is None, result.status, result.error)

    def _existing(self, hook_id: str | Webhook) -> Hook:
        self._check_open()
        checked_id = checked_webhook_id(hook_id)
        hook = self._find(checked_id)
        if hook is None:
            raise ValidationError(f"there is no webhook {checked_id!r}")
        return hook

    # -- sending -----------------------------------------------------------------------------

    def wake(self) -> None:
        """Makes the sender look for deliveries, and starts it if necessary."""
        from bunqueue_py.webhooks.sender import Sender

        with self._sender_lock:
            if self._sender is None and not self._is_closing:
                self._sender = Sender(self._context, self, self._alarm, threaded=self._threaded)
        if self._sender is not None:
            self._sender.start()

    def step(self) -> int:
        """Without threads: makes the tries that are due, and returns how many."""
        return 0 if self._sender is None or self._threaded or self.is_held else self._sender.step()

    def close(self, timeout: float | None = None) -> bool:
        """Sends what is due for up to five seconds, and returns whether all requests have ended.
        A second call sends nothing."""
        with self._sender_lock:
            self._is_closing = True
        return self._sender is None or self.is_held or self._sender.close(timeout)

    # -- what an engine provides -------------------------------------------------------------

    @abstractmethod
    def claim(self, per_webhook: int) -> Claim | int | None:
        """See `Deliveries.claim`."""

    @abstractmethod
    def end(self, claim: Claim, setback: Setback | None) -> bool:
        """See `Deliveries.end`."""

    @abstractmethod
    def _hooks(self) -> Sequence[Hook]:
        """Returns all webhooks, oldest first."""

    @abstractmethod
    def _hooks_at(self, spec: WebhookSpec) -> Sequence[Hook]:
        """Returns the webhooks with the URL of `spec`, and possibly others, oldest first."""

    @abstractmethod
    def _find(self, hook_id: str) -> Hook | None: ...

    @abstractmethod
    def _add(self, hook: Hook) -> str:
        """Adds the webhook, unless another caller has just added an equal one. Returns the id of
        the one that exists then."""

    @abstractmethod
    def _remove(self, hook: Hook) -> bool: ...

    @abstractmethod
    def _set_enabled(self, hook_id: str, enabled: bool) -> bool: ...

    @abstractmethod
    def _retry(self, hook: Hook) -> int: ...
