"""Webhooks with a real server that answers, fails, hangs, is slow, or redirects."""

import hashlib
import hmac
import json
import socket
import threading
from base64 import b64encode
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
from urllib3.connection import HTTPConnection

from bunqueue_py import ManagerConfig, Queue, QueueManager, Worker
from tests.support.checks import webhook_sender
from tests.support.waiting import TIMEOUT, until
from tests.support.webhook_server import ANSWERS, URL, FakeReceiver, HookServer, Post, https_server

PRIVATE = ManagerConfig(allow_private_webhooks=True)
SECRET = "only the two of us know"


@pytest.fixture
def server() -> Iterator[HookServer]:
    with HookServer() as server:
        yield server


@pytest.fixture
def manager(monkeypatch: pytest.MonkeyPatch) -> Iterator[QueueManager]:
    monkeypatch.setattr("bunqueue_py.webhooks.deliveries.FIRST_PAUSE_MS", 1)
    monkeypatch.setattr("bunqueue_py.webhooks.requests.TIMEOUT", TIMEOUT)
    monkeypatch.setattr("bunqueue_py.webhooks.sender.TIMEOUT", TIMEOUT)
    with QueueManager(config=PRIVATE) as manager:
        yield manager
    assert not [t for t in threading.enumerate() if "webhook" in t.name], "webhook threads leaked"


def run_one(manager: QueueManager, **options: Any) -> str:
    queue = Queue("mail", manager)
    job = queue.add("x", {"to": "ada"}, **options)
    with Worker(queue, lambda job: {"sent": True}):
        job.result(TIMEOUT)
    return job.id


def shorten_the_wait_for_a_response(monkeypatch: pytest.MonkeyPatch) -> None:
    """Shortens a request's deadline once it is sent. A short timeout could end it before that."""
    getresponse = HTTPConnection.getresponse

    def get_response_soon(connection: HTTPConnection) -> Any:
        connection.sock.deadline._end_ns -= int((TIMEOUT - 0.15) * 1e9)
        return getresponse(connection)

    monkeypatch.setattr(HTTPConnection, "getresponse", get_response_soon)


def test_the_events_of_a_job_are_sent_signed_and_as_json(
    manager: QueueManager, server: HookServer
) -> None:
    events = ["job.pushed", "job.started", "job.completed", "job.failed", "job.progress"]
    hook = manager.webhooks.add(
        server.url("/ok?from=here"), events, secret=SECRET, headers={"Authorization": "Bearer t"}
    )

    def handler(job: Any) -> dict[str, bool]:
        job.update_progress(50, "half")
        if job.name == "bad":
            raise ValueError("no")
        return {"sent": True}

    queue = Queue("mail", manager)
    with Worker(queue, handler):
        good, bad = queue.add("good"), queue.add("bad", attempts=1)
        until(lambda: len(server.requests) == 8, "eight posts")
    until(lambda: manager.webhooks.list()[0].delivered == 8, "eight deliveries")
    bodies = {}
    for request in server.requests:
        assert request.path == "/ok?from=here"
        body, headers = json.loads(request.body), request.headers
        stamp = headers["x-webhook-timestamp"]
        signed = stamp.encode() + b"." + request.body
        expected = hmac.new(SECRET.encode(), signed, hashlib.sha256).hexdigest()
        assert headers["x-webhook-signature"] == expected
        assert headers["x-webhook-event"] == body["event"]
        assert headers["content-type"] == "application/json"
        assert headers["authorization"] == "Bearer t"
        assert body["queue"] == "mail"
        assert abs(int(stamp) - body["timestamp"]) < 60_000
        bodies[body["jobId"], body["event"]] = body
    assert len({request.headers["x-webhook-id"] for request in server.requests}) == 8
    assert bodies[good.id, "job.pushed"]["data"] == {"state": "waiting"}
    assert bodies[good.id, "job.progress"]["progress"] == 50
    assert bodies[good.id, "job.progress"]["data"] == {"message": "half"}
    assert bodies[good.id, "job.completed"]["data"] == {"sent": True}
    assert bodies[bad.id, "job.failed"]["error"] == "ValueError: no"
    assert bodies[bad.id, "job.failed"]["data"]["terminal"] is True
    assert set(bodies[good.id, "job.started"]) == {
        "event",
        "timestamp",
        "jobId",
        "queue",
        "name",
        "group",
        "customId",
    }
    assert manager.webhooks.remove(hook)


