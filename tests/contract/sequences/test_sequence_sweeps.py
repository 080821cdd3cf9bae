"""Calls on many jobs leave no gap in a sequence, and retries keep its order."""

import pytest

from bunqueue_py import Queue
from bunqueue_py.core.model import bulk_order
from tests.support.sequences import add_numbers, complete_all, kill_head

SWEEPS = {
    "drain": lambda queue, jobs: queue.drain(),
    "clean": lambda queue, jobs: queue.clean(0, state="waiting"),
    "group": lambda queue, jobs: queue.groups["acme"].cancel(),
    "flow": lambda queue, jobs: (
        Queue("other", queue.manager).add("sum", depends_on=jobs).flow().cancel()
    ),
}


@pytest.mark.parametrize("sweep", SWEEPS)
@pytest.mark.not_on("shared", reason="patches the engine in which the sweep runs")
def test_a_sweep_takes_the_last_job_first(manager, queue, clock, monkeypatch, sweep):
    jobs = add_numbers(queue, 8, group="acme")
    clock.advance(seconds=1)
    manager.ack(manager.pull(queue))  # The new head now lists after the jobs behind it.
    monkeypatch.setattr(bulk_order, "BATCH", 1)
    engine, offered = manager.backend, set()

    def and_look(change):
        def call(*arguments, **options):
            refused = change(*arguments, **options)
            offered.update(
                job.data
                for job in jobs
                if engine.get_state(job.id) == "waiting" and not engine.head_before(job.id)
            )
            return refused

        return call

    for name in ("remove_jobs", "cancel_jobs"):
        monkeypatch.setattr(engine, name, and_look(getattr(engine, name)))
    SWEEPS[sweep](queue, jobs)
    assert (offered, len(queue)) == ({1}, 0)
    queue.add("apply", "fresh", sequence="a")
    assert complete_all(queue) == ["fresh"]


@pytest.mark.parametrize("limit", [None, 2])
def test_cancelled_jobs_come_back_in_their_order(queue, limit):
    add_numbers(queue, 4, group="acme")
    queue.groups["acme"].cancel()
    queue.retry_all("cancelled", limit=limit)
    assert complete_all(queue) == [0, 1, 2, 3][:limit]


def test_a_flows_retry_keeps_the_order(manager, queue):
    jobs = add_numbers(queue, 3)
    flow = Queue("other", manager).add("sum", depends_on=jobs[::-1]).flow()
    flow.cancel()
    flow.retry(include_cancelled=True)
    assert complete_all(queue) == [0, 1, 2]


def test_completed_jobs_run_again_in_their_order(queue):
    add_numbers(queue, 4)
    complete_all(queue)
    queue.retry_all("completed")
    assert complete_all(queue) == [0, 1, 2, 3]


def test_a_spread_delays_heads_and_keeps_the_order(queue, clock):
    for name in "aba":
        queue.add("apply", name, sequence=name, sequence_on_fail="continue")
    dead = [kill_head(queue) for _ in range(3)]
    queue.dlq.retry_all(spread=90)
    assert [job.refresh().state for job in dead] == ["waiting", "delayed", "waiting"]
    assert complete_all(queue) == ["a"]
    clock.advance(seconds=60)
    assert complete_all(queue) == ["b", "a"]


def test_a_drain_leaves_a_dead_letter_holding(queue):
    add_numbers(queue, 3)
    dead = kill_head(queue)
    assert queue.drain() == 2
    queue.add("apply", 3, sequence="a")
    dead.retry()
    assert complete_all(queue) == [0, 3]


def test_obliterate_forgets_all_sequences(queue):
    add_numbers(queue, 3)
    kill_head(queue)
    assert queue.obliterate() == 3
    add_numbers(queue, 2)
    assert complete_all(queue) == [0, 1]
