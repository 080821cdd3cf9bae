"""What a connected process sends for each job: the short add, and the ack with the next claim."""

import threading
from collections import Counter
from datetime import datetime, timedelta, timezone

import pytest

from bunqueue_py import (
    Backoff,
    Deduplication,
    DelayJob,
    JobSpec,
    ManagerConfig,
    Queue,
    QueueManager,
    Recycle,
    Repeat,
    SerializationError,
    StorageError,
    ValidationError,
    Worker,
)
from bunqueue_py.share.channel import OwnerSilent
from bunqueue_py.share.transport import Disconnected
from tests.support.waiting import TIMEOUT, Gate, until

JOBS = 30


@pytest.fixture
def owner(tmp_path):
    with QueueManager(tmp_path / "jobs.db", share=True) as manager:
        yield manager


@pytest.fixture
def queue(tmp_path, owner):
    with QueueManager(tmp_path / "jobs.db", share=True) as connected:
        yield Queue("q", connected)


def intercept(queue, on_request):
    """Lets `on_request(name, send)` answer each request to the current owner."""
    link = queue.manager.backend.calls.link
    call = link.call
    link.call = lambda message, *, waits: on_request(
        message[0][0], lambda: call(message, waits=waits)
    )


def count_requests(queue):
    counts = Counter()

    def count(name, send):
        counts[name] += 1
        try:
            return send()
        except OwnerSilent as error:
            # Do not count a request that was never sent. An event loop gives up if no connection is
            # free, and a thread then sends the request, which is counted at that point.
            if error.connection is None:
                counts[name] -= 1
            raise

    intercept(queue, count)
    return counts


def instead_of_first_ack(queue, action):
    """Calls `action(send)` in place of the first ack that comes with a claim."""
    actions = [action]
    intercept(
        queue,
        lambda name, send: actions.pop()(send) if name == "ack_and_claim" and actions else send(),
    )


def plain(job):
    return job.data


async def coroutine(job):
    return job.data


@pytest.mark.parametrize(
    "options",
    [
        {},
        {"priority": 5, "attempts": 7, "backoff": Backoff.fixed(2), "timeout": 1.5, "lifo": True},
        {"priority": -5, "ttl": 60},
        {"delay": 60},
        {"run_at": datetime.now(timezone.utc) - timedelta(days=1)},
        {"custom_id": "mine"},
        {"deduplication": Deduplication("key")},
        {"tags": ["a b"], "group": "g"},
        {"repeat": Repeat(every=60)},
    ],
    ids=lambda options: ",".join(options),
)
def test_an_add_returns_the_job_that_the_owner_has(owner, queue, options):
    job = queue.add("a name", {"to": "ada"}, **options)
    assert job.to_dict() == owner.get_job(job.id).to_dict()
    assert not job.duplicate


def test_an_add_refuses_what_the_owner_would_refuse(tmp_path, queue):
    with pytest.raises(ValidationError, match="name"):
        queue.manager.push("q", name=object())
    with pytest.raises(SerializationError):
        queue.add("job", object())
    assert queue.counts().total == 0


def test_an_add_refuses_a_serializer_that_returns_text(tmp_path):
    class Text:
        name = "text"
        dumps = loads = str

    path, config = tmp_path / "text.db", ManagerConfig(serializer=Text())
    with (
        QueueManager(path, config=config, share=True),
        QueueManager(path, config=config, share=True) as connected,
        pytest.raises(SerializationError, match="instead of bytes"),
    ):
        connected.push("q", 1)


@pytest.mark.parametrize(
    ("handler", "options", "job_options"),
    [
        (plain, {"prefetch": 1}, {}),
        (plain, {}, {"timeout": 60}),
        (plain, {"prefetch": 1}, {"durable": True}),
        (coroutine, {"concurrency": 1}, {}),
        pytest.param(plain, {"executor": "process"}, {"timeout": 60}, marks=pytest.mark.slow),
    ],
    ids=["one at a time", "timeout", "durable", "async", "process"],
)
def test_a_job_that_is_claimed_alone_takes_one_round_trip(
    owner, queue, handler, options, job_options
):
    jobs = queue.add_bulk(JobSpec("job", n, **job_options) for n in range(JOBS))
    counts = count_requests(queue)
    if "executor" in options:
        handler = "tests.support.process_handlers:double"
    with Worker(queue, handler, **options):
        Queue("q", owner).wait_until_empty(TIMEOUT)
    assert [job.refresh().state for job in jobs] == ["completed"] * JOBS
    assert (counts["ack_and_claim"], counts["ack_batch"]) == (JOBS, 0)
    assert counts["claim"] <= 2


