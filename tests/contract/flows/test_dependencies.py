"""Jobs that depend on jobs: when they wait, when they run, and the effect of failures."""

from collections.abc import Callable
from datetime import datetime, timedelta, timezone
from pathlib import Path
from typing import Any

import pytest

from bunqueue_py import (
    BulkAddError,
    Deduplication,
    DuplicateJobError,
    FlowError,
    FlowNode,
    FlowProducer,
    Job,
    JobSpec,
    JobStateError,
    KeepJobs,
    ManagerConfig,
    Queue,
    QueueManager,
    ResultExpiredError,
    ValidationError,
)
from bunqueue_py.testing import VirtualClock
from tests.support.checks import check, next_wake
from tests.support.internals import memory_engine

START = datetime(2030, 1, 1, tzinfo=timezone.utc)


@pytest.fixture
def clock() -> VirtualClock:
    return VirtualClock(START)


@pytest.fixture
def queue(manager: QueueManager) -> Queue:
    return Queue("a", manager)


@pytest.fixture
def other(manager: QueueManager) -> Queue:
    return Queue("b", manager)


def state(job: Job) -> str:
    return str(job.refresh().state)


def run(queue: Queue, result: Any = None) -> Job:
    manager: Any = queue.manager
    job: Job | None = manager.pull(queue)
    assert job is not None, queue.counts()
    assert manager.ack(job, result).applied
    return job


def kill(queue: Queue, error: str = "boom") -> Job:
    manager: Any = queue.manager
    job: Job | None = manager.pull(queue)
    assert job is not None, queue.counts()
    manager.fail(job, error, unrecoverable=True)
    return job


# -- waiting ---------------------------------------------------------------------------------------


def test_a_job_waits_until_its_dependencies_in_all_queues_have_completed(
    manager: QueueManager, queue: Queue, other: Queue
) -> None:
    first, second = queue.add("first"), other.add("second")
    job = queue.add("job", depends_on=[first, second.id, first])
    assert (job.state, job.depends_on) == ("waiting-children", (first.id, second.id))
    assert queue.counts().waiting_children == 1
    assert queue.get_jobs("waiting-children") == [job]
    assert list(queue.iter_jobs("waiting-children")) == [job]
    run(queue)
    assert manager.pull(queue) is None
    assert state(job) == "waiting-children"
    run(other)
    assert state(job) == "waiting"
    assert run(queue) == job


def test_a_job_whose_dependencies_have_completed_is_ready_at_once(
    queue: Queue, other: Queue
) -> None:
    kept, gone = queue.add("kept"), queue.add("gone", remove_on_complete=True)
    run(queue, "kept"), run(queue, "gone")
    job = other.add("job", depends_on=[kept, gone])
    assert job.state == "waiting"
    assert job.children_values() == {kept.id: "kept", gone.id: "gone"}


@pytest.mark.parametrize(
    "ending", ["unknown", "removed", "failed", "discarded", "cancelled", "failed and removed"]
)
@pytest.mark.parametrize("policy", ["fail", "wait", "ignore"])
def test_a_dependency_that_cannot_complete_is_handled_when_the_dependent_is_added(
    manager: QueueManager, queue: Queue, other: Queue, ending: str, policy: Any
) -> None:
    named = "no such job"
    if ending != "unknown":
        job = queue.add("x", attempts=1, remove_on_fail=ending == "failed and removed")
        named = job.id
        if ending == "removed":
            job.remove()
        elif ending == "discarded":
            job.discard()
        elif ending == "cancelled":
            assert manager.pull(queue) == job
            manager.backend.cancel_job(job.id, None, None)
        else:
            kill(queue)
    if ending in ("unknown", "removed"):
        with pytest.raises(FlowError, match="there is no job"):
            other.add("job", depends_on=[named], on_dependency_failure=policy)
        assert other.counts().total == 0
        return
    job = other.add("job", depends_on=[named], on_dependency_failure=policy)
    expected = {"fail": "failed", "wait": "waiting-children", "ignore": "waiting"}[policy]
    if policy == "wait" and ending == "failed and removed":
        expected = "failed"  # A removed dependency can never be retried.
    assert job.state == state(job) == expected
    if expected == "failed":
        assert job.failed_reason == (
            "dependency_removed" if policy == "wait" else "dependency_failed"
        )
        assert named in str(job.error)
    if policy == "ignore":
        assert list(job.ignored_failures()) == [named]
    if expected == "waiting-children":
        assert list(job.failed_children()) == [named]


