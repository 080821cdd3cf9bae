"""Posts one HTTP request for a webhook. Only this module imports urllib3 (extra `webhooks`).

Unless private addresses are allowed, it checks that the host's addresses are public. It then
connects to one of those addresses itself, without a second DNS lookup, and gives urllib3 the
socket. It follows no redirect, uses no proxy, and reads only the status and headers of the
response.
"""

from __future__ import annotations

import os
import socket
import ssl
from collections.abc import Callable
from functools import lru_cache
from http.client import HTTPException, HTTPResponse
from typing import Any, NamedTuple

from bunqueue_py.webhooks.model import Target, refused_addresses

try:
    from urllib3.connection import HTTPConnection, HTTPSConnection
    from urllib3.exceptions import HTTPError
except ImportError as error:
    raise ImportError("webhooks need urllib3: pip install 'bunqueue-py[webhooks]'") from error

NEXT_ADDRESS = 2.0
"""Seconds that an address has to accept a connection before the host's next one is tried."""

Resolve = Callable[..., list[Any]]
"""The type of `socket.getaddrinfo`."""


class RefusedAddressError(Exception):
    """The host resolves to an address that is not allowed."""


class _Deadline:
    """The time at which a request must have ended."""

    def __init__(self, elapsed_ns: Callable[[], int], seconds: float) -> None:
        self._elapsed_ns = elapsed_ns
        self._end_ns = elapsed_ns() + int(seconds * 1e9)

    def left(self) -> float:
        """The seconds that are left. Raises `TimeoutError` if there are none."""
        left = (self._end_ns - self._elapsed_ns()) / 1e9
        if left <= 0:
            raise TimeoutError("the request took too long")
        return left


class _HttpSocket(socket.socket):
    """A socket that gives each call only the time left until the deadline. A server that sends a
    byte now and then must not occupy a sender for ever."""

    deadline: _Deadline | None = None

    def recv_into(self, *args: Any, **options: Any) -> int:
        if self.deadline is not None:
            self.settimeout(self.deadline.left())
        return super().recv_into(*args, **options)

    def sendall(self, *args: Any, **options: Any) -> None:
        if self.deadline is not None:
            self.settimeout(self.deadline.left())
        super().sendall(*args, **options)


class _HttpsSocket(_HttpSocket, ssl.SSLSocket):
    """A TLS socket whose reads and writes get only the time left until the deadline. Writes need
    the limit too, because Python sends TLS data in pieces."""

    def send(self, *args: Any, **options: Any) -> int:
        if self.deadline is not None:
            self.settimeout(self.deadline.left())
        return super().send(*args, **options)


def addresses_of(host: str, port: int, resolve: Resolve) -> list[Any]:
    """The addresses of the host, in the form of `getaddrinfo`. Raises `OSError`."""
    try:
        addresses = resolve(host, port, 0, socket.SOCK_STREAM)
    except UnicodeError as error:
        raise OSError(f"{host} cannot be looked up: {error}") from None
    if not addresses:
        raise OSError(f"{host} has no address")
    return addresses


def _connect(addresses: list[Any], deadline: _Deadline) -> socket.socket:
    """Connects to the first of the addresses that accepts."""
    problem: OSError = OSError("no address")
    for number, (family, kind, proto, _, address) in enumerate(addresses, 1):
        sock = _HttpSocket(family, kind, proto)
        try:
            left = deadline.left()
            sock.settimeout(left if number == len(addresses) else min(NEXT_ADDRESS, left / 2))
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            sock.connect(address)
            sock.settimeout(deadline.left())
            sock.deadline = deadline
        except OSError as error:
            sock.close()
            problem = error
        except BaseException:
            sock.close()
            raise
        else:
            return sock
    raise problem


class _FinalResponse(HTTPResponse):
    """Skips interim responses, such as `103 Early Hints`. Python itself skips only 100."""

    def begin(self) -> None:
        super().begin()
        while 102 <= self.status < 200:
            self.headers = None  # type: ignore[assignment]  # Otherwise `begin` does nothing.
            super().begin()


class _GivenSocket(HTTPConnection):
    """A connection that must use the socket that `post` has connected."""

    response_class = _FinalResponse

    def connect(self) -> None:
        raise RefusedAddressError("urllib3 tried to connect to an address that was not checked")


class _GivenTlsSocket(_GivenSocket, HTTPSConnection):
    """The same for HTTPS, whose default port the header `Host` leaves out."""


_CONTEXT_LIFETIME_NS = 60_000_000_000


def _tls_context(now_ns: int) -> ssl.SSLContext:
    """Returns the TLS context. Reading the trusted certificates costs many times as much as a
    request, so the context is replaced only every minute, when the file of the certificates
    changes, and when a test or truststore patches `ssl`."""
    paths = ssl.get_default_verify_paths()
    modified = paths.cafile and os.stat(paths.cafile).st_mtime_ns
    period = now_ns // _CONTEXT_LIFETIME_NS
    return _context_for((period, paths, modified, ssl.create_default_context, ssl.SSLContext))


@lru_cache(1)
def _context_for(circumstances: object) -> ssl.SSLContext:
    context = ssl.create_default_context()
    context.sslsocket_class = _HttpsSocket
    return context


class Response(NamedTuple):
    status: int
    retry_after: str | None = None


def post(
    target: Target,
    body: bytes,
    headers: dict[str, str],
    *,
    timeout: float,
    elapsed_ns: Callable[[], int],
    resolve: Resolve,
    allow_private: bool,
) -> Response:
    """Posts the body. Everything but the lookup of the name must be done within `timeout` seconds.
    Raises one of `PROBLEMS`."""
    deadline = _Deadline(elapsed_ns, timeout)
    addresses = addresses_of(target.host, target.port, resolve)
    if not allow_private:
        refused = refused_addresses(target.host, (str(entry[4][0]) for entry in addresses))
        if refused is not None:
            raise RefusedAddressError(refused)
    # A trailing dot matters only for the lookup, where it turns off the search domains.
    name = target.host.rstrip(".")
    kind = _GivenTlsSocket if target.scheme == "https" else _GivenSocket
    connection = kind(name, target.port, timeout=timeout)
    try:
        connection.sock = sock = _connect(addresses, deadline)
        if target.scheme == "https":
            connection.sock = _tls_context(elapsed_ns()).wrap_socket(sock, server_hostname=name)
            if isinstance(connection.sock, _HttpsSocket):
                connection.sock.deadline = deadline
        connection.request("POST", target.path, body=body, headers=headers, preload_content=False)
        with connection.getresponse() as response:
            return Response(response.status, response.headers.get("Retry-After"))
    finally:
        connection.close()


MALFORMED = (HTTPError, HTTPException)
"""The exceptions for an answer that is not valid HTTP. They may quote that answer."""
PROBLEMS = (RefusedAddressError, OSError, *MALFORMED, ValueError)
"""The exceptions that `post` may raise."""
