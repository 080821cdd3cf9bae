"""A bulk call works in pages, and other calls run between them. It must still change exactly the
jobs that matched when it began."""

from contextlib import contextmanager
from datetime import timedelta
from functools import partial

import pytest

from bunqueue_py import JobSpec, QueueManager, Repeat
from bunqueue_py.core.memory.ops import changes_by_id, queue_controls, selection
from bunqueue_py.core.model.search import ALL_JOBS
from tests.support.checks import break_off, check, peak_bytes, watch_lock
from tests.support.internals import postgres_engine

PAGE = 3
JOBS = 4 * PAGE
DAY = 86_400


@pytest.fixture
def manager(clock):
    """A manager with real ids, whose creation time `obliterate` reads on PostgreSQL."""
    with QueueManager(clock=clock, background=False) as manager:
        yield manager
        check(manager)


@pytest.fixture
def between_pages(manager, monkeypatch):
    """`with between_pages(act):` makes pages small, and calls `act` after each of them, as another
    thread could. On PostgreSQL, `act` follows every statement that changes jobs."""
    if engine := postgres_engine(manager):
        ends = [(engine.db, "change")]
    else:
        ends = [(changes_by_id, "transact"), (queue_controls, "transact_queue")]

    @contextmanager
    def between_pages(act):
        is_acting = False
        pages = 0

        def followed_by_act(end_page):
            def call(*args, **kwargs):
                nonlocal is_acting, pages
                result = end_page(*args, **kwargs)
                if not is_acting:
                    pages += 1
                    assert pages < 50, "the call does not end"
                    is_acting = True
                    act()
                    is_acting = False
                return result

            return call

        with monkeypatch.context() as patch:
            patch.setattr("bunqueue_py.core.model.bulk_order.BATCH", PAGE)
            for owner, name in ends:
                patch.setattr(owner, name, followed_by_act(getattr(owner, name)))
            yield
        assert pages

    return between_pages


def add(manager, queue, state, count, *, urgent=False):
    """Adds jobs in that state, and returns their ids. Urgent jobs go ahead of the others."""
    options = {"priority": 1} if urgent and state != "waiting" else {"lifo": urgent}
    if state == "delayed":
        options["delay"] = DAY / 2 if urgent else DAY
    jobs = queue.add_bulk([JobSpec("job", attempts=1, **options)] * count)
    if state in ("completed", "failed"):
        for job in manager.pull_batch(queue, count):
            if state == "completed":
                manager.ack(job)
            else:
                manager.fail(job, "down")
    return [job.id for job in jobs]


def states(queue):
    return {job.id: job.state for job in queue.iter_jobs()}


#: each call, the state of the jobs that it changes, and their state afterwards
CALLS = {
    "drain": (lambda q: q.drain(), "waiting", None),
    "drain-delayed": (lambda q: q.drain(), "delayed", None),
    "drain-ready": (lambda q: q.drain(delayed=False), "waiting", None),
    "promote_all": (lambda q: q.promote_all(), "delayed", "waiting"),
    "retry_all": (lambda q: q.retry_all(), "failed", "waiting"),
    "retry_all-completed": (lambda q: q.retry_all("completed"), "completed", "waiting"),
    "clean": (lambda q: len(q.clean(0, state="completed")), "completed", None),
    "clean-waiting": (lambda q: len(q.clean(0, state="waiting")), "waiting", None),
    "clean-delayed": (lambda q: len(q.clean(0, state="delayed")), "delayed", None),
    "dlq.retry_all": (lambda q: q.dlq.retry_all(), "failed", "waiting"),
    "dlq.purge": (lambda q: q.dlq.purge(), "failed", None),
    "obliterate": (lambda q: q.obliterate(), "failed", None),
}


