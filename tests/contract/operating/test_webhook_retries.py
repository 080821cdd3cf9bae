"""What becomes of deliveries while a receiver fails, on a virtual clock."""

from datetime import timedelta
from email.utils import format_datetime
from itertools import pairwise

import pytest

from bunqueue_py import ManagerConfig, Queue, QueueManager, ValidationError
from bunqueue_py.webhooks.deliveries import MAX_BEFORE_PROGRESS, delivery_queue
from bunqueue_py.webhooks.http import RefusedAddressError
from tests.support.internals import memory_engine, postgres_engine
from tests.support.webhook_server import SECRET, URL, FakeReceiver

KEEPS_ENABLED = pytest.mark.parametrize(
    "config", [ManagerConfig(disable_failing_webhooks=False)], ids=["stays enabled"]
)


@pytest.fixture
def receiver(monkeypatch):
    return FakeReceiver(monkeypatch)


@pytest.fixture
def hook(receiver, manager):
    return manager.webhooks.add(URL, "job.pushed")


@pytest.fixture
def wait(manager, clock):
    """`wait(times, seconds=...)` lets that time pass so many times, and sends what is due."""

    def wait(times=1, **duration):
        manager.run_pending()
        for _ in range(times):
            clock.advance(**duration)
            manager.run_pending()

    return wait


def push(manager, count=1):
    """Adds jobs that cause an event each, and that are no problem for `health()`."""
    return [manager.push("q", delay=timedelta(days=100)).id for _ in range(count)]


def state_of(manager):
    (hook,) = manager.webhooks.list()
    return hook


def test_each_event_is_tried_at_once_and_the_retries_share_a_growing_pause(
    manager, hook, receiver, wait
):
    receiver.answers(503)
    job_ids = push(manager, 20)
    manager.run_pending()
    assert receiver.job_ids() == job_ids
    wait(12, seconds=0.5)
    wait(60, seconds=10)
    wait(40, seconds=30)
    retries = receiver.posts[20:]
    assert len({post.id for post in retries}) == len(retries), "each takes another delivery"
    pauses = [b.at_s - a.at_s for a, b in pairwise([receiver.posts[0], *retries])]
    assert all(1 <= pause <= 2 for pause in pauses[:2])
    assert len(pauses) >= 12
    assert all(150 <= pause <= 300 for pause in pauses[-4:])
    assert state_of(manager).failures_in_a_row == len(receiver.posts)
    assert (state_of(manager).pending, state_of(manager).failed) == (20, 0)


def test_a_refused_event_has_its_own_back_off_while_others_succeed(manager, hook, receiver, wait):
    (refused,) = push(manager)
    receiver.answer = lambda post: 422 if post.body["jobId"] == refused else 200
    for _ in range(32):
        push(manager)
        wait(seconds=1)
    times = [post.at_s for post in receiver.posts if post.body["jobId"] == refused]
    pauses = [b - a for a, b in pairwise(times)]
    assert len(pauses) >= 4
    assert all(2**number <= pause <= 2 ** (number + 1) for number, pause in enumerate(pauses))
    assert state_of(manager).delivered == 32


def test_a_long_back_off_delays_no_new_event(manager, hook, receiver, wait):
    receiver.answers(500)
    push(manager, 3)
    wait(4, minutes=5)
    for answer in (500, 200):
        receiver.answers(answer)
        receiver.posts.clear()
        new = push(manager, 2)
        manager.run_pending()
        assert receiver.job_ids()[:2] == new


def test_a_burst_that_meets_a_short_outage_is_retried_within_seconds(manager, hook, receiver, wait):
    receiver.answers(503)
    push(manager, 30)
    manager.run_pending()
    receiver.answers(200)
    wait(seconds=2)
    assert state_of(manager).delivered == 30


def test_new_events_that_keep_failing_do_not_starve_the_retries(manager, hook, receiver, wait):
    receiver.answers(503)
    for _ in range(6):
        push(manager)
        wait(seconds=0.5)
    assert len(receiver.posts) > 6


