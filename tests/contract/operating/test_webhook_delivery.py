"""Webhooks with a real server that answers, fails, hangs, is slow, or redirects."""

import hashlib
import hmac
import json
import logging
import socket
import threading
from base64 import b64encode
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

from bunqueue_py import JobEvent, ManagerConfig, Queue, QueueManager, Worker
from tests.support.checks import webhook_sender
from tests.support.waiting import TIMEOUT, until
from tests.support.webhook_server import ANSWERS, HookServer, https_server

PRIVATE = ManagerConfig(allow_private_webhooks=True)
SECRET = "only the two of us know"
SHARE = 3
"""Senders that one webhook may keep busy."""


@pytest.fixture
def server() -> Iterator[HookServer]:
    with HookServer() as server:
        yield server


@pytest.fixture
def manager(monkeypatch: pytest.MonkeyPatch) -> Iterator[QueueManager]:
    monkeypatch.setattr("bunqueue_py.engines.runtime.webhooks.FIRST_RETRY_MS", 1)
    monkeypatch.setattr("bunqueue_py.engines.runtime.webhooks.TIMEOUT", TIMEOUT)
    with QueueManager(config=PRIVATE) as manager:
        yield manager
    assert not [t for t in threading.enumerate() if "webhook" in t.name], "webhook threads leaked"


def run_one(manager: QueueManager, **options: Any) -> str:
    queue = Queue("mail", manager)
    job = queue.add("x", {"to": "ada"}, **options)
    with Worker(queue, lambda job: {"sent": True}):
        job.result(TIMEOUT)
    return job.id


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
    assert set(bodies[good.id, "job.started"]) == {"event", "timestamp", "jobId", "queue"}
    assert manager.webhooks.remove(hook)


