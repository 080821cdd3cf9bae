"""Only the head of a sequence may start, and it stays the head until it has ended."""

import random

import pytest

from bunqueue_py import (
    Backoff,
    BatchOptions,
    DelayJob,
    FlowNode,
    JobSpec,
    Queue,
    RateLimited,
    Tasks,
    Worker,
    steps,
)
from bunqueue_py.testing import hang
from tests.support.sequences import add_numbers, complete_all, findings
from tests.support.waiting import TIMEOUT, Gate, until


def test_each_sequence_offers_one_job_at_a_time(manager, queue):
    for number in range(2):
        queue.add_bulk([JobSpec("apply", number, sequence=name) for name in "ab"])
    Queue("other", manager).add("apply", sequence="a")
    heads = manager.pull_batch(queue, 10)
    assert [(job.sequence, job.data) for job in heads] == [("a", 0), ("b", 0)]
    assert manager.pull("other").sequence == "a", "a sequence belongs to its queue"
    manager.ack(heads[1])
    assert [(job.sequence, job.data) for job in manager.pull_batch(queue, 10)] == [("b", 1)]


def test_the_jobs_of_one_call_have_their_own_sequences(queue):
    names = ["a", "b", None, "a"]
    jobs = queue.add_bulk([JobSpec("apply", sequence=name, tags=["x"]) for name in names])
    assert [job.sequence for job in jobs] == names
    assert [job.refresh().to_dict()["sequence"] for job in jobs] == names
    assert [job.state for job in jobs] == ["waiting"] * 4


def test_dependents_in_the_same_call_do_not_reorder_a_sequence(queue):
    first, second = (JobSpec("apply", n, sequence="a") for n in range(2))
    queue.add_bulk([JobSpec("thank", 2, depends_on=[second]), first, second])
    assert complete_all(queue) == [0, 1, 2]


def fails(job):
    raise OSError("try again")


def postpones(job):
    raise DelayJob(60)


def is_limited(job):
    raise RateLimited(60)


TROUBLES = {
    "retry": fails,
    "DelayJob": postpones,
    "RateLimited": is_limited,
    "timeout": lambda job: hang(),
    "sleep": lambda job: steps.sleep("rest", 60),
    "child": lambda job: steps.start("part", FlowNode("parts", "part", delay=60)).result(),
}


@pytest.mark.parametrize("trouble", TROUBLES)
def test_a_head_that_runs_again_is_not_overtaken(h, trouble):
    queue, done, troubled = h.queue("events"), [], []

    def apply(job):
        if job.data == 1 and not troubled:
            troubled.append(job)
            return TROUBLES[trouble](job)
        return done.append(job.data)

    add_numbers(queue, 4, timeout=10)
    h.worker(queue, apply, concurrency=4)
    h.worker("parts", lambda job: None)
    h.run_until_idle(raise_errors=False)
    assert done == [0]
    h.advance(hours=1, raise_errors=False)
    assert done == [0, 1, 2, 3]


def test_a_head_that_rate_limited_moves_back_stays_the_head(manager, queue, clock):
    head, _ = add_numbers(queue, 2)
    for _ in range(12):
        job = manager.pull(queue)
        assert job.id == head.id
        manager.fail(job, RateLimited(400))
        clock.advance(seconds=400)
    queue.add("apply", "other")
    manager.fail(manager.pull(queue), RateLimited(1))
    clock.advance(seconds=5)
    assert complete_all(queue) == ["other", 0, 1]


@pytest.mark.parametrize("end", ["cancel", "remove", "discard"])
@pytest.mark.parametrize("place", [0, 1])
def test_a_job_that_is_cancelled_or_removed_leaves_its_sequence(queue, end, place):
    getattr(add_numbers(queue, 3)[place], end)()
    assert complete_all(queue) == [n for n in range(3) if n != place]


def test_a_head_that_is_deleted_as_it_completes_passes_its_turn(queue):
    add_numbers(queue, 3, remove_on_complete=True)
    assert complete_all(queue) == [0, 1, 2]