def test_a_delayed_job_stays_delayed_after_its_dependencies_completed(
    manager: QueueManager, queue: Queue, other: Queue, clock: VirtualClock
) -> None:
    first = queue.add("first")
    late = other.add("late", depends_on=[first], delay=60)
    moment = other.add("moment", depends_on=[first], run_at=START + timedelta(seconds=90))
    clock.advance(seconds=10)
    run(queue)
    assert (state(late), state(moment)) == ("delayed", "delayed")
    clock.advance(seconds=50)
    assert state(late) == "waiting"
    clock.advance(seconds=30)
    assert state(moment) == "waiting"


def test_a_job_keeps_its_priority_and_group_while_it_waits_for_dependencies(
    queue: Queue, other: Queue
) -> None:
    first = queue.add("first")
    other.add("plain")
    urgent = other.add("urgent", depends_on=[first], priority=5)
    grouped = other.add("grouped", depends_on=[first], group="g", tags=["t"])
    run(queue)
    assert state(urgent) == "prioritized"
    assert other.groups["g"].pending() == 1
    assert [run(other).name for _ in range(3)] == ["urgent", "plain", "grouped"]
    assert grouped.refresh().group == "g"


def test_a_blocked_job_can_be_read_changed_and_removed(queue: Queue) -> None:
    first = queue.add("first")
    job = queue.add("job", 1, depends_on=[first])
    assert job.change_priority(7)
    assert job.update_data(2)
    for call in (job.promote, job.retry, lambda: job.change_delay(5)):
        with pytest.raises(JobStateError):
            call()
    assert queue.drain() == 1  # `drain` deletes `first`, but not the blocked job.
    assert job.refresh().failed_reason == "dependency_removed"
    again = queue.add("again", depends_on=[queue.add("second")])
    assert again.remove()
    assert queue.counts().waiting_children == 0
    last = queue.add("last", depends_on=[queue.add("third")])
    assert last.discard()
    assert state(last) == "cancelled"
    assert queue.obliterate() == 4


def test_a_blocked_job_is_never_deleted_by_age_but_its_ttl_counts(
    manager: QueueManager, queue: Queue, clock: VirtualClock
) -> None:
    first = queue.add("first", delay=timedelta(days=400))
    job = queue.add("job", depends_on=[first])
    timed = queue.add("timed", depends_on=[first], ttl=3600)
    with pytest.raises(ValidationError):
        queue.clean(0, state="waiting-children")
    clock.advance(days=399)
    manager.run_pending()
    assert state(job) == "waiting-children"
    assert (state(timed), timed.failed_reason) == ("failed", "ttl_expired")


def test_a_queue_with_blocked_jobs_is_not_empty(manager: QueueManager, queue: Queue) -> None:
    first = Queue("b", manager).add("first")
    job = queue.add("job", depends_on=[first])
    assert len(queue) == 0
    with pytest.raises(TimeoutError):
        queue.wait_until_empty(timeout=0)
    job.remove()
    queue.wait_until_empty(timeout=0)


# -- failures --------------------------------------------------------------------------------------


def expire(manager: Any, queue: Queue, clock: VirtualClock, job: Job) -> None:
    clock.advance(hours=2)
    manager.run_pending()


def lose(manager: Any, queue: Queue, clock: VirtualClock, job: Job) -> None:
    held = manager.pull(queue)
    assert held == job
    clock.advance(hours=2)
    manager.run_pending()