def test_a_cancelled_job_is_sent_as_cancelled_and_not_as_failed(manager, server):
    manager.webhooks.add(server.url("/ok"), ["job.failed", "job.cancelled"])
    job = manager.push("mail")
    job.cancel()
    until(lambda: manager.webhooks.list()[0].delivered, "a delivery")
    manager.close()
    bodies = [json.loads(request.body) for request in server.requests]
    assert [(body["event"], body["jobId"]) for body in bodies] == [("job.cancelled", job.id)]


@pytest.mark.parametrize(
    ("path", "error"),
    [
        ("/ok", None),
        ("/created", None),
        ("/hints", None),
        ("/endless", None),
        ("/broken", "the answer was 500"),
        ("/missing", "the answer was 404"),
        ("/redirect", "the answer was 302"),
        ("/nonsense", "BadStatusLine"),
        ("/binary", "BadStatusLine"),
        ("/close", "RemoteDisconnected"),
        pytest.param("/hang", "Timeout", marks=pytest.mark.slow),
        pytest.param("/drip", "Timeout", marks=pytest.mark.slow),
    ],
)
def test_each_answer_of_a_server_is_handled_as_documented(
    manager: QueueManager,
    server: HookServer,
    path: str,
    error: str | None,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("bunqueue_py.webhooks.deliveries.FIRST_PAUSE_MS", 300_000)
    if error == "Timeout":
        shorten_the_wait_for_a_response(monkeypatch)
    manager.webhooks.add(server.url(path), "job.completed")
    run_one(manager)

    def ended() -> bool:
        (hook,) = manager.webhooks.list()
        return hook.delivered + hook.failures_in_a_row == 1

    until(ended, "the end of the try")
    (hook,) = manager.webhooks.list()
    until(lambda: len(server.requests) == 1, "one request, and no redirect is followed")
    assert (hook.delivered, hook.pending) == ((1, 0) if error is None else (0, 1))
    if error is not None:
        assert error in str(hook.last_error)
        assert "secret" not in str(hook.last_error), "the error must not include the response"


def test_a_webhook_stays_enabled_through_an_outage_and_gets_every_event(
    manager: QueueManager, server: HookServer, monkeypatch: pytest.MonkeyPatch, caplog
) -> None:
    monkeypatch.setattr("bunqueue_py.webhooks.deliveries.MAX_PAUSE_MS", 2)
    monkeypatch.setitem(ANSWERS, "/restarts", ANSWERS["/broken"])
    manager.webhooks.add(server.url("/restarts?token=hush"), "job.pushed", secret=SECRET)
    job_ids = {manager.push("q", n).id for n in range(30)}
    until(lambda: manager.webhooks.list()[0].failures_in_a_row >= 25, "many tries have failed")
    ANSWERS["/restarts"] = ANSWERS["/ok"]
    until(lambda: manager.webhooks.list()[0].delivered == 30, "all events arrive")
    assert {json.loads(request.body)["jobId"] for request in server.requests} == job_ids
    assert caplog.text.count("will be retried: the answer was 500") == 1
    assert SECRET not in caplog.text
    assert "hush" not in caplog.text


def test_the_header_retry_after_is_read_from_the_response(server: HookServer, clock) -> None:
    with QueueManager(config=PRIVATE, clock=clock, background=False) as manager:
        manager.webhooks.add(server.url("/busy"), "job.pushed")
        manager.push("q")
        for seconds, requests in ((0, 1), (899, 1), (1, 2)):
            clock.advance(seconds=seconds)
            manager.run_pending()
            assert len(server.requests) == requests


def test_the_test_method_sends_one_request_and_returns_the_outcome(
    manager: QueueManager, server: HookServer
) -> None:
    good = manager.webhooks.add(server.url("/ok"), "job.failed", secret=SECRET)
    bad = manager.webhooks.add(server.url("/broken"), "job.failed")
    manager.webhooks.disable(good)
    assert manager.webhooks.test(good).ok
    result = manager.webhooks.test(bad)
    assert (result.ok, result.status, result.error) == (False, 500, "the answer was 500")
    assert [json.loads(r.body)["event"] for r in server.requests] == ["webhook.test"] * 2


def test_a_host_that_later_resolves_to_an_internal_address_is_not_contacted(
    server: HookServer,
) -> None:
    """To prevent DNS rebinding, the sender must connect to the same address that it has checked."""
    # The test server's address comes before the public one, so a broken check would connect to the
    # test server.
    answers = [["1.1.1.1"], ["127.0.0.1"], ["127.0.0.1", "1.1.1.1"], ["::ffff:127.0.0.1"]]
    asked = []

    def resolve(host: str, port: int, *more: Any) -> list[Any]:
        asked.append(host)
        found = answers[min(len(asked), len(answers)) - 1]
        return [(socket.AF_INET, socket.SOCK_STREAM, 6, "", (a, server.port)) for a in found]

    with QueueManager() as manager:
        webhook_sender(manager).resolve = resolve
        hook = manager.webhooks.add(f"http://rebind.example:{server.port}/ok", "job.pushed")
        for bad in ("127.0.0.1", "127.0.0.1", "::ffff:127.0.0.1"):
            result = manager.webhooks.test(hook)
            assert not result.ok
            assert f"resolves to {bad}, which is not a public address" in str(result.error)
    assert server.requests == []
    assert asked == ["rebind.example"] * 4


def test_the_connection_uses_the_address_that_was_checked(
    manager: QueueManager, server: HookServer
) -> None:
    asked = []

    def resolve(host: str, port: int, *more: Any) -> list[Any]:
        asked.append((host, port))
        return [(socket.AF_INET, socket.SOCK_STREAM, 6, "", ("127.0.0.1", server.port))]

    webhook_sender(manager).resolve = resolve
    hook = manager.webhooks.add("http://no.such.name.example/ok", "job.pushed")
    assert manager.webhooks.test(hook).ok
    assert asked == [("no.such.name.example", 80)]
    assert server.requests[0].headers["host"] == "no.such.name.example"


def test_the_next_address_of_a_host_is_tried_if_the_first_does_not_answer(
    server: HookServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("bunqueue_py.webhooks.http.NEXT_ADDRESS", 0.05)
    with ExitStack() as stack:
        # Fill the backlog of a socket that never accepts, so that further connections get no
        # answer.
        dead = stack.enter_context(socket.create_server(("127.0.0.1", 0), backlog=0))
        for _ in range(4):
            waits = stack.enter_context(socket.socket())
            waits.setblocking(False)
            waits.connect_ex(dead.getsockname())
        manager = stack.enter_context(QueueManager(config=PRIVATE))
        ports = [dead.getsockname()[1], server.port]
        webhook_sender(manager).resolve = lambda *given: [
            (socket.AF_INET, socket.SOCK_STREAM, 6, "", ("127.0.0.1", port)) for port in ports
        ]
        hook = manager.webhooks.add("http://two.example/ok", "job.pushed")
        assert manager.webhooks.test(hook).ok
    assert len(server.requests) == 1


@pytest.mark.parametrize(
    ("secret", "key"),
    [
        (SECRET, SECRET.encode()),
        ("whsec_" + b64encode(b"bytes \xff" * 4).decode(), b"bytes \xff" * 4),
        ("whsec_not in base64", b"whsec_not in base64"),
    ],
)
def test_requests_are_signed_as_standard_webhooks_requires(
    manager: QueueManager, server: HookServer, secret: str, key: bytes
) -> None:
    manager.webhooks.add(server.url("/flaky"), "job.pushed", secret=secret)
    manager.push("mail")
    until(lambda: len(server.requests) == 3, "three tries")
    for request in server.requests:
        headers = request.headers
        assert headers["webhook-id"] == headers["x-webhook-id"]
        assert headers["webhook-timestamp"] == headers["x-webhook-timestamp"][:-3]
        signed = f"{headers['webhook-id']}.{headers['webhook-timestamp']}.".encode() + request.body
        digest = hmac.new(key, signed, hashlib.sha256).digest()
        assert headers["webhook-signature"] == "v1," + b64encode(digest).decode()
    assert len({request.headers["webhook-id"] for request in server.requests}) == 1


def test_the_user_agent_can_be_replaced(manager: QueueManager, server: HookServer) -> None:
    hook = manager.webhooks.add(server.url("/ok"), "job.pushed", headers={"user-agent": "shop/1"})
    assert manager.webhooks.test(hook).ok
    (request,) = server.requests
    assert request.headers["user-agent"] == "shop/1"
    assert "webhook-signature" not in request.headers, "there is no secret"


def test_a_hosts_trailing_dot_is_kept_for_the_lookup(manager, tmp_path, monkeypatch) -> None:
    """Without the dot, the resolver could append a search domain, and find another host."""
    asked = []
    with https_server(tmp_path / "cert.pem") as server:
        monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "cert.pem"))
        address = (socket.AF_INET, socket.SOCK_STREAM, 6, "", ("127.0.0.1", server.port))
        webhook_sender(manager).resolve = lambda host, *more: asked.append(host) or [address]
        hook = manager.webhooks.add("https://hook.example./ok", "job.pushed")
        assert manager.webhooks.test(hook).ok
    assert asked == ["hook.example."]
    assert server.requests[0].headers["host"] == "hook.example"


