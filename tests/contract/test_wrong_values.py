"""What particular wrong values do. `test_unusual_values.py` checks that no value does harm."""

import asyncio
import logging
import sys
import threading
from collections import deque
from datetime import datetime, timedelta, timezone
from enum import Enum
from itertools import islice
from unittest.mock import Mock
from uuid import UUID

import pytest

from bunqueue_py import (
    Ack,
    Backoff,
    DelayJob,
    LockError,
    QueueManager,
    RateLimited,
    Repeat,
    ValidationError,
)
from bunqueue_py.testing import Harness, handler_context

YEAR = 365 * 86_400
Words = Enum("Words", {"REPORT": "report", "COMPLETED": "completed"}, type=str)


@pytest.fixture(autouse=True)
def no_earlier_warnings(monkeypatch):
    monkeypatch.setattr("bunqueue_py._util.setting_warnings._warnings", set())


def first_wait(h, backoff):
    job = h.queue("q").add("job", backoff=backoff)
    h.manager.fail(h.manager.pull("q"), "no")
    return (job.refresh().run_at - h.now).total_seconds()


@pytest.mark.parametrize(
    ("rule", "seconds", "warns"),
    [
        (Backoff("fixed", timedelta(seconds=5), 60_000), 5, False),
        (Backoff("exponential", 1500.0, float("inf")), 1.5, False),
        (Backoff.exponential(5, max_delay=0), 0, False),
        (Backoff("linear", 2000, 60_000), 2, True),
        (Backoff("fixed", 5000, jitter=0.2), 0, True),
        (Backoff("fixed", "5", 60_000), pytest.approx(1, abs=0.5), True),
    ],
)
def test_a_backoff_that_is_built_directly_is_normalised(h, caplog, rule, seconds, warns):
    assert first_wait(h, rule) == seconds
    assert ("Backoff.fixed(seconds)" in caplog.text) == warns


class Broken(Backoff):
    def wait_ms(self, retry, error, draw):
        raise SystemExit(retry)


@pytest.mark.not_on("shared postgres", reason="other processes get only the fields of a back-off")
def test_a_backoff_that_raises_gets_the_default_and_does_not_stop_the_expiry_of_locks(h, caplog):
    queue = h.queue("q")
    jobs = [queue.add("job", backoff=Broken("mine")), queue.add("job")]
    h.manager.pull_batch(queue, 2, lock_duration=5)
    h.advance(seconds=10)
    assert [job.refresh().state for job in jobs] == ["waiting", "waiting"]
    assert "back-off failed on attempt 1" in caplog.text


async def ten_minutes(attempt, error):
    return 600


async def after_a_sleep(attempt, error):
    await asyncio.sleep(0)
    return 600


def test_an_async_backoff_works_unless_it_awaits(h, caplog):
    assert first_wait(h, Backoff.custom(ten_minutes)) == 600
    assert first_wait(h, Backoff.custom(after_a_sleep)) <= 1.5
    assert "cannot await" in caplog.text


@pytest.mark.parametrize("cls", [DelayJob, RateLimited])
@pytest.mark.parametrize(
    ("delay_ms", "attempts"), [(1500.5, 0), (10**30, 0), (timedelta(seconds=5), 0), ("5", 1)]
)
def test_any_delay_of_a_postponement_leaves_other_jobs_running(h, cls, delay_ms, attempts):
    def postpone(job):
        error = cls(1)
        error.delay_ms = delay_ms
        raise error

    job = h.queue("q").add("job")
    other = h.queue("other").add("job")
    h.worker("q", postpone)
    h.worker("other", lambda job: "done")
    h.run_until_idle()
    assert job.refresh().state in ("waiting", "delayed")
    assert job.attempts_made == attempts
    assert other.result() == "done"


def test_a_repeat_may_start_in_the_distant_future(h):
    never = datetime(9999, 12, 31, tzinfo=timezone.utc)
    job = h.queue("q").add("job", repeat=Repeat(60, start=never))
    assert job.refresh().run_at == h.now + timedelta(days=36_500)


@pytest.mark.parametrize(
    ("group", "name"),
    [(7, "7"), (UUID(int=7), str(UUID(int=7))), (Words.REPORT, "report")],
)
def test_the_managers_calls_for_groups_take_what_group_by_takes(h, group, name):
    queue = h.queue("q")
    for _ in range(3):
        queue.add("job", group=name)
    h.manager.set_concurrency(queue, 1, group=group)
    assert len(h.manager.pull_batch(queue, 3)) == 1
    h.manager.pause_group(queue, group, "true")
    assert h.manager.group_view(queue, group) == ({0: 2}, 1, True)
    h.manager.pause_group(queue, group, "false")
    assert not queue.groups[name].is_paused
    assert list(queue.groups) == [name]
    with pytest.raises(ValidationError, match="group"):
        h.manager.cool_down(queue, 5, group=[name])


@pytest.mark.parametrize("group", [1.5, b"1.5", "1.5\0", ["1.5"], {}, None, object()])
def test_the_view_of_an_invalid_group_is_empty(h, group):
    h.manager.push("q")
    h.manager.push("q", group="1.5")
    assert h.manager.group_view("q", group) == ({}, 0, False)


