"""A local HTTP server whose path says how it answers, and which keeps all requests."""

import json
import shutil
import socket
import ssl
import subprocess
import threading
from pathlib import Path
from types import TracebackType
from typing import Any, NamedTuple

import pytest

ANSWERS = {
    "/ok": b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok",
    "/created": b"HTTP/1.1 201 Created\r\nContent-Length: 0\r\n\r\n",
    "/broken": b"HTTP/1.1 500 Oops\r\nContent-Length: 6\r\n\r\nsecret",
    "/missing": b"HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n",
    "/gone": b"HTTP/1.1 410 Gone\r\nContent-Length: 0\r\n\r\n",
    "/hints": b"HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\n" * 2 + b"HTTP/1.1 204 Ok\r\n\r\n",
    "/busy": b"HTTP/1.1 429 Busy\r\nretry-after: 900\r\nContent-Length: 0\r\n\r\n",
    "/binary": b"\0\xff\r\n\r\n",
    "/nonsense": b"SMTP 220 hello\r\n\r\n",
}


class Request(NamedTuple):
    path: str
    headers: dict[str, str]
    body: bytes


class HookServer:
    """Listens on a loopback port. `/redirect` answers 302 to `/ok`; `/hang` never answers, and
    `/drip` sends a byte of its head every 10 ms, until `release` is set; `/close` hangs up;
    `/endless` sends a body that has no end; `/flaky` fails twice, then answers 200; `/echo` sends
    the request back."""

    def __init__(self, context: ssl.SSLContext | None = None) -> None:
        self._context = context
        self.requests: list[Request] = []
        self.release = threading.Event()
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.port: int = self._listener.getsockname()[1]
        self._threads: list[threading.Thread] = []
        self._accepting = threading.Thread(target=self._accept, daemon=True)

    def url(self, path: str) -> str:
        scheme = "http" if self._context is None else "https"
        return f"{scheme}://127.0.0.1:{self.port}{path}"

    def __enter__(self) -> "HookServer":
        self._accepting.start()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.release.set()
        # Connect once, to wake the thread that waits in `accept()`.
        socket.create_connection(("127.0.0.1", self.port)).close()
        self._accepting.join()
        self._listener.close()
        for thread in self._threads:
            thread.join()

    def to(self, path: str) -> list[Request]:
        """The requests to that path."""
        return [request for request in self.requests if request.path == path]

    def _accept(self) -> None:
        while not self.release.is_set():
            sock, _ = self._listener.accept()
            thread = threading.Thread(target=self._serve, args=(sock,), daemon=True)
            self._threads.append(thread)
            thread.start()

    def _serve(self, sock: socket.socket) -> None:
        try:
            if self._context is not None:
                sock = self._context.wrap_socket(sock, server_side=True)
            with sock:
                self._answer(sock)
        except OSError:
            sock.close()  # the sender has hung up

    def _answer(self, sock: socket.socket) -> None:
        request = _read(sock)
        if request is None:
            return
        self.requests.append(request)
        path = request.path.partition("?")[0]
        if path in ANSWERS:
            sock.sendall(ANSWERS[path])
        elif path == "/redirect":
            where = self.url("/ok").encode()
            sock.sendall(
                b"HTTP/1.1 302 Found\r\nLocation: " + where + b"\r\nContent-Length: 0\r\n\r\n"
            )
        elif path == "/flaky":
            sock.sendall(ANSWERS["/ok" if len(self.to(path)) > 2 else "/broken"])
        elif path == "/echo":
            sock.sendall(f"POST {request.path} {request.headers}\r\n\r\n".encode())
        elif path == "/hang":
            self.release.wait()
        elif path == "/drip":
            sock.sendall(b"HTTP/1.1 200 OK\r\n")
            while not self.release.wait(0.01):
                sock.sendall(b"x")
        elif path == "/endless":
            sock.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
            while not self.release.is_set():
                sock.sendall(b"x" * 65_536)


def https_server(cert: Path) -> HookServer:
    """Returns a server with a new certificate for hook.example and 127.0.0.1, saved at `cert`."""
    key = cert.with_suffix(".key")
    openssl = shutil.which("openssl")
    if openssl is None:
        pytest.skip("makes its certificate with openssl, which is not here")
    make = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 2"
    names = ["-subj", "/CN=hook.example", "-addext", "subjectAltName=DNS:hook.example,IP:127.0.0.1"]
    config = cert.with_suffix(".cnf")  # On Windows, openssl often has no default configuration.
    config.write_text("[req]\ndistinguished_name = names\n[names]\n")
    files = ["-config", str(config), "-out", str(cert), "-keyout", str(key)]
    subprocess.run([openssl, *make.split(), *names, *files], check=True, capture_output=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(cert, key)
    return HookServer(context)


def _read(sock: socket.socket) -> Request | None:
    data = b""
    while b"\r\n\r\n" not in data:
        part = sock.recv(65_536)
        if not part:
            return None
        data += part
    head, _, body = data.partition(b"\r\n\r\n")
    first, *lines = head.decode("latin-1").split("\r\n")
    headers = {}
    for line in lines:
        name, _, value = line.partition(":")
        headers[name.lower()] = value.strip()
    while len(body) < int(headers.get("content-length", 0)):
        body += sock.recv(65_536)
    return Request(first.split(" ")[1], headers, body)


URL = "https://hook.example/"
SECRET = "hush, only the two of us know"


class Post(NamedTuple):
    path: str
    headers: dict[str, str]
    body: dict[str, Any]
    at_s: float

    @property
    def id(self) -> str:
        return self.headers["webhook-id"]


class FakeReceiver:
    """Takes the place of the network. `answer(post)` returns the status, or the status and the
    header `Retry-After`."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.posts: list[Post] = []
        self.answer: Any = lambda post: 200
        monkeypatch.setattr("bunqueue_py.webhooks.http.post", self._post)
        monkeypatch.setattr("bunqueue_py.webhooks.http.addresses_of", lambda *given: to()("", 0))

    def answers(self, answer: Any) -> None:
        self.answer = lambda post: answer

    def job_ids(self) -> list[str]:
        return [post.body["jobId"] for post in self.posts]

    def _post(self, target: Any, body: bytes, headers: dict[str, str], **options: Any) -> Any:
        at_s = int(headers["X-Webhook-Timestamp"]) / 1000
        self.posts.append(post := Post(target.path, headers, json.loads(body), at_s))
        answer = self.answer(post)
        return answer if isinstance(answer, tuple) else (answer, None)


def to(*addresses: str) -> Any:
    """A fake `getaddrinfo` that returns these addresses, or fails if there are none."""

    def resolve(host: str, port: int, *more: Any) -> list[Any]:
        if not addresses:
            raise socket.gaierror("no such name")
        return [(socket.AF_INET, socket.SOCK_STREAM, 6, "", (a, port)) for a in addresses]

    return resolve
