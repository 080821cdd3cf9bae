"""Steps on the virtual clock: what is stored, waits, signals, children, errors and retries."""

import asyncio
import builtins
from collections import Counter
from contextlib import suppress
from datetime import timedelta

import pytest

from bunqueue_py import (
    Backoff,
    Deduplication,
    DelayJob,
    FlowNode,
    JobNotFoundError,
    JobStateError,
    LockError,
    ManagerConfig,
    SerializationError,
    StepFailedError,
    Tasks,
    UnrecoverableError,
    ValidationError,
    current_job,
    steps,
)
from bunqueue_py.testing import Harness

DAY = 86_400


class Effects(Counter):
    """`effects.step(name)` runs a step that counts its executions."""

    def step(self, name, result=None):
        return steps.run(name, self.act, name, result)

    def act(self, name, result=None):
        self[name] += 1
        if isinstance(result, BaseException):
            raise result
        return result


@pytest.fixture
def effects():
    return Effects()


@pytest.fixture
def start(h):
    """Adds a job for that handler, and runs it until it waits or ends."""

    def start(handler, **options):
        h.worker("q", handler)
        job = h.queue("q").add("n", **{"backoff": Backoff.fixed(1, jitter=0), **options})
        h.run_until_idle(raise_errors=False)
        return job.refresh()

    return start


def rows(job):
    return [(step.kind, step.name, step.status, step.value) for step in job.steps()]


def settle(h, job, **time):
    h.advance(**time or {"seconds": 0}, raise_errors=False)
    h.run_until_idle()
    return job.refresh()


@pytest.mark.parametrize("approved", [True, False, None])
def test_an_order_is_fulfilled_refunded_or_timed_out(h, effects, approved):
    tasks = Tasks(h.manager)

    @tasks.task
    def print_label(order: int) -> str:
        return effects.act("print", f"label {order}")

    @tasks.task
    def fulfil(order: int) -> str:
        effects.step("charge", current_job().id)
        try:
            is_approved = steps.wait("approval", timeout=timedelta(days=3))
        except StepFailedError:
            is_approved = False
        if not is_approved:
            effects.step("refund")
            return "refunded"
        label = steps.start("label", print_label.node(order)).result()
        steps.sleep("in transit", timedelta(days=7))
        return label

    with tasks.workers():
        job = fulfil.delay(7)
        assert settle(h, job, days=1).state == "delayed"
        assert job.why_waiting().startswith("it waits for the signal 'approval', for at most 2 d")
        if approved is not None:
            assert job.signal("approval", approved)
        h.drain()
    assert job.result() == ("label 7" if approved else "refunded")
    assert effects == {"charge": 1, "print" if approved else "refund": 1}
    assert job.refresh().attempts_made == 0


# -- run and loop ----------------------------------------------------------------------------------


def test_a_finished_step_is_not_run_again_and_every_run_gets_a_decoded_copy(h, start, effects):
    seen, original = [], {"n": (1, 2)}

    def handler(job):
        seen.append(effects.step("first", original))
        return effects.step("second", OSError("down") if job.attempt == 1 else 5)

    job = start(handler)
    assert (job.error, rows(job)) == ("OSError: down", [("run", "first", "done", original)])
    assert job.steps()[0].at == h.now
    assert settle(h, job, seconds=1).return_value == 5
    assert (effects, seen, seen[0] is original) == (
        {"first": 1, "second": 2},
        [original] * 2,
        False,
    )


def test_steps_are_found_by_name_across_a_deployment(h, start, effects):
    names = ["a", "b", "c"]

    def handler(job):
        for name in names:
            effects.step(name)
        steps.sleep("pause", 60)

    job = start(handler)
    names[:] = ["new", "c", "a"]
    assert settle(h, job, seconds=60).state == "completed"
    assert effects == dict.fromkeys(["a", "b", "c", "new"], 1)


def test_a_loop_is_one_row_and_resumes_at_its_cursor(h, start):
    turns = []

    def turn(page):
        turns.append(page)
        if turns == [0, 1, 2]:
            raise OSError
        return page + 1 if page < 4 else None

    job = start(lambda job: steps.loop("pages", turn, 0))
    assert rows(job) == [("loop", "pages", "open", 2)]
    assert (settle(h, job, seconds=1).return_value, turns) == (4, [0, 1, 2, 2, 3, 4])
    assert rows(job) == [("loop", "pages", "done", 4)]