def time_out(manager: Any, queue: Queue, clock: VirtualClock, job: Job) -> None:
    held = manager.pull(queue, lock_duration=timedelta(days=1))
    assert held == job
    clock.advance(minutes=10)
    manager.run_pending()


def stall(manager: Any, queue: Queue, clock: VirtualClock, job: Job) -> None:
    queue.stalls.configure(interval=1, max_stalls=1)
    assert manager.pull(queue, lock_duration=None) == job
    for _ in range(4):
        clock.advance(seconds=6)
        manager.run_pending()


def cancel(manager: Any, queue: Queue, clock: VirtualClock, job: Job) -> None:
    assert manager.pull(queue) == job
    manager.backend.cancel_job(job.id, None, "no longer wanted")


def replace(manager: Any, queue: Queue, clock: VirtualClock, job: Job) -> None:
    queue.obliterate()


ENDS: dict[str, tuple[dict[str, Any], Callable[..., Any]]] = {
    "error": ({"attempts": 1}, lambda m, q, c, j: m.fail(m.pull(q), "boom")),
    "unserializable": ({}, lambda m, q, c, j: m.ack(m.pull(q), object())),
    "lock lost": ({"attempts": 1}, lose),
    "stalls": ({}, stall),
    "cancel": ({}, cancel),
    "timeout": ({"attempts": 1, "timeout": 60}, time_out),
    "ttl": ({"ttl": 3600}, expire),
    "discard": ({}, lambda m, q, c, j: j.discard()),
    "remove": ({}, lambda m, q, c, j: j.remove()),
    "clean": ({}, lambda m, q, c, j: q.clean(0, state="waiting")),
    "drain": ({}, lambda m, q, c, j: q.drain()),
    "obliterate": ({}, replace),
    "removed on failure": (
        {"attempts": 1, "remove_on_fail": True},
        lambda m, q, c, j: m.fail(m.pull(q), "boom"),
    ),
}


@pytest.mark.parametrize("ending", sorted(ENDS))
@pytest.mark.parametrize("policy", ["fail", "ignore", "wait"])
def test_every_kind_of_failure_of_a_dependency_has_the_same_effect(
    manager: QueueManager, queue: Queue, other: Queue, clock: VirtualClock, ending: str, policy: Any
) -> None:
    """`test_a_child_damaged_in_the_file_fails_its_parent` covers a dependency that cannot be
    decoded."""
    options, end = ENDS[ending]
    first = queue.add("first", **options)
    job = other.add("job", depends_on=[first], on_dependency_failure=policy)
    after = other.add("after", depends_on=[job])
    end(manager, queue, clock, first)
    gone = manager.get_job(first.id) is None
    expected = {"fail": "failed", "ignore": "waiting", "wait": "waiting-children"}[policy]
    if policy == "wait" and gone:
        expected = "failed"  # The dependency can never complete.
    assert state(job) == expected
    if expected == "failed":
        has_failed = policy == "fail" and (ending == "removed on failure" or not gone)
        assert job.failed_reason == ("dependency_failed" if has_failed else "dependency_removed")
        assert first.id in str(job.error)
        assert state(after) == "failed"
        assert job.id in str(after.error)
    else:
        assert state(after) == "waiting-children"


def test_siblings_of_a_failed_job_continue(queue: Queue, other: Queue) -> None:
    bad, good = queue.add("bad", priority=1), queue.add("good")
    job = other.add("job", depends_on=[bad, good])
    kill(queue)
    assert state(job) == "failed"
    run(queue)
    assert (state(good), state(job)) == ("completed", "failed")


def test_the_error_names_the_first_cause_in_chains_of_any_length(queue: Queue) -> None:
    jobs = [queue.add("j0", attempts=1)]
    for n in range(1, 200):
        jobs.append(queue.add(f"j{n}", depends_on=[jobs[-1]]))
    kill(queue, "the disk is on fire")
    assert {state(job) for job in jobs} == {"failed"}
    last = str(jobs[-1].refresh().error)
    assert last.endswith("the disk is on fire")
    assert jobs[-2].id in last
    assert len(last) < 2_000


