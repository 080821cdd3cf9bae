"""The dashboard shows which sequences are held and by which job, and repairs them."""

import pytest

from tests.support.dashboard import OWN, addresses, client, press
from tests.support.sequences import add_numbers, complete_all, kill_head


def test_the_first_page_leads_to_the_retry_of_a_holding_job(manager, queue):
    add_numbers(queue, 3, "<account> 7")
    kill_head(queue)
    web = client(manager)
    assert "The sequence &lt;account&gt; 7 of q is held by a dead letter" in web.get("").text
    assert "Held sequences" not in press(web, "", "Retry or remove it", "Retry")
    assert complete_all(queue) == [0, 1, 2]


def test_the_holding_job_can_be_removed(manager, queue):
    add_numbers(queue, 3)
    dead = kill_head(queue)
    web = client(manager)
    assert "It holds its sequence" in web.get(f"?page=job&id={dead.id}").text
    question = addresses(web.get("?page=dead-letters").text, "href", "Remove…?")[0]
    assert dead.id in question
    web.post(addresses(web.get(question).text, "formaction")[0], headers=OWN)
    assert complete_all(queue) == [1, 2]


def test_a_filter_selects_one_sequence(manager, queue):
    own, other = add_numbers(queue, 2, "a"), add_numbers(queue, 1, "b")
    page = client(manager).get("?page=jobs&sequence=a").text
    assert [job.id in page for job in own + other] == [True, True, False]


def test_a_bulk_retry_keeps_the_order(manager, queue, clock):
    jobs = add_numbers(queue, 3)
    for job in reversed(jobs):
        job.cancel()
        clock.advance(seconds=1)
    web = client(manager)
    question = web.get("?page=confirm&do=retry-matching&queue=q&state=cancelled").text
    web.post(addresses(question, "formaction")[0], headers=OWN)
    assert complete_all(queue) == [0, 1, 2]


@pytest.mark.parametrize("is_dead", [True, False])
def test_no_page_shows_a_hidden_value_of_the_head(manager, queue, is_dead):
    secret = "hunter2-hunter2"
    name = secret if is_dead else "a"
    head = queue.add("apply", {"password": secret}, sequence=name, attempts=2 - is_dead)
    later = queue.add("apply", {"password": secret} if is_dead else {}, sequence=name)
    manager.fail(manager.pull(queue), OSError(f"refused {secret}"))
    web = client(manager)
    for address in ("", "?page=dead-letters", "?page=jobs", f"?page=job&id={later.id}"):
        assert secret not in web.get(address).text
    assert head.id in web.get(f"?page=job&id={later.id}").text