def test_attempts_count_only_failures_since_the_last_stored_step(h, start, effects):
    def handler(job):
        for name in "abc":
            effects.step(name, None if effects[name] else OSError())
        raise OSError

    job = start(handler, attempts=2, backoff=Backoff.exponential(10, jitter=0))
    for made in (1, 2, 3, 4):
        assert (job.attempts_made, job.max_attempts) == (made, made + 1)
        assert job.run_at - h.now == timedelta(seconds=10)
        settle(h, job, seconds=10)
    assert (job.state, job.attempts_made, job.max_attempts) == ("failed", 5, 5)
    job.retry()
    assert (job.refresh().attempts_made, job.max_attempts) == (0, 2)


def test_a_stored_step_resets_the_stalls(h, start, effects):
    def handler(job):
        effects.step(f"step {job.attempt}")
        return h.hang()

    h.worker("q", handler, concurrency=9)
    job = h.queue("q").add("n", backoff=Backoff.fixed(0))
    for _ in range(5):
        h.run_until_idle()
        h.expire_lock(job)
    assert (job.refresh().state != "failed", job.stall_count) == (True, 1)


def test_delay_job_in_a_step_polls(h, start, effects):
    job = start(lambda job: effects.step("poll", DelayJob(5) if effects["poll"] < 2 else "up"))
    assert (settle(h, job, seconds=10).return_value, job.attempts_made) == ("up", 0)


def test_a_start_that_is_repeated_after_a_lost_reply_adds_one_child(h, monkeypatch):
    start_step = h.manager._start_step

    def start_twice(*arguments):
        start_step(*arguments)
        return start_step(*arguments)

    monkeypatch.setattr(h.manager, "_start_step", start_twice)
    h.worker("q", lambda job: steps.start("label", FlowNode("labels", "n")).result())
    h.worker("labels", lambda job: job.id)
    job = h.queue("q").add("n", attempts=1)
    h.drain()
    assert [child.id for child in h.manager.get_jobs("labels")] == [job.result()]


def test_a_job_that_is_deleted_during_a_step_runs_no_further_step(h, effects):
    def handler(job):
        with pytest.raises(LockError):
            steps.run("delete", lambda: h.manager.obliterate("q", force=True))
        effects.act("refused")
        effects.step("next")

    h.worker("q", handler)
    job = h.queue("q").add("n")
    h.run_until_idle()
    assert (h.manager.get_state(job.id), effects) == ("unknown", {"refused": 1})


def test_a_run_that_has_lost_its_lock_stores_nothing_and_begins_no_step(h, start, effects):
    errors = []

    def handler(job):
        try:
            steps.run("late", h.manager.cancel, job.id)
        except LockError as error:
            errors.append(error)
        with suppress(BaseException):
            effects.step("late")

    job = start(handler)
    assert (job.failed_reason, len(errors), job.steps(), effects) == ("cancelled", 1, [], {})


# -- waits and signals -----------------------------------------------------------------------------


def test_a_sleep_counts_from_its_first_call_and_uses_no_attempt(h, start):
    job = start(lambda job: steps.sleep("nap", 100), attempts=1, timeout=5, ttl=5)
    assert job.why_waiting() == "it sleeps in step 'nap' for another 100 s"
    assert job.steps()[0].at == job.run_at == h.now + timedelta(seconds=100)
    settle(h, job, seconds=30)
    assert h.manager.cancel(job)
    assert job.refresh().failed_reason == "cancelled"
    job.retry()
    assert settle(h, job, seconds=69).state == "delayed"
    assert (settle(h, job, seconds=1).state, job.attempts_made) == ("completed", 0)


def test_promote_ends_a_sleep_and_change_delay_moves_it(h, start):
    def handler(job):
        steps.sleep("first", DAY)
        steps.sleep("second", DAY)
        steps.wait("go", DAY)

    job = start(handler)
    job.promote()
    assert "'second'" in settle(h, job).why_waiting()
    job.change_delay(10)
    assert "'go'" in settle(h, job, seconds=10).why_waiting()
    with pytest.raises(JobStateError, match=r"signal.*cancel"):
        job.promote()
    job.change_delay(10)
    assert "'go' failed" in settle(h, job, seconds=10).error