@pytest.mark.parametrize("group", [None, "acme"])
def test_a_successor_keeps_the_place_of_its_add(queue, clock, group):
    add_numbers(queue, 2, group=group)
    queue.add("apply", "between", group=group)
    clock.advance(seconds=1)
    queue.add("apply", 2, sequence="a", group=group)
    queue.add("apply", "last", group=group)
    clock.advance(seconds=1)
    assert complete_all(queue) == [0, 1, "between", 2, "last"]


def test_groups_are_served_round_robin_whatever_their_sequences(queue):
    for account in range(4):
        queue.add("apply", "large", group="large", sequence=str(account))
    for _ in range(2):
        queue.add("apply", "small", group="small", sequence="own")
    assert complete_all(queue)[:4].count("small") == 2


def test_one_sequence_may_span_groups(queue):
    for number, group in enumerate(["x", None, "y", "x"]):
        queue.add("apply", number, group=group, sequence="a")
    queue.groups["y"].pause()
    assert complete_all(queue) == [0, 1]
    queue.groups["y"].resume()
    assert complete_all(queue) == [2, 3]


@pytest.mark.parametrize("state", ["completed", "cancelled", "failed"])
def test_any_retried_job_that_does_not_hold_its_sequence_joins_the_end(manager, queue, state):
    first, *_ = add_numbers(queue, 3, attempts=1, sequence_on_fail="continue")
    ends = {"completed": manager.ack, "cancelled": manager.cancel}
    ends.get(state, lambda job: manager.fail(job, OSError()))(manager.pull(queue))
    first.retry()
    queue.add("apply", 3, sequence="a")
    assert complete_all(queue) == [1, 2, 0, 3]


def test_a_job_behind_the_head_may_get_a_child(manager, queue):
    jobs = add_numbers(queue, 3)
    manager.add_child(jobs[1], FlowNode("parts", "part"))
    assert jobs[1].refresh().state == "waiting-children"
    manager.ack(manager.pull("parts"))
    assert jobs[1].refresh().state == "waiting"
    manager.add_child(jobs[2], FlowNode("parts", "part"))
    (head,) = manager.pull_batch(queue, 10)
    manager.ack(head)
    queue.add("apply", 3, sequence="a")
    assert complete_all(queue) == [1]
    manager.ack(manager.pull("parts"))
    assert complete_all(queue) == [2, 3]


def test_a_batch_has_one_job_of_each_sequence(h):
    queue, batches = h.queue("events"), []
    add_numbers(queue, 2, "a")
    add_numbers(queue, 2, "b")

    def apply(jobs):
        batches.append(sorted((job.data, job.sequence) for job in jobs))

    h.worker(queue, apply, batch=BatchOptions(size=10))
    h.drain()
    assert batches == [[(0, "a"), (0, "b")], [(1, "a"), (1, "b")]]


@pytest.mark.parametrize("group", [None, "acme"])
@pytest.mark.parametrize("end", ["timeout", "cancel"])
@pytest.mark.threads
def test_a_successor_waits_for_a_handler_that_still_runs(manager, queue, end, group):
    gate = Gate()
    options = {"attempts": 1, "sequence_on_fail": "continue", "group": group}
    head = queue.add("hang", sequence="a", timeout=0.05 if end == "timeout" else None, **options)
    successor = queue.add("quick", sequence="a", group=group)
    with Worker(queue, {"hang": gate, "quick": lambda job: 1}, concurrency=3):
        gate.await_begun()
        if end == "cancel":
            head.cancel()
        until(lambda: head.refresh().finished_at, "the end of the head's run")
        head.remove()
        queue.add("quick", group=group).result(TIMEOUT)
        assert successor.refresh().state == "waiting"
        gate.open.set()
        assert successor.result(TIMEOUT) == 1


@pytest.mark.threads
def test_a_head_that_a_close_gives_up_is_not_overtaken(queue):
    gate, done = Gate(), []
    jobs = add_numbers(queue, 2)
    closing = Worker(queue, gate).start()
    gate.await_begun()
    closing.close(timeout=0)
    with Worker(queue, lambda job: done.append(job.data), concurrency=2):
        queue.add("apply", "other").result(TIMEOUT)
        assert done == ["other"]
        gate.open.set()
        jobs[1].result(TIMEOUT)
    assert done == ["other", 0, 1]