def test_a_failed_dependent_can_be_retried_after_its_failed_dependency(
    manager: QueueManager, queue: Queue, other: Queue
) -> None:
    first = queue.add("first", attempts=1)
    job = other.add("job", depends_on=[first])
    kill(queue)
    with pytest.raises(JobStateError, match=f"{first.id} has failed"):
        job.retry()
    assert other.retry_all() == 0
    first.retry()
    assert state(job) == "failed"  # Retrying a dependency does not retry its dependent.
    job.retry()
    assert state(job) == "waiting-children"
    run(queue, 5)
    assert state(job) == "waiting"
    assert job.children_values() == {first.id: 5}


def test_a_dependency_that_completes_after_its_dependent_failed_counts_at_the_retry(
    queue: Queue, other: Queue
) -> None:
    first = queue.add("first", attempts=1)
    job = other.add("job", depends_on=[first])
    kill(queue)
    first.retry()
    run(queue, "late")
    job.retry()
    assert state(job) == "waiting"
    assert job.children_values() == {first.id: "late"}


def test_a_job_whose_dependency_was_removed_is_retried_without_it(
    queue: Queue, other: Queue
) -> None:
    first = queue.add("first")
    job = other.add("job", depends_on=[first])
    first.remove()
    with pytest.raises(JobStateError, match="remove_dependency"):
        job.retry()
    assert job.remove_dependency(first.id)
    assert not job.remove_dependency(first.id)
    job.retry()
    assert state(job) == "waiting"


def test_a_job_whose_dependency_has_failed_is_not_polled_for_an_automatic_retry(
    manager: QueueManager, queue: Queue, other: Queue, clock: VirtualClock
) -> None:
    seen = []
    manager.events.subscribe(seen.append, types=["dlq_skipped"])
    other.dlq.configure(auto_retry=True, retry_interval=60)
    first = queue.add("first", attempts=1)
    job = other.add("job", depends_on=[first])
    kill(queue)
    clock.advance(seconds=60)
    manager.run_pending()
    assert (state(job), [event.job_id for event in seen]) == ("failed", [])
    first.retry()
    run(queue)
    clock.advance(seconds=60)
    manager.run_pending()
    assert state(job) == "waiting"


def test_a_dependent_runs_when_its_retried_dependency_completes(queue: Queue, other: Queue) -> None:
    first = queue.add("first", attempts=1)
    job = other.add("job", depends_on=[first], on_dependency_failure="wait")
    kill(queue)
    assert job.failed_children() == {first.id: "boom"}
    first.retry()
    assert state(job) == "waiting-children"
    run(queue)
    assert state(job) == "waiting"
    assert job.failed_children() == {}


def test_purging_a_dead_letter_fails_the_dependents_that_waited_for_its_retry(
    queue: Queue, other: Queue
) -> None:
    first = queue.add("first", attempts=1)
    job = other.add("job", depends_on=[first], on_dependency_failure="wait")
    kill(queue)
    assert queue.dlq.purge() == 1
    assert (state(job), job.failed_reason) == ("failed", "dependency_removed")


def test_a_job_waits_again_for_a_completed_dependency_that_is_retried(
    queue: Queue, other: Queue
) -> None:
    first, second = queue.add("first"), queue.add("second")
    job = other.add("job", depends_on=[first, second])
    run(queue)
    first.retry()
    assert (run(queue), state(job)) == (second, "waiting-children")
    assert run(queue) == first
    assert state(job) == "waiting"


# -- adding ----------------------------------------------------------------------------------------


