"""A worker shows where a handler hangs, and with `max_hung` goes on without it."""

import threading

import pytest

from bunqueue_py import BatchOptions, Queue, QueueManager, ValidationError, Worker
from bunqueue_py.core.workers import hung_handlers
from bunqueue_py.processes import parent
from tests.support import hanging_handlers as handlers
from tests.support.waiting import TIMEOUT, Gate, until

STUCK = "all slots of a worker hang"
WORKERS = {
    "thread": (handlers.plain, {}),
    "batch": (handlers.batch, {"batch": BatchOptions(2)}),
    "mixed": ({"*": handlers.plain, "other": handlers.awaiting}, {}),
    "coroutine": (handlers.awaiting, {}),
    "stubborn": (handlers.stubborn, {}),
    "blocked loop": (handlers.blocking, {}),
    "process": (handlers.plain, {"executor": "process"}),
    "async process": (handlers.awaiting, {"executor": "process"}),
}


def hanging_worker(h, **options):
    queue = h.queue("q")
    h.worker(queue, lambda job: h.hang() if job.name == "hang" else None, **options)
    return queue


@pytest.mark.parametrize("batch", [None, BatchOptions(2)], ids=["single", "batch"])
def test_by_default_eight_hung_handlers_are_replaced_a_lock_after_their_timeouts(h, caplog, batch):
    def work(jobs):
        return h.hang() if (jobs[0] if batch else jobs).name == "hang" else None

    queue = h.queue("q")
    h.worker(queue, work, lock_duration=20, batch=batch)
    for _ in range(8):
        queue.add("hang", timeout=5, attempts=1)
        h.run_until_idle()
        later = queue.add("quick")
        h.advance(seconds=24.9)
        assert later.refresh().state == "waiting"
        h.advance(seconds=0.1)
        assert later.refresh().state == "completed"
    assert STUCK not in caplog.text
    queue.add("hang", timeout=5, attempts=1)
    h.run_until_idle()
    later = queue.add("quick")
    h.advance(minutes=2)
    assert later.refresh().state == "waiting"
    assert "max_hung=8 is used up" in caplog.text


def test_by_default_a_cancelled_handler_keeps_its_slot_until_its_timeout_is_long_over(h):
    queue = hanging_worker(h)
    first, later = queue.add("hang", timeout=600), queue.add("quick")
    h.run_until_idle()
    first.cancel()
    h.advance(seconds=629)
    assert later.refresh().state == "waiting"
    h.advance(seconds=1)
    assert later.refresh().state == "completed"


def test_with_max_hung_0_a_hung_handler_keeps_its_slot_and_one_error_says_so(h, caplog):
    queue = hanging_worker(h, concurrency=2, max_hung=0)
    queue.add("hang", timeout=5, attempts=2, backoff=0)
    h.advance(seconds=40.9)  # two timeouts, and the lease for which the retry waits
    assert STUCK not in caplog.text
    later = queue.add("quick")
    h.advance(minutes=2)
    assert later.refresh().state == "waiting"
    (record,) = [each for each in caplog.records if STUCK in each.message]
    assert record.levelname == "ERROR"
    assert "max_hung" in record.message


def test_hung_handlers_give_up_their_slots_after_a_second_and_up_to_the_limit(h, caplog):
    queue = hanging_worker(h, max_hung=2)
    for state in ("completed", "completed", "waiting"):
        assert STUCK not in caplog.text
        queue.add("hang", timeout=5, attempts=1)
        later = queue.add("quick")
        h.advance(seconds=5.9)
        assert later.refresh().state == "waiting"
        h.advance(seconds=0.2)
        assert later.refresh().state == state
    assert "max_hung=2 is used up" in caplog.text
    assert len(h.manager.health().overdue) == 3


@pytest.mark.parametrize("timeout, state", [(20, "completed"), (None, "waiting")])
def test_the_handler_of_a_cancelled_job_hangs_only_after_its_timeout(h, timeout, state):
    queue = hanging_worker(h, max_hung=1)
    job = queue.add("hang", timeout=timeout)
    later = queue.add("quick")
    h.run_until_idle()
    job.cancel()
    h.advance(seconds=20)
    assert later.refresh().state == "waiting"
    h.advance(seconds=2)
    assert later.refresh().state == state


