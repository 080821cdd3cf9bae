"""The dashboard says what is the case, and why an action has done nothing."""

from dataclasses import dataclass
from html import unescape

import pytest

from bunqueue_py import FlowNode, FlowProducer, JobSpec
from bunqueue_py.web import jobs_page
from tests.support.dashboard import OWN, addresses, client, fail, press


@pytest.fixture
def web(manager):
    return client(manager)


@pytest.mark.parametrize("others", ["smtp is down", "crm is down"])
def test_a_row_of_dead_letters_says_whether_its_errors_differ(manager, clock, web, others):
    for message in [others] * 5 + ["smtp is down"]:
        fail(manager, ConnectionError(message))
        clock.advance(seconds=1)
    differ = others != "smtp is down"
    page = web.get("?page=dead-letters").text
    assert ("5 of the 6 jobs had a different one" in page) is differ
    after = web.post(addresses(page, "formaction", "Try one")[0], headers=OWN).location
    manager.ack(manager.pull("q"))
    page = web.get(after).text
    assert ("5 of the other 5 jobs had a different error" in page) is differ
    assert ("you can retry the rest" in page) is not differ


def test_the_alert_counts_the_dead_letters_of_the_last_hour(manager, clock, web):
    fail(manager, "old")
    clock.advance(hours=2)
    repaired = fail(manager, "no")
    repaired.retry()
    manager.ack(manager.pull("q"))
    manager.push("q").cancel()
    assert "failed permanently" not in web.get().text
    fail(manager, "no").retry()
    manager.fail(manager.pull("q"), "again")
    assert "1 job of q failed permanently" in web.get().text


def test_the_cause_filter_can_be_cleared(manager, web):
    job = fail(manager, KeyError())
    page = web.get("?page=jobs&cause=ValueError").text
    assert '<input type="search" name="cause" value="ValueError"' in page
    assert job.id in web.get("?page=jobs&cause=").text


def test_a_flow_without_its_removed_child_offers_no_retry(manager, web):
    FlowProducer(manager).add(FlowNode("p", "order", children=[FlowNode("c", "pay", attempts=1)]))
    child = manager.pull("c")
    manager.fail(child, "no")
    flow, parent = f"?page=flows&id={child.parent_id}", f"?page=job&id={child.parent_id}"
    stale = [
        addresses(web.get(parent).text, "formaction", "Retry")[0],
        addresses(
            web.get(addresses(web.get(flow).text, label="Retry the flow")[0]).text,
            "formaction",
            "Retry",
        )[0],
    ]
    question = f"?page=confirm&do=remove&id={child.id}"
    assert "their flow cannot be retried" in web.get(question).text
    press(web, question, "Remove permanently")
    for address in (flow, parent):
        page = web.get(address).text
        assert ">Retry" not in page
        assert "can only be started anew" in page
    for button, origin in zip(stale, (parent, flow), strict=True):
        page = web.post(button, headers=OWN).text
        assert ("can only be started anew" in page, child.id in page) == (True, False)
        assert addresses(page, label="Go back") == [origin]


def test_a_stale_run_now_gives_no_advice_for_programmers(manager, web):
    job = manager.push("q", delay=60)
    (button,) = addresses(web.get(f"?page=job&id={job.id}").text, "formaction", "Run now")
    job.cancel()
    page = web.post(button, headers=OWN).text
    assert ("its state has changed" in page, "retry()" in page) == (True, False)


def test_an_action_without_effect_says_why(manager, web):
    job = manager.push("q", depends_on=[manager.push("q")])
    question = f"?page=confirm&do=cancel-flow&id={job.id}"
    (button,) = addresses(web.get(question).text, "formaction")
    job.flow().cancel()
    assert "had already finished" in web.get(web.post(button, headers=OWN).location).text
    assert addresses(web.get(question).text, "formaction") == []
    manager.schedulers.upsert("q", "sync", every=60, job=JobSpec("sync", custom_id="one"))
    page = press(web, "?page=schedules", "Run now")
    assert ("Added 1 job." in page, "0 runs on schedule" in page) == (True, True)
    question = "?page=confirm&do=run-now&queue=q&id=sync"
    assert "has the same custom id" in press(web, question, "Run now anyway")


@pytest.mark.parametrize("do", ["retry-all", "purge", "retry-matching", "cancel-selected"])
def test_a_question_about_no_jobs_has_no_button(manager, web, do):
    page = web.get(f"?page=confirm&do={do}&queue=q").text
    assert ("No job to" in page, addresses(page, "formaction")) == (True, [])


def test_a_paused_schedule_needs_attention(manager, web):
    manager.schedulers.upsert("q", "sync", every=60)
    assert "Needs attention" not in web.get().text
    manager.schedulers.pause("q", "sync")
    assert "The schedule sync of q is paused" in web.get().text


@dataclass
class Customer:
    customer_id: int


@pytest.mark.parametrize("secrets", [{}, {"token": "abcd"}])
@pytest.mark.parametrize("typed", [False, True])
def test_text_that_is_copied_from_a_job_is_found(manager, web, typed, secrets):
    manager.backend.serializer.register(Customer)
    job = manager.push("q", {"to": Customer(9002) if typed else {"customer_id": 9002}, **secrets})
    text = '"customer_id": 9002'
    assert text in unescape(web.get(f"?page=job&id={job.id}").text)
    assert job.id in web.get(query_string={"page": "jobs", "text": text}).text


def test_cancel_all_lists_jobs_that_the_search_has_not_reached(manager, clock, web, monkeypatch):
    monkeypatch.setattr(jobs_page, "LOOK_AT", 2)
    oldest = manager.push("q", "zoe")
    for _ in range(2):
        clock.advance(seconds=1)
        manager.push("q", "zoe")
    page = web.get("?page=jobs&text=zoe").text
    assert oldest.id not in page
    assert f"id={oldest.id}" in web.get(addresses(page, label="Cancel all")[0]).text