def test_upsert_replaces_a_scheduler_that_is_stored_under_the_name_of_an_enums_member(tmp_path):
    with Harness(tmp_path / "jobs.db") as h:
        h.queue("q").schedulers.upsert("Words.REPORT", every=3600, catch_up=True)
        later = h.now + timedelta(hours=5)
    with Harness(tmp_path / "jobs.db", start=later) as h:
        queue = h.queue("q")
        queue.schedulers.upsert(Words.REPORT, every=3600, catch_up=True)
        h.advance(minutes=1)
        assert [each.id for each in queue.schedulers.list()] == ["report"]
        assert queue.counts().total == 1


def test_the_successor_of_a_paused_scheduler_is_paused(queue):
    queue.schedulers.upsert("Words.REPORT", every=3600)
    queue.schedulers.pause("Words.REPORT")
    assert queue.schedulers.upsert(Words.REPORT, every=3600).paused


def test_an_enums_member_is_read_by_its_value(h):
    job = h.queue("q").add("job")
    h.manager.fail(h.manager.pull("q"), Words.REPORT)
    assert job.refresh().error == "report"
    assert h.queue("q").metrics(Words.COMPLETED) == []


def test_handler_context_refuses_attempts_as_text():
    with pytest.raises(ValidationError, match="attempts"):
        handler_context(attempts="5")


def test_a_timestamp_as_a_duration_warns_once_and_purges_nothing(h, caplog):
    queue = h.queue("q")
    queue.add("job").discard()
    with pytest.raises(ValidationError, match="timestamp"):
        queue.dlq.purge(newer_than=h.now.timestamp() + 60)
    assert len(queue.dlq) == 1
    queue.add("job", delay=int(h.now.timestamp()))
    queue.add("job", delay=h.now.timestamp() + 0.5)
    warnings = [each.getMessage() for each in caplog.records if each.levelno == logging.WARNING]
    assert len([each for each in warnings if "timestamp" in each]) == 1


@pytest.mark.parametrize(
    "never", [50 * 365.25 * 86_400, 60 * YEAR, 20_000 * 86_400, 2**31, 99 * YEAR]
)
def test_a_duration_that_means_never_is_no_timestamp(h, caplog, never):
    queue = h.queue("q")
    queue.add("job", ttl=never).discard()
    assert queue.dlq.purge(newer_than=never) == 1
    assert "timestamp" not in caplog.text


@pytest.mark.parametrize(
    "token",
    [7, 1.5, b"token", UUID(int=7), ["token"], object()],
    ids=lambda token: type(token).__name__,
)
def test_a_token_of_a_wrong_type_was_never_issued(manager, queue, token):
    queue.add("job")
    job = manager.pull(queue)
    with pytest.raises(LockError):
        manager.ack(job.id, token=token)
    with pytest.raises(LockError):
        manager.fail(job, "no", token=token)
    assert manager.ack_batch([Ack(job.id, None, token)])[0].reason == "not_issued"
    with pytest.raises(LockError):
        manager.heartbeat(job, token=token)
    assert manager.ack(job).applied


def test_update_data_with_the_old_token_of_a_dead_letter_says_to_pass_the_id(manager, queue):
    queue.add("job", attempts=1)
    job = manager.pull(queue)
    manager.fail(job, "no")
    with pytest.raises(LockError, match="pass its id"):
        queue.update_data(job, "corrected")
    assert queue.update_data(job.id, "corrected")


@pytest.mark.parametrize("has_django", [False, True])
def test_an_async_push_batch_reads_its_iterable_on_the_callers_thread_except_under_django(
    tmp_path, monkeypatch, has_django
):
    specs = (("job", threading.get_ident()) for _ in range(2))
    with QueueManager(tmp_path / "jobs.db") as manager, monkeypatch.context() as patch:
        patch.setitem(sys.modules, "django.apps", Mock(apps=Mock(ready=has_django)))
        patch.delitem(sys.modules, "django.db", raising=False)
        jobs = asyncio.run(manager.aio.push_batch("q", islice(specs, 1)))
        jobs += asyncio.run(manager.aio.push_batch("q", specs=specs))
        assert [job.data == threading.get_ident() for job in jobs] == [not has_django] * 2


def test_an_async_push_batch_gives_an_override_all_its_jobs_and_options(tmp_path):
    class Counting(QueueManager):
        def push_batch(self, queue, specs, *, factor):
            return factor * len(list(specs))

    with Counting(tmp_path / "jobs.db") as manager:
        assert asyncio.run(manager.aio.push_batch("q", range(150_000), factor=2)) == 300_000


def test_an_async_push_batch_gives_an_override_jobs_that_it_can_count(tmp_path):
    class Counting(QueueManager):
        def push_batch(self, queue, specs):
            return len(specs)

    with Counting(tmp_path / "jobs.db") as manager:
        assert asyncio.run(manager.aio.push_batch("q", deque([("job", 1), ("job", 2)]))) == 2


def test_a_series_ends_before_a_time_that_no_storage_can_read(h):
    queue = h.queue("q")
    queue.add("job", repeat=Repeat(timedelta(days=36_500)))
    for _ in range(2):
        queue.promote_all()
        h.manager.ack(h.manager.pull(queue))
    assert len(queue) == 0