def test_jobs_of_one_batch_depend_on_each_other_by_their_specs(queue: Queue) -> None:
    a = JobSpec("a")
    b = JobSpec("b", depends_on=[a])
    c = JobSpec("c", depends_on=[b, a], priority=9)
    jobs = queue.add_bulk([c, b, ("plain", 1), a])
    assert [job.name for job in jobs] == ["c", "b", "plain", "a"]
    assert [str(job.state) for job in jobs] == ["waiting-children"] * 2 + ["waiting"] * 2
    assert [run(queue).name for _ in range(4)] == ["plain", "a", "b", "c"]


def test_specs_can_be_dependencies_in_a_queue_with_defaults(manager: QueueManager) -> None:
    queue = Queue("d", manager, defaults={"attempts": 7})
    a = JobSpec("a")
    jobs = queue.add_bulk([a, JobSpec("b", depends_on=[a])])
    assert jobs[1].depends_on == (jobs[0].id,)
    assert jobs[1].max_attempts == 7


def test_a_spec_that_is_a_duplicate_means_the_existing_job(queue: Queue) -> None:
    live = queue.add("live", custom_id="x")
    a = JobSpec("a", custom_id="x")
    found, job = queue.add_bulk([a, JobSpec("b", depends_on=[a])])
    assert (found, found.duplicate) == (live, True)
    assert job.depends_on == (live.id,)
    run(queue)
    assert state(job) == "waiting"


@pytest.mark.parametrize("length", [1, 2, 3, 100])
def test_a_cycle_in_a_batch_is_refused_and_shown(queue: Queue, length: int) -> None:
    specs = [JobSpec(f"s{n}") for n in range(length)]
    for n, spec in enumerate(specs):
        spec.options["depends_on"] = [specs[(n + 1) % length]]
    plain = JobSpec("plain", depends_on=[specs[0]])
    with pytest.raises(FlowError, match="cycle: ") as caught:
        queue.add_bulk([("before", 1), *specs, plain])
    path = str(caught.value).partition("cycle: ")[2].split(" -> ")
    assert path[0] == path[-1]
    if length < 20:
        assert len(path) == length + 1
    assert queue.counts().total == 0


def test_a_dependency_on_a_spec_that_is_not_in_the_call_or_twice_in_it_is_refused(
    queue: Queue,
) -> None:
    stray, twice = JobSpec("stray"), JobSpec("twice")
    with pytest.raises(ValidationError, match=r"jobs\[0\]: depends_on\[0\] .* not in this call"):
        queue.add_bulk([JobSpec("a", depends_on=[stray])])
    with pytest.raises(ValidationError, match="twice"):
        queue.add_bulk([twice, twice, JobSpec("a", depends_on=[twice])])
    with pytest.raises(ValidationError, match="JobSpec"):
        queue.add("a", depends_on=[stray])
    assert queue.counts().total == 0


def test_an_unknown_dependency_in_a_batch_does_not_undo_the_jobs_before_it(queue: Queue) -> None:
    with pytest.raises(BulkAddError) as caught:
        queue.add_bulk([("a", 1), JobSpec("b", depends_on=["nobody"]), ("c", 1)])
    assert caught.value.index == 1
    assert [job.name for job in caught.value.accepted] == ["a"]  # type: ignore[attr-defined]
    assert isinstance(caught.value.__cause__, FlowError)
    assert [job.name for job in queue.get_jobs()] == ["a"]


def test_a_duplicate_is_found_even_if_its_dependencies_are_unknown(queue: Queue) -> None:
    live = queue.add("live", custom_id="x")
    again = queue.add("again", custom_id="x", depends_on=["nobody"])
    assert (again, again.duplicate, again.depends_on) == (live, True, ())


def test_deduplication_never_replaces_a_dependency_or_a_blocked_job(
    queue: Queue, other: Queue
) -> None:
    """The dependents of a replaced job would never run."""
    swap = Deduplication("k", mode="replace")
    owner = queue.add("owner", deduplication=swap)
    waits = other.add("waits", depends_on=[owner], deduplication=swap)
    for each in (queue, other):
        with pytest.raises(DuplicateJobError):
            each.add("newcomer", deduplication=swap)
        with pytest.raises(BulkAddError):
            each.add_bulk([JobSpec("newcomer", deduplication=swap)])
        assert each.counts().total == 1
    run(queue)
    newcomer = other.add("newcomer", deduplication=swap)
    assert not newcomer.duplicate
    with pytest.raises(LookupError):
        waits.refresh()