def test_the_pauses_of_webhooks_that_fail_together_differ(manager, receiver, wait):
    receiver.answers(503)
    for number in range(10):
        manager.webhooks.add(f"{URL}{number}", "job.pushed")
    push(manager)
    wait(10, seconds=0.2)
    assert len({post.at_s for post in receiver.posts[10:]}) > 1


def test_run_pending_returns_although_each_pause_ends_during_other_requests(
    manager, receiver, clock
):
    def fail_slowly(post):
        clock.advance(seconds=30)
        return 504 if len(receiver.posts) < 100 else 200

    receiver.answer = fail_slowly
    for number in range(12):
        manager.webhooks.add(f"{URL}{number}", "job.pushed")
    push(manager)
    manager.run_pending()
    assert len({post.path for post in receiver.posts}) == 12
    assert len(receiver.posts) <= 25


def test_a_success_ends_the_back_off(manager, hook, receiver, wait):
    receiver.answers(503)
    job_ids = push(manager, 10)
    wait(4, minutes=5)
    receiver.posts.clear()
    receiver.answers(204)
    wait(minutes=5)
    assert sorted(receiver.job_ids()) == sorted(job_ids)
    found = state_of(manager)
    assert (found.delivered, found.pending, found.failures_in_a_row) == (10, 0, 0)


def test_deliveries_that_are_always_rejected_do_not_hold_up_new_ones(manager, hook, receiver, wait):
    rejected = push(manager, 5)
    receiver.answer = lambda post: 400 if post.body["jobId"] in rejected else 200
    wait(6, minutes=5)
    good = push(manager, 3)
    receiver.posts.clear()
    wait(minutes=5)
    assert receiver.job_ids()[:3] == good


@pytest.mark.parametrize("form", ["seconds", "date"])
def test_retry_after_pauses_the_whole_webhook(manager, hook, receiver, wait, form):
    until = manager.now + timedelta(seconds=900)
    receiver.answers((429, "900" if form == "seconds" else format_datetime(until, usegmt=True)))
    push(manager, 2)
    wait(seconds=898)
    assert len(receiver.posts) == 1
    receiver.answers(200)
    wait(seconds=2)
    assert state_of(manager).delivered == 2


@pytest.mark.parametrize(
    ("header", "seconds"), [("soon", 2), ("-5", 2), ("nan", 2), ("inf", 2), ("9" * 30, 86_400)]
)
def test_an_absurd_retry_after_cannot_stop_a_webhook(
    manager, hook, receiver, wait, header, seconds
):
    receiver.answers((503, header))
    push(manager)
    wait(seconds=seconds)
    assert len(receiver.posts) == 2


def test_410_disables_the_webhook_which_keeps_its_events(manager, hook, receiver, wait, caplog):
    receiver.answers(410)
    kept = push(manager, 3)
    wait(hours=1)
    push(manager)
    wait(hours=1)
    assert (len(receiver.posts), state_of(manager).enabled) == (1, False)
    (problem,) = manager.health().problems
    assert f"webhook {hook} is disabled" in problem
    assert problem in caplog.text
    receiver.answers(200)
    assert manager.webhooks.enable(hook)
    manager.run_pending()
    assert sorted(receiver.job_ids()[1:]) == sorted(kept)
    assert manager.health().ok


def test_a_webhook_that_the_application_disables_is_no_problem(manager, hook, receiver, wait):
    receiver.answers(410)
    push(manager, 2)
    wait(hours=1)
    assert not manager.webhooks.disable(hook)
    assert manager.health().ok
    assert state_of(manager).pending == 2


def test_health_names_a_webhook_that_has_failed_for_five_minutes(manager, hook, receiver, wait):
    receiver.answers(500)
    push(manager)
    wait(seconds=299)
    assert manager.health().ok
    wait(seconds=1)
    (problem,) = manager.health().problems
    assert f"to hook.example of webhook {hook} keep failing: the answer was 500" in problem
    receiver.answers(200)
    wait(minutes=5)
    assert manager.health().ok


