"""The dashboard's pages, buttons and refusals, mostly through its WSGI application."""

import asyncio
import html
import json
import re
import socket
from contextlib import nullcontext

import pytest
import uvicorn
from werkzeug.test import Client

from bunqueue_py import (
    FlowNode,
    FlowProducer,
    JobSpec,
    JsonSerializer,
    ManagerConfig,
    Queue,
    QueueManager,
    ValidationError,
)
from bunqueue_py.testing import hang
from bunqueue_py.web import Dashboard
from bunqueue_py.web.server import LocalServer
from tests.support.dashboard import NASTY, OWN, addresses, client, crawl, fail, press


@pytest.mark.parametrize("joined", [False, True])
@pytest.mark.slow
def test_user_input_is_escaped(h, joined):
    manager, text = h.join() if joined else h.manager, NASTY + "\0\ud800"
    job = fail(
        manager, ValueError(text), {NASTY: text[:-1]}, NASTY, text, custom_id=NASTY, tags=[NASTY]
    )
    manager.schedulers.upsert("r", NASTY, every=60, job=JobSpec(NASTY))
    FlowProducer(manager).add(FlowNode("r", NASTY, children=[FlowNode("r", NASTY)]))
    Queue("q", manager).groups[NASTY].pause()
    manager.push("q", group=NASTY)
    h.worker("r", lambda job: hang(), name=NASTY)
    h.run_until_idle()
    web = client(manager, title=NASTY)
    query = {"page": "jobs", "text": NASTY, "cause": NASTY, "queue": NASTY}
    everything = crawl(web) + web.get(query_string=query).text
    assert "&lt;x-evil&gt;&#34;&#39;&amp;{{7*7}}\\u202e" in everything
    assert not re.search("<x-evil|\u202e|\0|\x1b", everything)
    assert "Retried 1 job." in press(web, "?page=dead-letters", "Retry all", "All at once")
    assert job.refresh().state == "waiting"


def test_hidden_values_are_neither_shown_nor_searchable(h):
    data = {"to": "ada", "accounts": [{"IBAN": "SECRET-1"}], "my_token": {"a": ("SECRET-2",)}}
    job = fail(h.manager, KeyError("SECRET-1"), data, log="using SECRET-2", custom_id="SECRET-1")
    h.manager.push("q")
    h.manager.ack(h.manager.pull("q"), {"token": "SECRET-3"})
    web, open_web = client(h.manager, hide={"iban", "*token*"}), client(h.manager)
    assert "SECRET" not in crawl(web)
    assert job.id in web.get("?page=jobs&text=ada").text
    for search in ("text=secret", "error=secret"):
        assert job.id not in web.get(f"?page=jobs&{search}").text
        assert job.id in open_web.get(f"?page=jobs&{search}").text


@pytest.mark.parametrize(
    ("secret", "quote"),
    [
        ("SECRET" * 200, str),
        ("SECRET" * 4_000, str),
        ("SECRET" * 100, lambda secret: secret * 20),
        ("SECRET-0123456789", lambda secret: "x" * 940 + secret + "x" * 100),
        ("\n".join(f"SECRET-{n}" for n in range(50)), str),
        ("SECRET-ä".encode(), bytes.decode),
        (b"SECRET-\xff'", repr),
    ],
    ids=["long", "very long", "repeated", "at the cut", "lines", "decoded bytes", "bytes"],
)
def test_truncated_secrets_and_bytes_are_hidden(h, secret, quote):
    error = ValueError(quote(secret))
    error.__cause__ = OSError(quote(secret))
    fail(h.manager, error, {"token": secret}, log=quote(secret))
    everything = crawl(client(h.manager, hide={"token"}))
    assert ("SECRET" in everything, "ValueError: " in everything) == (False, True)


def test_a_parent_does_not_quote_the_secrets_of_its_child(h):
    child = FlowNode("c", "pay", {"iban": "SECRET"}, attempts=1)
    FlowProducer(h.manager).add(FlowNode("p", "order", children=[child]))
    h.manager.fail(h.manager.pull("c"), ValueError("SECRET failed: again"))
    web = client(h.manager, hide={"iban"})
    assert "SECRET" not in crawl(web)
    assert "No job was found" in web.get("?page=jobs&text=secret").text
    assert "SECRET" in client(h.manager).get("?page=jobs&queue=p").text


def test_errors_and_logs_are_withheld_if_the_data_cannot_be_decoded():
    class Unreadable(JsonSerializer):
        def loads(self, data):
            raise ValueError(data)

    with QueueManager(config=ManagerConfig(serializer=Unreadable())) as manager:
        fail(manager, ValueError("SECRET"), {"iban": "SECRET"}, log="SECRET")
        everything = crawl(client(manager, hide={"iban"}))
        assert "ValueError: SECRET" in client(manager).get("?page=jobs").text
    assert ("SECRET" in everything, "--serializer" in everything) == (False, True)


