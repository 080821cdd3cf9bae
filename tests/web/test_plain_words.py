"""The pages use an operator's words, and offer only what can work."""

import re

from bunqueue_py import Queue, QueueManager, Tasks
from tests.support.dashboard import addresses, client, fail


def text_of(page):
    return " ".join(re.sub(r"(?s)<(style|script)>.*?</\1>|<[^>]*>", " ", page).split())


def test_the_tasks_page_searches_names_and_queues(manager):
    for queue, name in (("mail", "send_receipt"), ("mail", "remind"), ("receipts", "scan")):
        manager.push(queue, name=name)

    def found(text):
        page = client(manager).get(f"?page=tasks&text={text}").text
        return re.findall(r"<bdi>(\w+)</bdi>", page.partition("<table")[2])

    assert found("+RECEIPT+") == ["scan", "send_receipt"]
    assert found("nothing") == []
    assert "No task matches." in client(manager).get("?page=tasks&text=nothing").text


def test_the_tasks_page_counts_the_time_of_running_jobs(manager, clock):
    manager.push("q", name="hangs")
    manager.pull("q", lock_duration=None)
    clock.advance(minutes=10)
    assert "Most run time hangs 100% of 10 m" in text_of(client(manager).get("?page=tasks").text)
    assert manager.task_overview()[0].run_total == 0


def test_a_cause_does_not_repeat_its_class(manager):
    fail(manager, ValueError("no funds"))
    assert "ValueError no funds pay" in text_of(client(manager).get("?page=dead-letters").text)


def test_a_dead_letter_has_retry_buttons_only_if_a_retry_can_work(manager):
    first = manager.push("first")
    manager.push("second", depends_on=[first])
    first.cancel()

    def page():
        return client(manager).get("?page=dead-letters&queue=second").text

    assert "cannot be retried" in page()
    assert not addresses(page(), "formaction", "Try one") + addresses(page(), "href", "Retry all")
    first.retry()
    assert "cannot be retried" not in page()
    assert addresses(page(), "formaction", "Try one")


def test_a_declared_schedule_has_its_own_name(manager):
    tasks = Tasks(manager)

    @tasks.periodic(every=60)
    def reconcile(): ...

    manager.schedulers.upsert("default", "code:reconcile", every=60, job=reconcile.spec())
    text = text_of(client(manager).get("?page=schedules").text)
    assert "reconcile reconcile in default · declared in code" in text
    assert "code:" not in text


def test_the_first_page_says_where_the_jobs_are(manager, path):
    assert "Jobs are kept in memory" in text_of(client(manager).get("?").text)
    with QueueManager(path, share=True), QueueManager(path, share="join") as connected:
        assert "Jobs are kept in a file" in text_of(client(connected).get("?").text)


def test_the_oldest_wait_says_that_it_omits_paused_queues(manager, clock):
    Queue("paused", manager).add("old")
    clock.advance(hours=1)
    manager.push("q")
    clock.advance(seconds=30)
    assert "not counting" not in client(manager).get("?").text
    manager.pause("paused")
    assert "oldest 30 s, not counting paused queues" in client(manager).get("?").text