def test_on_dependency_failure_can_be_a_default_of_the_queue(manager: QueueManager) -> None:
    queue = Queue("d", manager, defaults={"on_dependency_failure": "ignore"})
    first = queue.add("first")
    job = queue.add("job", depends_on=[first])
    kill(queue)
    assert state(job) == "waiting"


# -- tombstones and results ------------------------------------------------------------------------


def test_a_deleted_dependency_stays_completed_and_its_result_readable(
    manager: QueueManager, queue: Queue, other: Queue, clock: VirtualClock
) -> None:
    ways: list[dict[str, Any]] = [
        {"remove_on_complete": True},
        {"remove_on_complete": KeepJobs(age=60)},
        {"remove_on_complete": KeepJobs(count=0)},
        {},
        {},
    ]
    first = [queue.add(f"f{n}", **way) for n, way in enumerate(ways)]
    blocker = other.add("blocker")
    job = other.add("job", depends_on=[*first, blocker])
    for n in range(len(ways)):
        run(queue, n)
    first[3].remove()
    clock.advance(seconds=61)
    manager.run_pending()
    assert queue.obliterate() == 1
    assert queue.counts().total == 0
    run(other)
    assert state(job) == "waiting"
    assert [*job.children_values().values()] == [0, 1, 2, 3, 4, None]
    assert job.children_values(offset=1, limit=2) == {first[1].id: 1, first[2].id: 2}
    run(other)
    memory = manager.stats().memory
    assert (memory["depended_on_jobs"], memory["pinned_results"]) == (0, 0)
    with pytest.raises(ResultExpiredError):  # `obliterate` has erased it, and nothing needs it now.
        first[0].result()


@pytest.mark.differs_on("postgres", "Results", reason="a result lasts as long as its job")
def test_results_that_a_live_dependent_may_read_are_never_evicted(clock: VirtualClock) -> None:
    config = ManagerConfig(keep_results=2, keep_completed=2)
    with QueueManager(clock=clock, background=False, config=config) as manager:
        queue, other = Queue("a", manager), Queue("b", manager)
        first = [queue.add(f"f{n}") for n in range(20)]
        job = other.add("job", depends_on=first)
        for n in range(20):
            run(queue, n)
        for n in range(20):
            queue.add(f"more{n}")
            run(queue, "more")
        assert [*job.children_values().values()] == list(range(20))
        run(other)
        assert manager.stats().memory["results"] <= 2
        with pytest.raises(ResultExpiredError):
            first[0].result()
        check(manager)


@pytest.mark.differs_on("postgres", "Results", reason="an outcome stays for at least a minute")
def test_a_dependent_added_after_a_result_was_evicted_raises_result_expired_error(
    clock: VirtualClock,
) -> None:
    with QueueManager(
        clock=clock, background=False, config=ManagerConfig(keep_results=1)
    ) as manager:
        queue = Queue("a", manager)
        first, second = (queue.add(name, remove_on_complete=True) for name in ("first", "second"))
        run(queue, 1), run(queue, 2)
        job = queue.add("job", depends_on=[first, second])
        assert job.children_values(offset=1) == {second.id: 2}
        with pytest.raises(ResultExpiredError, match=first.id):
            job.children_values()


# -- events and maintenance ------------------------------------------------------------------------


def test_events_show_that_a_job_waits_for_dependencies_and_becomes_ready(
    manager: QueueManager, queue: Queue, clock: VirtualClock
) -> None:
    seen: list[tuple[str, str | None]] = []
    manager.events.subscribe(lambda event: seen.append((event.type, event.state)))
    first = queue.add("first")
    queue.add("job", depends_on=[first], delay=5)
    run(queue)
    manager.run_pending()
    assert [event for event in seen if event[1]] == [
        ("pushed", "waiting"),
        ("pushed", "waiting-children"),
        ("unblocked", "delayed"),
    ]
    assert "empty" not in {kind for kind, _ in seen}