def test_a_result_that_was_not_stored_is_not_blamed_on_a_missing_serializer(h):
    job = h.queue("q").add("send")
    h.manager.ack(h.manager.pull("q"), object())
    page = client(h.manager, hide={"iban"}).get(f"?page=job&id={job.id}").text
    assert ("could not be stored" in page, "--serializer" in page) == (True, False)


@pytest.mark.parametrize(("size", "job_page_shows_it"), [(2**16, True), (2**20, False)])
def test_large_data_is_not_shown_but_its_secrets_are_known(h, size, job_page_shows_it):
    job = fail(h.manager, "bad SECRET", {"iban": "SECRET", "scan": "x" * size})
    web, address = client(h.manager, hide={"iban"}), f"?page=job&id={job.id}"
    assert "SECRET" not in crawl(web)
    for page in ("?page=jobs", "?page=dead-letters", address):
        assert "bad (hidden)" in web.get(page).text
    without_hide = client(h.manager).get(address).text
    assert ("bad SECRET" in without_hide, "xxx" in without_hide) == (True, job_page_shows_it)


@pytest.mark.parametrize("hide", [(), {"iban"}])
def test_a_search_finds_text_of_the_preview(h, hide):
    job = h.manager.push("q", {"a": 1, "city": "Köln", "path": 'a"b'})
    web = client(h.manager, hide=hide)
    preview = html.unescape(re.search('<code class="cut">(.+?)<', web.get("?page=jobs").text)[1])
    for text in (preview, '"a":1', 'a"b', "KÖLN"):
        assert job.id in web.get(query_string={"page": "jobs", "text": text}).text, text


def test_a_search_covers_the_newest_jobs_of_all_queues(h):
    oldest = h.manager.push("big", name="oldest")
    h.manager.push_batch("big", [JobSpec("n")] * 600)
    for n in range(30):
        h.manager.push(f"q{n}")
    assert oldest.id in client(h.manager).get("?page=jobs&name=oldest").text
    h.manager.push_batch("big", [JobSpec("n")] * 9_400)
    assert "the newest 10,000 of 10,031" in client(h.manager).get("?page=jobs").text


def test_a_job_is_found_by_the_short_id_in_the_list(h):
    job, other, web = h.manager.push("a"), h.manager.push("b"), client(h.manager, hide={"iban"})
    short_id = re.search(r">a · (\w+)<", web.get("?page=jobs").text)[1]
    page = web.get(f"?page=jobs&text={short_id}").text
    assert (job.id in page, other.id in page) == (True, False)


def test_each_state_has_one_name(h):
    fail(h.manager, "no")
    web = client(h.manager)
    FlowProducer(h.manager).chain([FlowNode("r", "a"), FlowNode("r", "b")])
    h.manager.pull("r")
    h.manager.push("q", priority=1)
    h.manager.push("q", delay=5)
    everything = crawl(web)
    names = set(re.findall(r'class="state [\w-]+">([a-z-]+)<', everything))
    assert names == {"waiting", "running", "later", "dead"}
    assert not re.search(r"(?i)[>(](active|prioritized|waiting-children|failed <)", everything)


def test_limits_paused_groups_and_reasons_are_shown(h):
    queue, web = Queue("q", h.manager), client(h.manager)
    queue.limits.set_concurrency(3)
    queue.limits.set_rate_limit(10, per=60)
    queue.limits.cool_down(30)
    queue.groups["acme"].pause()
    job = queue.add("a", group="acme")
    page = html.unescape(web.get().text)
    for text in ("limit: 0 of 3", "limit: 0 of 10 per", "Cool-down", "Paused groups: <bdi>acme"):
        assert text in page
    assert "the group 'acme' is paused" in page
    assert job.why_waiting() in html.unescape(web.get(f"?page=job&id={job.id}").text)


@pytest.mark.parametrize("secret", ["SECRET  A\tB", "SECRET" * 100])
def test_the_reason_for_a_back_off_does_not_quote_hidden_values(h, secret):
    job = h.manager.push("q", {"iban": secret})
    h.manager.fail(h.manager.pull("q"), ValueError(secret))
    page = client(h.manager, hide={"iban"}).get(f"?page=job&id={job.id}").text
    assert ("SECRET" in page, "after attempt 1 of 3 failed" in page) == (False, True)


