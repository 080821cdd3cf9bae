"""`--metrics`: serves the metrics of a worker process to Prometheus."""

from __future__ import annotations

import re
from typing import NamedTuple

from bunqueue_py.core.util import forks
from bunqueue_py.errors import ValidationError
from bunqueue_py.observe.metrics import Metrics


class Address(NamedTuple):
    host: str
    port: int


def parse_address(text: str) -> Address:
    """
    >>> parse_address("9100"), parse_address("[::1]:9100")
    (Address(host='127.0.0.1', port=9100), Address(host='::1', port=9100))
    """
    host, _, port = text.strip().rpartition(":")
    if not re.fullmatch(r"[0-9]{1,5}", port) or int(port) > 65_535:
        raise ValidationError(f"--metrics takes a port, or HOST:PORT, not {text!r}")
    return Address(host.strip("[]") or "127.0.0.1", int(port))


class MetricsServer:
    """Serves from its creation until `close`. Raises `ValidationError` if that is impossible."""

    def __init__(self, address: Address, metrics: Metrics) -> None:
        try:
            from bunqueue_py.observe.collector import start_server
        except ImportError:
            raise ValidationError(
                "--metrics needs prometheus_client: pip install 'bunqueue-py[metrics]'"
            ) from None
        host = f"[{address.host}]" if ":" in address.host else address.host
        try:
            self._server = start_server(address.host, address.port, metrics.collector())
        except (OSError, UnicodeError) as error:
            raise ValidationError(
                f"--metrics cannot listen on {host}:{address.port}: {error}. Each worker process "
                "needs a free port of its own"
            ) from None
        self.url = f"http://{host}:{self._server.server_port}/metrics"
        # A forked child that outlives this process would keep the port from the next worker.
        forks.on_fork(self._server.socket.close)

    def close(self) -> None:
        self._server.shutdown()
        self._server.server_close()