def test_health_events_report_a_webhook_that_fails_and_is_then_disabled(
    manager, hook, receiver, wait
):
    events = []
    manager.events.subscribe(events.append, types="health")
    receiver.answers(500)
    push(manager)
    wait(12, seconds=30)
    receiver.answers(410)
    wait(12, seconds=30)
    manager.webhooks.disable(hook)
    wait(seconds=30)
    assert [(event.reason, event.subject) for event in events] == [
        ("webhook_failing", hook),
        ("webhook_recovered", hook),
        ("webhook_disabled", hook),
        ("webhook_attended", hook),
    ]
    assert "the answer was 410" in events[2].error


def test_the_times_of_the_last_success_and_error_are_shown(manager, hook, receiver, wait):
    found = state_of(manager)
    assert (found.last_success_at, found.last_error_at, found.failing_since) == (None,) * 3
    start = manager.now
    push(manager)
    wait(minutes=1)
    receiver.answers(500)
    push(manager)
    wait(minutes=1)
    found = state_of(manager)
    times = found.last_success_at, found.failing_since, found.last_error_at
    assert times == (start, start + timedelta(minutes=1), manager.now)
    receiver.answers(200)
    wait(minutes=5)
    found = state_of(manager)
    times = found.last_success_at, found.failing_since, found.last_error_at
    assert times == (manager.now, None, start + timedelta(minutes=2))


@pytest.mark.parametrize(
    ("events", "hours_apart", "stays_enabled"),
    [(10, 8, False), (9, 24, True), (10, 7.9, True), (1, 200, True)],
)
def test_ten_failed_events_whose_first_tries_span_three_days_disable_a_webhook(
    manager, hook, receiver, wait, events, hours_apart, stays_enabled
):
    receiver.answers(500)
    for _ in range(events):
        assert state_of(manager).enabled
        push(manager)
        wait(hours=hours_apart)
    wait(12, days=1)  # Retries do not count, however many there are.
    found = state_of(manager)
    assert (found.enabled, found.pending + found.dead) == (stays_enabled, events)


@KEEPS_ENABLED
def test_the_rule_of_three_days_can_be_turned_off(manager, hook, receiver, wait):
    receiver.answers(500)
    for _ in range(11):
        push(manager)
        wait(days=1)
    assert state_of(manager).enabled


@pytest.mark.parametrize("ending", ["success", "enable"])
def test_events_that_failed_before_a_success_do_not_count(manager, hook, receiver, wait, ending):
    refused = set()
    receiver.answer = lambda post: 422 if post.body["jobId"] in refused else 200
    for _ in range(9):
        refused.update(push(manager))
        wait(days=1)
    if ending == "success":
        push(manager)
    else:
        manager.webhooks.enable(hook)
    wait(4, days=1)
    # Neither do the retries of those events begin the three days.
    refused.update(push(manager, 12))
    wait(minutes=1)
    assert state_of(manager).enabled


def test_a_process_that_may_not_send_disables_nothing(manager, hook, receiver, wait):
    def refuse(post):
        raise RefusedAddressError("the address is not public")

    receiver.answer = refuse
    for _ in range(11):
        push(manager)
        wait(days=1)
    assert state_of(manager).enabled


@KEEPS_ENABLED
def test_a_delivery_dies_only_when_its_own_try_fails_after_three_days(
    manager, hook, receiver, wait
):
    receiver.answers(500)
    job_ids = push(manager, 4)
    wait(days=3)
    assert state_of(manager).dead == 0
    wait(days=30)
    found = state_of(manager)
    assert (found.enabled, found.pending, found.dead, found.failed) == (True, 3, 1, 1)
    dead = receiver.posts[-1]
    receiver.answers(200)
    receiver.posts.clear()
    wait(2, minutes=5)
    assert sorted(receiver.job_ids()) == sorted(set(job_ids) - {dead.body["jobId"]})
    assert manager.health().ok
    assert (manager.webhooks.retry(hook), manager.webhooks.retry(hook)) == (1, 0)
    manager.run_pending()
    assert (receiver.posts[-1].id, receiver.posts[-1].body) == (dead.id, dead.body)
    assert (state_of(manager).delivered, state_of(manager).dead) == (4, 0)


HAS_A_LIMIT = pytest.mark.not_on("file shared postgres", reason="they keep all events")


@pytest.fixture
def limit_of_three(monkeypatch):
    monkeypatch.setattr("bunqueue_py.webhooks.deliveries.MAX_UNDELIVERED", 3)


