"""`RemoteWebhooks`: the webhooks of a shared file, which its owner stores and sends."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from bunqueue_py.core.model.checks import QueueObject, name_of_queue
from bunqueue_py.share.calls import OwnerCalls
from bunqueue_py.share.protocol import Request
from bunqueue_py.webhooks.calls import Webhooks
from bunqueue_py.webhooks.model import Webhook, WebhookTest


class RemoteWebhooks(Webhooks):
    """`manager.webhooks` in a connected process: each call is a message to the owner."""

    def __init__(self, calls: OwnerCalls) -> None:
        self._calls = calls

    def add(
        self,
        url: str,
        events: str | Iterable[str],
        queue: QueueObject | str | None = None,
        secret: str | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> str:
        name = None if queue is None else name_of_queue(queue)
        return self._calls.resent(Request(Webhooks.add, url, events, name, secret, headers))

    def list(self) -> list[Webhook]:
        return self._calls.repeatable(Request(Webhooks.list))

    def remove(self, hook_id: str | Webhook) -> bool:
        return self._calls.once(Request(Webhooks.remove, hook_id))

    def enable(self, hook_id: str | Webhook) -> bool:
        return self._calls.once(Request(Webhooks.enable, hook_id))

    def disable(self, hook_id: str | Webhook) -> bool:
        return self._calls.once(Request(Webhooks.disable, hook_id))

    def retry(self, hook_id: str | Webhook) -> int:
        return self._calls.once(Request(Webhooks.retry, hook_id))

    def test(self, hook_id: str | Webhook) -> WebhookTest:
        return self._calls.repeatable(Request(Webhooks.test, hook_id))
