"""What the dashboard shows of jobs and schedules when nothing has failed."""

import re
from html import unescape
from unittest.mock import patch

import pytest

from bunqueue_py import JobSpec, KeepJobs
from bunqueue_py.web.hiding import Hider
from tests.support.dashboard import NASTY, client


def test_the_page_of_a_job_has_its_times_options_and_schedule(manager, queue, clock):
    spec = JobSpec("load", timeout=47, backoff=2, remove_on_fail=KeepJobs(count=3))
    for name in ("feed-new", "feed-old"):
        queue.schedulers.upsert(name, job=spec, every=3600)
    job = queue.schedulers.run_now("feed-old")
    pulled = manager.pull(queue)
    clock.advance(seconds=1.234)
    manager.ack(pulled)
    page = client(manager).get(f"?page=job&id={job.id}").text
    for fact in ("00:00:01.234 UTC", "1.234 s", "47 s", "exponential, 2 s", "count=3", "feed-old"):
        assert fact in page
    assert "feed-new" not in page
    assert "feed-" not in client(manager).get(f"?page=job&id={queue.add('load').id}").text


@pytest.mark.parametrize("count", [3, 52])
def test_schedules_show_and_search_only_their_visible_arguments(manager, queue, count):
    for n in range(count):
        data = {"seller": f"birch{n}!", "token": "s3cr3t-1", "url": "/?s3cr3t-1", "note": NASTY}
        queue.schedulers.upsert(f"feed-{n}", job=JobSpec("load", data), every=3600)
    web = client(manager, hide=["token"])

    def found(text):
        return set(re.findall(r"feed-\d+", web.get(f"?page=schedules&text={text}").text))

    with patch.object(Hider, "redacted", autospec=True, side_effect=Hider.redacted) as decoded:
        page = web.get("?page=schedules").text
    assert decoded.call_count == min(count, 50)
    assert '"seller": "birch1!"' in unescape(page)
    assert "s3cr3t" not in page
    assert "<x-evil" not in page
    assert found("BIRCH2!") == {"feed-2"}
    assert found("s3cr") == set()


def page_of(manager, job):
    return unescape(client(manager).get(f"?page=job&id={job.id}").text)
