"""Webhooks: registration, allowed addresses, and storage."""

import json
import socket
import sqlite3
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass, field
from datetime import date, timedelta
from enum import Enum
from math import nan
from pathlib import Path
from typing import Any

import pytest

from bunqueue_py import (
    FlowNode,
    FlowProducer,
    JsonSerializer,
    ManagerClosedError,
    ManagerConfig,
    Queue,
    QueueManager,
    ValidationError,
)
from bunqueue_py.testing import VirtualClock
from bunqueue_py.webhooks.model import WEBHOOK_EVENTS, is_public
from bunqueue_py.webhooks.requests import signature
from tests.support.checks import steps, webhook_sender
from tests.support.internals import memory_engine
from tests.support.webhook_server import SECRET, URL, FakeReceiver, to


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
    webhook_sender(manager).resolve = to("1.1.1.1", "10.0.0.1")
    with pytest.raises(ValidationError, match=r"resolves to 10\.0\.0\.1"):
        manager.webhooks.add("http://both.example/", "job.completed")
    webhook_sender(manager).resolve = to("1.1.1.1", "not an address")
    with pytest.raises(ValidationError, match="resolves to not an address"):
        manager.webhooks.add("http://odd.example/", "job.completed")


def test_a_host_name_that_cannot_be_resolved_now_is_accepted(manager: QueueManager) -> None:
    webhook_sender(manager).resolve = to()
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
        {"secret": "15 bytes, short"},
        {"secret": "whsec_" + "QUJD" * 5},
        {"headers": {"Webhook-Id": "shop"}},
        {"headers": {"webhook-timestamp": "0"}},
        {"headers": {"WEBHOOK-SIGNATURE": "v1,"}},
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
        secret=SECRET,
        headers={"Authorization": "Bearer hush"},
    )
    (hook,) = manager.webhooks.list()
    assert (hook.id, hook.url, hook.queue, hook.enabled) == (hook_id, URL, "mail", True)
    assert hook.events == ("job.completed", "job.stalled")
    assert (hook.has_secret, hook.header_names) == (True, ("Authorization",))
    shown = (
        repr(hook)
        + repr(manager.webhooks)
        + repr(memory_engine(manager).webhooks.registry.find(hook_id).hook)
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
    for call in (
        manager.webhooks.enable,
        manager.webhooks.disable,
        manager.webhooks.test,
        manager.webhooks.retry,
    ):
        with pytest.raises(ValidationError, match="there is no webhook"):
            call(hook)


def test_webhooks_survive_restarts_with_their_secrets(tmp_path: Path) -> None:
    path = tmp_path / "jobs.db"
    clock = VirtualClock()
    with QueueManager(path, clock=clock, background=False) as manager:
        a = manager.webhooks.add(URL, "job.failed", "mail", SECRET, {"X-A": "b"})
        b = manager.webhooks.add(URL, "job.pushed")
        gone = manager.webhooks.add(URL, "job.started")
        manager.webhooks.disable(b)
        manager.webhooks.remove(gone)
        before = {hook.id: hook for hook in manager.webhooks.list()}
        spec = memory_engine(manager).webhooks.registry.find(a).hook.spec
    with QueueManager(path, clock=clock, background=False) as manager:
        assert {hook.id: hook for hook in manager.webhooks.list()} == before
        assert memory_engine(manager).webhooks.registry.find(a).hook.spec == spec
        assert set(memory_engine(manager).state.events.publishers) == {"failed"}


def test_a_damaged_webhook_in_a_file_is_skipped(tmp_path: Path) -> None:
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


@pytest.fixture
def receiver(monkeypatch: pytest.MonkeyPatch) -> FakeReceiver:
    return FakeReceiver(monkeypatch)


def test_a_stored_webhook_keeps_its_short_secret_but_not_a_header_of_ours(tmp_path, receiver):
    path = tmp_path / "jobs.db"
    QueueManager(path, background=False).close()
    stored = {"url": URL, "events": ["job.pushed"], "queue": None, "secret": "s"}
    stored["headers"] = {"Webhook-Id": "shop"}
    with closing(sqlite3.connect(path)) as connection, connection:
        body = json.dumps(stored | {"enabled": True})
        connection.execute("INSERT INTO rest VALUES ('webhook', 'old', ?)", (body,))
    with QueueManager(path, background=False) as manager:
        assert manager.webhooks.add(**stored) == "old"
        manager.push("q")
    (post,) = receiver.posts
    assert "shop" not in post.headers.values()
    assert "webhook-signature" in post.headers


def test_adding_the_same_webhook_again_returns_it_and_leaves_it_disabled(manager):
    given = {"url": URL, "events": ["job.failed", "job.pushed"], "queue": "mail"}
    given |= {"secret": SECRET + "\0", "headers": {"X-A": "1", "X-B": "2"}}
    hook = manager.webhooks.add(**given)
    manager.webhooks.disable(hook)
    reordered = {"events": ["job.pushed", "job.failed"], "headers": {"x-b": "2", "X-A": "1"}}
    assert manager.webhooks.add(**given | reordered) == hook
    assert [each.enabled for each in manager.webhooks.list()] == [False]
    others = {"url": URL + "b", "events": "job.failed", "queue": None, "secret": SECRET}
    for name, value in (others | {"headers": {"X-A": "1", "X-B": "3"}}).items():
        assert manager.webhooks.add(**given | {name: value}) != hook
    assert len(manager.webhooks) == 6


@pytest.mark.threads
def test_threads_that_add_the_same_webhook_at_once_get_one(manager):
    barrier = threading.Barrier(4)

    def add(_):
        barrier.wait()
        return manager.webhooks.add(URL, "job.failed")

    with ThreadPoolExecutor(4) as pool:
        assert len(set(pool.map(add, range(4)))) == len(manager.webhooks) == 1


def test_without_threads_run_pending_sends_the_requests(manager, receiver):
    manager.webhooks.add(URL, "job.pushed", queue="mail")
    job = manager.push("mail")
    manager.push("other")
    assert receiver.posts == []
    manager.run_pending()
    assert receiver.job_ids() == [job.id]
    assert manager.webhooks.list()[0].delivered == 1


def test_every_event_names_its_job_even_if_the_job_is_deleted_at_once(manager, receiver):
    manager.webhooks.add(URL, WEBHOOK_EVENTS)
    queue = Queue("orders", manager)
    options = {"group": "ann", "custom_id": "17", "attempts": 1}
    options |= {"remove_on_complete": True, "remove_on_fail": True}
    queue.add("ship", **options)
    job = manager.pull(queue)
    job.update_progress(50)
    manager.ack(job)
    queue.add("ship", **options)
    manager.fail(manager.pull(queue), "no")
    queue.add("ship", **options).cancel()
    manager.run_pending()
    bodies = [post.body for post in receiver.posts]
    expected = "pushed started progress completed pushed started failed pushed cancelled"
    assert [body["event"] for body in bodies] == [f"job.{name}" for name in expected.split()]
    assert {(b["name"], b["group"], b["customId"]) for b in bodies} == {("ship", "ann", "17")}


def test_every_way_to_add_a_job_is_sent(manager, clock, receiver):
    manager.webhooks.add(URL, "job.pushed")
    queue = Queue("q", manager)
    queue.add("plain").remove()
    queue.add_bulk([("bulk", 1), ("bulk", 2)])
    FlowProducer(manager).add(FlowNode("q", "parent", children=[FlowNode("other", "child")]))
    queue.schedulers.upsert("timed", every=60)
    clock.advance(seconds=60)
    manager.run_pending()
    names = sorted(post.body["name"] for post in receiver.posts)
    assert names == ["bulk", "bulk", "child", "parent", "plain", "timed"]


def sent_results(manager, receiver, *results):
    manager.webhooks.add(URL, "job.completed")
    for result in results:
        manager.push("q")
        manager.ack(manager.pull("q"), result)
    manager.run_pending()
    return [post.body.get("data", post.body.get("dataOmitted")) for post in receiver.posts]


def test_a_result_that_is_too_long_or_not_json_is_left_out_of_the_request(manager, receiver):
    results = date(2030, 1, 2), {7: 1}, "y" * 9_000, None, "x" * 300_000, "x" * 1_100_000, [nan]
    sent = sent_results(manager, receiver, *results)
    assert sent == ["2030-01-02", {"7": 1}, "y" * 9_000, None, True, True, True]
    assert all("data" not in post.body for post in receiver.posts[3:])


class Color(Enum):
    RED = "red"


@dataclass
class Paint:
    color: Color
    made: date
    recipe: str = field(default="tulip", repr=False)


def test_a_typed_result_is_sent_as_json_without_its_excluded_fields(receiver):
    pydantic = pytest.importorskip("pydantic")
    fields = {"password": (str, ...), "digest": (str, pydantic.Field(exclude=True))}
    fields["salt"] = str, pydantic.Field("tulip", repr=False)
    account = pydantic.create_model("Account", **fields)
    serializer = JsonSerializer()
    for each in (account, Color, Paint):
        serializer.register(each)
    results = account(password="shown", digest="tulip"), [Paint(Color.RED, date(2030, 1, 2))]
    with QueueManager(config=ManagerConfig(serializer=serializer), background=False) as manager:
        sent = sent_results(manager, receiver, *results)
    assert sent == [{"password": "shown"}, [{"color": "red", "made": "2030-01-02"}]]


@pytest.mark.differs_on("postgres", "Clock", reason="the server has one clock")
def test_retries_ignore_wall_clock_jumps_and_are_signed_with_their_own_time(
    manager, clock, receiver
):
    receiver.answers(503)
    manager.webhooks.add(URL, "job.pushed", secret=SECRET)
    manager.push("q")
    manager.run_pending()
    clock.set_wall_clock(clock.now + timedelta(days=3650))
    manager.run_pending()
    assert len(receiver.posts) == 1, "the jump of the wall clock caused a retry"
    clock.advance(seconds=2)
    manager.run_pending()
    assert receiver.posts[1].at_s == clock.wall_ms() / 1000
    clock.set_wall_clock(clock.now - timedelta(days=7300))
    clock.advance(seconds=4)
    manager.run_pending()
    assert len({post.at_s for post in receiver.posts}) == 3
    assert len({post.id for post in receiver.posts}) == 1
    for _, headers, body, _ in receiver.posts:
        signed = signature(SECRET, headers["X-Webhook-Timestamp"], json.dumps(body).encode())
        assert headers["X-Webhook-Signature"] == signed


def test_each_webhook_gets_its_own_events_while_others_come_and_go(manager, receiver):
    manager.webhooks.remove(manager.webhooks.add(URL + "removed", "job.pushed"))
    manager.webhooks.add(URL + "mail", "job.pushed", queue="mail")
    manager.webhooks.add(URL + "all", "job.pushed")
    manager.webhooks.add(URL + "failures", "job.failed")
    manager.webhooks.disable(manager.webhooks.add(URL + "disabled", "job.pushed"))
    manager.push("mail")
    manager.push("other")
    manager.run_pending()
    posted = sorted((post.path, post.body["queue"]) for post in receiver.posts)
    assert posted == [("/all", "mail"), ("/all", "other"), ("/mail", "mail")]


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
    monkeypatch.delitem(sys.modules, "bunqueue_py.webhooks.http", raising=False)
    monkeypatch.delattr("bunqueue_py.webhooks.http", raising=False)
    monkeypatch.setitem(sys.modules, "urllib3.connection", None)
    with pytest.raises(ImportError, match=r"pip install 'bunqueue-py\[webhooks\]'"):
        manager.webhooks.add(URL, "job.completed")
    assert manager.webhooks.list() == []


def test_a_webhook_does_not_count_as_a_listener(manager: QueueManager) -> None:
    webhook_sender(manager).resolve = to()
    before = manager.stats().listeners.count
    manager.webhooks.add("https://hooks.example.com/", ["job.failed"])
    assert manager.stats().listeners.count == before
