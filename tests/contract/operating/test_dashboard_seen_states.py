"""The dashboard's actions change only jobs that are in the state that the operator saw."""

import re

import pytest

from bunqueue_py import Backoff, Deduplication
from bunqueue_py.reports.changes import Changes
from bunqueue_py.web.actions import ON_SELECTED
from tests.support.dashboard import OWN, addresses, client, fail

CHANGED = "whose state has changed meanwhile"


def tick_all(web, action, address="?page=jobs"):
    """Returns the address to which the list's form leads."""
    boxes = re.findall(r'name="(job-[^"]+)" value="(\w+)"', web.get(address).text)
    return f"?page=confirm&do={action}-selected&" + "&".join(map("=".join, boxes))


def follow(web, address, label):
    return addresses(web.get(address).text, "href", label)[0]


def button_of(web, address, label="[^<]*"):
    return addresses(web.get(address).text, "formaction", label)[0]


def post(web, button):
    return web.get(web.post(button, headers=OWN).location).text


def states(manager, jobs):
    return [manager.get_state(job.id) for job in jobs]


def retry_and_cancel(job):
    job.retry()
    job.cancel()


def test_selected_dead_letters_that_were_retried_are_not_removed(manager):
    jobs = [fail(manager, "no") for _ in range(4)]
    web = client(manager)
    question = tick_all(web, "remove")
    jobs[0].retry()
    assert f"Skipping 1 job {CHANGED}." in web.get(question).text
    button = button_of(web, question)
    jobs[1].retry()
    jobs[2].remove()
    page = post(web, button)
    assert f"Removed 1 job. Skipped 1 job {CHANGED}, and 1 job that no longer existed." in page
    assert not any("skipped" in address for address in addresses(page))
    assert states(manager, jobs) == ["waiting", "waiting", "unknown", "unknown"]


@pytest.mark.parametrize(("action", "after"), [("retry", "waiting"), ("remove", "unknown")])
def test_failed_and_cancelled_are_different_states(manager, action, after):
    failed, to_cancel = fail(manager, "no"), fail(manager, "no")
    cancelled, to_fail = manager.push("r"), manager.push("s", attempts=1)
    cancelled.cancel()
    to_fail.discard()
    web = client(manager)
    button = button_of(web, tick_all(web, action))
    retry_and_cancel(to_cancel)
    to_fail.retry()
    manager.fail(manager.pull("s"), "no")
    assert f" 2 jobs. Skipped 2 jobs {CHANGED}." in post(web, button)
    jobs = [failed, cancelled, to_cancel, to_fail]
    assert states(manager, jobs) == [after, after, "cancelled", "failed"]


@pytest.mark.parametrize("method", ["retry", "remove"])
@pytest.mark.parametrize("was_cancelled", [False, True])
def test_the_engine_skips_a_job_that_changes_after_it_was_read(h, method, was_cancelled):
    job = fail(h.manager, "no")
    if was_cancelled:
        retry_and_cancel(job)
    read = h.manager.get_job(job.id)
    h.advance(seconds=1)
    job.retry()
    if was_cancelled:
        h.manager.fail(h.manager.pull("q"), "no")
    else:
        job.cancel()
    changes = Changes(h.manager.backend)
    ON_SELECTED[f"{method}-selected"].run(changes, [read])
    assert (changes.done, changes.skipped) == (0, {"changed": 1})


@pytest.mark.parametrize(
    ("label", "button_label"), [(None, "Retry"), ("Remove", "Remove permanently")]
)
def test_a_button_of_one_job_skips_it_if_it_was_cancelled_meanwhile(manager, label, button_label):
    job = fail(manager, "no")
    web = client(manager)
    address = f"?page=job&id={job.id}"
    address = follow(web, address, label) if label else address
    buttons = [button_of(web, address, button_label)]
    buttons.append(button_of(web, "?page=dead-letters", "Try one"))
    retry_and_cancel(job)
    for button in buttons:
        reply = web.post(button, headers=OWN)
        assert (reply.status_code, "its state has changed meanwhile" in reply.text) == (409, True)
    assert web.get(address).status_code == (409 if label else 200)
    assert job.refresh().state == "cancelled"


def test_run_again_does_not_run_a_job_that_has_failed_since(manager):
    job = manager.push("q", attempts=1)
    manager.ack(manager.pull("q"))
    web = client(manager)
    button = button_of(web, f"?page=job&id={job.id}", "Run again")
    job.retry()
    manager.fail(manager.pull("q"), "no")
    assert (web.post(button, headers=OWN).status_code, job.refresh().state) == (409, "failed")


@pytest.mark.parametrize(
    ("page", "label", "after"),
    [
        ("jobs", "Retry all", "waiting"),
        ("jobs&state=dead", "Remove all", "unknown"),
        ("dead-letters&queue=q", "Retry the whole queue", "waiting"),
        ("dead-letters", "Remove", "unknown"),
        ("dead-letters&tag=vip", "Retry all", "waiting"),
        ("dead-letters&tag=vip", "Remove", "unknown"),
    ],
)
def test_an_action_on_all_dead_letters_says_how_many_have_changed(h, page, label, after):
    jobs = [fail(h.manager, "no", tags=["vip"]) for _ in range(3)]
    web = client(h.manager, hide={"iban"})
    button = button_of(web, follow(web, f"?page={page}", label))
    h.advance(seconds=1)
    jobs[0].retry()
    retry_and_cancel(jobs[1])
    assert f" 1 job. Skipped 2 jobs {CHANGED}." in post(web, button)
    assert states(h.manager, jobs) == ["waiting", "cancelled", after]


