"""Sequences keep their order through restarts, in a file and in a storage of one's own."""

import pytest

from bunqueue_py import JobSpec, Queue, QueueManager
from bunqueue_py.core.memory.shard import tail
from bunqueue_py.testing import Harness
from tests.support.checks import check, steps
from tests.support.own_storage import TableStorage
from tests.support.sequences import add_numbers, complete_all, kill_head


@pytest.fixture(params=["file", "own"])
def reopen(request, path, clock):
    opened = []

    def reopen():
        for queue in opened:
            queue.manager.close()
        storage = path if request.param == "file" else TableStorage(path)
        opened[:] = [Queue("q", QueueManager(storage, clock=clock, background=False))]
        check(opened[0].manager)
        return opened[0]

    yield reopen
    opened[0].manager.close()


def test_a_retried_head_stays_first_and_a_retried_job_stays_last(reopen, clock):
    queue = reopen()
    jobs = add_numbers(queue, 4)
    jobs[1].cancel()
    jobs[1].retry()
    queue.manager.fail(queue.manager.pull(queue), OSError())
    queue = reopen()
    queue.add("apply", 4, sequence="a")
    assert complete_all(queue) == []
    clock.advance(minutes=1)
    assert complete_all(reopen()) == [0, 2, 3, 1, 4]


def test_a_dead_letter_goes_on_holding_with_its_custom_id(reopen):
    queue = reopen()
    queue.add("apply", 0, sequence="a", custom_id="first")
    dead = kill_head(queue)
    queue = reopen()
    queue.add("apply", 1, sequence="a")
    assert queue.add("apply", 0, sequence="a", custom_id="first").id == dead.id
    assert complete_all(queue) == []
    queue.retry(dead.id)
    assert complete_all(reopen()) == [0, 1]


def test_jobs_that_are_cancelled_before_and_after_a_restart_keep_their_order(reopen):
    queue = reopen()
    add_numbers(queue, 3, group="acme")
    queue.groups["acme"].cancel()
    queue = reopen()
    queue.add("apply", 3, sequence="a").cancel()
    queue.retry_all("cancelled")
    assert complete_all(queue) == [0, 1, 2, 3]


def test_a_sequence_keeps_its_places_among_the_jobs_of_a_tail(reopen, monkeypatch):
    monkeypatch.setattr(tail, "HEAD", 4)
    monkeypatch.setattr(tail, "SHARED_BYTES", 0)
    queue = reopen()
    queue.add_bulk([JobSpec("apply", n, sequence=None if n % 5 else "a") for n in range(30)])
    assert [job.data for job in queue.manager.pull_batch(queue, 12)] == [
        *range(5),
        6,
        7,
        8,
        9,
        11,
        12,
        13,
    ]
    assert complete_all(reopen()) == list(range(30))


def test_a_head_that_was_running_at_a_crash_runs_first(path):
    with Harness(path) as h:
        queue = h.queue("q")
        add_numbers(queue, 3)
        h.manager.pull(queue)
        h.crash_and_restart()
        assert complete_all(queue) == [0, 1, 2]


@pytest.mark.parametrize("sequences", [1, 2000])
@pytest.mark.parametrize("is_stored", [False, True])
def test_a_job_costs_the_same_beside_a_long_backlog(path, clock, is_stored, sequences):
    def cost(queue, backlog):
        names = min(sequences, backlog // 4)
        queue.add_bulk([JobSpec("apply", sequence=str(n % names)) for n in range(backlog)])

        def round_trip():
            queue.add("apply", sequence="0")
            queue.manager.ack(queue.manager.pull(queue))

        return min(steps(round_trip) for _ in range(5))

    with QueueManager(path if is_stored else None, clock=clock, background=False) as manager:
        assert cost(Queue("long", manager), 8000) <= 1.1 * cost(Queue("short", manager), 40)
