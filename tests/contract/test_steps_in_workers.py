"""Steps in real workers: on threads, in coroutines and in processes."""

from datetime import date

import pytest

from bunqueue_py import BatchOptions, JobFailedError, Queue, QueueManager, Worker
from tests.support import step_handlers as handlers
from tests.support.step_handlers import effects
from tests.support.waiting import TIMEOUT, until

pytestmark = pytest.mark.threads

PROCESS = pytest.param("process", marks=pytest.mark.slow)


@pytest.fixture
def queue():
    with QueueManager() as manager:
        yield Queue("q", manager)


@pytest.fixture
def ledger(tmp_path):
    return tmp_path / "ledger"


@pytest.mark.parametrize("executor", ["thread", PROCESS])
@pytest.mark.parametrize("handler", [handlers.journey, handlers.async_journey])
def test_one_slot_runs_a_job_with_every_kind_of_step(queue, ledger, handler, executor):
    with Worker(queue, handler, executor=executor):
        job = queue.add("journey", str(ledger), attempts=1)
        until(lambda: "signal 'go'" in (job.why_waiting() or ""), "it waits for the signal")
        job.signal("go", {1})
        assert job.result(TIMEOUT) == [(1, b"2"), 1, [b"bytes", [date(2030, 1, 2)]], {1}, 6]
    assert sorted(effects(ledger)) == ["first", "turn", "turn"]


@pytest.mark.parametrize("executor", ["thread", PROCESS])
def test_a_retry_runs_only_the_failed_step_again(queue, ledger, executor):
    with Worker(queue, handlers.fails_once, executor=executor):
        job = queue.add("order", str(ledger))
        with pytest.raises(JobFailedError, match="step 'ship' failed: no stock"):
            job.result(TIMEOUT)
        job.retry()
        assert job.result(TIMEOUT) == "shipped"
    assert effects(ledger) == ["charge", "ship", "ship"]


@pytest.mark.parametrize("executor", ["thread", PROCESS])
def test_a_closing_worker_requeues_the_job_before_its_next_step(queue, ledger, executor):
    with Worker(queue, handlers.until_closing, executor=executor):
        job = queue.add("long", str(ledger))
        until(lambda: effects(ledger), "the first step runs")
    assert (job.refresh().state, job.attempts_made) == ("waiting", 0)
    assert ([step.name for step in job.steps()], effects(ledger)) == (["first"], ["first"])


@pytest.mark.parametrize("executor", ["thread", PROCESS])
@pytest.mark.parametrize("handler", [handlers.batch, handlers.async_batch])
def test_a_batch_handler_cannot_use_steps(queue, handler, executor):
    with (
        Worker(queue, handler, executor=executor, batch=BatchOptions(2)),
        pytest.raises(JobFailedError, match=r"JobStateError.*batch"),
    ):
        queue.add("n", attempts=1).result(TIMEOUT)
