"""The dashboard's actions change only jobs that are in the state that the operator saw."""

import re
from urllib.parse import quote

import pytest

from bunqueue_py import Backoff, Deduplication, Queue
from bunqueue_py.reports.changes import Changes
from bunqueue_py.reports.seen import Seen
from bunqueue_py.web.bulk_actions import ON_SELECTED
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


def fail_again(h, job):
    h.advance(seconds=1)
    job.retry()
    h.manager.fail(h.manager.pull("q"), "again")


def complete_again(h, job):
    h.advance(seconds=1)
    job.retry()
    h.manager.ack(h.manager.pull("q"))


def cancel_and_retry(h, job):
    h.advance(seconds=1)
    job.cancel()
    job.retry()


def completed(manager):
    job = manager.push("q")
    manager.ack(manager.pull("q"))
    return job


RETURNS = [
    (lambda manager: fail(manager, "no"), fail_again, "remove"),
    (lambda manager: fail(manager, "no"), fail_again, "retry"),
    (completed, complete_again, "remove"),
    (lambda manager: manager.push("q"), cancel_and_retry, "cancel"),
    (lambda manager: manager.push("q"), cancel_and_retry, "remove"),
]


@pytest.mark.parametrize("way", ["selected", "matching", "engine"])
@pytest.mark.parametrize(("make", "leave_and_return", "action"), RETURNS)
def test_a_job_that_is_in_its_state_again_is_skipped(h, make, leave_and_return, action, way):
    jobs = [make(h.manager).refresh() for _ in range(2)]
    web = client(h.manager)
    if way == "engine":  # The job changes after the dashboard has checked it.
        changes = Changes(h.manager.backend, Seen.of(jobs[1]).entered_ms)
        leave_and_return(h, jobs[0])
        ON_SELECTED[f"{action}-selected"].run(changes, jobs)
        assert (changes.done, changes.skipped) == (1, {"changed": 1})
    else:
        question = (
            tick_all(web, action) if way == "selected" else f"?page=confirm&do={action}-{way}"
        )
        button = button_of(web, question)
        leave_and_return(h, jobs[0])
        assert f"1 job. Skipped 1 job {CHANGED}." in post(web, button)
    assert [h.manager.get_state(job.id) == job.state for job in jobs] == [True, False]


def test_the_buttons_for_one_job_skip_it_after_it_has_failed_again(h):
    job = fail(h.manager, "no")
    web = client(h.manager)
    page = f"?page=job&id={job.id}"
    buttons = [
        button_of(web, page, "Retry"),
        button_of(web, follow(web, page, "Remove")),
        button_of(web, "?page=dead-letters", "Try one"),
    ]
    fail_again(h, job)
    for button in buttons:
        assert "has changed meanwhile" in web.post(button, headers=OWN).text
    assert job.refresh().state == "failed"


def test_a_job_that_was_retried_before_it_was_shown_is_cancelled_while_it_runs(h):
    job = fail(h.manager, "no")
    job.retry()
    web = client(h.manager)
    button = button_of(web, tick_all(web, "cancel"))
    h.advance(seconds=1)
    h.manager.pull("q")
    assert "Cancelled 1 job." in post(web, button)


@pytest.mark.parametrize("way", ["selected", "matching"])
def test_retries_that_were_spread_before_they_were_shown_are_cancelled_once_due(h, way):
    jobs = [fail(h.manager, "no") for _ in range(3)]
    Queue("q", h.manager).dlq.retry_all(spread=60)
    web = client(h.manager)
    question = tick_all(web, "cancel") if way == "selected" else "?page=confirm&do=cancel-matching"
    button = button_of(web, question)
    h.advance(seconds=61)
    h.manager.pull_batch("q", 3)
    assert "Cancelled 3 jobs." in post(web, button)
    assert states(h.manager, jobs) == ["cancelled"] * 3


def test_a_retry_is_noticed_after_it_has_left_the_timeline(h):
    job = h.manager.push("q", attempts=20, backoff=0)
    changes = Changes(h.manager.backend, Seen.of(job).entered_ms)
    cancel_and_retry(h, job)
    for _ in range(11):
        h.manager.fail(h.manager.pull("q"), "busy")
    ON_SELECTED["cancel-selected"].run(changes, [job.refresh()])
    assert (changes.done, changes.skipped) == (0, {"changed": 1})


def test_the_list_shows_its_last_page_after_an_action_has_emptied_a_later_one(manager):
    for _ in range(51):
        manager.push("q", name="mail")
    web = client(manager)
    last_page = "?page=jobs&name=mail&offset=50"
    button = button_of(web, tick_all(web, "remove", last_page) + "&back=" + quote(last_page))
    page = post(web, button)
    assert ("50 jobs found" in page, "No job was found" in page) == (True, False)
    assert page.count('form="selection"') == 50


def test_a_second_run_of_a_schedule_that_prevents_overlaps_needs_a_confirmation(manager, queue):
    queue.schedulers.upsert("report", every=3600)
    web = client(manager)
    button = button_of(web, "?page=schedules", "Run now")
    assert "Added 1 job." in post(web, button)
    question = web.post(button, headers=OWN).location
    assert ("has an unfinished job" in web.get(question).text, queue.counts().total) == (True, 1)
    assert "Added 1 job." in post(web, button_of(web, question, "Run now anyway"))
