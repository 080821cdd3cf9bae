"""The lists of the Jobs page, and its actions on many jobs."""

import html
import re

import pytest

from bunqueue_py import Backoff, JobSpec, steps
from bunqueue_py.core.model.failure_calls import ON_FAILURE_TAG
from bunqueue_py.web import bulk_actions, jobs_page
from tests.support.dashboard import NASTY, OWN, addresses, client, crawl, fail, press

RETRYING = "?page=jobs&state=retrying"


def fail_once(manager, queue="q", name="sync", wait=600, data=None, **options):
    job = manager.push(queue, data, name=name, attempts=9, backoff=Backoff.fixed(wait), **options)
    manager.fail(manager.pull(queue), "401 Unauthorized")
    return job


def listed(web, address):
    return re.findall(r'<a class="name"[^>]*><bdi>(.*?)</bdi>', web.get(address).text)


def confirmation(web, address, label):
    return web.get(addresses(web.get(address).text, "href", label)[0]).text


def confirm(web, page):
    (button,) = addresses(page, "formaction")
    return web.get(web.post(button, headers=OWN).location).text


def test_retrying_jobs_have_their_own_list_and_later_is_ordered_by_due_time(manager):
    manager.push("q", name="soon", delay=60)
    fail_once(manager)
    manager.push("q", name="tomorrow", delay=86_400)
    web = client(manager)
    assert listed(web, "?page=jobs&state=later") == ["soon", "sync", "tomorrow"]
    assert listed(web, RETRYING) == ["sync"]
    page = web.get(RETRYING).text
    for text in ("Retrying <small>1<", "2 of 9", "401 Unauthorized", '">in '):
        assert text in page


def test_a_job_that_waits_in_a_step_after_a_failure_is_not_retrying(h):
    h.worker("q", lambda job: [1 / (job.attempt - 1), steps.wait("approval", 600)])
    job = h.queue("q").add("order", backoff=Backoff.fixed(1))
    h.advance(seconds=5)
    web = client(h.manager)
    assert (job.refresh().attempts_made, listed(web, RETRYING)) == (1, [])
    assert "promote" not in web.get("?page=jobs&state=later").text


def test_a_list_offers_only_the_actions_that_apply_to_its_jobs(manager):
    fail_once(manager)
    fail(manager, "no")
    manager.push("r")
    manager.pull("r")
    web = client(manager)
    for tab, actions in {
        "retrying": ["promote", "cancel", "remove"],
        "dead": ["retry", "remove"],
        "running": ["cancel"],
    }.items():
        page = web.get(f"?page=jobs&state={tab}").text
        assert re.findall(r"(\w+)-selected", page) == re.findall(r"(\w+)-matching", page) == actions
    assert "-matching" not in client(manager, "look").get(RETRYING).text


def test_selected_jobs_run_now_or_are_cancelled(manager):
    first, second = fail_once(manager), fail_once(manager)
    dead = fail(manager, "no")
    web = client(manager)
    page = web.get(f"?page=confirm&do=promote-selected&job-{first.id}=on&job-{dead.id}=on").text
    assert "Run 1 job now?" in page
    assert "Made 1 job ready." in confirm(web, page)
    page = web.get(f"?page=confirm&do=cancel-selected&job-{second.id}=on").text
    assert "Cancelled 1 job." in confirm(web, page)
    assert (first.refresh().state, second.refresh().failed_reason) == ("waiting", "cancelled")


@pytest.mark.parametrize("tab", ["later", "retrying"])
@pytest.mark.parametrize(
    ("label", "state"),
    [("Run all now", "waiting"), ("Cancel all", "cancelled"), ("Remove all", "unknown")],
)
def test_an_action_changes_only_the_confirmed_matches(manager, monkeypatch, tab, label, state):
    monkeypatch.setattr("bunqueue_py.core.model.bulk_order.BATCH", 1)
    monkeypatch.setattr("bunqueue_py.core.model.bulk_order.MAX_CANCEL_BATCH", 2)
    meant = [fail_once(manager, queue) for queue in "aab"]
    other = fail_once(manager, name="other")
    web = client(manager)
    page = confirmation(web, f"?page=jobs&state={tab}&name=sync", label)
    assert re.search(r"<h1>\w+ 3 jobs", page)
    newer = fail_once(manager)
    (button,) = addresses(page, "formaction")
    assert client(manager, "look").post(button, headers=OWN).status_code == 403
    assert " 3 jobs" in confirm(web, page)
    assert [manager.get_state(job.id) for job in meant] == [state] * 3
    assert other.refresh().state == newer.refresh().state == "delayed"


