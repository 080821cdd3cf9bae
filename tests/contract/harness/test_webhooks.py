"""A harness posts to a webhook only when the test asks for it."""

import pytest

from bunqueue_py import ManagerConfig
from bunqueue_py.testing import Harness
from tests.support.webhook_server import HookServer

pytest.importorskip("urllib3")


def test_only_send_webhooks_sends():
    with HookServer() as server:
        with Harness(config=ManagerConfig(allow_private_webhooks=True)) as h:
            h.manager.webhooks.add(server.url("/ok"), "job.pushed")
            h.queue("q").add("first")
            h.advance(hours=1)
            h.manager.run_pending()
            assert server.requests == []
            assert h.send_webhooks() == 1
            h.queue("q").add("second")
        assert len(server.requests) == 1