@pytest.mark.not_on("postgres", reason="it interrupts a change in memory")
def test_dependents_missed_by_an_interrupted_call_are_released_within_half_a_minute(
    manager: QueueManager, queue: Queue, clock: VirtualClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    dependencies = memory_engine(manager).state.dependencies
    first = queue.add("first")
    job = queue.add("job", depends_on=[first], on_dependency_failure="ignore")
    held = manager.pull(queue)
    monkeypatch.setattr(dependencies, "apply_effects", lambda: None)
    assert held is not None
    manager.fail(held, "no", unrecoverable=True)
    assert state(job) == "waiting-children"
    wake = next_wake(manager)
    assert wake is not None
    assert wake <= clock.timeline_ms() + 30_000
    clock.advance(seconds=30)
    manager.run_pending()
    assert state(job) == "waiting"


@pytest.mark.not_on("postgres", reason="it interrupts a change in memory")
def test_dependents_are_released_even_if_the_releasing_thread_is_stuck(
    manager: QueueManager, queue: Queue, clock: VirtualClock
) -> None:
    dependencies = memory_engine(manager).state.dependencies
    first = queue.add("first")
    job = queue.add("job", depends_on=[first], on_dependency_failure="ignore")
    # This simulates a thread that begins to release dependents and hangs.
    assert dependencies.begin()
    manager.discard(first)
    for _ in range(2):
        assert state(job) == "waiting-children"
        clock.advance(seconds=30)
        manager.run_pending()
    assert state(job) == "waiting"
    dependencies.end()
    dependencies.end()
    run(queue)


@pytest.mark.not_on("postgres", reason="it interrupts a change in memory")
@pytest.mark.parametrize("config", [ManagerConfig(shards=2)], ids=["a shard for each queue"])
def test_applying_a_completion_twice_has_no_effect(
    manager: QueueManager, queue: Queue, other: Queue, monkeypatch: pytest.MonkeyPatch
) -> None:
    first, second = queue.add("first"), queue.add("second")
    job = other.add("job", depends_on=[first, second])
    dependencies = memory_engine(manager).state.dependencies
    with monkeypatch.context() as patched:
        patched.setattr(dependencies, "apply_effects", lambda: None)
        run(queue)
    assert len(dependencies.pending) == 1
    dependencies.pending.extend(list(dependencies.pending) * 3)
    dependencies.apply_effects()
    assert state(job) == "waiting-children"
    run(queue)
    assert state(job) == "waiting"


def test_jobs_without_dependencies_use_no_memory_for_dependency_tracking(
    manager: QueueManager, queue: Queue
) -> None:
    queue.add_bulk([("n", n) for n in range(50)])
    while manager.pull(queue) is not None:
        pass
    assert manager.stats().memory["depended_on_jobs"] == 0


def test_a_dependency_only_on_disk_is_found_and_leaves_a_tombstone_when_cleaned(
    clock: VirtualClock, tmp_path: Path
) -> None:
    config = ManagerConfig(keep_completed=None, max_completed_bytes=1)
    path = tmp_path / "kept.db"
    with QueueManager(path, clock=clock, background=False, config=config) as manager:
        queue, other = Queue("a", manager), Queue("b", manager)
        first = queue.add("first")
        run(queue, "kept")
        manager.flush()
        for _ in range(3):
            queue.add("more")
            run(queue)
            manager.flush()
        assert manager.stats().memory["jobs"] < 4
        memory_engine(manager).state.tombstones._chunks.clear()
        memory_engine(manager).state.tombstones._chunks.append({})
        blocker = other.add("blocker")
        job = other.add("job", depends_on=[first, blocker])
        assert job.children_values() == {first.id: "kept"}
        clock.advance(seconds=1)
        assert first.id in queue.clean(0, state="completed")
        manager.flush()
    with QueueManager(path, clock=clock, background=False, config=config) as manager:
        run(Queue("b", manager))
        assert str(manager.get_state(job)) == "waiting"
        check(manager)


# -- calls for many jobs ---------------------------------------------------------------------------


@pytest.mark.parametrize("of_dead_letters", [True, False])
def test_retry_all_revives_dependents_that_are_listed_before_their_dependencies(
    queue: Queue, clock: VirtualClock, of_dead_letters: bool
) -> None:
    first = queue.add("first")
    second = queue.add("second", depends_on=[first])
    third = queue.add("third", depends_on=[second])
    kill(queue)
    clock.advance(seconds=1)
    first.retry()
    kill(queue)
    assert queue.dlq.entries()[-1].job == first
    assert (queue.dlq.retry_all() if of_dead_letters else queue.retry_all()) == 3
    assert [run(queue) for _ in range(3)] == [first, second, third]


@pytest.mark.parametrize("options", [{}, {"group": "g"}, {"priority": -1}, {"delay": 600}])
@pytest.mark.parametrize("way", ["drain", "obliterate"])
def test_a_job_fails_if_one_call_removes_its_dependency_and_an_optional_child(
    queue: Queue, other: Queue, way: str, options: dict[str, Any]
) -> None:
    job = other.add("ship", depends_on=[queue.add("pay", **options)])
    job.add_child(FlowNode("a", "optional", on_failure="continue_parent"))
    assert getattr(queue, way)() == 2
    assert (state(job), job.failed_reason) == ("failed", "dependency_removed")


@pytest.mark.parametrize("way", ["drain", "obliterate"])
def test_a_job_fails_if_one_call_removes_an_optional_child_and_a_newer_required_one(
    queue: Queue, other: Queue, way: str
) -> None:
    job = other.add("ship", depends_on=[other.add("pay")])
    job.add_child(FlowNode("a", "optional", on_failure="continue_parent"))
    job.add_child(FlowNode("a", "required"))
    assert getattr(queue, way)() == 2
    assert (state(job), job.failed_reason) == ("failed", "dependency_removed")


def test_drain_fails_a_job_if_its_dependency_and_optional_child_are_in_separate_batches(
    queue: Queue, other: Queue
) -> None:
    dependency = queue.add("pay", delay=600)
    job = other.add("ship", depends_on=[dependency])
    job.add_child(FlowNode("a", "optional", on_failure="continue_parent"))
    queue.add_bulk([("filler", None)] * 1001)
    dependency.promote()
    assert queue.drain() == 1003
    assert state(job) == "failed"


@pytest.mark.parametrize("way", ["add", "add_bulk", "flow"])
def test_a_job_that_fails_and_is_deleted_at_once_is_returned_with_data_and_reason(
    queue: Queue, way: str
) -> None:
    first = queue.add("first")
    first.discard()
    options: dict[str, Any] = {"depends_on": [first], "remove_on_fail": True}
    if way == "add":
        job = queue.add("second", {"x": 1}, **options)
    elif way == "add_bulk":
        (job,) = queue.add_bulk([JobSpec("second", {"x": 1}, **options)])
    else:
        job = FlowProducer(queue.manager).add(FlowNode("a", "second", {"x": 1}, **options)).job
    assert (job.state, job.data, job.failed_reason) == ("failed", {"x": 1}, "dependency_failed")
    assert queue.get_job(job.id) is None


def test_a_live_custom_id_takes_precedence_over_a_key_that_cannot_be_replaced(queue: Queue) -> None:
    options: dict[str, Any] = {
        "custom_id": "report-7",
        "deduplication": Deduplication("report", mode="replace"),
    }
    first = queue.add("report", depends_on=[queue.add("fetch")], **options)
    again = queue.add("report", **options)
    assert (again, again.duplicate) == (first, True)
