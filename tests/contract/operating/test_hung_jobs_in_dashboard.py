"""The dashboard traces a function that still runs after its timeout, on every engine."""

import pytest

from bunqueue_py.reports.hung_jobs import RETRY_WARNING
from bunqueue_py.testing import hang
from tests.support.dashboard import OWN, addresses, client, press

REPLACED = "Its slot was replaced"
OCCUPIED = "It occupies its slot"


def hung_job(h, **options):
    job = h.queue("media").add("preview", timeout=5, **{"attempts": 1, **options})
    h.run_until_idle()
    for _ in range(4):
        h.advance(seconds=5)
    return job


def test_the_pages_name_the_task_and_say_which_slot_was_replaced(h):
    h.worker("media", lambda job: hang(), name="ann", max_hung=1)
    first = hung_job(h)
    web = client(h.manager)
    queues = web.get().text
    assert "preview of media hangs" in queues
    assert "the handler of job" not in queues
    for address in ("?", "?page=workers", *addresses(queues, label="See the job")):
        page = web.get(address).text
        assert "still runs in worker &#39;ann&#39;, where it began 20 s ago" in page
        assert (first.id in page, REPLACED in page, OCCUPIED in page) == (True, True, False)

    second = hung_job(h)
    assert "preview of media hangs in 2 calls" in web.get().text
    assert REPLACED in web.get(f"?page=job&id={first.id}").text
    assert OCCUPIED in web.get(f"?page=job&id={second.id}").text


@pytest.mark.parametrize(("label", "attempts"), [("Retry", 1), ("Run now", 2)])
def test_starting_a_hung_job_again_asks_first(h, label, attempts):
    h.worker("media", lambda job: hang())
    job = hung_job(h, attempts=attempts, backoff=600)
    web, state = client(h.manager), job.refresh().state
    button = addresses(web.get(f"?page=job&id={job.id}").text, "formaction", label)[0]
    question = web.post(button, headers=OWN).location
    assert job.refresh().state == state
    assert "anyway" not in client(h.manager, "look").get(question).text
    press(web, question, f"{label} anyway")
    assert job.refresh().state == "waiting"


def test_a_removed_job_that_hangs_is_still_reported(h):
    h.worker("media", lambda job: hang())
    hung_job(h).remove()
    for address in ("?", "?page=workers"):
        assert "A removed job" in client(h.manager).get(address).text


def test_a_call_is_still_reported_after_a_retry_has_completed_its_job(h):
    h.worker("media", lambda job: job.attempt > 1 or hang(), max_hung=1)
    job = hung_job(h, attempts=2, backoff=1)
    assert job.refresh().state == "completed"
    assert "preview of media hangs" in client(h.manager).get().text


def test_a_replaced_slot_is_not_blamed_for_waiting_jobs(h):
    h.worker("media", lambda job: hang(), max_hung=1)
    hung_job(h)
    h.queue("media").add("long")
    waiting = h.queue("media").add("next")
    h.run_until_idle()
    h.advance(seconds=10)
    assert waiting.why_waiting().endswith("every slot of the queue's workers is taken (1)")
    assert "media has 1 waiting job" not in client(h.manager).get().text


@pytest.mark.parametrize(
    ("action", "attempts"),
    [
        ("retry-selected&job-{}=on", 1),
        ("retry-matching", 1),
        ("retry-all&queue=media", 1),
        ("retry-flow&id={}", 1),
        ("promote-selected&job-{}=on", 2),
        ("promote-matching", 2),
    ],
)
def test_starting_several_jobs_again_warns_of_a_hung_one(h, action, attempts):
    h.worker("media", lambda job: hang())
    job = hung_job(h, attempts=attempts, backoff=600)
    page = client(h.manager).get(f"?page=confirm&do={action.format(job.id)}").text
    assert RETRY_WARNING in page
    assert f"{job.id[-8:]} hangs" in page


def test_the_warning_follows_the_filters_and_confirms_no_hidden_value(h):
    h.worker("media", lambda job: hang())
    hung_job(h, data={"iban": "DE1234"}, tags=["DE1234"])
    web, hiding = client(h.manager), client(h.manager, hide={"iban"})
    for action in ("retry-matching", "retry-all"):
        address = f"?page=confirm&do={action}&queue=media"
        assert RETRY_WARNING in web.get(f"{address}&tag=DE1234").text
        assert RETRY_WARNING not in hiding.get(f"{address}&tag=DE1234").text
        assert RETRY_WARNING not in web.get(f"{address}&name=other").text
    assert RETRY_WARNING not in web.get("?page=confirm&do=remove-matching").text


def test_a_job_with_several_hung_calls_has_one_banner(h):
    h.worker("media", lambda job: hang(), max_hung=2)
    job = hung_job(h, attempts=2, backoff=1)
    page = client(h.manager).get(f"?page=job&id={job.id}").text
    assert "hangs in 2 calls" in page
    assert page.count("the function still runs") == 1
