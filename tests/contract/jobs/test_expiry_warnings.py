"""`ttl` and `max_entries` end no job against expectation without a warning."""

import pytest

from bunqueue_py import Repeat

DAY = 86_400
DAILY = [Repeat(every=DAY, limit=3), Repeat(cron="0 9 * * *", limit=3)]


def warnings(caplog, words):
    return sum(words in record.getMessage() for record in caplog.records)


@pytest.mark.parametrize("repeat", DAILY)
def test_a_ttl_does_not_end_a_repeat_between_its_runs(h, repeat):
    runs = []
    h.worker("q", runs.append)
    h.manager.push("q", ttl=3600, repeat=repeat)
    h.advance(seconds=3 * DAY)
    assert len(runs) == 3


@pytest.mark.parametrize("repeat", DAILY)
def test_the_ttl_of_a_later_run_counts_from_its_due_time(h, repeat):
    h.manager.push("q", ttl=3600, repeat=repeat).promote()
    h.manager.ack(h.manager.pull("q"))
    (later,) = h.manager.get_jobs("q", "delayed")
    h.advance(seconds=(later.run_at - h.manager.now).total_seconds() + 3599)
    assert later.refresh().state == "waiting"
    h.advance(seconds=3)
    (entry,) = h.queue("q").dlq.entries()
    assert (entry.reason, entry.last_retry_at) == ("ttl_expired", None)


def test_deleting_dead_letters_beyond_the_limit_warns_once_a_minute(h, caplog):
    queue = h.queue("q")
    queue.dlq.configure(max_entries=2)
    for _ in range(3):
        h.manager.cancel(queue.add("unwanted"))
    for expected in (0, 0, 1, 1):
        queue.add("fails", attempts=1)
        h.manager.fail(h.manager.pull("q"), "no")
        assert warnings(caplog, "max_entries") == expected
    h.advance(seconds=61)
    queue.dlq.configure(max_entries=1)
    assert warnings(caplog, "max_entries") == 2