@pytest.mark.parametrize("handler", [plain, coroutine])
def test_an_outcome_does_not_wait_for_the_next_job(queue, handler):
    completed = threading.Event()
    worker = Worker(queue, handler, concurrency=1)
    worker.on("completed", lambda job, result: completed.set())
    with worker:
        assert queue.add("job", 7).result(TIMEOUT) == 7
        assert completed.wait(TIMEOUT)


@pytest.mark.parametrize("handler", [plain, coroutine])
def test_a_worker_that_is_paused_during_its_ack_starts_no_job(queue, handler):
    first, second = queue.add_bulk([("job", 1), ("job", 2)])
    worker = Worker(queue, handler, concurrency=1)

    def pause_meanwhile(send):
        try:
            return send()
        finally:
            # Pause even if `send` raises `OwnerSilent`, as it does on an event loop when the reply
            # takes a millisecond.
            worker.pause()

    instead_of_first_ack(queue, pause_meanwhile)
    with worker:
        assert first.result(TIMEOUT) == 1
        until(lambda: worker.is_paused and second.refresh().state == "waiting", "it is requeued")
        assert second.refresh().attempts_made == 0
        worker.resume()
        assert second.result(TIMEOUT) == 2


@pytest.mark.parametrize("is_report_due", [False, True])
def test_the_owner_counts_a_completed_job_while_the_next_one_runs(owner, queue, is_report_due):
    queue.manager.backend.batch_ms = 0 if is_report_due else 3_600_000
    jobs = queue.add_bulk([("job", 1), ("job", 2), ("job", 3)])

    def handler(job):
        (worker,) = owner.workers.list()
        return [worker.active, worker.processed]

    with Worker(queue, handler, prefetch=1):
        assert [job.result(TIMEOUT) for job in jobs] == [[1, 0], [1, 1], [1, 2]]


def test_a_worker_is_not_credited_with_the_jobs_of_another_of_the_same_name(owner, queue):
    with Worker(queue, plain, name="twin") as idle:
        idle.pause()
        with Worker(queue, plain, name="twin", prefetch=1):
            queue.add("job", 1).result(TIMEOUT)
            until(lambda: any(each.processed for each in owner.workers.list()), "the job counts")
            assert sorted(each.processed for each in owner.workers.list()) == [0, 1]


@pytest.mark.slow
def test_a_handler_is_no_longer_overdue_once_it_has_returned(owner, queue):
    # With this setting, no report of the worker's status is due when the handler returns.
    queue.manager.backend.batch_ms = 3_600_000
    queue.add("late", timeout=0.05, attempts=1)
    check = queue.add("check")

    def handler(job):
        if job.name == "late":
            until(lambda: owner.health().overdue, "the handler is overdue")
        return len(owner.health().overdue)

    with Worker(queue, handler, prefetch=1):
        assert check.result(TIMEOUT) == 0


@pytest.mark.slow
@pytest.mark.parametrize("ending", ["close", "pause"])
def test_the_owner_learns_that_a_handler_returned_although_no_claim_follows(owner, queue, ending):
    queue.add("returns")
    queue.add("continues")
    returns, continues = Gate(), Gate()

    def handler(job):
        (returns if job.name == "returns" else continues)(job)
        raise DelayJob(60)

    def report_during_release(name, send):
        reply = send()
        if name == "release" and not continues.open.is_set():
            until(reported.is_set, "the worker reports while the slot still has the job")
        elif name == "update_workers" and returns.open.is_set():
            reported.set()
        return reply

    reported = threading.Event()
    intercept(queue, report_during_release)
    # With this lock duration, no heartbeat brings a later report.
    with Worker(queue, handler, concurrency=2, lock_duration=3_600) as worker:
        assert returns.begun.acquire(timeout=TIMEOUT)
        assert continues.begun.acquire(timeout=TIMEOUT)
        thread = threading.Thread(target=getattr(worker, ending))
        thread.start()
        try:
            until(lambda: worker._executor.stopping or not thread.is_alive(), "the claims end")
            returns.open.set()
            assert reported.wait(TIMEOUT)
            (entry,) = owner.backend.state.workers.entries()
            until(lambda: len(entry.status.running()) == 1, "only one handler is reported")
        finally:
            continues.open.set()
            thread.join()


