"""What happens to a job whose handler has raised, as a table. The contract tests the sending."""

import sys
from concurrent.futures import BrokenExecutor

import pytest

from bunqueue_py import DelayJob, JobInterrupted, RateLimited, UnrecoverableError, WaitForChildren
from bunqueue_py.core.model.failure import retry_answer_of
from bunqueue_py.core.model.steps import Suspension
from bunqueue_py.core.model.worker_options import checked_retry_rules
from bunqueue_py.core.workers.verdicts import Circumstances, verdict_on

if sys.version_info < (3, 11):
    from exceptiongroup import ExceptionGroup


class DelayWithoutInit(DelayJob):
    def __init__(self):
        pass


def run(retry_on=None, no_retry_on=None, **facts):
    return Circumstances(checked_retry_rules(retry_on, no_retry_on), **facts)


def group(*members):
    return ExceptionGroup("several", members)


def answered_by_process(is_retryable):
    error = ValueError()
    retry_answer_of(error, is_retryable)
    return error


def never(error):
    return False


AT_EXIT = RuntimeError("cannot schedule new futures after interpreter shutdown")
CLOSED_POOL = RuntimeError("cannot schedule new futures after shutdown")

CASES = [
    # The handler asks for a later run.
    (DelayJob(30), run(), "delay", 30_000),
    (DelayJob(30), run(no_retry_on=Exception), "delay", 30_000),
    (DelayJob(30), run(is_stopping=True, was_interrupted=True), "delay", 30_000),
    (DelayWithoutInit(), run(), "retry", 0),
    (RateLimited(2), run(), "cool_down", 2_000),
    (WaitForChildren(), run(), "wait_for_children", 0),
    (Suspension("sleep", "nap", 5), run(), "suspend", 0),
    (group(DelayJob(1), DelayJob(9), WaitForChildren()), run(), "delay", 9_000),
    (group(DelayJob(9), RateLimited(1)), run(), "cool_down", 1_000),
    (group(DelayJob(9), ValueError()), run(), "retry", 0),
    # The error is not the job's fault.
    (JobInterrupted("closing"), run(is_stopping=True), "requeue_for_stop", 0),
    (JobInterrupted("closing"), run(), "retry", 0),
    (JobInterrupted("timeout"), run(is_stopping=True), "retry", 0),
    (BrokenExecutor(), run(is_stopping=True), "requeue_for_stop", 0),
    (BrokenExecutor(), run(), "retry", 0),
    (ValueError(), run(is_stopping=True), "retry", 0),
    (UnrecoverableError("no"), run(was_interrupted=True), "requeue", 0),
    (AT_EXIT, run(), "requeue_for_exit", 1_000),
    (CLOSED_POOL, run(pools_are_shut_down=True), "requeue_for_exit", 1_000),
    (CLOSED_POOL, run(), "retry", 0),
    (UnrecoverableError("unknown task"), run(delay_of_unknown_ms=1_500), "refuse", 1_500),
    # The result cannot be stored.
    (TypeError(), run(work_done=True), "fail_permanently", 0),
    (DelayJob(30), run(work_done=True), "fail_permanently", 0),
    (TypeError(), run(work_done=True, was_interrupted=True), "requeue", 0),
    # The retry rules.
    (ValueError(), run(), "retry", 0),
    (SystemExit(1), run(), "retry", 0),
    (UnrecoverableError("no"), run(retry_on=Exception), "fail_permanently", 0),
    (ValueError(), run(retry_on=OSError), "fail_permanently", 0),
    (TimeoutError(), run(retry_on=OSError), "retry", 0),
    (TimeoutError(), run(retry_on=OSError, no_retry_on=TimeoutError), "fail_permanently", 0),
    (group(OSError(), TimeoutError()), run(retry_on=OSError), "retry", 0),
    (Exception("signal 9"), run(no_retry_on=Exception, process_died=True), "retry", 0),
    (ValueError(), run(retry_on=never), "fail_permanently", 0),
    (ValueError(), run(retry_on=never, may_ask=False), "retry", 0),
    (answered_by_process(False), run(retry_on=never, may_ask=False), "fail_permanently", 0),
    (answered_by_process(True), run(retry_on=OSError, may_ask=False), "retry", 0),
]


@pytest.mark.parametrize(("error", "circumstances", "action", "delay_ms"), CASES)
def test_the_verdict_on_an_exception(error, circumstances, action, delay_ms):
    verdict = verdict_on(error, circumstances)
    assert (verdict.action, verdict.delay_ms) == (action, delay_ms)


def test_a_postponement_reports_the_deciding_member_and_a_failure_the_whole_group():
    longest = DelayJob(9)
    assert verdict_on(group(DelayJob(1), longest), run()).error is longest
    interruptions = group(JobInterrupted("timeout"))
    assert verdict_on(interruptions, run()).error is interruptions
