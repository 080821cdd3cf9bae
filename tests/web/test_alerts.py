"""The "Needs attention" section of the first page."""

import re

from bunqueue_py import QueueManager
from bunqueue_py.testing import hang
from bunqueue_py.web import alerts
from tests.support.dashboard import OWN, addresses, client


def headlines(manager, address="?"):
    return re.findall("<li[^>]*><span><b><bdi>(.*?)</bdi>", client(manager).get(address).text)


def fail_once(manager, queue, name="sync", count=1, data=None, error="refused", attempts=9):
    for _ in range(count):
        manager.push(queue, data, name=name, attempts=attempts, backoff=600)
        manager.fail(manager.pull(queue), ValueError(error))


def test_the_worst_problem_comes_first(h):
    h.manager.push("resting")
    h.manager.pause("resting")
    fail_once(h.manager, "ledger", count=5)
    fail_once(h.manager, "cards", attempts=1)
    h.manager.push("orphans")
    h.worker("media", lambda job: hang())
    h.manager.push("media", name="preview", timeout=5, attempts=2, backoff=600)
    h.manager.push("media")
    h.run_until_idle()
    h.advance(seconds=10)
    assert headlines(h.manager) == [
        "orphans has 1 waiting job and no worker",
        "preview of media hangs",
        "1 job of cards failed permanently",
        "sync of ledger is retrying 5 jobs",
        "media has 1 waiting job",
        "resting was paused",
    ]


def test_lines_that_are_left_out_are_counted_and_can_be_shown(h):
    for number in range(12):
        fail_once(h.manager, f"q{number}", attempts=1)
    page = client(h.manager).get().text
    assert (len(headlines(h.manager)), "and 2 more" in page) == (10, True)
    assert len(headlines(h.manager, addresses(page, label="Show all 12")[0])) == 12


def test_a_file_that_no_process_has_open_is_reported(path):
    with QueueManager(path) as owner:
        owner.push("q")
        owner.flush()
        with QueueManager.open_readonly(path) as view:
            assert headlines(view) == []
    with QueueManager.open_readonly(path) as view:
        assert headlines(view) == ["No process has the file open"]
        assert "It has 1 waiting job." in client(view).get().text


def test_occasional_retries_and_reminders_need_no_attention(h):
    for _ in range(20):
        h.manager.push("q", delay=3_600)
    fail_once(h.manager, "q", count=4)
    assert "Needs attention" not in client(h.manager).get().text
    for _ in range(60):
        h.manager.push("q")
        h.manager.ack(h.manager.pull("q"))
    fail_once(h.manager, "q")
    assert headlines(h.manager) == []


def test_one_job_that_keeps_failing_is_reported(h):
    job = h.manager.push("q", name="sync", attempts=9, backoff=600)
    for _ in range(2):
        h.manager.fail(h.manager.pull("q"), ValueError("refused"))
        assert headlines(h.manager) == []
        job.promote()
    h.manager.fail(h.manager.pull("q"), ValueError("refused"))
    assert headlines(h.manager) == ["sync of q is retrying 1 job"]
    web = client(h.manager)
    assert job.id in web.get(addresses(web.get().text, label="See the jobs")[0]).text


def test_the_last_error_is_shown_without_hidden_values(h):
    fail_once(h.manager, "q", count=4)
    h.advance(seconds=1)
    fail_once(h.manager, "q", data={"token": "SECRET"}, error="bad SECRET")
    page = client(h.manager, hide={"token"}).get().text
    assert ("bad (hidden)" in page, "SECRET" in page) == (True, False)


def test_a_count_that_was_cut_short_says_so(h, monkeypatch):
    monkeypatch.setattr(alerts, "MAX_RETRYING", 6)
    fail_once(h.manager, "q", count=8)
    assert headlines(h.manager) == [
        "sync of q is retrying at least 6 jobs",
        "More than 6 jobs are retrying",
    ]


def test_a_view_of_an_unshared_file_says_that_workers_are_unknown(path):
    note = "workers and hung tasks are unknown"
    with QueueManager(path) as owner, QueueManager.open_readonly(path) as view:
        assert note not in client(owner).get().text
        assert note in client(view).get().text
        assert headlines(view) == []


def test_an_action_on_a_file_that_is_not_open_says_why_nothing_has_changed(path):
    QueueManager(path).close()
    with QueueManager.open_readonly(path) as view:
        reply = client(view).post("?do=pause&queue=q&back=?page%3Djobs", headers=OWN)
    assert (reply.status_code, "Nothing was changed" in reply.text) == (403, True)
    assert "no process has the file open" in reply.text
    assert addresses(reply.text, label="Go back") == ["?page=jobs"]