@pytest.mark.parametrize("page", ["jobs", "dead-letters"])
def test_a_retry_says_how_many_jobs_are_blocked(manager, page):
    gone = manager.push("r")
    manager.push("q", depends_on=[gone.id])
    gone.remove()
    web = client(manager)
    label = "Retry (?:all|the whole queue)"
    button = button_of(web, follow(web, f"?page={page}&queue=q", label))
    assert "Retried 0 jobs. Skipped 1 job whose retry is blocked" in post(web, button)


def test_the_retry_of_one_job_names_the_job_that_has_taken_its_key(manager):
    failed = fail(manager, "no", deduplication=Deduplication("invoice"))
    owner = manager.push("q", deduplication=Deduplication("invoice"))
    web = client(manager)
    reply = web.post(button_of(web, f"?page=job&id={failed.id}", "Retry"), headers=OWN)
    assert (reply.status_code, f"belongs to job {owner.id}" in reply.text) == (409, True)
    assert failed.refresh().state == "failed"


@pytest.mark.parametrize(
    ("tab", "options"),
    [("waiting", {}), ("later", {"delay": 2}), ("", {"delay": 2})],
)
@pytest.mark.parametrize("way", ["selected", "all"])
def test_cancel_stops_jobs_that_have_only_moved_on(h, tab, options, way):
    manager = h.manager
    jobs = [manager.push("q", backoff=Backoff.fixed(600), **options) for _ in range(4)]
    web, address = client(manager), f"?page=jobs&state={tab}"
    question = tick_all(web, "cancel", address)
    button = button_of(web, follow(web, address, "Cancel all") if way == "all" else question)
    h.advance(seconds=3)
    manager.ack(manager.pull("q"))
    manager.pull("q")
    manager.fail(manager.pull("q"), "busy")
    assert f"Cancelled 3 jobs. Skipped 1 job {CHANGED}." in post(web, button)
    assert states(manager, jobs) == ["completed", "cancelled", "cancelled", "cancelled"]


@pytest.mark.parametrize("tab", ["waiting", "running", "later", "retrying"])
def test_cancel_all_leaves_the_jobs_that_were_in_another_tab(h, tab):
    manager = h.manager
    queues = ("waiting", "running", "later", "retrying", "dead")
    jobs = [
        manager.push(queue, delay=2 * (queue == "later"), backoff=Backoff.fixed(2))
        for queue in queues * 2
    ]
    running = [manager.pull("running") for _ in range(2)]
    for _ in range(2):
        manager.fail(manager.pull("retrying"), "busy")
        manager.fail(manager.pull("dead"), "no", unrecoverable=True)
    web = client(manager)
    button = button_of(web, follow(web, f"?page=jobs&state={tab}", "Cancel all"))
    h.advance(seconds=5)
    manager.retry_all("dead")
    for job in running:
        manager.fail(job, "busy")
    for queue in ("waiting", "later", "retrying"):
        manager.pull(queue)
    assert "Skipped" not in post(web, button)
    meant = {tab, "retrying"} if tab == "later" else {tab}
    assert [job.refresh().state == "cancelled" for job in jobs] == [
        job.queue in meant for job in jobs
    ]


def test_cancel_all_stops_a_job_whose_timeline_no_longer_reaches_the_confirmation(h):
    job = h.manager.push("q", attempts=20, backoff=0)
    web = client(h.manager)
    button = button_of(web, follow(web, "?page=jobs", "Cancel all"))
    h.advance(seconds=1)
    for _ in range(11):
        h.manager.fail(h.manager.pull("q"), "busy")
    assert "Cancelled 1 job." in post(web, button)
    assert job.refresh().state == "cancelled"


def test_remove_all_says_that_a_job_has_started(h):
    jobs = [h.manager.push("q") for _ in range(2)]
    web = client(h.manager)
    button = button_of(web, follow(web, "?page=jobs&state=waiting", "Remove all"))
    h.advance(seconds=1)
    h.manager.pull("q")
    assert "Removed 1 job. Skipped 1 job that had started to run." in post(web, button)
    assert states(h.manager, jobs) == ["active", "unknown"]


@pytest.mark.parametrize("action", ["cancel", "remove"])
def test_an_action_on_one_job_does_not_list_the_other_jobs(manager, monkeypatch, action):
    job = manager.push("mail")
    web = client(manager)
    button = button_of(web, f"?page=confirm&do={action}&id={job.id}")
    with monkeypatch.context() as patch:
        patch.setattr(type(manager.backend), "select", None)
        web.post(button, headers=OWN)
    assert manager.get_state(job.id) == ("cancelled" if action == "cancel" else "unknown")