def test_a_worker_with_a_hung_handler_does_not_look_free(h):
    h.worker("q", lambda job: hang())
    h.manager.push("q", timeout=5, attempts=1)
    h.run_until_idle()
    h.advance(seconds=10)
    queues, workers = (client(h.manager).get(f"?page={p}").text for p in ("queues", "workers"))
    assert "1 hung" in queues
    assert "1 hung" in workers
    assert "Waiting for a job" not in workers


def test_a_function_that_returns_no_manager_is_reported():
    reply = client(lambda: None).get()
    assert (reply.status_code, "returned None, not a manager" in reply.text) == (503, True)


@pytest.mark.parametrize("size", [2**20, 10 * 2**20])
def test_long_values_are_cut(h, size):
    text = "<" * (size - 2)
    job = fail(h.manager, text, text, log=text)
    for address in ("?page=jobs", "?page=dead-letters", f"?page=job&id={job.id}"):
        assert 1_000 < len(client(h.manager).get(address).text) < 250_000


def test_a_read_only_dashboard_shows_everything_it_can_decode_and_changes_nothing(tmp_path):
    path = tmp_path / "jobs.db"

    class Other(JsonSerializer):
        name = "other"

    with QueueManager(path, config=ManagerConfig(serializer=Other())) as manager:
        fail(manager, "no", {"a": 1})
        FlowProducer(manager).chain([FlowNode("q", "a"), FlowNode("q", "b")])
        manager.schedulers.upsert("q", "s", every=3600)
    web = client(QueueManager.open_readonly(path))
    everything = crawl(web)
    assert "cannot be shown" in everything
    assert not addresses(everything, "formaction")
    assert web.post("?do=pause&queue=q", headers=OWN).status_code == 403


def test_jobs_of_all_queues_come_newest_first_in_pages(h):
    ids = []
    for n in range(70):
        ids.insert(0, h.manager.push("a" if n % 9 else f"b{n}").id)
        h.advance(seconds=1)
    web = client(h.manager)
    first = web.get("?page=jobs&state=waiting").text
    second = web.get(addresses(first, "href", "Next")[0]).text
    assert re.findall(r"page=job&amp;id=([\w-]+)", first + second) == ids
    assert not addresses(second, "href", "Next")


def test_the_buttons_for_schedules_and_jobs_work(h):
    h.manager.schedulers.upsert("q", "s", every=60, job=JobSpec("a", delay=5))
    web = client(lambda: h.manager)
    for label, paused in (("Pause", True), ("Resume", False), ("Run now", False)):
        press(web, "?page=schedules", label)
        assert h.manager.schedulers.get("q", "s").paused is paused
    (job,) = h.added("q")
    address = f"?page=job&id={job.id}"
    for label in ("Run now", "Run again"):
        press(web, address, label)
        h.manager.ack(h.manager.pull("q"))
    assert "Removed 1 job." in press(web, address, "Remove", "Remove permanently")
    assert web.get(address).status_code == 404


def test_the_cancel_button_ends_a_waiting_job(h):
    job = h.manager.push("q")
    page = press(client(h.manager), f"?page=job&id={job.id}", "Cancel", "Cancel the job")
    assert "Cancelled 1 job." in page
    h.assert_failed(job, "cancelled")


def test_a_button_affects_only_the_jobs_that_its_page_showed(h):
    job, other, web = fail(h.manager, KeyError()), fail(h.manager, "x"), client(h.manager)
    listing = web.get("?page=dead-letters").text
    (purge,) = addresses(web.get(addresses(listing, "href", "Remove")[0]).text, "formaction")
    h.advance(seconds=1)
    later = fail(h.manager, KeyError())
    web.post(purge, headers=OWN)
    assert h.manager.get_jobs("q") == [other, later], job
    other.retry()
    h.manager.ack(h.manager.pull("q"))
    tries = addresses(listing, "formaction", "Try one")
    assert [web.post(address, headers=OWN).status_code for address in tries] == [404, 409]


@pytest.mark.parametrize(
    ("right", "headers", "status"),
    [
        ("change", OWN, 303),
        ("change", {"Origin": "http://localhost"}, 303),
        ("change", {"Origin": "http://shop.example", "X-Forwarded-Host": "shop.example"}, 303),
        ("change", {"Origin": "http://localhost:81", "X-Forwarded-Port": "81"}, 303),
        ("change", {"Origin": "http://localhost:82", "X-Forwarded-Port": "81"}, 403),
        ("change", {"Origin": "http://:81", "X-Forwarded-Port": "81"}, 403),
        ("change", {}, 403),
        ("change", {"Origin": "null"}, 403),
        ("change", {"Origin": "http://localhost:81"}, 403),
        ("change", {"Sec-Fetch-Site": "same-site", "Origin": "http://localhost"}, 403),
        ("look", OWN, 403),
        (None, OWN, 403),
        (True, OWN, 500),
    ],
)
def test_a_change_needs_permission_and_a_same_site_request(h, right, headers, status):
    web = client(h.manager, right)
    web.get("?do=pause&queue=q", headers=headers)
    reply = web.post("?do=pause&queue=q&back=//other.example%0d%0ax:+1", headers=headers)
    assert (reply.status_code, h.manager.is_paused("q")) == (status, status == 303)
    assert reply.location in (None, "?done=pause")
    assert (reply.headers["cache-control"], reply.headers["x-frame-options"]) == (
        "no-store",
        "DENY",
    )
    assert reply.headers["content-security-policy"].startswith("default-src 'none'")