def test_an_early_signal_is_kept_and_wakes_nothing(h):
    h.worker("q", lambda job: steps.wait("go", DAY))
    job = h.queue("q").add("n", delay=10)
    assert [job.signal("go", 1), job.signal("go", 1), job.signal("go", 2)] == [True, True, False]
    assert settle(h, job).state == "delayed"
    assert settle(h, job, seconds=10).return_value == 1
    assert [job.signal("go", 1), job.signal("other")] == [True, False]


def test_a_signal_wakes_only_the_wait_of_its_name(h, start):
    names = ["old"]
    job = start(lambda job: [steps.wait(names[0], DAY)])
    job.signal("other")
    assert job.refresh().state == "delayed"
    names[0] = "new"
    h.manager.cancel(job)
    job.retry()
    assert "'new'" in settle(h, job).why_waiting()
    assert h.queue("q").signal(job, "old")
    assert job.refresh().state == "delayed"
    assert asyncio.run(h.manager.aio.signal(job.id, "new"))
    assert settle(h, job).return_value == [None]


def test_a_signal_while_the_run_is_ending_is_not_missed(h, start):
    def handler(job):
        try:
            return steps.wait("go", DAY)
        finally:
            h.manager.signal(job.id, "go", "just now")

    assert start(handler).return_value == "just now"


def test_a_signal_wins_until_the_timeout_is_stored(h, start):
    def handler(job):
        with suppress(StepFailedError):
            return steps.wait("go", 10)
        steps.sleep("later", 10)
        return "timed out"

    late, too_late = start(handler), h.queue("q").add("n")
    settle(h, too_late)
    h.queue("q").pause()
    h.advance(seconds=11)
    assert late.signal("go", "late")
    h.queue("q").resume()
    assert settle(h, late).return_value == "late"
    assert not too_late.signal("go", "too late")
    assert settle(h, too_late, seconds=10).return_value == "timed out"


def test_a_signal_does_not_cut_a_back_off_short(h, start):
    def handler(job):
        if len(job.steps()) == 1:
            raise OSError
        steps.wait("go", 5)

    job = start(handler, backoff=Backoff.fixed(60))
    assert settle(h, job, seconds=5).attempts_made == 1
    assert (job.signal("go"), job.refresh().state) == (True, "delayed")


def test_a_signal_for_an_unknown_job_or_with_a_bad_argument_raises(h):
    job = h.queue("q").add("n")
    for error, call in [
        (JobNotFoundError, lambda: h.manager.signal("nothing", "go")),
        (JobNotFoundError, lambda: h.queue("other").signal(job, "go")),
        (JobNotFoundError, lambda: h.manager.job_steps("nothing")),
        (ValidationError, lambda: job.signal("")),
        (SerializationError, lambda: job.signal("go", object())),
    ]:
        with pytest.raises(error):
            call()
    assert job.steps() == []


@pytest.mark.parametrize("then", ["return", "raise", "step"])
def test_a_handler_cannot_swallow_a_wait(h, start, effects, then):
    def handler(job):
        with suppress(BaseException):
            return steps.wait("go", DAY)
        return effects.step("wrong") if then == "step" else 1 / (then == "return")

    job = start(handler)
    assert (job.state, job.attempts_made, effects) == ("delayed", 0, {})


def test_bulk_calls_and_replace_leave_a_job_that_has_begun(h, start):
    queue, key = h.queue("q"), Deduplication("k", mode="replace")
    job = start(lambda job: steps.sleep("nap", DAY), deduplication=key)
    queue.pause()

    def signalled_early():
        other = queue.add("n", delay=2 * DAY)
        return other.signal("go") and other.id

    signalled_early()
    assert (queue.promote_all(1), queue.drain()) == (1, 1)
    other_id = signalled_early()
    assert queue.clean(0, state="delayed", limit=1) == [other_id]
    assert not queue.add("n", deduplication=key).duplicate
    assert job.refresh().state == "delayed"
    queue.obliterate()
    with pytest.raises(JobNotFoundError):
        job.steps()


def test_a_waiting_job_keeps_its_custom_id_but_no_place_in_a_limit(h, start):
    h.queue("q").limits.set_concurrency(1)
    job = start(lambda job: job.custom_id and steps.sleep("nap", DAY), custom_id="x")
    assert h.queue("q").add("n", custom_id="x") == job
    assert settle(h, h.queue("q").add("n")).state == "completed"