@pytest.mark.parametrize(("call", "before", "after"), CALLS.values(), ids=CALLS)
def test_a_bulk_call_changes_the_jobs_that_matched_at_its_start(
    manager, queue, clock, between_pages, call, before, after
):
    old = add(manager, queue, before, JOBS)
    new, removed = [], []

    def add_and_remove():
        clock.advance(seconds=1)
        new.extend(add(manager, queue, before, PAGE + 1, urgent=True))
        if not removed and states(queue).get(old[JOBS // 2]) == before:
            removed.append(queue.remove(old.pop(JOBS // 2)))

    with between_pages(add_and_remove):
        assert call(queue) == len(old)
    assert states(queue) == dict.fromkeys(old if after else [], after) | dict.fromkeys(new, before)


def test_drain_spares_a_job_that_starts_meanwhile(manager, queue, between_pages):
    add(manager, queue, "waiting", JOBS)
    pulled = []
    with between_pages(lambda: pulled.extend(manager.pull_batch(queue, 1))):
        assert queue.drain() == JOBS - len(pulled)
    assert pulled
    assert states(queue) == {job.id: "active" for job in pulled}


@pytest.mark.parametrize("delayed", [False, True])
def test_drain_treats_a_job_that_becomes_due_meanwhile_as_delayed(
    manager, queue, clock, between_pages, delayed
):
    add(manager, queue, "waiting", JOBS)
    later = [
        queue.add("later", delay=60, priority=1),
        queue.add("later", run_at=manager.now + timedelta(seconds=60)),
    ]

    def make_due():
        clock.advance(seconds=60)
        states(queue)  # A listing moves the due jobs to the ready jobs, as a pull does.

    with between_pages(make_due):
        queue.drain(delayed=delayed)
    assert set(states(queue)) == (set() if delayed else {job.id for job in later})


@pytest.mark.not_on("postgres", reason="one statement collects the ids")
def test_drain_deletes_the_jobs_that_become_due_while_it_collects_them(queue, clock, monkeypatch):
    for seconds in range(1, 10):
        queue.add("later", delay=seconds, priority=seconds % 2)
    read = selection.read

    def slow_read(*args):
        result = read(*args)
        clock.advance(seconds=2)
        return result

    with monkeypatch.context() as patch:
        patch.setattr(selection, "read", slow_read)
        assert queue.drain() == 9


@pytest.mark.parametrize("backoff", [10, 1000], ids=["before the others", "behind the others"])
@pytest.mark.parametrize("limit", [None, JOBS - 1, JOBS + 1])
def test_a_promoted_job_that_fails_keeps_its_back_off(
    manager, queue, between_pages, limit, backoff
):
    for n in reversed(range(JOBS)):
        delay = timedelta(seconds=100 + n)
        when = {"delay": delay} if n % 2 else {"run_at": manager.now + delay}
        queue.add("send", n, backoff=backoff, **when)
    runs = []

    def fail_ready_jobs():
        for job in manager.pull_batch(queue, JOBS):
            runs.append(job.data)
            manager.fail(job, "down")

    with between_pages(fail_ready_jobs):
        assert queue.promote_all(limit) == len(runs)
    assert runs == list(range(JOBS))[:limit]
    assert queue.counts().delayed == JOBS


def test_a_job_that_is_delayed_again_before_its_page_keeps_its_delay(
    manager, queue, clock, between_pages
):
    last = add(manager, queue, "delayed", JOBS)[-1]

    def put_off():
        clock.advance(seconds=1)
        queue.promote(last)
        queue.change_delay(last, DAY)

    with between_pages(put_off):
        assert queue.promote_all() == JOBS - 1
    assert manager.get_state(last) == "delayed"


@pytest.mark.parametrize("call", ["purge", "retry_all"])
def test_a_dead_letter_that_fails_anew_before_its_page_is_spared(
    manager, queue, clock, between_pages, call
):
    last = add(manager, queue, "failed", JOBS)[-1]

    def fail_anew():
        clock.advance(seconds=1)
        queue.retry(last)
        queue.change_priority(last, 1)
        manager.fail(manager.pull(queue), "anew")

    with between_pages(fail_anew):
        assert getattr(queue.dlq, call)() == JOBS - 1
    assert manager.get_job(last).error == "anew"


@pytest.mark.parametrize("call", ["purge_dead_letters", "retry_dead_letters"])
def test_a_confirmed_call_spares_a_job_that_has_failed_again_since(manager, queue, clock, call):
    queue.dlq.configure(auto_retry=True, retry_interval=60, max_retries=1)
    add(manager, queue, "failed", 1)
    confirmed_ms = manager.backend.now_ms()
    clock.advance(seconds=61)
    manager.run_pending()
    manager.fail(manager.pull(queue), "down again")
    change = partial(getattr(manager.backend, call), queue.name, ALL_JOBS)
    assert (change(until_ms=confirmed_ms), change()) == (0, 1)


def test_clean_reaches_its_limit_although_jobs_start_meanwhile(manager, queue, between_pages):
    add(manager, queue, "waiting", 2 * JOBS)
    with between_pages(lambda: manager.pull(queue)):
        assert len(queue.clean(0, state="waiting", limit=JOBS)) == JOBS


def test_overlapping_promotions_each_reach_their_limit(manager, queue, between_pages):
    add(manager, queue, "delayed", JOBS)
    others = []
    with between_pages(lambda: others.append(queue.promote_all(2))):
        assert queue.promote_all(2 * PAGE) == 2 * PAGE
    assert (others, queue.counts().waiting) == ([2, 2, 2], 2 * PAGE + 6)


@pytest.mark.not_on("postgres", reason="it has no shards")
@pytest.mark.parametrize("call", ["drain", "promote_all"])
def test_a_rebuild_between_pages_hides_no_job(manager, queue, between_pages, call):
    add(manager, queue, "delayed", JOBS)
    with between_pages(lambda: break_off(manager)):
        assert getattr(queue, call)() == JOBS


@pytest.mark.not_on("file shared", reason="other threads do a part of the work")
def test_promoting_a_few_jobs_does_not_read_the_backlog(manager, queue):
    add(manager, queue, "delayed", 100)
    queue.promote_all(1)
    few_bytes = peak_bytes(lambda: queue.promote_all(1))
    add(manager, queue, "delayed", 5000)
    assert peak_bytes(lambda: queue.promote_all(1)) < few_bytes + 4 * 5000


@pytest.mark.not_on("file shared", reason="other threads do a part of the work")
def test_a_sleeping_job_does_not_make_promote_all_read_the_backlog(manager, queue):
    queue.add("sleeper")
    job = manager.pull(queue)
    manager.backend.suspend(job.id, job.token, "sleep", "nap", 60_000)
    add(manager, queue, "delayed", 100)
    assert queue.promote_all(1) == 1
    assert manager.get_state(job.id) == "delayed"
    few_bytes = peak_bytes(lambda: queue.promote_all(1))
    add(manager, queue, "delayed", 5000)
    assert peak_bytes(lambda: queue.promote_all(1)) < few_bytes + 4 * 5000


@pytest.mark.not_on("file shared", reason="other threads do a part of the work")
@pytest.mark.parametrize("state", ["waiting", "delayed"])
def test_clean_with_a_high_limit_does_not_read_newer_jobs(manager, queue, state):
    clean = partial(queue.clean, DAY, state=state, limit=100_000)
    add(manager, queue, state, 100)
    clean()
    few_bytes = peak_bytes(clean)
    add(manager, queue, state, 5000)
    assert peak_bytes(clean) < few_bytes + 4 * 5000


@pytest.mark.parametrize("outcome", ["fails", "repeats"])
def test_obliterate_deletes_the_jobs_that_fail_or_repeat_meanwhile(
    manager, queue, clock, between_pages, outcome
):
    for _ in range(PAGE + 1):
        queue.add("running", repeat=Repeat(every=60) if outcome == "repeats" else None)
    running = manager.pull_batch(queue, PAGE + 1)
    add(manager, queue, "waiting", JOBS)

    def end_a_run():
        clock.advance(seconds=0.001)
        if running and outcome == "fails":
            manager.fail(running.pop(), "down")
        elif running:
            manager.ack(running.pop())

    with between_pages(end_a_run):
        queue.obliterate(force=True)
    assert states(queue) == {}


def test_obliterate_follows_a_job_that_repeats_several_times(manager, queue, clock, between_pages):
    for _ in range(3 * PAGE):
        queue.add("tick", repeat=Repeat(every=1))

    def run_all():
        clock.advance(seconds=1)
        for job in manager.pull_batch(queue, JOBS):
            manager.ack(job)

    for job in manager.pull_batch(queue, JOBS):
        manager.ack(job)
    with between_pages(run_all):
        queue.obliterate()
    assert states(queue) == {}


def test_obliterate_keeps_the_next_run_of_a_new_job(manager, queue, clock, between_pages):
    add(manager, queue, "failed", JOBS)
    new = []

    def start_a_series():
        clock.advance(seconds=1)
        new.append(queue.add("tick", repeat=Repeat(every=DAY)))
        manager.ack(manager.pull(queue))

    with between_pages(start_a_series):
        assert queue.obliterate() == JOBS
    assert queue.counts().delayed == len(new)


@pytest.mark.not_on("postgres", reason="it has no shards")
def test_promote_all_continues_where_its_last_page_ended(manager, queue, between_pages):
    add(manager, queue, "delayed", JOBS)
    holds = watch_lock(manager, queue.name)
    costs = []

    def add_sooner_jobs():
        costs.append(holds[-1])
        add(manager, queue, "delayed", 200, urgent=True)

    with between_pages(add_sooner_jobs):
        assert queue.promote_all() == JOBS
    assert max(costs) < costs[0] + 200
