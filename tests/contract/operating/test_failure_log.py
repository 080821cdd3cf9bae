"""The lines about failed runs: one for each failure, with its place, and limited for each task."""

import json

import pytest

from bunqueue_py import Backoff


def lines(caplog):
    return [each for each in caplog.records if each.name == "bunqueue_py.jobs"]


def parse(job):
    json.loads("{")


def compiled(file, body):
    names = {"json": json, "parse": parse}
    exec(compile(f"def call(job): {body}", file, "exec"), names)
    return names["call"]


SDK = "/venv/lib/python3.12/site-packages/sdk.py"
WINDOWS_SDK = r"C:\venv\Lib\site-packages\sdk.py"
IN_PARSE = f"{__file__}:{parse.__code__.co_firstlineno + 1} in parse"


def call_sdk(job):
    compiled(WINDOWS_SDK, "1 / 0")(job)


@pytest.mark.parametrize(
    ("handler", "place"),
    [
        (compiled("/app/shop.py", "parse(job)"), IN_PARSE),
        (call_sdk, " in call_sdk"),
        (compiled(SDK, "json.loads('{')"), f"{SDK}:1 in call"),
    ],
    ids=["standard library", "installed library", "installed application"],
)
def test_a_retried_failure_names_the_applications_innermost_frame(h, caplog, handler, place):
    h.worker("q", handler)
    h.queue("q").add("n", stack_trace_limit=1, backoff=Backoff.fixed(30, jitter=0))
    h.run_until_idle()
    (line,) = lines(caplog)
    assert line.getMessage().endswith(f"{place}); runs again in 30 s")


def test_a_noisy_task_hides_no_other_task_of_its_queue(h, caplog):
    h.worker("q", parse)
    for name in ["noisy"] * 12 + ["rare"]:
        h.queue("q").add(name, attempts=1)
    h.run_until_idle(raise_errors=False)
    assert [each.job_name for each in lines(caplog)] == ["noisy"] * 10 + ["rare"]
    last = lines(caplog)[-1]
    assert last.failure_reason == "max_attempts_exceeded"
    assert (last.has_exception, last.is_worker_copy) == (True, False)


@pytest.mark.parametrize("tasks", [1, 10], ids=["limit of the task", "overall limit"])
def test_exceptions_hide_no_failure_without_an_exception(h, caplog, tasks):
    queue = h.queue("q")
    with h.worker("q", parse):
        for number in range(10 * tasks):
            queue.add(f"task-{number % tasks}", attempts=1)
        h.run_until_idle(raise_errors=False)
    queue.add("task-0", attempts=1, timeout=1)
    h.manager.pull("q")
    h.advance(seconds=2)
    assert [each.has_exception for each in lines(caplog)] == [True] * 10 * tasks + [False]


def causes(caplog):
    """The ids of the logged jobs that did not merely follow a failed dependency."""
    return [each.job_id for each in lines(caplog) if not getattr(each, "is_follow_up", True)]


def test_follow_up_failures_leave_room_for_timeouts(h, caplog):
    first = h.manager.push("q")
    for _ in range(12):
        h.manager.push("q", depends_on=[first])
    first.cancel()
    late = h.manager.push("q", attempts=1, timeout=1)
    h.manager.pull("q")
    h.advance(seconds=2)
    assert causes(caplog) == [late.id]
    assert sum(getattr(each, "is_follow_up", False) for each in lines(caplog)) == 10


@pytest.mark.parametrize("policy", ["fail", "wait"])
def test_only_the_job_whose_dependency_was_removed_is_no_follow_up(h, caplog, policy):
    first = h.manager.push("q")
    second = h.manager.push("q", depends_on=[first], on_dependency_failure=policy)
    third = h.manager.push("q", depends_on=[second])
    if policy == "wait":
        first.cancel("no flour")
    first.remove()
    assert [each.job_id for each in lines(caplog)] == [second.id, third.id]
    assert causes(caplog) == [second.id]
    assert ("no flour" in second.refresh().error) == (policy == "wait")