@pytest.mark.not_on("memory", reason="it has a limit")
def test_a_file_and_postgresql_drop_no_event(manager, hook, receiver, wait, limit_of_three):
    if engine := postgres_engine(manager):  # Its functions do not read the constant.
        engine.db.select("update $.webhook set undelivered = 100000 returning id::text")
    elif memory_engine(manager).state.reader.pager is None:
        pytest.skip("a storage of your own has a limit too")
    receiver.answers(500)
    job_ids = push(manager, 6)
    wait(minutes=1)
    manager.webhooks.add(URL, "job.pushed", secret=SECRET)
    manager.webhooks.remove(hook)
    receiver.answers(200)
    receiver.posts.clear()
    manager.run_pending()
    assert (sorted(receiver.job_ids()), state_of(manager).lost) == (sorted(job_ids), 0)


@HAS_A_LIMIT
@KEEPS_ENABLED
def test_at_the_limit_an_event_replaces_the_oldest_dead_one_or_is_dropped(
    manager, hook, receiver, wait, limit_of_three
):
    receiver.answers((500, "3600"))
    first, second, third = push(manager, 3)
    wait(2, days=4)
    assert receiver.job_ids() == [first, second, third]
    (fourth,) = push(manager)
    manager.run_pending()
    assert (state_of(manager).dead, state_of(manager).lost) == (1, 1)
    assert manager.webhooks.retry(hook) == 1
    push(manager, 2)
    manager.run_pending()
    assert state_of(manager).lost == 3
    assert any(f"webhook {hook} is losing events" in text for text in manager.health().problems)
    receiver.answers(200)
    receiver.posts.clear()
    wait(hours=1)
    assert sorted(receiver.job_ids()) == sorted([first, third, fourth])
    assert manager.health().ok


def test_progress_is_dropped_long_before_the_limit(manager, receiver):
    receiver.answers(500)
    manager.webhooks.add(URL, ["job.pushed", "job.progress"])
    manager.push_batch("q", [("job", n) for n in range(MAX_BEFORE_PROGRESS - 1)])
    for _ in range(3):
        manager.pull("q").update_progress(10)
    manager.run_pending()
    assert (state_of(manager).pending, state_of(manager).lost) == (MAX_BEFORE_PROGRESS, 0)


@KEEPS_ENABLED
def test_a_removed_webhooks_events_pass_to_one_with_its_url_and_queue(manager, receiver, wait):
    receiver.answers(401)
    old = manager.webhooks.add(URL, ["job.pushed", "job.cancelled"], queue="q", secret=SECRET)
    job_ids = push(manager, 3)
    manager.get_job(job_ids[0]).cancel()
    wait(days=4)
    earlier = {p.body["jobId"]: p.id for p in receiver.posts if p.body["event"] == "job.pushed"}
    manager.webhooks.add(URL, "job.cancelled")
    manager.webhooks.add(URL + "other", "job.cancelled", queue="q")
    new = manager.webhooks.add(URL, "job.pushed", queue="q", headers={"X-Key": "new"})
    manager.webhooks.disable(manager.webhooks.add(URL, "job.pushed", queue="q"))
    assert manager.webhooks.remove(old)
    counts = [(hook.pending, hook.dead) for hook in manager.webhooks.list()]
    assert counts == [(0, 0), (0, 0), (2, 1), (0, 0)]
    receiver.answers(200)
    receiver.posts.clear()
    manager.webhooks.retry(new)
    manager.run_pending()
    sent = {post.body["jobId"]: post.id for post in receiver.posts if post.headers["X-Key"]}
    assert sorted(receiver.job_ids()) == sorted(job_ids)
    assert earlier.items() <= sent.items(), "a delivery keeps its id"
    assert manager.stats().memory["webhook_deliveries"] == 0


@HAS_A_LIMIT
def test_events_that_pass_to_a_full_webhook_count_as_lost(manager, hook, receiver, request):
    push(manager, 5)
    manager.webhooks.add(URL, "job.pushed", secret=SECRET)
    request.getfixturevalue("limit_of_three")
    manager.webhooks.remove(hook)
    manager.run_pending()
    assert (len(receiver.posts), state_of(manager).lost) == (3, 2)


