"""Webhooks: registration, allowed addresses, and storage."""

import json
import socket
import sys
from collections.abc import Iterator
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from bunqueue_py import ManagerClosedError, QueueManager, ValidationError
from bunqueue_py.engines.runtime.webhooks import signature
from bunqueue_py.model.webhooks import Target, is_public
from bunqueue_py.testing import VirtualClock
from tests.support.checks import steps, webhook_sender
from tests.support.internals import memory_engine
from tests.support.webhook_server import URL, to


def numeric(host: str, port: int, family: int = 0, kind: int = 0) -> Any:
    """A resolver that reads an address in any form, and makes no DNS requests."""
    if host == "localhost":
        host = "127.0.0.1"
    return look_up(host, port, family, kind, 0, socket.AI_NUMERICHOST)


look_up = socket.getaddrinfo


@pytest.fixture(autouse=True)
def no_network(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Replaces network connections, and fails the test if it tries to open one."""
    connected: list[Any] = []
    really_connect = socket.socket.connect

    def connect(self: socket.socket, address: Any) -> None:
        if self.family in (socket.AF_INET, socket.AF_INET6):
            connected.append(address)
        else:  # Allow Unix sockets, through which a manager connects to the owner of a shared file.
            really_connect(self, address)

    monkeypatch.setattr(socket, "getaddrinfo", numeric)
    monkeypatch.setattr(socket.socket, "connect", connect)
    yield
    assert connected == []


INSIDE = """127.0.0.1 127.8.9.1 0.0.0.0 0.1.2.3 10.1.2.3 172.16.0.1 172.31.255.255 192.168.0.1
169.254.169.254 169.254.0.1 100.64.0.1 100.127.255.255 192.0.0.1 192.0.2.1 198.18.0.1 198.51.100.1
203.0.113.1 224.0.0.1 239.255.255.255 240.0.0.1 255.255.255.255 ::1 :: fe80::1 fe80::1%eth0 fc00::1
fd00:ec2::254 ff02::1 fec0::1 ::ffff:127.0.0.1 ::ffff:10.0.0.1 ::ffff:169.254.169.254 ::127.0.0.1
64:ff9b::7f00:1 64:ff9b::a9fe:a9fe 64:ff9b:1::1 2002:7f00:1:: 2002:a00:1:: 2001::1 2001:db8::1
100::1""".split()
OUTSIDE = """1.1.1.1 93.184.215.14 172.32.0.1 100.128.0.1 2606:4700::1111 ::ffff:1.1.1.1
64:ff9b::101:101""".split()


@pytest.mark.engine_independent
@pytest.mark.parametrize("address", INSIDE)
def test_addresses_that_are_not_public_are_recognized_in_every_form(address: str) -> None:
    assert not is_public(address)


@pytest.mark.engine_independent
@pytest.mark.parametrize("address", OUTSIDE)
def test_public_addresses_are_accepted(address: str) -> None:
    assert is_public(address)


@pytest.mark.parametrize(
    "host",
    """localhost 127.0.0.1 127.1 2130706433 0x7f000001 0177.0.0.1 0 [::1] [::ffff:127.0.0.1]
    10.0.0.8 169.254.169.254 [fd00::1] 192.168.1.1""".split(),
)
def test_internal_hosts_are_refused_in_every_spelling(manager: QueueManager, host: str) -> None:
    with pytest.raises(ValidationError, match="not a public address"):
        manager.webhooks.add(f"http://{host}/", "job.completed")
    assert manager.webhooks.list() == []


def test_a_host_name_with_one_internal_address_is_refused(manager: QueueManager) -> None:
    webhook_sender(manager)._resolve = to("1.1.1.1", "10.0.0.1")
    with pytest.raises(ValidationError, match=r"resolves to 10\.0\.0\.1"):
        manager.webhooks.add("http://both.example/", "job.completed")
    webhook_sender(manager)._resolve = to("1.1.1.1", "not an address")
    with pytest.raises(ValidationError, match="resolves to not an address"):
        manager.webhooks.add("http://odd.example/", "job.completed")


def test_a_host_name_that_cannot_be_resolved_now_is_accepted(manager: QueueManager) -> None:
    webhook_sender(manager)._resolve = to()
    assert manager.webhooks.add("http://later.example/", "job.completed")


@pytest.mark.parametrize(
    "url",
    [
        "ftp://example.com/",
        "file:///etc/passwd",
        "gopher://example.com",
        "javascript:alert(1)",
        "//example.com/x",
        "example.com",
        "",
        None,
        b"http://example.com",
        "http://",
        "http:///path",
        "http://user:pw@example.com/",
        "http://user@example.com/",
        "http://@example.com/",
        "http://good.example@127.0.0.1/",
        "http://good.example\\@127.0.0.1/",
        "http://exa mple.com/",
        "http://example.com/\r\nX-Evil: 1",
        "http://example.com:99999/",
        "http://example.com:0/",
        "http://example.com:x/",
        "http://[::1/",
        "http://[fe80::1%25eth0]/",
        "http://exämple.com/",
        "http://example.com/" + "x" * 3000,
    ],
)
def test_anything_but_a_plain_http_url_is_refused(manager: QueueManager, url: Any) -> None:
    with pytest.raises(ValidationError, match="url"):
        manager.webhooks.add(url, "job.completed")


@pytest.mark.parametrize(
    "arguments",
    [
        {"events": []},
        {"events": "completed"},
        {"events": ["job.completed", "job.gone"]},
        {"events": 3},
        {"events": [["job.completed"]]},
        {"queue": "no spaces please"},
        {"secret": ""},
        {"secret": 7},
        {"secret": "\ud800"},
        {"secret": "x" * 2000},
        {"headers": {"Host": "evil"}},
        {"headers": {"content-length": "0"}},
        {"headers": {"X-Webhook-Signature": "0"}},
        {"headers": {"X-A": "b\r\nX-Evil: 1"}},
        {"headers": {"X A": "b"}},
        {"headers": {"X-A": 1}},
        {"headers": {"": "b"}},
        {"headers": [("a", "b")]},
        {"headers": {f"x-{n}": "" for n in range(40)}},
    ],
    ids=str,
)
def test_invalid_arguments_of_a_webhook_are_refused(
    manager: QueueManager, arguments: dict[str, Any]
) -> None:
    with pytest.raises(ValidationError) as raised:
        manager.webhooks.add(**{"url": URL, "events": "job.completed", **arguments})
    assert "x" * 100 not in str(raised.value)
    assert manager.webhooks.list() == []


@pytest.mark.not_on("postgres", reason="it looks into the memory engine")
def test_a_registered_webhook_does_not_show_its_secrets(manager: QueueManager) -> None:
    hook_id = manager.webhooks.add(
        URL,
        ["job.stalled", "job.completed", "job.stalled"],
        queue="mail",
        secret="hush",
        headers={"Authorization": "Bearer hush"},
    )
    (hook,) = manager.webhooks.list()
    assert (hook.id, hook.url, hook.queue, hook.enabled) == (hook_id, URL, "mail", True)
    assert hook.events == ("job.completed", "job.stalled")
    assert (hook.has_secret, hook.header_names) == (True, ("Authorization",))
    shown = (
        repr(hook)
        + repr(manager.webhooks)
        + repr(memory_engine(manager).state.webhooks.spec(hook_id))
    )
    assert "hush" not in shown


def test_len_counts_disabled_webhooks_too(manager: QueueManager) -> None:
    assert len(manager.webhooks) == 0
    manager.webhooks.disable(manager.webhooks.add(URL, "job.completed"))
    assert len(manager.webhooks) == 1


@pytest.mark.not_on("postgres", reason="it looks into the memory engine")
def test_enabling_and_disabling_return_whether_they_changed_anything(manager: QueueManager) -> None:
    hook = manager.webhooks.add(URL, "job.completed")
    assert memory_engine(manager).state.events.any
    assert not manager.webhooks.enable(hook)
    assert manager.webhooks.disable(hook)
    assert not manager.webhooks.disable(hook)
    assert not memory_engine(manager).state.events.any, "without a listener events cost nothing"
    assert manager.webhooks.enable(manager.webhooks.list()[0])
    assert manager.webhooks.remove(hook)
    assert not manager.webhooks.remove(hook)
    assert not memory_engine(manager).state.events.any
    for call in (manager.webhooks.enable, manager.webhooks.disable, manager.webhooks.test):
        with pytest.raises(ValidationError, match="there is no webhook"):
            call(hook)


def test_webhooks_survive_restarts_with_their_secrets(tmp_path: Path) -> None:
    path = tmp_path / "jobs.db"
    clock = VirtualClock()
    with QueueManager(path, clock=clock, background=False) as manager:
        a = manager.webhooks.add(URL, "job.failed", "mail", "hush", {"X-A": "b"})
        b = manager.webhooks.add(URL, "job.pushed")
        gone = manager.webhooks.add(URL, "job.pushed")
        manager.webhooks.disable(b)
        manager.webhooks.remove(gone)
        before = {hook.id: hook for hook in manager.webhooks.list()}
        spec = memory_engine(manager).state.webhooks.spec(a)
    with QueueManager(path, clock=clock, background=False) as manager:
        assert {hook.id: hook for hook in manager.webhooks.list()} == before
        assert memory_engine(manager).state.webhooks.spec(a) == spec
        assert set(memory_engine(manager).state.events.publishers) == {"failed"}


def test_a_damaged_webhook_in_a_file_is_skipped(tmp_path: Path) -> None:
    import sqlite3

    path = tmp_path / "jobs.db"
    with QueueManager(path, clock=VirtualClock(), background=False) as manager:
        kept = manager.webhooks.add(URL, "job.failed")
    with sqlite3.connect(path) as connection:
        bad = {"url": "file:///x", "events": ["job.failed"], "queue": None, "secret": None}
        for i, body in enumerate(("[]", "{}", "7", json.dumps({**bad, "headers": {}}))):
            connection.execute("INSERT INTO rest VALUES ('webhook', ?, ?)", (f"id{i}", body))
    connection.close()
    with QueueManager(path, clock=VirtualClock(), background=False) as manager:
        assert [hook.id for hook in manager.webhooks.list()] == [kept]


def test_without_threads_run_pending_sends_the_requests(monkeypatch: pytest.MonkeyPatch) -> None:
    clock = VirtualClock()
    posted: list[Any] = []

    def post(target: Any, body: bytes, headers: dict[str, str], **options: Any) -> int:
        posted.append(json.loads(body))
        return 200 if len(posted) > 2 else 503

    monkeypatch.setattr("bunqueue_py.engines.runtime.http.post", post)
    with QueueManager(clock=clock, background=False) as manager:
        manager.webhooks.add(URL, "job.pushed", queue="mail")
        manager.push("mail")
        manager.push("other")
        assert posted == []
        manager.run_pending()
        assert len(posted) == 1
        memory = manager.stats().memory
        assert (memory["webhooks"], memory["webhook_deliveries"]) == (1, 1)
        manager.run_pending()
        assert len(posted) == 1, "the second try is a second later"
        clock.advance(seconds=1)
        manager.run_pending()
        assert len(posted) == 2
        clock.advance(seconds=1)
        manager.run_pending()
        assert len(posted) == 2, "the third try is two seconds after the second"
        clock.advance(seconds=1)
        manager.run_pending()
        assert [body["queue"] for body in posted] == ["mail"] * 3
        assert manager.webhooks.list()[0].delivered == 1


def test_a_result_that_is_too_long_or_not_json_is_left_out_of_the_request(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    from datetime import date

    posted: list[Any] = []
    monkeypatch.setattr(
        "bunqueue_py.engines.runtime.http.post", lambda t, body, h, **o: posted.append(body) or 200
    )
    with QueueManager(clock=VirtualClock(), background=False) as manager:
        manager.webhooks.add(URL, "job.completed")
        for result in (date(2030, 1, 2), {"x": b"\0"}, "x" * 300_000, {7: 1}, [float("nan")]):
            manager.push("q")
            job = manager.pull("q")
            assert job is not None
            manager.ack(job, result)
            manager.run_pending()
    first, second, third, keys, nan = (json.loads(body) for body in posted)
    assert first["data"] == "2030-01-02"
    assert "data" in second
    assert third["dataOmitted"] is True
    assert "data" not in third
    assert keys["data"] == {"7": 1}
    assert nan["dataOmitted"] is True


@pytest.mark.differs_on("postgres", "Clock", reason="the server has one clock")
def test_retries_ignore_wall_clock_jumps_and_are_signed_with_their_own_time(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    clock = VirtualClock()
    tries: list[dict[str, str]] = []

    def post(target: Target, body: bytes, headers: dict[str, str], **options: Any) -> int:
        stamp = str(clock.wall_ms())
        tries.append({**headers, "now": stamp, "signed": signature("hush", stamp, body)})
        return 503

    monkeypatch.setattr("bunqueue_py.engines.runtime.http.post", post)
    with QueueManager(clock=clock, background=False) as manager:
        manager.webhooks.add(URL, "job.pushed", secret="hush")
        manager.push("q")
        manager.run_pending()
        clock.set_wall_clock(clock.now + timedelta(days=3650))
        manager.run_pending()
        assert len(tries) == 1, "the jump of the wall clock caused a retry"
        clock.advance(seconds=1)
        manager.run_pending()
        clock.set_wall_clock(clock.now - timedelta(days=7300))
        clock.advance(seconds=2)
        manager.run_pending()
        assert len(tries) == 3
        assert manager.webhooks.list()[0].failed == 1
    for headers in tries:
        assert headers["X-Webhook-Timestamp"] == headers["now"]
        assert headers["X-Webhook-Signature"] == headers["signed"]
    assert len({headers["now"] for headers in tries}) == 3
    assert len({headers["X-Webhook-Id"] for headers in tries}) == 1


def test_pending_requests_of_a_disabled_or_removed_webhook_are_dropped(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Otherwise a webhook that always fails would occupy the sender threads for hours."""
    posted: list[str] = []

    def post(target: Target, *arguments: Any, **options: Any) -> int:
        posted.append(target.path)
        return 500

    monkeypatch.setattr("bunqueue_py.engines.runtime.http.post", post)
    clock = VirtualClock()
    with QueueManager(clock=clock, background=False) as manager:
        bad = manager.webhooks.add(f"{URL}bad", "job.pushed", queue="q")
        for _ in range(25):
            manager.push("q")
        for _ in range(3):
            manager.run_pending()
            clock.advance(seconds=3)
        (hook,) = manager.webhooks.list()
        assert not hook.enabled
        # The webhook is disabled after 20 failed deliveries, so the other five get no third try.
        assert (hook.failed, len(posted)) == (20, 25 + 25 + 20)
        manager.webhooks.remove(bad)
        gone = manager.webhooks.add(f"{URL}gone", "job.pushed")
        manager.push("q")
        manager.webhooks.remove(gone)
        manager.run_pending()
        assert "/gone" not in posted


@pytest.fixture
def posted(monkeypatch: pytest.MonkeyPatch) -> list[tuple[str, str]]:
    """The path and the queue of each request. All requests succeed."""
    requests: list[tuple[str, str]] = []

    def post(target: Target, body: bytes, headers: dict[str, str], **options: Any) -> int:
        requests.append((target.path, json.loads(body)["queue"]))
        return 200

    monkeypatch.setattr("bunqueue_py.engines.runtime.http.post", post)
    return requests


def test_each_webhook_gets_its_own_events_while_others_come_and_go(
    manager: QueueManager, posted: list[tuple[str, str]]
) -> None:
    manager.webhooks.remove(manager.webhooks.add(URL + "removed", "job.pushed"))
    manager.webhooks.add(URL + "mail", "job.pushed", queue="mail")
    manager.webhooks.add(URL + "all", "job.pushed")
    manager.webhooks.add(URL + "failures", "job.failed")
    manager.webhooks.disable(manager.webhooks.add(URL + "disabled", "job.pushed"))
    manager.push("mail")
    manager.push("other")
    manager.run_pending()
    assert sorted(posted) == [("/all", "mail"), ("/all", "other"), ("/mail", "mail")]


@pytest.mark.differs_on("postgres", "Webhooks", reason="deliveries wait in a table")
@pytest.mark.parametrize("closes", [False, True])
def test_the_log_has_the_number_of_all_dropped_deliveries(
    posted: list[tuple[str, str]],
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
    closes: bool,
) -> None:
    monkeypatch.setattr("bunqueue_py.engines.memory.webhooks.MAX_DELIVERIES", 3)
    with QueueManager(clock=VirtualClock(), background=False) as manager:
        manager.webhooks.add(URL, "job.pushed")
        for _ in range(20):
            manager.push("q")
        if not closes:
            manager.run_pending()
            assert "17 webhook deliveries were dropped in all" in caplog.text
    assert len(posted) == 3
    assert caplog.text.count("17 webhook deliveries were dropped in all") == 1


@pytest.mark.not_on("shared postgres", reason="it counts the steps of the memory engine")
def test_adding_a_webhook_costs_little_for_each_existing_one(manager: QueueManager) -> None:
    for n in range(200):
        manager.webhooks.add(f"{URL}{n}", "job.pushed")
    assert steps(lambda: manager.webhooks.add(URL, "job.pushed")) < 10_000


def test_a_closed_manager_refuses_changes_of_webhooks() -> None:
    manager = QueueManager(clock=VirtualClock(), background=False)
    hook = manager.webhooks.add(URL, "job.completed")
    manager.close()
    for call in (
        lambda: manager.webhooks.add(URL, "job.completed"),
        lambda: manager.webhooks.remove(hook),
        lambda: manager.webhooks.disable(hook),
        lambda: manager.webhooks.test(hook),
        manager.webhooks.list,
    ):
        with pytest.raises(ManagerClosedError):
            call()


def test_without_its_extra_adding_a_webhook_names_what_to_install(
    manager: QueueManager, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delitem(sys.modules, "bunqueue_py.engines.runtime.http", raising=False)
    monkeypatch.delattr("bunqueue_py.engines.runtime.http", raising=False)
    monkeypatch.setitem(sys.modules, "urllib3.connection", None)
    with pytest.raises(ImportError, match=r"pip install 'bunqueue-py\[webhooks\]'"):
        manager.webhooks.add(URL, "job.completed")
    assert manager.webhooks.list() == []


def test_a_removed_webhook_no_longer_counts_as_a_listener(manager: QueueManager) -> None:
    webhook_sender(manager)._resolve = to()
    before = manager.stats().listeners.count
    manager.webhooks.remove(manager.webhooks.add("https://hooks.example.com/", ["job.failed"]))
    assert manager.stats().listeners.count == before
