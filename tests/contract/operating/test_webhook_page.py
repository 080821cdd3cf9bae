"""The dashboard's page of webhooks."""

import html
import re

import pytest
from werkzeug.middleware.dispatcher import DispatcherMiddleware
from werkzeug.test import Client

from bunqueue_py import QueueManager
from bunqueue_py.web import Dashboard
from tests.support.dashboard import OWN, addresses, client, crawl, press
from tests.support.webhook_server import SECRET, FakeReceiver

PAGE = "?page=webhooks"


@pytest.fixture
def receiver(monkeypatch):
    return FakeReceiver(monkeypatch)


def rows(page):
    """The text of each row of the table."""
    texts = (re.sub("<[^>]*>", " ", row) for row in page.partition("</table>")[0].split("<tr>")[2:])
    return [" ".join(html.unescape(text).split()) for text in texts]


def add_webhooks(manager, receiver, clock):
    """The first is fine. The second has had a success, has a dead event, and is then disabled."""
    add = manager.webhooks.add
    add("https://fine.example/", "job.failed")
    url = "https://shop.example:8443/private-path?private-query=1"
    hook = add(url, "job.pushed", "orders", SECRET, {"X-Private-Name": "private-value"})
    for answer, events, days in ((200, 1, 1), (503, 3, 4), (410, 0, 1)):
        receiver.answers(answer)
        for _ in range(events):
            manager.push("orders").remove()
        manager.run_pending()
        clock.advance(days=days)
    return hook


def expected_row(hook):
    return (
        f"shop.example:8443 job.pushed of orders {hook} disabled began to fail 5 d ago 2 1 "
        "6 d ago 1 delivered the answer was 410 1 d ago"
    )


def test_the_page_lists_each_webhook_and_those_with_problems_first(manager, receiver, clock):
    assert "No webhooks." in client(manager).get(PAGE).text
    hook = add_webhooks(manager, receiver, clock)
    troubled, fine = rows(client(manager, "look").get(PAGE).text)
    assert troubled == expected_row(hook)
    assert re.fullmatch(
        r"fine.example job.failed of all queues \S+ enabled 0 0 never .* none", fine
    )


def test_the_first_failure_shows_at_once_and_a_lasting_one_needs_attention(
    manager, receiver, clock
):
    receiver.answers(500)
    manager.webhooks.add("https://shop.example/", "job.pushed")
    manager.push("q").remove()
    manager.run_pending()
    web = client(manager)
    assert "failing began to fail" in rows(web.get(PAGE).text)[0]
    clock.advance(minutes=5)
    page = web.get("?").text
    assert "deliveries to shop.example" in page
    assert addresses(page, label="See the webhooks") == [PAGE]


def test_no_page_shows_a_secret_header_path_or_query(manager, receiver, clock):
    add_webhooks(manager, receiver, clock)
    text = crawl(client(manager))
    assert "shop.example" in text
    assert "private-" not in text.lower()
    assert SECRET not in text


def test_the_buttons_retry_and_enable_also_when_mounted(manager, receiver, clock):
    add_webhooks(manager, receiver, clock)
    dashboard = Dashboard(manager, may=lambda request: "change")
    web = Client(DispatcherMiddleware(None, {"/admin/jobs": dashboard.wsgi}))

    def press_mounted(address):
        reply = web.post(f"/admin/jobs/{address}", headers=OWN)
        assert reply.status_code == 303
        return web.get(f"/admin/jobs/{reply.location}").text

    retry, enable = addresses(web.get(f"/admin/jobs/{PAGE}").text, "formaction")
    assert "Retried 1 event." in press_mounted(retry)
    assert "Nothing was retried" in press_mounted(retry)
    page = press_mounted(enable)
    assert ("The webhook is enabled." in page, addresses(page, "formaction")) == (True, [])
    receiver.answers(200)
    manager.run_pending()
    assert manager.webhooks.list()[1].delivered == 4


def test_a_button_needs_the_right_to_change_and_an_existing_webhook(manager, receiver, clock):
    hook = add_webhooks(manager, receiver, clock)
    buttons = addresses(client(manager).get(PAGE).text, "formaction")
    looking = client(manager, "look")
    assert addresses(looking.get(PAGE).text, "formaction") == []
    assert [looking.post(button, headers=OWN).status_code for button in buttons] == [403, 403]
    assert "is enabled" in press(client(manager), PAGE, "Enable")
    manager.webhooks.remove(hook)
    for button in buttons:
        reply = client(manager).post(button, headers=OWN)
        assert (reply.status_code, "there is no webhook" in reply.text) == (400, True)


@pytest.mark.engine_independent
def test_the_file_of_a_stopped_application_shows_the_same(tmp_path, receiver, clock):
    path = tmp_path / "jobs.db"
    with QueueManager(path, clock=clock, background=False) as manager:
        hook = add_webhooks(manager, receiver, clock)
        (problem,) = manager.health().problems
    with QueueManager.open_readonly(path, clock=clock) as view:
        web = client(view)
        assert rows(web.get(PAGE).text)[0] == expected_row(hook)
        assert problem in html.unescape(web.get("?").text)
        assert "private-" not in crawl(web).lower()