def test_the_may_callback_is_required_and_denies_access_if_it_raises(h, caplog):
    with pytest.raises(TypeError, match="may"):
        Dashboard(h.manager)
    reply = Client(Dashboard(h.manager, may=lambda request: request["user"]).wsgi).get()
    assert (reply.status_code, "KeyError" in reply.text, "KeyError" in caplog.text) == (
        500,
        False,
        True,
    )


def test_bad_requests_are_refused(h):
    web = client(h.manager)
    huge = {"CONTENT_LENGTH": str(100 * 2**20)}
    assert web.post("?do=pause&queue=q", headers=OWN, environ_overrides=huge).status_code == 413
    assert (web.put().status_code, web.get("?" + "a" * 20_000).status_code) == (405, 414)
    assert web.get("?page=../base").status_code == 404
    for query in (
        "offset=-1",
        "page=jobs&state=x",
        "text=%ff",
        "page=confirm&do=purge",
        "count=x",
        "period=x",
    ):
        assert web.get(f"?{query}").status_code == 400, query
    for query in ("", "do=pause", "do=pause&queue=a+b", "do=purge&queue=q&until=x"):
        assert web.post(f"?{query}", headers=OWN).status_code == 400, query
    manager = h.manager
    manager.close()
    assert web.get().status_code == 503


def test_an_attempt_shows_the_class_of_its_exception(h):
    job = fail(h.manager, json.JSONDecodeError("bad", "", 0))
    page = client(h.manager).get(query_string={"page": "job", "id": job.id}).text
    assert "json.decoder.JSONDecodeError: bad" in page


def test_a_refused_origin_names_the_headers_that_a_proxy_must_pass_on(h):
    reply = client(h.manager).post("?do=pause&queue=q", headers={"Origin": "http://localhost:81"})
    assert "Host $http_host" in reply.text


def test_uvicorn_recognises_the_asgi_application(h):
    dashboard = Dashboard(h.manager, may=lambda scope: "look")
    config = uvicorn.Config(dashboard.asgi, log_config=None, ws="none")
    config.load()
    assert config.interface == "asgi3"


def test_asgi_answers_lifespan_and_refuses_unknown_protocols(h):
    coming, sent = ["lifespan.shutdown", "lifespan.startup"], []

    async def receive():
        return {"type": coming.pop()}

    async def send(message):
        sent.append(message["type"])

    application = Dashboard(h.manager, may=lambda scope: "look").asgi
    asyncio.run(application({"type": "lifespan"}, receive, send))
    assert sent == ["lifespan.startup.complete", "lifespan.shutdown.complete"]
    with pytest.raises(ValidationError, match="webtransport"):
        asyncio.run(application({"type": "webtransport"}, receive, send))


def test_the_local_server_closes_a_silent_connection(h, monkeypatch, capsys):
    monkeypatch.setattr("bunqueue_py.web.server.IDLE_TIMEOUT", 0.01)
    with (
        LocalServer(lambda: nullcontext(h.manager), 0, [], read_only=True) as server,
        socket.create_connection(server.server_address, timeout=30) as silent,
    ):
        server.daemon_threads = False  # Closing the server then waits for its threads.
        server.handle_request()
        assert silent.recv(1) == b""
    assert capsys.readouterr().err == ""


def test_cancelling_or_removing_several_jobs_says_that_their_dependents_fail(h):
    h.manager.push("q", delay=60)
    for action, warns in (("cancel", True), ("remove", True), ("promote", False)):
        page = client(h.manager).get(f"?page=confirm&do={action}-matching").text
        assert ("jobs that still wait for these jobs fail too" in page) == warns


@pytest.mark.parametrize("action", ["retry&id=none", "retry-all", "purge", "purge&tag=a"])
def test_an_action_on_the_dead_letters_of_a_mistyped_queue_does_not_create_it(h, action):
    web = client(h.manager, hide={"iban"})
    reply = web.post(f"?do={action}&queue=typo", headers=OWN)
    assert reply.status_code == (404 if "id=" in action else 303)
    assert h.manager.queues() == []