# -- children --------------------------------------------------------------------------------------


def test_children_are_started_once_and_their_results_are_stored(h, start, effects):
    def handler(job):
        children = [steps.start(f"part {n}", FlowNode("parts", "part", n)) for n in range(3)]
        effects["runs"] += 1
        return [child.result() for child in [*children, children[0]]]

    job = start(handler)
    assert (job.state, [s.value for s in job.steps()]) == ("waiting-children", [*job.children_ids])
    h.worker("parts", lambda job: effects.act("parts", job.data * 2))
    assert (settle(h, job).return_value, effects) == ([0, 2, 4, 0], {"runs": 2, "parts": 3})


@pytest.mark.parametrize("end", ["fails", "is removed", "is unlinked", "fails during the run"])
def test_a_lost_child_fails_its_step(h, start, end):
    def handler(job):
        child = steps.start("part", FlowNode("parts", "part"))
        if end == "fails during the run":
            h.manager.discard(child.id)
        return child.result()

    job = start(handler)
    [child_id] = job.children_ids
    if end == "fails":
        h.manager.discard(child_id)
    elif end == "is removed":
        h.manager.remove(child_id)
    elif end == "is unlinked":
        job.remove_dependency(child_id)
    assert settle(h, job).error.startswith("StepFailedError: step 'part' failed: ")
    assert ("discarded" in job.error) == end.startswith("fails")


def test_a_retried_parent_waits_for_its_retried_child(h, start):
    job = start(lambda job: steps.start("part", FlowNode("parts", "part")).result())
    child = h.manager.get_job(job.children_ids[0])
    child.discard()
    assert settle(h, job).state == "failed"
    child.retry()
    job.retry()
    assert settle(h, job).state == "waiting-children"
    h.worker("parts", lambda job: "mended")
    assert (settle(h, job).return_value, job.children_ids) == ("mended", (child.id,))


def test_the_children_of_a_cancelled_job_go_on(h, start):
    job = start(lambda job: steps.start("part", FlowNode("parts", "part")).result())
    assert h.manager.cancel(job)
    assert (job.refresh().state, h.manager.get_state(job.children_ids[0])) == (
        "cancelled",
        "waiting",
    )


def test_a_signal_reaches_a_job_that_was_given_a_child_while_it_waited(h, start):
    job = start(lambda job: steps.wait("go", DAY))
    h.worker("parts", lambda job: None)
    job.add_child(FlowNode("parts", "part", delay=5))
    job.signal("go", 1)
    assert settle(h, job, seconds=5).return_value == 1


# -- failures and retries --------------------------------------------------------------------------


def test_a_retry_runs_the_failed_step_and_those_nested_in_it_again(h, start, effects):
    errors = [UnrecoverableError("no stock")]

    def handler(job):
        effects.step("charge")
        return steps.run("outer", lambda: effects.step("ship", errors[0]))

    job = start(handler)
    assert job.error == "StepFailedError: step 'outer' failed: step 'ship' failed: no stock"
    assert rows(job)[1] == ("run", "ship", "failed", "no stock")
    errors[0] = "shipped"
    job.retry()
    assert (settle(h, job).return_value, effects) == ("shipped", {"charge": 1, "ship": 2})


def test_a_failure_stands_once_another_step_may_have_compensated_for_it(h, start, effects):
    caught = []

    def handler(job):
        try:
            effects.step("ship", UnrecoverableError("no stock"))
        except StepFailedError as error:
            caught.append((error.name, error.reason))
            effects.step("refund")
            raise

    job = start(handler)
    for retry in (job.retry, h.queue("q").dlq.retry_all):
        retry()
        assert settle(h, job).state == "failed"
    assert (effects, caught) == ({"ship": 1, "refund": 1}, [("ship", "no stock")] * 3)
    job.retry(fresh=True)
    assert job.steps() == []
    settle(h, job)
    assert effects == {"ship": 2, "refund": 2}


