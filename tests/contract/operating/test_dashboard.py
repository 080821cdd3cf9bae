"""What the dashboard reads from each engine, and how many round trips that takes."""

import re
from contextlib import suppress

import pytest

from bunqueue_py import FlowNode, Queue, QueueManager, StepFailedError, steps
from bunqueue_py.share.calls import OwnerCalls
from bunqueue_py.testing import hang
from bunqueue_py.web.pages import PAGES
from bunqueue_py.web.render import link
from tests.support.dashboard import NASTY, OWN, addresses, client, fail, press
from tests.support.failing import dead_letter


def test_round_trips_do_not_grow_with_queues_schedules_or_workers(h, engine, monkeypatch):
    if engine not in ("shared", "postgres"):
        pytest.skip("the engine makes no round trips")
    manager, trips = h.manager, []
    sender, name = (
        (OwnerCalls, "_ask") if engine == "shared" else (type(manager.backend.db), "_send")
    )
    send = getattr(sender, name)
    monkeypatch.setattr(sender, name, lambda *a, **k: trips.append(1) or send(*a, **k))
    web = client(manager, hide={"iban"})
    queries = [f"page={page}" for page in PAGES if page not in ("job", "confirm")]

    def trips_with_more(queues):
        for queue in queues:
            manager.push(queue, {"n": 1}).discard()
            manager.push(queue)
            manager.push(queue)
            manager.schedulers.upsert(queue, "s", every=60)
            Queue(queue, manager).limits.set_concurrency(1)
            h.worker(queue, lambda job: hang())
        h.run_until_idle()
        counts = {}
        for query in (*queries, "page=jobs&text=n", "period=day"):
            trips.clear()
            assert web.get(f"?{query}").status_code == 200
            counts[query] = len(trips)
        return counts

    few = trips_with_more("a")
    assert all(few.values())
    assert trips_with_more("bcd") == few


def totals(manager):
    """Completed and dead jobs in the charts of an hour, a day and two weeks."""
    pages = (client(manager).get(f"?period={period}").text for period in ("", "day", "two-weeks"))
    return [
        re.search(r"</i>(\d+) completed <.*?</i>(\d+) failure", page).groups() for page in pages
    ]


def work_for_weeks(manager, clock):
    for queue, hours in (("a", 48), ("b", 13 * 24), ("a", 2), ("q", 0)):
        manager.push(queue)
        manager.ack(manager.pull(queue))
        fail(manager, "no")
        clock.advance(seconds=hours * 3600)
        manager.run_pending()


def test_the_chart_covers_an_hour_a_day_or_two_weeks(manager, clock):
    work_for_weeks(manager, clock)
    assert totals(manager) == [("1", "1"), ("2", "2"), ("3", "3")]


@pytest.mark.engine_independent
def test_a_read_only_view_has_the_same_charts(path, clock):
    with QueueManager(path, clock=clock, background=False) as manager:
        work_for_weeks(manager, clock)
    view = QueueManager.open_readonly(path, clock=clock)
    assert totals(view) == [("1", "1"), ("2", "2"), ("3", "3")]


def selection(action, *jobs):
    return f"?page=confirm&do={action}-selected&" + "&".join(f"job-{job.id}=on" for job in jobs)


def test_only_selected_dead_letters_are_retried(manager):
    first, second, other = (fail(manager, "no") for _ in range(3))
    waiting, web = manager.push("r"), client(manager)
    address = selection("retry", first, waiting, second)
    assert "Skipping 1 selected job" in web.get(address).text
    assert "Retried 2 jobs." in press(web, address, "Retry")
    assert manager.get_jobs("q", "failed") == [other]


def test_a_removal_needs_permission_and_skips_jobs_that_changed_after_its_confirmation(manager):
    started, gone, removed, other = (manager.push(queue) for queue in "abcc")
    web, address = client(manager), selection("remove", started, gone, removed)
    (button,) = addresses(web.get(address).text, "formaction")
    viewer = client(manager, "look")
    assert "job-" not in viewer.get("?page=jobs").text
    assert (viewer.post(button, headers=OWN).status_code, web.post(button).status_code) == (
        403,
        403,
    )
    manager.pull("a")
    gone.remove()
    assert "Removed 1 job." in web.get(web.post(button, headers=OWN).location).text
    assert set(manager.find_jobs(None).jobs) == {started, other}
    assert "No job is selected" in web.get(selection("remove")).text


def test_the_job_page_draws_a_wait_as_one_and_links_to_children(h):
    def handler(job):
        steps.start("part", FlowNode("parts", "part"))
        steps.wait("approval", 600)

    h.worker("q", handler)
    h.worker("parts", lambda job: None)
    job = h.queue("q").add("n")
    h.advance(minutes=5)
    page = client(h.manager).get(f"?page=job&id={job.id}").text
    assert ("<li>waits in a step" in page, "released" in page) == (True, False)
    assert '<rect class="later" x="0.0%" width="99.0%"' in page
    assert f'href="?page=job&amp;id={job.steps()[0].value}"' in page


