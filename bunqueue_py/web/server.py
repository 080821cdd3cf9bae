"""`LocalServer`: the dashboard of `bunqueue-py web`, for a browser on the same machine."""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, ExitStack, suppress
from hmac import compare_digest
from socketserver import ThreadingMixIn
from typing import Any
from wsgiref.simple_server import WSGIRequestHandler, WSGIServer

from bunqueue_py.core.api.manager import Manager
from bunqueue_py.core.clock import new_secret
from bunqueue_py.web.dashboard import Dashboard

IDLE_TIMEOUT = 60
"""Seconds after which a silent connection is closed, since each one holds a thread."""

Connect = Callable[[], AbstractContextManager[Manager]]


class _QuietHandler(WSGIRequestHandler):
    def handle(self) -> None:
        self.connection.settimeout(IDLE_TIMEOUT)
        with suppress(TimeoutError):
            super().handle()

    def log_message(self, *args: Any) -> None:
        """Logs nothing, because each line would contain the secret path of the dashboard."""


class LocalServer(ThreadingMixIn, WSGIServer):
    """Serves at `url`. Calls `connect` for each request, so the file's owner may come and go.
    An action calls `connect_for_action` instead, if given, which may upgrade the storage."""

    daemon_threads = True
    # on Windows, this option would let a second server bind a port that is in use
    allow_reuse_address = sys.platform != "win32"

    def __init__(
        self,
        connect: Connect,
        port: int,
        hide: Sequence[str],
        *,
        read_only: bool,
        connect_for_action: Connect | None = None,
    ) -> None:
        super().__init__(("127.0.0.1", port), _QuietHandler)
        # The secret is in the path, since a browser would also send a cookie to every other port of
        # this host.
        path = f"/{new_secret()}/"
        self.url = f"http://127.0.0.1:{self.server_port}{path}"

        def may(environ: dict[str, Any]) -> str | None:
            if not compare_digest(environ["PATH_INFO"].encode(), path.encode()):
                return None
            return "look" if read_only else "change"

        def application(environ: dict[str, Any], start_response: Any) -> list[bytes]:
            is_action = environ["REQUEST_METHOD"] == "POST" and not read_only
            chosen = (is_action and connect_for_action) or connect
            with ExitStack() as stack:
                dashboard = Dashboard(lambda: stack.enter_context(chosen()), may=may, hide=hide)
                return dashboard.wsgi(environ, start_response)

        self.set_app(application)