def test_a_retry_after_a_timeout_waits_again_and_a_completed_job_starts_over(h, start, effects):
    job = start(lambda job: [effects.step("ask"), steps.wait("go", 10)])
    assert (settle(h, job, seconds=10).state, job.signal("go")) == ("failed", False)
    job.retry()
    assert (settle(h, job).state, job.signal("go")) == ("delayed", True)
    assert (settle(h, job).state, effects["ask"]) == ("completed", 1)
    job.retry()
    assert (settle(h, job).state, effects["ask"]) == ("delayed", 2)


def test_a_step_may_be_tried_again_in_one_run_also_with_nested_steps(h, start, effects):
    def outer():
        effects.step("first")
        return effects.step("second", "ok" if effects["second"] else OSError())

    def handler(job):
        with suppress(OSError):
            steps.run("outer", outer)
        return steps.run("outer", outer)

    assert (start(handler).return_value, effects) == ("ok", {"first": 1, "second": 2})


def test_an_error_that_a_step_catches_itself_is_no_obstacle(h, start, effects):
    def outer():
        with suppress(OSError):
            effects.step("inner", OSError())

    assert start(lambda job: [steps.run("outer", outer), effects.step("next")]).state == "completed"


async def a_coroutine():
    pass


def after_an_unstored_error():
    with suppress(OSError):
        steps.run("ship", open, "/no/such/file")
    steps.run("refund", int)


MISUSE = {
    "used twice": lambda: [steps.run("twice", int), steps.run("twice", int)],
    "'nap' waits inside": lambda: steps.run("outer", steps.sleep, "nap", 1),
    "cannot be stored": lambda: steps.run("outer", steps.run, "inner", object),
    "would take": lambda: [steps.run(name, bytes, 400) for name in "xyz"],
    "coroutine function": lambda: steps.run("x", a_coroutine),
    "returned a coroutine": lambda: steps.run("x", lambda: a_coroutine()),
    "'refund' was called after step 'ship'": after_an_unstored_error,
    "name of a step": lambda: steps.run(7, int),
    "timeout of step": lambda: steps.wait("go", None),
    "FlowNode": lambda: steps.start("x", "job"),
    "attempts": lambda: steps.start("x", FlowNode("parts", "part", attempts=0)),
}


@pytest.mark.parametrize("text", MISUSE)
def test_misuse_makes_a_dead_letter_even_if_it_is_caught_and_is_never_stored(effects, text):
    def handler(job):
        effects.step("before", 1)
        with suppress(UnrecoverableError):
            MISUSE[text]()
        with suppress(UnrecoverableError):
            effects.step("compensation")

    with Harness(config=ManagerConfig(max_data_bytes=1_000)) as h:
        h.worker("q", handler)
        job = settle(h, h.queue("q").add("n"))
        assert (job.failed_reason, job.attempts_made, effects) == (
            "unrecoverable",
            1,
            {"before": 1},
        )
        assert text in job.error
        assert rows(job)[0] == ("run", "before", "done", 1)
        assert {step.status for step in job.steps()} == {"done"}


@pytest.mark.slow
@pytest.mark.extra
def test_a_job_has_at_most_ten_thousand_steps(h, start, effects):
    job = start(lambda job: [effects.step(str(n)) for n in range(10_001)])
    assert ("10,000 steps" in job.error, len(effects)) == (True, 10_000)
    job.retry()
    with pytest.raises(ValidationError, match="10,000"):
        job.signal("one more")
    assert len(job.steps()) == 10_000


@pytest.mark.engine_independent
def test_steps_need_a_running_job():
    for call in (lambda: steps.run("x", int), lambda: asyncio.run(steps.aio.sleep("x", 1))):
        with pytest.raises(JobStateError, match="running job"):
            call()


# -- coroutines ------------------------------------------------------------------------------------


def test_all_steps_work_in_coroutines_and_side_by_side(h, start, effects):
    async def act(name, result):
        await asyncio.sleep(0)
        return effects.act(name, result)

    async def handler(job):
        both = await asyncio.gather(
            steps.aio.run("a", act, "a", 1 if effects["a"] else OSError()),
            steps.aio.run("b", act, "b", 2),
            return_exceptions=True,
        )
        if isinstance(both[0], OSError):
            raise both[0]
        last = await steps.aio.loop("count", lambda n: act("turn", n + 1 if n < 2 else None), 0)
        await steps.aio.sleep("nap", 5)
        child = await steps.aio.start("part", FlowNode("parts", "part"))
        return [*both, last, await child, await steps.aio.wait("go", DAY)]

    h.worker("parts", lambda job: "part")
    job = start(handler)
    settle(h, job, seconds=10).signal("go", "signal")
    assert settle(h, job).return_value == [1, 2, 2, "part", "signal"]
    assert effects == {"a": 2, "b": 1, "turn": 3}