def test_the_job_page_shows_steps_without_hidden_values_and_sends_a_signal(h):
    def handler(job):
        job.log("paying " + steps.run(NASTY, dict, iban="DE-secret", amount=184)["iban"])
        with suppress(StepFailedError):
            steps.start(
                "part", FlowNode("parts", "part", {"iban": "FR-secret"}, attempts=1)
            ).result()
        return steps.wait("approval", 600)

    h.worker("q", handler)
    h.worker("parts", lambda job: int(job.data["iban"]))
    job = h.queue("q").add("n")
    h.run_until_idle(raise_errors=False)
    web = client(h.manager, hide=["iban"])
    page = web.get(f"?page=job&id={job.id}").text
    assert ("184" in page, "secret" in page, "<x-evil>" in page) == (True, False, False)
    assert ("waits for '<b><bdi>approval" in page, "Run now" in page) == (True, False)
    assert "Send signal" not in client(h.manager, "look").get(f"?page=job&id={job.id}").text
    form = f"?page=confirm&do=signal&id={job.id}&name=approval&value="
    assert web.get(form + "yes").status_code == 400
    assert "The signal was sent" in press(web, form + "[1]", "Send")
    assert web.post(form + "[2]", headers=OWN).status_code == 409
    h.run_until_idle()
    assert job.result() == [1]


def test_retry_all_leaves_out_cancelled_jobs(manager):
    cancelled = manager.push("q")
    cancelled.cancel()
    failed = dead_letter(manager)
    client(manager).post("?do=retry-all&queue=q", headers=OWN)
    assert (cancelled.refresh().state, failed.refresh().state) == ("cancelled", "waiting")


def listed_ids(web, address):
    return re.findall(r'name="job-([^"]+)"', web.get(address).text)


def test_each_count_of_a_task_links_to_its_jobs(manager):
    expected = []
    for name in ("other", NASTY):
        dead = fail(manager, "no", name=name)
        completed = manager.push("q", name=name)
        manager.ack(manager.pull("q"))
        running = manager.push("q", name=name)
        manager.pull("q")
        expected += [dead, completed, running, manager.push("q", name=name, delay=60)]
    expected += [manager.push(queue, name=NASTY, priority=1) for queue in "qr"]
    web = client(manager)
    page = web.get("?page=tasks").text
    assert "<x-evil" not in page
    found = [listed_ids(web, address) for address in addresses(page, label="1")]
    assert sorted(found) == sorted([job.id] for job in expected)


def labelled(term, value):
    return {"tags": ["other", value]} if term == "tag" else {"group": value}


@pytest.mark.parametrize("hide", [(), {"iban"}])
@pytest.mark.parametrize("term", ["tag", "group"])
def test_buttons_change_only_the_dead_letters_of_a_tag_or_group(manager, term, hide):
    other = fail(manager, ValueError("no"), **labelled(term, "bob"))
    web = client(manager, hide=hide)
    address = link(page="dead-letters", queue="q", **{term: NASTY})
    for first, second in (
        ("Remove", "Remove permanently"),
        ("Retry all", "All at once"),
        ("Retry all matches", "All at once"),
    ):
        job = fail(manager, ValueError("no"), **labelled(term, NASTY))
        page = web.get(address).text
        assert listed_ids(web, addresses(page, label="ValueError")[0]) == [job.id]
        question = web.get(addresses(page, label=first)[0]).text
        assert " 1 job?" in question
        assert f"the {term} <b><bdi>&lt;x-evil" in question
        assert " 1 job." in press(web, address, first, second)
        assert manager.get_jobs("q", "failed") == [other]
        if first != "Remove":
            manager.ack(manager.pull("q"))


@pytest.mark.parametrize("term", ["tag", "group"])
def test_a_right_guess_at_a_hidden_tag_or_group_looks_like_a_wrong_one(manager, term):
    job = fail(manager, "no", {"iban": "RIGHT"}, **labelled(term, "to-RIGHT"))
    web = client(manager, hide={"iban"})

    def answers(guess):
        terms = f"queue=q&{term}=to-{guess}"
        pages = ("jobs", f"jobs&text={job.id}", "dead-letters", "confirm&do=purge")
        texts = [web.get(f"?page={page}&{terms}").text for page in pages]
        texts += [
            web.post(f"?do={do}&{terms}", headers=OWN).location for do in ("retry-all", "purge")
        ]
        return [text.replace(guess, "") for text in texts]

    assert answers("RIGHT") == answers("WRONG")
    assert listed_ids(client(manager), f"?page=jobs&state=dead&{term}=to-RIGHT") == [job.id]