@pytest.mark.engine_independent
@pytest.mark.parametrize("value", [-1, 1.5, "2", True])
def test_a_wrong_max_hung_is_refused(h, value):
    with pytest.raises(ValidationError, match="max_hung"):
        hanging_worker(h, max_hung=value)


@pytest.fixture
def reply(tmp_path):
    return tmp_path / "a secret argument"


@pytest.fixture
def start(reply, monkeypatch):
    """Starts a worker with real threads, and returns the worker and its queue."""
    monkeypatch.setattr(hung_handlers, "HUNG_AFTER_MS", 50)
    monkeypatch.setattr(parent, "STACK_S", TIMEOUT)
    with QueueManager() as manager:
        queue = Queue("q", manager, defaults={"attempts": 1})
        workers = []

        def start(kind, **options):
            handler, own_options = WORKERS[kind]
            workers.append(Worker(queue, handler, **own_options, **options).start())
            queue.add("quick").result(TIMEOUT)
            return workers[-1], queue

        yield start
        reply.touch()
        for worker in workers:
            worker.close()


def check_stack(caplog, job, when):
    until(lambda: when in caplog.text, "the stack is logged")
    (record,) = [each for each in caplog.records if when in each.getMessage()]
    heading, first, *_ = record.getMessage().splitlines()
    assert job.id in heading
    assert record.job_id == job.id
    assert "hanging_handlers.py" in first
    assert "secret" not in caplog.text
    return record.getMessage()


@pytest.mark.slow
@pytest.mark.parametrize("kind", WORKERS)
def test_a_timeout_logs_the_stack_of_the_handler(start, kind, reply, caplog):
    _, queue = start(kind)
    job = queue.add("hang", str(reply), timeout=1)
    assert "_reply(job.data)" in check_stack(caplog, job, "when it timed out")


@pytest.mark.slow
@pytest.mark.engine_independent
@pytest.mark.parametrize("kind", WORKERS)
def test_a_shutdown_logs_the_stack_of_a_handler_that_it_gives_up(start, kind, reply, caplog):
    worker, queue = start(kind)
    job = queue.add("hang", str(reply))
    until(lambda: job.refresh().progress, "the handler runs")
    worker.close(0)
    worker.close(0)
    check_stack(caplog, job, "when the shutdown stopped waiting")


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["thread", "batch", "mixed", "stubborn"])
def test_a_hung_handler_that_returns_lets_the_next_one_be_replaced(start, kind, reply, caplog):
    worker, queue = start(kind, max_hung=1, name="w")
    first_reply = reply.with_name("first")
    try:
        queue.add("hang", str(first_reply), timeout=0.5)
        until(lambda: "other jobs get its slot" in caplog.text, "the handler is replaced")
        queue.add("quick").result(TIMEOUT)
        first_threads = [each for each in threading.enumerate() if each.name == "bunqueue-w-0"]
        queue.add("hang", str(reply), timeout=0.5)
        until(lambda: STUCK in caplog.text, "all slots hang")
        later = queue.add("quick")
        assert worker.is_running
    finally:
        first_reply.touch()
    later.result(TIMEOUT)
    assert not any(thread.is_alive() for thread in first_threads)


@pytest.mark.slow
def test_a_handler_that_blocks_the_event_loop_makes_all_slots_hang(start, reply, caplog):
    _, queue = start("blocked loop", concurrency=5, max_hung=5)
    queue.add("hang", str(reply), timeout=0.5)
    until(lambda: "blocks the event loop" in caplog.text, "all slots hang")


@pytest.mark.threads
@pytest.mark.parametrize("has_coroutines", [False, True])
def test_a_real_worker_replaces_a_hung_thread_by_default(queue, has_coroutines):
    async def other(job): ...

    gate = Gate()
    by_name = {"hang": gate, "quick": lambda job: "done"} | (
        {"other": other} if has_coroutines else {}
    )
    queue.add("hang", timeout=0.05, attempts=1)
    with Worker(queue, by_name, lock_duration=1):
        try:
            assert queue.add("quick").result(TIMEOUT) == "done"
        finally:
            gate.open.set()
