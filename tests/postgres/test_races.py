"""Two transactions in a forced order. A call that waits for the open one raises `StorageError`."""

import asyncio
import json
import threading
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest

from bunqueue_py import (
    Deduplication,
    DuplicateJobError,
    FlowNode,
    FlowProducer,
    JobSpec,
    PostgresStorage,
    Queue,
    QueueManager,
    Repeat,
)
from bunqueue_py.postgres import acks, schedules, wait
from tests.support.checks import check
from tests.support.postgres_server import held_up_by
from tests.support.waiting import TIMEOUT, until

pytestmark = pytest.mark.slow

REPLACE = Deduplication("k", mode="replace")


@pytest.fixture
def manager(address, schema, clock):
    storage = PostgresStorage(address, schema=schema, timeout=4)
    with QueueManager(storage, clock=clock, background=False) as manager:
        yield manager
        check(manager)


@pytest.fixture
def other(address, manager):
    with psycopg.connect(address) as connection:
        yield connection


@pytest.fixture
def add_uncommitted(manager, other):
    def add(**options):
        with manager.joining(other):
            return manager.push("q", **options)

    return add


@pytest.fixture
def behind(sql, schema, other):
    """`behind(call)` commits the other transaction once the call waits for it."""

    def run(call):
        with ThreadPoolExecutor() as threads:
            called = threads.submit(call)
            until(lambda: held_up_by(other, sql, schema), "the call waits")
            other.commit()
            return called.result()

    return run


@pytest.mark.parametrize("end", ["commit", "rollback"])
@pytest.mark.parametrize("mode, seconds", [("replace", 0), ("extend", 0), ("skip", 6)])
def test_a_job_can_finish_while_an_open_transaction_uses_its_key(
    manager, clock, other, add_uncommitted, mode, seconds, end
):
    key = Deduplication("k", ttl=5, mode=mode)
    manager.push("q", deduplication=key)
    running = manager.pull("q")
    clock.advance(seconds=seconds)
    new = add_uncommitted(deduplication=key)
    manager.ack(running)
    getattr(other, end)()
    check(manager)
    taken = end == "commit" and mode != "extend"
    assert Queue("q", manager).deduplication.owner("k") == (new.id if taken else None)
    assert manager.push("q", deduplication=Deduplication("k")).duplicate == taken


@pytest.mark.parametrize("retried", [False, True])
def test_clean_up_deletes_a_key_that_was_locked_when_its_job_finished(
    manager, clock, sql, schema, other, add_uncommitted, retried
):
    job = manager.push("q", deduplication=REPLACE)
    running = manager.pull("q")
    add_uncommitted(deduplication=REPLACE)
    manager.ack(running)
    manager.run_pending()
    other.rollback()
    if retried:
        job.retry()
    clock.advance(seconds=10)
    manager.run_pending()
    assert sql(f"table {schema}.unique_key").rowcount == retried
    assert sql(f"table {schema}.left_key").rowcount == 0


def test_a_job_that_starts_during_its_replacement_does_not_stay_locked(
    manager, address, schema, other, behind
):
    job = manager.push("q", deduplication=REPLACE)
    other.execute(
        f"select {schema}.claim('q', 1, null, 't', 30000, null, false, false, false, 0, false)"
    )
    with psycopg.connect(address) as application:

        def replace():
            with manager.joining(application):
                manager.push("q", deduplication=REPLACE)

        behind(replace)
        manager.ack(job.id, token="t1")


def test_a_group_with_a_locked_job_blocks_no_other_group(manager, other, add_uncommitted):
    locked = manager.push("q", group="a", deduplication=REPLACE)
    free = manager.push("q", group="b")
    add_uncommitted(group="a", deduplication=REPLACE)
    assert [manager.pull("q"), manager.pull("q")] == [free, None]
    other.rollback()
    assert manager.pull("q") == locked


def test_an_uncommitted_job_that_fails_immediately_blocks_no_ack(manager, add_uncommitted):
    manager.events.subscribe(lambda event: None)
    dead = manager.push("q", attempts=1)
    manager.fail(manager.pull("q"), "text")
    manager.push("q")
    assert add_uncommitted(depends_on=[dead]).state == "failed"
    manager.ack(manager.pull("q"))


def test_an_automatic_retry_with_a_contended_key_blocks_no_deadline(
    manager, clock, other, add_uncommitted
):
    Queue("q", manager).dlq.configure(auto_retry=True, retry_interval=2)
    dead = manager.push("q", attempts=1, deduplication=Deduplication("k"))
    manager.fail(manager.pull("q"), "text")
    expiring = manager.push("elsewhere", ttl=1)
    add_uncommitted(deduplication=Deduplication("k"))
    clock.advance(seconds=3)
    manager.run_pending()
    assert expiring.refresh().state == "failed"
    other.rollback()
    clock.advance(seconds=2)
    manager.run_pending()
    assert dead.refresh().state == "waiting"


def test_a_scheduler_blocked_by_an_add_to_its_group_blocks_no_other_scheduler(
    manager, clock, other, add_uncommitted
):
    limited = {"group": "g", "group_limit": 5}
    Queue("q", manager).schedulers.upsert("s", every=10, job=JobSpec("n", None, **limited))
    Queue("elsewhere", manager).schedulers.upsert("s", every=11)
    add_uncommitted(**limited)
    clock.advance(seconds=11)
    manager.run_pending()
    assert manager.counts("elsewhere").total == 1
    other.rollback()
    manager.run_pending()
    assert manager.counts("q").total == 1


def test_dead_letter_settings_survive_a_concurrent_clean_up_of_their_queue(
    manager, sql, schema, other, behind
):
    queue = Queue("q", manager)
    other.execute(f"set local bunqueue.now = {2**50}; select {schema}.tidy_queue('q', 0)")
    behind(lambda: queue.dlq.configure(max_entries=7))
    assert sql(f"select dlq->'max_entries' from {schema}.queue").fetchall() == [(7,)]