def test_a_cancelled_job_is_sent_as_cancelled_and_not_as_failed(manager, server):
    manager.webhooks.add(server.url("/ok"), ["job.failed", "job.cancelled"])
    job = manager.push("mail")
    job.cancel()
    until(lambda: manager.webhooks.list()[0].delivered, "a delivery")
    manager.close()
    bodies = [json.loads(request.body) for request in server.requests]
    assert [(body["event"], body["jobId"]) for body in bodies] == [("job.cancelled", job.id)]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("path", "tries", "error"),
    [
        ("/ok", 1, None),
        ("/created", 1, None),
        ("/flaky", 3, None),
        ("/endless", 1, None),
        ("/broken", 3, "the answer was 500"),
        ("/missing", 3, "the answer was 404"),
        ("/redirect", 3, "the answer was 302"),
        ("/nonsense", 3, "BadStatusLine"),
        ("/close", 3, "RemoteDisconnected"),
        ("/hang", 3, "Timeout"),
        ("/drip", 3, "Timeout"),
    ],
)
def test_each_answer_of_a_server_is_handled_as_documented(
    manager: QueueManager,
    server: HookServer,
    path: str,
    tries: int,
    error: str | None,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    if error == "Timeout":
        monkeypatch.setattr("bunqueue_py.engines.runtime.webhooks.TIMEOUT", 0.15)
    manager.webhooks.add(server.url(path), "job.completed")
    run_one(manager)

    def ended() -> bool:
        (hook,) = manager.webhooks.list()
        return hook.delivered + hook.failed == 1

    until(ended, "the end of the delivery")
    (hook,) = manager.webhooks.list()
    assert len(server.requests) == tries, "wrong number of tries, or a redirect was followed"
    assert len({request.headers["x-webhook-id"] for request in server.requests}) == 1
    assert (hook.delivered, hook.failed) == ((1, 0) if error is None else (0, 1))
    if error is not None:
        assert error in str(hook.last_error)
        assert "secret" not in str(hook.last_error), "the error must not include the response"


def test_a_webhook_that_fails_twenty_times_in_a_row_is_disabled_and_logged(
    manager: QueueManager, server: HookServer, caplog: pytest.LogCaptureFixture
) -> None:
    hook = manager.webhooks.add(server.url("/broken?token=hush"), "job.pushed", secret=SECRET)
    reported: list[JobEvent] = []
    manager.events.subscribe(reported.append, types="health")
    with caplog.at_level(logging.INFO, "bunqueue_py"):
        for n in range(20):
            manager.push("q", n)
        until(lambda: not manager.webhooks.list()[0].enabled, "it is disabled")
        until(lambda: reported, "an event")
    assert reported[0].reason == "webhook_disabled"
    assert hook in str(reported[0].error)
    assert any("is disabled" in record.getMessage() for record in caplog.records)
    assert "disable_failing_webhooks=False" in caplog.text
    assert "are failing" not in caplog.text
    assert SECRET not in caplog.text
    assert "hush" not in caplog.text
    before = len(server.requests)
    manager.push("q")
    assert manager.webhooks.enable(hook)
    assert manager.webhooks.list()[0].failures_in_a_row == 0
    manager.push("q")
    until(lambda: len(server.requests) == before + 3, "the request is repeated")


def test_a_webhook_can_stay_enabled_through_an_outage_and_gets_every_later_event(
    server: HookServer, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr("bunqueue_py.engines.runtime.webhooks.FIRST_RETRY_MS", 1)
    monkeypatch.setitem(ANSWERS, "/restarts", ANSWERS["/broken"])
    config = ManagerConfig(allow_private_webhooks=True, disable_failing_webhooks=False)
    with QueueManager(config=config) as manager:
        manager.webhooks.add(server.url("/restarts"), "job.pushed")
        for n in range(25):
            manager.push("q", n)
        until(lambda: manager.webhooks.list()[0].failures_in_a_row == 25, "all have failed")
        server.requests.clear()
        ANSWERS["/restarts"] = ANSWERS["/ok"]
        later = {manager.push("q", n).id for n in range(5)}
        until(lambda: manager.webhooks.list()[0].delivered == 5, "the later events arrive")
    assert {json.loads(request.body)["jobId"] for request in server.requests} == later
    assert caplog.text.count("are failing: the answer was 500") == 1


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
        webhook_sender(manager)._resolve = resolve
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

    webhook_sender(manager)._resolve = resolve
    hook = manager.webhooks.add("http://no.such.name.example/ok", "job.pushed")
    assert manager.webhooks.test(hook).ok
    assert asked == [("no.such.name.example", 80)]
    assert server.requests[0].headers["host"] == "no.such.name.example"


def test_the_next_address_of_a_host_is_tried_if_the_first_does_not_answer(
    server: HookServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("bunqueue_py.engines.runtime.http.NEXT_ADDRESS", 0.05)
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
        webhook_sender(manager)._resolve = lambda *given: [
            (socket.AF_INET, socket.SOCK_STREAM, 6, "", ("127.0.0.1", port)) for port in ports
        ]
        hook = manager.webhooks.add("http://two.example/ok", "job.pushed")
        assert manager.webhooks.test(hook).ok
    assert len(server.requests) == 1


@pytest.mark.parametrize(
    ("secret", "key"),
    [
        (SECRET, SECRET.encode()),
        ("whsec_" + b64encode(b"bytes \xff").decode(), b"bytes \xff"),
        ("whsec_no base64", b"whsec_no base64"),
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


def test_adding_a_webhook_that_repeats_an_enabled_one_logs_a_warning(
    manager: QueueManager, server: HookServer, caplog: pytest.LogCaptureFixture
) -> None:
    url = server.url("/ok?token=hush")
    first = manager.webhooks.add(url, "job.pushed", secret=SECRET)
    manager.webhooks.add(url, "job.pushed", queue="mail", secret="with a \0")
    manager.webhooks.add(url, "job.pushed", headers={"X-Tenant": "ann"})
    manager.webhooks.add(url + "ed", "job.pushed")
    manager.webhooks.disable(manager.webhooks.add(url, "job.failed"))
    manager.webhooks.add(url, "job.failed")
    assert "repeats" not in caplog.text
    second = manager.webhooks.add(url, "job.pushed", secret="a new secret")
    assert f"webhook {second} repeats webhook {first}" in caplog.text
    manager.webhooks.add(url, "job.pushed")
    assert (caplog.text.count("repeats"), len(manager.webhooks)) == (1, 8)
    assert "hush" not in caplog.text


def test_custom_headers_replace_the_default_ones_of_the_same_name(
    manager: QueueManager, server: HookServer
) -> None:
    own = {"Webhook-Id": "billing", "user-agent": "shop/1"}
    hook = manager.webhooks.add(server.url("/ok"), "job.pushed", headers=own)
    assert manager.webhooks.test(hook).ok
    (request,) = server.requests
    assert request.headers["webhook-id"] == "billing"
    assert request.headers["user-agent"] == "shop/1"
    assert "webhook-signature" not in request.headers, "there is no secret"


def test_a_server_without_a_known_certificate_is_refused(
    manager: QueueManager, server: HookServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    # This server never answers the handshake.
    monkeypatch.setattr("bunqueue_py.engines.runtime.webhooks.TIMEOUT", 0.15)
    hook = manager.webhooks.add(f"https://127.0.0.1:{server.port}/ok", "job.pushed")
    assert not manager.webhooks.test(hook).ok


def test_tls_is_checked_against_the_known_certificates(
    manager: QueueManager, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    cert = tmp_path / "cert.pem"
    with https_server(cert) as server:
        address = (socket.AF_INET, socket.SOCK_STREAM, 6, "", ("127.0.0.1", server.port))
        webhook_sender(manager)._resolve = lambda *given: [address]
        good = manager.webhooks.add(f"https://hook.example:{server.port}/ok", "job.pushed")
        other = manager.webhooks.add(f"https://other.example:{server.port}/ok", "job.pushed")
        refused = manager.webhooks.test(good)
        assert not refused.ok
        assert "certificate verify failed" in str(refused.error).lower()
        monkeypatch.setenv("SSL_CERT_FILE", str(cert))
        assert manager.webhooks.test(good).ok, "a certificate for the URL's host must be accepted"
        assert not manager.webhooks.test(other).ok, "a certificate for another host must be refused"
        assert len(server.requests) == 1


@pytest.mark.slow
@pytest.mark.differs_on("postgres", "Webhooks", reason="deliveries wait in a table")
def test_a_closing_manager_sends_pending_requests_and_abandons_hanging_ones(
    server: HookServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    with QueueManager(config=PRIVATE) as manager:
        manager.webhooks.add(server.url("/ok"), "job.pushed")
        for _ in range(5):
            manager.push("q")
    assert len(server.requests) == 5
    monkeypatch.setattr("bunqueue_py.engines.runtime.webhooks.CLOSE_MS", 50)
    with QueueManager(config=PRIVATE) as manager:
        manager.webhooks.add(server.url("/hang"), "job.pushed")
        manager.push("q")
        until(lambda: server.to("/hang"), "the request")
        assert not manager.close()
    server.release.set()
    until(lambda: not any("webhook" in t.name for t in threading.enumerate()), "its end")


@pytest.mark.slow
def test_a_hanging_webhook_does_not_block_the_others(
    server: HookServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("bunqueue_py.engines.runtime.webhooks.TIMEOUT", 30.0)
    with QueueManager(config=PRIVATE) as manager:
        manager.webhooks.add(server.url("/hang"), "job.pushed")
        for n in range(8):
            manager.push("q", n)
        until(lambda: len(server.requests) == SHARE, "as many hang as may")
        manager.webhooks.add(server.url("/ok"), "job.pushed")
        for n in range(8):
            manager.push("q", n)
        until(lambda: len(server.to("/ok")) == 8, "the other hears all the same")
        assert len(server.to("/hang")) == SHARE
        assert manager.stats().memory["webhook_deliveries"] == 16 - SHARE
        for hook in manager.webhooks.list():
            manager.webhooks.disable(hook)
        server.release.set()
        until(
            lambda: not manager.stats().memory["webhook_deliveries"],
            "the pending requests are dropped",
        )
        senders = getattr(webhook_sender(manager), "_outbox", webhook_sender(manager))
        until(lambda: not senders._busy, "nothing is counted as under way")


@pytest.mark.slow
@pytest.mark.differs_on("postgres", "Webhooks", reason="deliveries wait in a table")
def test_requests_beyond_the_bound_are_dropped_and_counted(
    server: HookServer, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr("bunqueue_py.engines.memory.webhooks.MAX_DELIVERIES", 3)
    monkeypatch.setattr("bunqueue_py.engines.runtime.webhooks.TIMEOUT", 0.5)
    monkeypatch.setattr("bunqueue_py.engines.runtime.webhooks.CLOSE_MS", 50)
    with QueueManager(config=PRIVATE) as manager:
        manager.webhooks.add(server.url("/hang"), "job.pushed")
        for _ in range(20):
            manager.push("q")
        until(lambda: len(server.requests) == 3, "every sender that one webhook may have hangs")
        until(lambda: webhook_sender(manager)._outbox.dropped, "the rest is dropped")
        assert manager.counts("q").waiting == 20, "hanging webhooks must not block pushes"
        server.release.set()
    assert "were dropped" in caplog.text
    until(lambda: not any("webhook" in t.name for t in threading.enumerate()), "its end")
