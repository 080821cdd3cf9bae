"""Webhooks with the same URL, secret and headers send each event once."""

import pytest

from tests.support.webhook_server import SECRET, URL, FakeReceiver


@pytest.fixture
def receiver(monkeypatch):
    return FakeReceiver(monkeypatch)


def events(receiver):
    return sorted((post.body["queue"], post.body["event"]) for post in receiver.posts)


@pytest.mark.parametrize("secret", [None, SECRET, SECRET + '\0é\\u0000%b"'])
def test_a_program_that_edits_its_list_of_events_doubles_nothing(manager, receiver, secret):
    add = manager.webhooks.add
    add(URL, ["job.pushed", "job.started"], secret=secret, headers={"A": "1", "B": "2"})
    add(URL, ["job.pushed", "job.completed"], secret=secret, headers={"b": "2", "a": "1"})
    manager.push("q")
    manager.ack(manager.pull("q"))
    manager.run_pending()
    assert events(receiver) == [("q", "job.completed"), ("q", "job.pushed"), ("q", "job.started")]
    assert [hook.delivered for hook in manager.webhooks.list()] == [1, 2], "the newer one sends"


@pytest.mark.parametrize(
    "other",
    [
        {"url": URL + "?other"},
        {"secret": SECRET + "\0"},
        {"secret": SECRET + "\\u0000"},
        {"secret": None},
        {"headers": {"X-Key": "B"}},
        {"headers": None},
    ],
)
def test_a_webhook_with_another_url_secret_or_header_sends_the_event_too(manager, receiver, other):
    first = {"url": URL, "secret": SECRET + "%u0000", "headers": {"X-Key": "b"}}
    manager.webhooks.add(events="job.pushed", **first)
    manager.webhooks.add(events="job.pushed", **first | other)
    manager.push("q")
    manager.run_pending()
    assert len({post.id for post in receiver.posts}) == 2


def test_a_disabled_webhook_leaves_the_events_to_the_other(manager, receiver):
    older = manager.webhooks.add(URL, "job.pushed")
    newer = manager.webhooks.add(URL, ["job.pushed", "job.failed"])
    for change, hook in (("disable", newer), ("enable", newer), ("enable", older)):
        getattr(manager.webhooks, change)(hook)
        manager.push("q")
        manager.run_pending()
    assert [hook.delivered for hook in manager.webhooks.list()] == [1, 2]


@pytest.mark.parametrize("removed", ["q", None])
@pytest.mark.parametrize("queues", [("q", None), (None, "q")])
def test_removing_one_of_them_loses_no_event_of_the_other(manager, receiver, queues, removed):
    hooks = {queue: manager.webhooks.add(URL, "job.pushed", queue) for queue in queues}
    manager.push("q")
    manager.push("other")
    manager.webhooks.remove(hooks[removed])
    manager.run_pending()
    assert [queue for queue, _ in events(receiver)] == (["other", "q"] if removed else ["q"])