def test_a_delivery_whose_webhook_is_replaced_during_its_request_is_not_lost(
    manager, hook, receiver
):
    def replace(post):
        receiver.answers(200)
        manager.webhooks.add(URL, "job.pushed", secret=SECRET)
        manager.webhooks.remove(hook)
        return 410

    receiver.answer = replace
    push(manager)
    manager.run_pending()
    assert receiver.posts[0].id == receiver.posts[1].id
    assert (state_of(manager).enabled, state_of(manager).delivered) == (True, 1)


def test_a_delivery_whose_try_was_interrupted_is_sent_after_a_minute(manager, hook, receiver, wait):
    def interrupt(post):
        raise KeyboardInterrupt

    receiver.answer = interrupt
    push(manager)
    with pytest.raises(KeyboardInterrupt):
        manager.run_pending()
    receiver.answers(200)
    wait(minutes=1)
    assert state_of(manager).delivered == 1


@KEEPS_ENABLED
def test_deliveries_are_not_among_the_applications_jobs(manager, hook, receiver, wait):
    events = []
    manager.events.subscribe(events.append)
    receiver.answers(500)
    push(manager, 3)
    wait(days=4)
    assert (state_of(manager).pending, state_of(manager).dead) == (2, 1)
    assert {event.queue for event in events if event.type != "health"} == {"q"}
    assert list(manager.queues()) == [each.name for each in manager.overview()] == ["q"]
    stats = manager.stats()
    assert stats.counts == manager.counts() == manager.counts("q")
    assert (tuple(stats.totals), stats.pulled) == ((3, 0, 0), 0)
    assert manager.get_job(receiver.posts[0].id) is None
    with pytest.raises(ValidationError):
        Queue(delivery_queue(hook), manager)


@pytest.mark.not_on("postgres", reason="it has no max_backlog_bytes")
def test_deliveries_use_none_of_the_limits_of_the_applications_jobs(receiver, clock):
    config = ManagerConfig(max_backlog_bytes=20_000, keep_completed=10)
    receiver.answers(500)
    with QueueManager(config=config, clock=clock, background=False) as manager:
        hook = manager.webhooks.add(URL, "job.completed")
        for _ in range(10):
            manager.push("q")
            manager.ack(manager.pull("q"), "x" * 10_000)
        receiver.answers(200)
        manager.webhooks.enable(hook)
        manager.run_pending()
        assert (len(receiver.posts), manager.counts().completed) == (10, 10)


@pytest.mark.not_on("file shared postgres", reason="only memory loses them")
def test_a_manager_in_memory_says_how_many_events_it_loses_at_its_close(
    manager, hook, receiver, caplog
):
    receiver.answers(500)
    push(manager, 3)
    manager.close()
    assert "undelivered events of webhooks, which are lost since they were only in memory: 3" in (
        caplog.text
    )


@pytest.mark.parametrize(("answer", "tries"), [(503, 5), ((429, "60"), 1)])
def test_a_close_tries_each_new_event_unless_the_receiver_asks_to_wait(
    manager, hook, receiver, answer, tries
):
    receiver.answers(answer)
    job_ids = push(manager)
    manager.run_pending()
    job_ids += push(manager, 4)
    manager.close()
    assert receiver.job_ids() == job_ids[:tries]


@pytest.mark.not_on("postgres", reason="it has no backlog_alarm_bytes")
@pytest.mark.parametrize("config", [ManagerConfig(backlog_alarm_bytes=25_000)], ids=["alarm"])
def test_undelivered_events_count_towards_the_alarm_of_the_backlog(manager, receiver, wait, caplog):
    receiver.answers(500)
    manager.webhooks.add(URL, "job.completed")
    for _ in range(3):
        assert manager.health().ok
        manager.push("q")
        manager.ack(manager.pull("q"), "x" * 10_000)
    manager.run_pending()
    assert "Repair or remove the webhooks" in caplog.text
    (problem,) = manager.health().problems
    assert "undelivered events of webhooks 30," in problem
    receiver.answers(200)
    wait(minutes=1)
    assert manager.health().ok