def test_waiting_beside_a_running_step_is_refused(h, start):
    async def handler(job):
        begun = asyncio.Event()

        async def endless():
            begun.set()
            await asyncio.Event().wait()

        task = asyncio.ensure_future(steps.aio.run("endless", endless))
        await begun.wait()
        try:
            await steps.aio.sleep("nap", 5)
        finally:
            task.cancel()
            await asyncio.wait([task])

    assert "'nap' waits beside step 'endless'" in start(handler).error


@pytest.mark.parametrize("order", [1, -1])
def test_waiting_beside_a_step_that_has_only_been_called_is_refused(start, effects, order):
    async def handler(job):
        refused = asyncio.Event()

        async def pay():
            effects.act("pay")
            await refused.wait()

        try:
            await asyncio.gather(*[steps.aio.sleep("nap", 5), steps.aio.run("pay", pay)][::order])
        finally:
            refused.set()

    job = start(handler)
    assert "'nap' waits beside step 'pay'" in job.error
    assert effects["pay"] == len(rows(job))


def test_a_step_beside_a_failure_finishes_and_no_other_begins(h, start, effects):
    begun = []

    async def pay():
        begun.append(effects.act("pay"))
        await asyncio.sleep(0.05)

    async def fail_once():
        while not begun:
            await asyncio.sleep(0)
        effects.act("flaky", None if effects["flaky"] else OSError())

    async def pay_and_ship():
        await steps.aio.run("pay", pay)
        await steps.aio.run("ship", effects.act, "ship")

    async def handler(job):
        await asyncio.gather(pay_and_ship(), steps.aio.run("flaky", fail_once))

    job = start(handler)
    assert ("run", "pay", "done", None) in rows(job)
    assert settle(h, job, seconds=2).state == "completed"
    assert effects == {"pay": 1, "ship": 1, "flaky": 2}


def test_compensating_for_an_unstored_error_of_another_task_is_refused(start, effects):
    async def handler(job):
        try:
            await asyncio.gather(steps.aio.run("ship", effects.act, "ship", OSError()))
        except OSError:
            await steps.aio.run("refund", effects.act, "refund")

    assert "'refund' was called after step 'ship'" in start(handler).error
    assert effects == {"ship": 1}


def test_a_nested_step_may_be_tried_again_while_its_error_is_handled(start, effects):
    def outer():
        return effects.step("inner", 1 if effects["inner"] else OSError())

    def handler(job):
        try:
            steps.run("outer", outer)
        except OSError:
            return steps.run("outer", outer) + effects.step("next", 2)

    assert start(handler).return_value == 3


class OrderError(Exception):
    pass


@pytest.mark.parametrize("wrapper", [None, "cause", "group"])
def test_a_retry_redoes_a_step_that_failed_beside_another(h, start, effects, wrapper):
    if wrapper == "group" and not hasattr(builtins, "ExceptionGroup"):
        pytest.skip("needs Python 3.11")

    async def handler(job):
        result = None if effects["a"] else UnrecoverableError("no")
        a, _ = await asyncio.gather(
            steps.aio.run("a", effects.act, "a", result),
            steps.aio.run("b", effects.act, "b"),
            return_exceptions=True,
        )
        if a is not None and wrapper == "cause":
            raise OrderError from a
        if a is not None and wrapper == "group":
            raise builtins.ExceptionGroup("tasks", [OSError(), a])
        if a is not None:
            raise a

    job = start(handler, attempts=1)
    assert job.state == "failed"
    job.retry()
    assert settle(h, job).state == "completed"
    assert effects == {"a": 2, "b": 1}


def test_a_retry_reads_a_retried_child_again_whose_sibling_was_read_later(h, start, effects):
    async def handler(job):
        children = [await steps.aio.start(n, FlowNode(name=n, queue="parts")) for n in "ab"]
        return await asyncio.gather(*children)

    def part(job):
        is_first = job.name == "a" and not effects["a"]
        return effects.act(job.name, UnrecoverableError("no") if is_first else job.name)

    h.worker("parts", part)
    job = start(handler)
    assert job.state == "failed"
    h.manager.retry(job.steps()[0].value)
    job.retry()
    assert settle(h, job).return_value == ["a", "b"]


