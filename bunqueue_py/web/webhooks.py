"""The Webhooks page, and what its buttons do."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, cast

from bunqueue_py.core.api.manager import Manager
from bunqueue_py.managers.queue_manager import QueueManager
from bunqueue_py.reports.webhooks import list_webhooks
from bunqueue_py.webhooks.model import Webhook, host_of

if TYPE_CHECKING:
    from bunqueue_py.web.page_request import PageRequest


def webhooks_page(request: PageRequest) -> dict[str, Any]:
    """The webhooks that need attention come first, so that they are on the first page."""
    hooks, pager = request.paged(sorted(list_webhooks(request.manager), key=_is_fine))
    return {"rows": [(hook, host_of(hook.url)) for hook in hooks], "pager": pager}


def _is_fine(hook: Webhook) -> bool:
    return hook.failing_since is None and not hook.dead


def retry_webhook(manager: Manager, query: Mapping[str, str], _: object) -> int:
    return cast(QueueManager, manager).webhooks.retry(query["id"])


def enable_webhook(manager: Manager, query: Mapping[str, str], _: object) -> bool:
    return cast(QueueManager, manager).webhooks.enable(query["id"])
