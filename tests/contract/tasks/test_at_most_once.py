"""The option `at_most_once` of a task, on the Harness."""

import pytest

from bunqueue_py import DelayJob, RateLimited, Tasks, ValidationError, current_job, steps
from bunqueue_py.testing import hang

RULE = "The task has at_most_once, so only a manual retry runs it again"


def throw(error):
    raise error


ACTIONS = {
    "returns": lambda: [step.name for step in current_job().steps()],
    "raises": lambda: throw(OSError("declined")),
    "hangs": hang,
    "delays": lambda: throw(DelayJob(60)),
    "is limited": lambda: throw(RateLimited(60)),
    "sleeps": lambda: steps.sleep("nap", 60),
    "waits": lambda: steps.wait("approval", 60),
}


@pytest.fixture
def tasks(h):
    return Tasks(h.manager, queue="q", attempts=5, durable=False)


@pytest.fixture
def calls():
    return []


@pytest.fixture
def failed():
    return []


@pytest.fixture
def pay(tasks, calls, failed):
    @tasks.task(at_most_once=True, on_failure=failed.append)
    def pay(how="raises"):
        calls.append(how)
        return ACTIONS[how]()

    return pay


def test_the_start_is_stored_before_the_function_is_called(h, tasks, pay, calls):
    with tasks.workers():
        job = pay.delay("returns")
        h.run_until_idle()
        assert job.result() == ["at_most_once:0"]
        job.retry()
        h.run_until_idle()
    h.assert_completed(job)
    assert len(calls) == 2


@pytest.mark.parametrize(
    ("how", "text"),
    [
        ("raises", "OSError: declined"),
        ("hangs", "timeout of 5 s"),
        ("delays", "cannot be postponed (DelayJob"),
        ("is limited", "cannot be postponed (RateLimited"),
        ("sleeps", "cannot wait in step 'nap'"),
        ("waits", "cannot wait in step 'approval'"),
    ],
)
def test_a_run_that_does_not_complete_makes_a_dead_letter(h, tasks, pay, calls, failed, how, text):
    with tasks.workers(concurrency=3):
        job = pay.using(timeout=5).delay(how)
        older = h.queue("q").add("pay", {"how": how}, attempts=3, backoff=1, timeout=5)
        h.advance(seconds=40, raise_errors=False)
    for each in (job, older):
        h.assert_failed(each)
        assert text in each.refresh().error
    assert calls == [how, how]
    assert [each.id for each in failed] == [job.id]


def test_a_job_that_a_forced_stop_requeues_is_not_called_again(h, tasks, pay, calls, failed):
    with tasks.workers() as workers:
        job = pay.delay("hangs")
        h.run_until_idle()
        workers.close(0)
    with tasks.workers():
        h.advance(seconds=30, raise_errors=False)  # The job first waits for its old handler.
    h.assert_failed(job)
    assert calls == ["hangs"]
    assert "interrupted by a shutdown or a crash" in failed[0].error


def test_only_a_retry_that_names_the_job_calls_the_function_again(h, tasks, pay, calls):
    dlq = h.queue("q").dlq
    dlq.configure(auto_retry=True, retry_interval=1, max_retries=2)
    job = pay.delay()
    retries = [job.retry, lambda: job.retry(fresh=True), lambda: dlq.retry(job.id)]
    with tasks.workers():
        h.advance(seconds=10, raise_errors=False)
        assert (dlq.retry_all(), h.queue("q").retry_all()) == (0, 0)
        for count, retry in enumerate(retries, 2):
            retry()
            h.advance(seconds=10, raise_errors=False)
            assert len(calls) == count
            assert job.refresh().error == f"UnrecoverableError: OSError: declined. {RULE}"