def test_a_refused_replacement_blocks_no_dependency(manager, add_uncommitted):
    waiting = manager.push("q", depends_on=[manager.push("q")], deduplication=REPLACE)
    with pytest.raises(DuplicateJobError):
        add_uncommitted(deduplication=REPLACE)
    manager.ack(manager.pull("q"))
    assert manager.pull("q") == waiting


def test_waiting_for_a_result_does_not_change_the_position_of_the_job(
    manager, schema, other, behind
):
    first = manager.push("q")
    manager.push("q")
    other.execute(f"select {schema}.await_outcome(%s)", [first.id])
    assert behind(lambda: manager.pull("q")).id == first.id


def test_under_a_concurrency_limit_a_run_starts_after_the_previous_run_finished(
    address, schema, sql
):
    with (
        QueueManager(PostgresStorage(address, schema=schema), background=False) as manager,
        psycopg.connect(address) as other,
        ThreadPoolExecutor() as threads,
    ):
        Queue("q", manager).limits.set_concurrency(1)
        manager.push_batch("q", [("first", None), ("second", None)])
        first = manager.pull("q")
        other.execute(f"lock table {schema}.lane_change")
        second = threads.submit(manager.pull, "q")
        until(lambda: held_up_by(other, sql, schema, for_ms=100), "the claim waits")
        manager.ack(first)
        other.commit()
        assert second.result().started_at >= first.refresh().finished_at


def before_next_call(monkeypatch, target, name, action):
    original = getattr(target, name)

    def call(*args):
        monkeypatch.setattr(target, name, original)
        action()
        return original(*args)

    monkeypatch.setattr(target, name, call)


@pytest.mark.parametrize("order", [1, -1])
def test_concurrent_changes_of_a_scheduler_both_take_effect(manager, monkeypatch, order):
    schedulers = Queue("q", manager).schedulers
    schedulers.upsert("s", every=60)
    changes = [lambda: schedulers.upsert("s", every=60, limit=5), lambda: schedulers.pause("s")]
    winner, loser = changes[::order]
    before_next_call(monkeypatch, schedules.Stored, "store", winner)
    loser()
    stored = schedulers.get("s")
    assert (stored.limit, stored.paused) == (5, True)


def test_a_repeating_job_that_is_removed_during_its_ack_does_not_repeat(manager, monkeypatch):
    job = manager.push("q", repeat=Repeat(every=60))
    run = manager.pull("q")
    before_next_call(monkeypatch, acks, "get_job", lambda: (job.cancel(), job.remove()))
    assert not manager.ack(run).applied
    assert manager.get_jobs("q") == []


def test_a_coroutine_that_is_cancelled_during_its_claim_requeues_the_job(storage, monkeypatch):
    has_claimed, may_return = threading.Event(), threading.Event()

    def slow_claim(*args):
        claimed = claim(*args)
        has_claimed.set()
        may_return.wait(TIMEOUT)
        return claimed

    async def cancel_pull():
        pull = asyncio.ensure_future(manager.aio.pull("q", TIMEOUT, lock_duration=3600))
        assert await asyncio.to_thread(has_claimed.wait, TIMEOUT)
        pull.cancel()
        await asyncio.wait([pull])
        may_return.set()

    claim = wait._claim
    monkeypatch.setattr(wait, "_claim", slow_claim)
    with QueueManager(storage) as manager:
        job = manager.push("q", attempts=1)
        asyncio.run(cancel_pull())
        until(lambda: job.refresh().state == "waiting", "the job is requeued")
        assert job.attempts_made == 0


def test_a_coroutine_that_is_cancelled_just_after_its_claim_requeues_the_job(storage, monkeypatch):
    async def cancelled_at_the_end(*args):
        assert await wait_async(*args)
        raise asyncio.CancelledError

    wait_async = wait._wait_async
    monkeypatch.setattr(wait, "_wait_async", cancelled_at_the_end)
    with QueueManager(storage) as manager:
        job = manager.push("q", attempts=1)
        with pytest.raises(asyncio.CancelledError):
            asyncio.run(manager.aio.pull("q", TIMEOUT, lock_duration=3600))
        until(lambda: job.refresh().state == "waiting", "the job is requeued")


def test_removing_children_does_not_wait_for_a_grandchild_that_is_ending(manager, other, schema):
    """The call that ends the grandchild would next lock the child, and the two would deadlock."""
    child = FlowNode("q", "child", children=[FlowNode("q", "running"), FlowNode("q", "unstarted")])
    tree = FlowProducer(manager).add(FlowNode("top", "top", children=[child]))
    running = manager.pull("q")
    other.execute(f"select from {schema}.job where id = %s for update", [running.id])
    assert tree.job.remove_unprocessed_children() == [tree.children[0].job.id]
    other.commit()
    assert manager.ack(running).applied
    assert manager.counts("q").total == 1


def test_a_job_that_is_retried_while_its_dependency_ends_does_not_wait_for_ever(
    manager, schema, other, behind
):
    part = manager.push("parts")
    total = manager.push("q", depends_on=[part], on_dependency_failure="ignore")
    part.discard()
    total.discard()
    part.retry()
    ids, scope = json.dumps([part.id]), json.dumps({"states": ["waiting"]})
    discard = f"{schema}.cancel_jobs('{ids}', '{scope}', 'discarded', 'not needed')"
    other.execute(f"select {schema}.finish(0, null, {discard})")
    assert behind(lambda: manager.retry_all("q", "cancelled")) == 1
    assert (total.refresh().state, list(total.ignored_failures())) == ("waiting", [part.id])