def test_a_compensated_failure_stands_although_it_is_read_again(h, start, effects):
    def handler(job):
        child = steps.start("ship", FlowNode(name="ship", queue="parts"))
        try:
            child.result()
        except StepFailedError:
            effects.step("refund")
        return child.result()

    h.worker("parts", lambda job: effects.act("ship", effects["ship"] or UnrecoverableError("no")))
    job = start(handler)
    h.manager.retry(job.steps()[0].value)
    job.retry()
    assert settle(h, job).state == "failed"


@pytest.mark.parametrize("bad_turn", [0, 3])
def test_a_retried_loop_continues_with_the_turn_that_failed(h, start, bad_turn):
    turns = []

    def turn(n):
        turns.append(n)
        if turns == list(range(bad_turn + 1)):
            raise UnrecoverableError('odd \0 é ], "AAAA"]')
        return n + 1 if n < 4 else None

    job = start(lambda job: steps.loop("pages", turn, 0))
    assert job.state == "failed"
    job.retry()
    assert settle(h, job).return_value == 4
    assert turns == sorted([*range(5), bad_turn])


def test_an_async_test_can_run_a_coroutine_with_steps(h, start):
    async def handler(job):
        return await steps.aio.run("x", int, "7")

    async def test():
        return start(handler).return_value

    assert asyncio.run(test()) == 7


def test_a_map_that_ends_early_keeps_the_jobs_that_are_between_two_steps(h):
    tasks = Tasks(h.manager, queue="q")

    @tasks.task
    def fulfil(order: int) -> None:
        h.queue("q").pause()
        steps.wait("packed", DAY)

    def caller(job):
        with pytest.raises(Exception, match="can never end"):
            next(fulfil.map([1, 2]))

    with tasks.workers():
        h.worker("caller", caller)
        h.queue("caller").add("n")
        h.run_until_idle(raise_errors=True)
    counts = h.queue("q").counts()
    assert (counts.delayed, counts.total) == (1, 1)


def test_a_child_that_is_between_two_steps_is_not_removed_as_unprocessed(h):
    h.worker("children", lambda job: steps.wait("go", DAY))
    parent = h.queue("parents").add("n")
    begun, other = (parent.add_child(FlowNode(queue, "n")) for queue in ("children", "idle"))
    h.run_until_idle()
    assert parent.remove_unprocessed_children() == [other.id]
    assert begun.refresh().state == "delayed"


# -- steps without a function ----------------------------------------------------------------------


STEPS = {
    "run": lambda steps, fn: steps.run("charge", fn),
    "loop": lambda steps, fn: steps.loop("charge", fn, 0),
    "transaction": lambda steps, fn: steps.transaction("charge", None, fn),
}


def run_job(h, handler):
    job = h.queue("q").add("n", attempts=3)
    h.worker("q", handler)
    h.advance(hours=1, raise_errors=False)
    return job.refresh()


@pytest.mark.parametrize("step", STEPS.values(), ids=STEPS)
@pytest.mark.parametrize("is_async", [False, True])
def test_a_step_that_gets_a_result_in_place_of_a_function_is_not_retried(h, step, is_async):
    async def async_handler(job):
        await step(steps.aio, "payment 7")

    job = run_job(h, async_handler if is_async else lambda job: step(steps, "payment 7"))
    assert (job.state, job.attempts_made) == ("failed", 1)
    assert "step 'charge' needs a function, but got str" in job.error


def test_a_step_that_gets_none_is_retried(h):
    job = run_job(h, lambda job: steps.run("charge", None))
    assert (job.state, job.attempts_made) == ("failed", 3)
    assert "step 'charge' needs a function" in job.error


def test_a_stored_step_needs_no_function(h):
    functions = ["gone", lambda: 7]

    def handler(job):
        result = steps.run("charge", functions.pop())
        steps.sleep("rest", 1)
        return result

    assert run_job(h, handler).result() == 7


def test_a_handler_may_catch_the_error_of_a_step_without_a_function(h):
    def handler(job):
        with pytest.raises(TypeError):
            steps.run("notify", "none")

    h.assert_completed(run_job(h, handler))