@pytest.mark.threads
def test_threads_keep_the_order_through_random_failures(queue):
    dice, running, done = random.Random(7), set(), {name: [] for name in "abcde"}
    failing = {(name, n) for name in done for n in range(30) if dice.random() < 0.2}

    def apply(job):
        assert job.sequence not in running
        running.add(job.sequence)
        try:
            if job.attempt == 1 and (job.sequence, job.data) in failing:
                raise OSError
            done[job.sequence].append(job.data)
        finally:
            running.remove(job.sequence)

    with Worker(queue, apply, concurrency=4), Worker(queue, apply):
        for n in range(30):
            for name in done:
                queue.add("apply", n, sequence=name, attempts=2, backoff=Backoff.fixed(0))
        queue.wait_until_empty(TIMEOUT)
    assert done == {name: list(range(30)) for name in done}


@pytest.mark.threads
def test_a_head_that_one_worker_cannot_read_is_not_overtaken(queue):
    done = []
    head = queue.add("new task", sequence="a")
    later = queue.add("known", sequence="a")
    handlers = {"known": lambda job: done.append(job.name)}
    with Worker(queue, handlers, concurrency=2):
        until(lambda: head.refresh().state in ("delayed", "failed"), "the refusal")
        queue.add("known").result(TIMEOUT)
        assert (later.refresh().state, done) == ("waiting", ["known"])


def test_the_tasks_of_a_queue_share_their_sequences(h):
    tasks, log = Tasks(h.manager), []

    @tasks.task(queue="events", sequence_by=("tenant", "account"))
    def open_account(tenant: str, account: int) -> None:
        log.append("open")
        if len(log) == 1:
            raise OSError

    @tasks.task(queue="events", sequence_by=("tenant", "account"))
    def close_account(tenant: str, account: int) -> None:
        log.append("close")

    assert open_account.delay("acme", 7).sequence == "acme:7"
    close_account.delay("acme", 7)
    with tasks.workers():
        h.drain(raise_errors=False)
    assert log == ["open", "open", "close"]


def test_jobs_behind_the_head_count_and_list_as_waiting(manager, queue, clock):
    jobs = add_numbers(queue, 5, group="acme", tags=["x"], backoff=Backoff.fixed(3600, jitter=0))
    manager.fail(manager.pull(queue), OSError("down"))
    counts = queue.counts()
    assert (counts.waiting, counts.delayed, len(queue)) == (4, 1, 5)
    assert queue.counts_per_priority() == {0: 5}
    assert (list(queue.groups), queue.groups["acme"].pending()) == (["acme"], 5)
    assert [job.data for job in queue.get_jobs("waiting", offset=1, limit=2)] == [2, 3]
    assert sorted(job.data for job in queue.iter_jobs("waiting")) == [1, 2, 3, 4]
    assert len(list(queue.iter_jobs("waiting", tag="x"))) == 4
    assert {job.state for job in queue.find("waiting", sequence="a").jobs} == {"waiting"}
    assert (queue.find(sequence="a").matches, queue.find(sequence="b").matches) == (5, 0)
    assert [each.waiting for each in manager.task_overview()] == [4]
    assert manager.stats().queues[queue.name].counts.waiting == 4
    assert not jobs[2].promote()
    why = jobs[2].why_waiting()
    assert f"behind job {jobs[0].id} in sequence 'a'" in why
    assert "down" in why
    clock.advance(seconds=1800)
    assert not findings(manager, "queue_idle")
    queue.pause()
    assert queue.counts().paused == 4


def test_a_head_that_nobody_runs_makes_its_queue_idle(manager, queue, clock):
    add_numbers(queue, 2)
    clock.advance(seconds=1800)
    assert findings(manager, "queue_idle")


@pytest.mark.not_on("shared", reason="the hints are those of the harness's own manager")
def test_the_harness_says_what_a_job_behind_the_head_waits_for(h):
    jobs = add_numbers(h.queue("events"), 2)
    with pytest.raises(Exception, match=f"behind waiting job {jobs[0].id}: No worker"):
        jobs[1].result()