@pytest.mark.slow
def test_a_job_that_came_with_an_ack_runs_although_an_earlier_ack_fails(queue):
    jobs = queue.add_bulk([("job", 1), ("job", 2), ("job", 3)])
    queue.manager.backend.return_after_ms = 3_600_000
    heartbeat_acks = threading.Event()
    claimed = threading.Event()
    refused = threading.Event()

    def handler(job):
        if job.data == 2:
            heartbeat_acks.wait(TIMEOUT)
        return job.data

    def refuse_first_acks(name, send):
        if name == "ack_and_claim" and not claimed.is_set():
            reply = send()
            claimed.set()
            executor = worker._executor
            until(lambda: executor._acks.held[executor.slots[0]], "the failed ack is kept")
            return reply
        if name == "ack_batch" and not refused.is_set():
            if threading.current_thread() is worker._executor.slots[0].thread:
                refused.set()
            heartbeat_acks.set()
            claimed.wait(TIMEOUT)
            raise StorageError("the ack cannot be sent")
        return send()

    intercept(queue, refuse_first_acks)
    worker = Worker(queue, handler, prefetch=2, lock_duration=3600)
    with worker:
        assert [job.result(TIMEOUT) for job in jobs] == [1, 2, 3]


@pytest.mark.slow
def test_a_process_that_is_to_be_replaced_claims_no_job(queue):
    queue.add_bulk([("job", 1), ("job", 2)])
    counts = count_requests(queue)
    handler = "tests.support.process_handlers:double"
    with Worker(queue, handler, executor="process", recycle=Recycle(jobs=1), prefetch=1):
        queue.wait_until_empty(TIMEOUT)
    assert not counts["ack_and_claim"]


def test_a_job_in_a_reply_that_came_too_late_is_requeued(queue):
    jobs = queue.add_bulk([("job", 1), ("job", 2)])

    class LateConnection:
        def __init__(self, reply):
            self.receive = lambda: reply

        def end(self): ...

    def answer_late(send):
        error = OwnerSilent("frozen")
        error.connection = LateConnection(send())
        raise error

    instead_of_first_ack(queue, answer_late)
    with Worker(queue, plain, prefetch=1, lock_duration=3600):
        assert [job.result(TIMEOUT) for job in jobs] == [1, 2]
    assert jobs[1].refresh().attempts_made == 0


@pytest.mark.slow
@pytest.mark.parametrize("was_made", [False, True])
def test_each_job_runs_once_if_the_owner_exits_during_the_ack(owner, queue, was_made):
    jobs = queue.add_bulk([("job", 1), ("job", 2), ("job", 3)])
    runs = []

    def exit_meanwhile(send):
        if was_made:
            send()
        owner.close()
        raise Disconnected

    instead_of_first_ack(queue, exit_meanwhile)
    with Worker(queue, lambda job: runs.append(job.data), prefetch=1):
        queue.wait_until_empty(TIMEOUT)
    assert sorted(runs) == [1, 2, 3]
    assert [job.refresh().state for job in jobs] == ["completed"] * 3


def test_heartbeats_go_on_while_an_ack_with_a_claim_is_prepared(queue, monkeypatch):
    job = queue.add("job", 1)
    worker = Worker(queue, plain, concurrency=1, prefetch=1)
    executor = worker._executor
    ack_and_claim = executor._messages._ack_and_claim
    next_beats = []

    def beat_first(batch, claim):
        _, next_beat_ms = executor.beat()
        next_beats.append(next_beat_ms)
        return ack_and_claim(batch, claim)

    monkeypatch.setattr(executor._messages, "_ack_and_claim", beat_first)
    with worker:
        assert job.result(TIMEOUT) == 1
    assert len(next_beats) == 1
    assert next_beats[0] is not None