def test_urllib3_cannot_make_a_connection_of_its_own(manager, server, monkeypatch) -> None:
    request = HTTPConnection.request

    def reconnect(connection, *arguments, **options):
        connection.close()
        request(connection, *arguments, **options)

    monkeypatch.setattr(HTTPConnection, "request", reconnect)
    result = manager.webhooks.test(manager.webhooks.add(server.url("/ok"), "job.pushed"))
    assert "an address that was not checked" in result.error
    assert server.requests == []


def test_a_server_without_a_known_certificate_is_refused(
    manager: QueueManager, server: HookServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    # This server never answers the handshake.
    monkeypatch.setattr("bunqueue_py.webhooks.requests.TIMEOUT", 0.15)
    hook = manager.webhooks.add(f"https://127.0.0.1:{server.port}/ok", "job.pushed")
    assert not manager.webhooks.test(hook).ok


def test_tls_is_checked_against_the_known_certificates(
    manager: QueueManager, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    cert = tmp_path / "cert.pem"
    with https_server(cert) as server:
        address = (socket.AF_INET, socket.SOCK_STREAM, 6, "", ("127.0.0.1", server.port))
        webhook_sender(manager).resolve = lambda *given: [address]
        good = manager.webhooks.add(f"https://hook.example:{server.port}/ok", "job.pushed")
        other = manager.webhooks.add(f"https://other.example:{server.port}/ok", "job.pushed")
        refused = manager.webhooks.test(good)
        assert not refused.ok
        assert "certificate verify failed" in str(refused.error).lower()
        monkeypatch.setenv("SSL_CERT_FILE", str(cert))
        assert manager.webhooks.test(good).ok, "a certificate for the URL's host must be accepted"
        assert not manager.webhooks.test(other).ok, "a certificate for another host must be refused"
        assert len(server.requests) == 1


def test_a_closing_manager_sends_its_last_events(server: HookServer, monkeypatch) -> None:
    monkeypatch.setattr("bunqueue_py.webhooks.sender.CLOSE_S", TIMEOUT)
    with QueueManager(config=PRIVATE) as manager:
        manager.webhooks.add(server.url("/ok"), "job.pushed")
        manager.push_batch("q", [("job", n) for n in range(20)])
    assert len(server.requests) == 20


def test_a_closing_manager_abandons_a_hanging_request(server: HookServer, monkeypatch) -> None:
    monkeypatch.setattr("bunqueue_py.webhooks.sender.CLOSE_S", 0.05)
    with QueueManager(config=PRIVATE) as manager:
        manager.webhooks.add(server.url("/hang"), "job.pushed")
        manager.push("q")
        until(lambda: server.to("/hang"), "the request")
        assert not manager.close()
    server.release.set()
    until(lambda: not any("webhook" in t.name for t in threading.enumerate()), "its end")


def test_hanging_receivers_delay_no_other_receiver_and_no_job(server: HookServer) -> None:
    with QueueManager(config=PRIVATE) as manager:
        for number in range(40):
            manager.webhooks.add(server.url(f"/hang?{number}"), "job.pushed", queue="slow")
        manager.push_batch("slow", [("job", n) for n in range(8)])
        until(lambda: len({request.path for request in server.requests}) == 40, "all hang")
        manager.webhooks.add(server.url("/ok"), "job.completed")
        for _ in range(8):
            run_one(manager)
        until(lambda: manager.webhooks.list()[-1].delivered == 8, "the other gets its events")
        assert manager.stats().memory["webhook_deliveries"] == 320
        for hook in manager.webhooks.list():
            manager.webhooks.disable(hook)
        server.release.set()


def test_a_receiver_gets_three_requests_at_a_time(server: HookServer) -> None:
    with QueueManager(config=PRIVATE) as manager:
        slow = manager.webhooks.add(server.url("/hang"), "job.pushed")
        manager.webhooks.add(server.url("/ok"), "job.pushed")
        manager.push_batch("q", [("job", n) for n in range(8)])
        until(lambda: len(server.to("/ok")) == 8 and len(server.to("/hang")) >= 3, "requests")
        manager.webhooks.disable(slow)
        server.release.set()
    assert len(server.to("/hang")) == 3


@pytest.fixture
def https(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[HookServer]:
    with https_server(tmp_path / "cert.pem") as server:
        monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "cert.pem"))
        yield server


def test_over_https_an_event_survives_5xx_and_410_disables_a_webhook(https, manager) -> None:
    for path in ("/flaky", "/gone"):
        manager.webhooks.add(https.url(path), "job.pushed")
    manager.push("q")

    def states() -> list[tuple[bool, int, int]]:
        return [(hook.enabled, hook.delivered, hook.pending) for hook in manager.webhooks.list()]

    until(lambda: states() == [(True, 1, 0), (False, 0, 1)], "a delivery, and a disabled webhook")
    assert (len(https.to("/flaky")), len(https.to("/gone"))) == (3, 1)


@pytest.mark.parametrize("per_webhook", [1, 3])
def test_retries_without_an_answer_delay_no_new_event(manager, monkeypatch, per_webhook) -> None:
    monkeypatch.setattr("bunqueue_py.webhooks.sender.REQUESTS_PER_WEBHOOK", per_webhook)
    receiver, release = FakeReceiver(monkeypatch), threading.Event()

    def answer(post: Post) -> int:
        if post.body["name"] == "good":
            return 200
        if receiver.job_ids().count(post.body["jobId"]) == 1:
            return 500
        release.wait(TIMEOUT)
        return 200

    receiver.answer = answer
    manager.webhooks.add(URL, "job.pushed")
    manager.push_batch("q", [("bad", n) for n in range(5)])
    until(lambda: len(receiver.posts) > 5, "a retry")
    try:
        for number in range(1, 6):
            manager.push("q", name="good")
            until(lambda n=number: manager.webhooks.list()[0].delivered == n, "the new event")
    finally:
        release.set()


def test_a_receiver_that_is_down_gets_three_new_events_at_a_time(
    server: HookServer, manager: QueueManager, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("bunqueue_py.webhooks.deliveries.FIRST_PAUSE_MS", 300_000)
    monkeypatch.setitem(ANSWERS, "/hang", ANSWERS["/broken"])
    down = manager.webhooks.add(server.url("/hang"), "job.pushed")
    manager.push("q")
    until(lambda: manager.webhooks.list()[0].failures_in_a_row, "a failure")
    monkeypatch.delitem(ANSWERS, "/hang")
    manager.webhooks.add(server.url("/ok"), "job.pushed")
    manager.push_batch("q", [("job", n) for n in range(8)])
    until(lambda: len(server.to("/ok")) == 8 and len(server.to("/hang")) >= 4, "requests")
    manager.webhooks.disable(down)
    server.release.set()
    manager.close()
    assert len(server.to("/hang")) == 4


def test_an_error_does_not_quote_a_receiver_that_repeats_the_request(manager, server) -> None:
    url = server.url("/echo?token=hush")
    hook = manager.webhooks.add(url, "job.pushed", headers={"X-Key": "hush"})
    assert manager.webhooks.test(hook).error == "BadStatusLine: the answer is not valid HTTP"