def test_a_job_that_has_failed_before_the_task_had_the_option_is_not_called(h, tasks, pay, calls):
    job = h.queue("q").add("pay", attempts=3, backoff=5)
    earlier_release = h.worker("q", lambda job: throw(OSError("declined")))
    h.run_until_idle()
    earlier_release.close()
    with tasks.workers():
        h.advance(seconds=20, raise_errors=False)
    h.assert_failed(job)
    assert calls == []


def test_a_manual_retry_continues_after_the_functions_own_steps(h, tasks, calls):
    @tasks.task(at_most_once=True)
    async def order():
        await steps.aio.run("reserve", calls.append, "reserve")
        calls.append("pay")
        raise OSError

    with tasks.workers():
        job = order.delay()
        h.advance(seconds=20, raise_errors=False)
        job.retry()
        h.advance(seconds=20, raise_errors=False)
    assert calls == ["reserve", "pay", "pay"]


def test_a_hook_may_postpone_the_job_before_the_call(h, tasks, pay, calls):
    delays = [DelayJob(1), RateLimited(1)]

    @tasks.around
    def not_yet(job):
        if delays:
            raise delays.pop()
        yield

    with tasks.workers():
        job = pay.delay("returns")
        h.advance(seconds=5)
    h.assert_completed(job)
    assert calls == ["returns"]


def test_a_hook_that_postpones_the_job_after_the_call_fails_it(h, tasks, pay, calls, failed):
    @tasks.around
    def try_later(job):
        try:
            yield
        except OSError:
            raise DelayJob(1) from None

    with tasks.workers():
        pay.delay()
        h.advance(seconds=5, raise_errors=False)
    assert len(calls) == 1
    assert "postponed" in failed[0].error


def test_each_scheduled_time_has_its_own_call(h, tasks, calls):
    @tasks.periodic(every=10, at_most_once=True)
    def bill():
        calls.append(current_job().id)
        raise DelayJob(1)

    with tasks.workers():
        h.advance(seconds=35, raise_errors=False)
    assert len(calls) == len(set(calls)) == 3


def test_defaults_and_enqueue_hooks_are_overridden(tasks, pay):
    for options in (pay.spec().options, pay.node().options):
        assert (options["attempts"], options["durable"]) == (1, True)
    tasks.enqueuing(lambda spec: spec.options.update(attempts=4))
    assert pay.delay().max_attempts == 1


@pytest.mark.engine_independent
@pytest.mark.parametrize("option", [{"attempts": 3}, {"durable": False}])
def test_an_option_that_contradicts_it_is_refused(tasks, pay, option):
    with pytest.raises(ValidationError, match="at_most_once implies"):
        tasks.task(at_most_once=True, **option)(throw)
    with pytest.raises(ValidationError, match="at_most_once implies"):
        pay.using(**option)
    with pytest.raises(ValidationError, match="at_most_once implies"):
        tasks.schedule("nightly", pay, every=60, **option)


def test_a_lost_worker_fails_its_job_but_not_the_prefetched_ones(h, tasks, pay, calls, failed):
    jobs = list(map(pay.delay, ["returns", "hangs", "returns", "returns"]))
    with tasks.workers(prefetch=4) as workers:
        h.run_until_idle()
        h.lose_worker(*workers)
        with tasks.workers():
            h.advance(minutes=20, raise_errors=False)
    assert [job.refresh().state for job in jobs] == ["completed", "failed", *["completed"] * 2]
    assert (len(calls), len(failed)) == (4, 1)


@pytest.mark.not_on("memory shared", reason="the Harness must reopen the storage itself")
def test_an_automatic_retry_is_still_recognized_after_a_crash(h, tasks, pay, calls):
    h.queue("q").dlq.configure(auto_retry=True, retry_interval=1, max_retries=1)
    job = pay.delay()
    with tasks.workers():
        h.run_until_idle(raise_errors=False)
    h.advance(seconds=10)
    h.crash_and_restart()
    assert job.refresh().state == "waiting"
    with tasks.workers():
        h.run_until_idle(raise_errors=False)
    h.assert_failed(job)
    assert len(calls) == 1