def test_a_job_that_fails_again_during_the_confirmation_is_meant_but_a_first_failure_is_not(h):
    healthy = h.manager.push("r", backoff=Backoff.fixed(600))
    again = fail_once(h.manager, wait=5)
    reminder = h.manager.push("q", delay=600)
    web = client(h.manager)
    page = confirmation(web, RETRYING, "Cancel all")
    h.advance(seconds=6)
    for queue in "qr":
        h.manager.fail(h.manager.pull(queue), "no")
    assert "Cancelled 1 job." in confirm(web, page)
    states = [job.refresh().state for job in (again, healthy, reminder)]
    assert states == ["cancelled", "delayed", "delayed"]


def test_dependent_jobs_are_cancelled_and_retried_across_queues(manager):
    first = manager.push("b")
    second = manager.push("a", depends_on=[first])
    web = client(manager)
    assert "Cancelled 2 jobs." in press(web, "?page=jobs", "Cancel all", "Cancel 2 jobs")
    assert second.refresh().failed_reason == "cancelled"
    fail(manager, "no")
    assert "Retried 1 job." in press(web, "?page=jobs", "Retry all", "Retry")
    assert "Retried 2 jobs." in press(web, "?page=jobs&state=cancelled", "Retry all", "Retry")


def test_a_confirmation_says_if_there_are_more_jobs_than_one_action_takes(h, monkeypatch):
    monkeypatch.setattr(bulk_actions, "MAX_JOBS", 2)
    h.manager.push_batch("q", [("job", n) for n in range(3)])
    web = client(h.manager)
    page = confirmation(web, "?page=jobs", "Remove all")
    assert "There may be more" in page
    assert "Removed 2 jobs." in confirm(web, page)


@pytest.mark.parametrize("tab", ["later", "retrying"])
@pytest.mark.parametrize("term", ["text", "tag", "group"])
def test_hidden_values_are_no_links_and_match_no_action(h, tab, term):
    job = fail_once(h.manager, data={"iban": "SECRET"}, tags=["SECRET"], group="SECRET")
    web = client(h.manager, hide={"iban"})
    assert "SECRET" not in web.get(f"?page=jobs&state={tab}").text
    query = f"do=cancel-matching&state={tab}&{term}=SECRET"
    assert "No job to cancel" in web.get(f"?page=confirm&{query}").text
    assert (
        web.post(f"?{query}&until={1 << 43}&last=z&seen=unfinished", headers=OWN).status_code == 303
    )
    assert job.refresh().state == "delayed"


def test_filters_ignore_spaces_but_links_keep_those_of_a_tag(h):
    fail(h.manager, "no", name="plain", tags=["vip"], group="acme")
    fail(h.manager, "no", name="spaced", tags=[" vip"])
    web = client(h.manager)
    assert listed(web, "?page=jobs&name=+plain+&tag=+vip&group=acme+&error=+") == ["plain"]
    assert "plain" in web.get("?page=dead-letters&name=plain+").text
    page = web.get("?page=jobs").text
    links = map(html.unescape, re.findall(r'href="([^"]*(?:tag|group)=[^"]*)"', page))
    assert [listed(web, link) for link in links] == [["spaced"], ["plain"], ["plain"]]


@pytest.mark.parametrize("max_jobs", [0, 100])
def test_the_name_filter_suggests_the_names_of_other_lists(h, monkeypatch, max_jobs):
    monkeypatch.setattr(jobs_page, "MAX_JOBS_FOR_ALL_NAMES", max_jobs)
    h.manager.push_batch("q", [JobSpec("mail"), JobSpec(NASTY, delay=5)])
    page = client(h.manager).get("?page=jobs&state=dead").text
    assert ('<option value="mail">' in page, "<x-evil" in page) == (True, False)


@pytest.mark.parametrize("filters", ["", "&name=mail", "&tag=unknown"])
def test_the_name_filter_of_dead_letters_suggests_all_their_names(h, filters):
    for name in ("mail", "charge", '"><b>'):
        fail(h.manager, "no", name=name)
    h.manager.push("q", name="healthy")
    page = client(h.manager).get(f"?page=dead-letters{filters}").text
    names = map(html.unescape, re.findall(r'<option value="([^"]+)">', page))
    assert list(names) == ['"><b>', "charge", "mail"]
    assert 'list="names"' in page


def test_the_page_of_a_job_links_its_group_and_its_visible_tags(h):
    data = {"iban": "SECRET"}
    job = h.manager.push("q", data, name="both", tags=["vip", "SECRET"], group="acme")
    h.manager.push("q", name="grouped", group="acme")
    h.manager.push("q", name="tagged", tags=["vip"])
    web = client(h.manager, hide={"iban"})
    page = web.get(f"?page=job&id={job.id}").text
    links = map(html.unescape, re.findall(r'href="([^"]*(?:tag|group)=[^"]*)"', page))
    assert [set(listed(web, link)) for link in links] == [{"both", "grouped"}, {"both", "tagged"}]
    assert "SECRET" not in page


def test_the_marks_of_failure_calls_and_declared_schedules_do_not_show(h):
    job = JobSpec("reconcile", tags=["books", ON_FAILURE_TAG])
    h.manager.schedulers.upsert("q", "code:reconcile", every=60, job=job)
    h.advance(seconds=61)
    everything = crawl(client(h.manager, "look"))
    assert "<bdi>books</bdi>" in everything
    assert re.findall(r"code:.{9}|bunqueue:on_failure", everything) == []


def search_on(web, address):
    """The pages of a search, by its links to further jobs."""
    pages = [web.get(address).text]
    while further := addresses(pages[-1], "href", "Search (?:older|more) jobs"):
        pages.append(web.get(further[0]).text)
    return pages


@pytest.mark.parametrize("hide", [(), {"iban"}])
@pytest.mark.parametrize("tab", ["", "later", "retrying"])
def test_a_search_goes_on_past_its_bound(h, monkeypatch, tab, hide):
    monkeypatch.setattr(jobs_page, "LOOK_AT", 2)
    for number in range(7):
        last = fail_once(h.manager, name=f"n{number}", data="zoe" if number % 3 == 0 else "bob")
    for name in ("n7", "n8", "n9"):
        h.manager.push("q", "zoe", name=name, depends_on=[last.id])
    pages = search_on(client(h.manager, hide=hide), f"?page=jobs&state={tab}&text=zoe")
    found = re.findall(r'<a class="name"[^>]*><bdi>n(\d)', "".join(pages))
    assert "".join(sorted(found)) == ("036" if tab == "retrying" else "036789")
    assert "Searched the rest of" in pages[-1]
    assert not any("cursor" in tab for tab in addresses(pages[-1], "href", "(?:All|Dead)"))


@pytest.mark.parametrize("term", ["name", "tag", "group"])
def test_a_name_tag_or_group_applies_before_the_bound(h, monkeypatch, term):
    monkeypatch.setattr(jobs_page, "LOOK_AT", 2)
    h.manager.push("q", "zoe", name="rare", tags=["rare"], group="rare")
    h.manager.push_batch("q", [("many", "zoe")] * 5)
    for hide in ((), {"iban"}):
        assert listed(client(h.manager, hide=hide), f"?page=jobs&text=zoe&{term}=rare") == ["rare"]


@pytest.mark.parametrize("tab", ["", "later", "retrying"])
@pytest.mark.parametrize("term", ["text", "tag", "group"])
def test_the_links_of_a_search_confirm_no_hidden_value(h, monkeypatch, tab, term):
    monkeypatch.setattr(jobs_page, "LOOK_AT", 2)
    monkeypatch.setattr(jobs_page, "ROWS", 0)
    for _ in range(5):
        fail_once(h.manager, data={"iban": "RIGHT"}, tags=["RIGHT"], group="RIGHT")
    web = client(h.manager, hide={"iban"})
    right, wrong = (
        "".join(search_on(web, f"?page=jobs&state={tab}&{term}={guess}")).replace(guess, "")
        for guess in ("RIGHT", "WRONG")
    )
    assert right == wrong
