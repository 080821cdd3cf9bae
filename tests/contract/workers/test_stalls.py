"""Lost runs: the two-phase check without a lock, its settings, late passes, and jobs of an
owner."""

from __future__ import annotations

from collections.abc import Callable
from datetime import timedelta
from typing import Any

import pytest

from bunqueue_py import (
    Backoff,
    Job,
    JobEvent,
    JobState,
    LockError,
    ManagerConfig,
    Queue,
    QueueManager,
    StallConfig,
    ValidationError,
    WaitTimeoutError,
)
from bunqueue_py.core.engine.alarms import Alarm
from bunqueue_py.core.engine.maintenance_loop import MaintenanceLoop, MaintenanceTask, PassResult
from bunqueue_py.core.memory.maintenance import LatePasses, check_deadlines
from bunqueue_py.core.model.cancellation import Holder
from bunqueue_py.testing import VirtualClock
from tests.support.checks import check
from tests.support.internals import claim_with_prefetch, memory_engine
from tests.support.pulling import pulled

NOW = Backoff.fixed(0)


@pytest.fixture
def queue(manager: QueueManager) -> Queue:
    return Queue("q", manager, defaults={"backoff": NOW})


def unlocked(manager: QueueManager, queue: Queue, **options: Any) -> Job:
    queue.add("n", **options)
    return pulled(manager, lock_duration=None)


def go(manager: QueueManager, clock: VirtualClock, **parts: float) -> None:
    """Advances the clock, and runs maintenance at each due time on the way."""
    end = clock.now + timedelta(**parts)
    for _ in range(1000):
        due = manager.next_due()
        if due is None or due > end:
            break
        clock.advance(seconds=max(0.0, (due - clock.now).total_seconds()))
        manager.run_pending()
    clock.advance(seconds=(end - clock.now).total_seconds())
    manager.run_pending()
    check(manager)


# -- settings --------------------------------------------------------------------------------------


def test_settings_are_read_back_and_have_the_documented_defaults(queue: Queue) -> None:
    assert queue.stalls.config == StallConfig(True, 30, 3, 5) == StallConfig()
    queue.stalls.configure(False, timedelta(minutes=1), 0, 0)
    assert queue.stalls.config == StallConfig(False, 60, 0, 0)
    queue.stalls.configure(max_stalls=9)
    assert queue.stalls.config == StallConfig(max_stalls=9), "omitted settings must be reset"


BAD_DURATIONS: list[object] = [-1, float("nan"), float("inf"), "5", True, None, 1e12, []]
BAD: list[tuple[str, object]] = [
    *(("enabled", value) for value in (0, 1, None, "yes")),
    *(("interval", value) for value in (0, timedelta(0), *BAD_DURATIONS)),
    *(("max_stalls", value) for value in (-1, 1.0, True, None, "3", 1_000_001)),
    *(("grace", value) for value in BAD_DURATIONS),
]


@pytest.mark.parametrize(("setting", "value"), BAD, ids=str)
def test_a_setting_out_of_bounds_is_refused_by_name_and_nothing_changes(
    queue: Queue, setting: str, value: Any
) -> None:
    with pytest.raises(ValidationError, match=setting):
        queue.stalls.configure(**{setting: value})
    assert queue.stalls.config == StallConfig()


# -- the two phases --------------------------------------------------------------------------------


def test_a_silent_job_without_a_lock_is_suspected_and_lost_five_seconds_later(
    manager: QueueManager, queue: Queue, clock: VirtualClock, events: list[JobEvent]
) -> None:
    """A lost run counts as an attempt and as a stall, and sends one `stalled` event."""
    job = unlocked(manager, queue)
    assert manager.next_due() == clock.now + timedelta(seconds=30)
    go(manager, clock, seconds=34, milliseconds=999)
    assert job.refresh().state is JobState.ACTIVE
    go(manager, clock, milliseconds=1)
    assert (job.refresh().state, job.attempts_made, job.stall_count) == ("waiting", 1, 1)
    assert job.error == "no heartbeat for 35 s"
    stalled = [(event.job_id, event.error) for event in events if event.type == "stalled"]
    assert stalled == [(job.id, "no heartbeat for 35 s")]
    assert pulled(manager) == job
    assert manager.pull("q") is None, "the job must be delivered again only once"


@pytest.mark.not_on("postgres", reason="a killed worker leaves the same error there")
def test_the_error_of_a_pulled_jobs_expired_lock_names_ack(
    manager: QueueManager, queue: Queue, clock: VirtualClock
) -> None:
    queue.add("n")
    job = pulled(manager, lock_duration=10)
    go(manager, clock, seconds=11)
    assert job.refresh().error == (
        "the lock expired: no heartbeat for 10 s "
        "(after pull(), call ack, fail or heartbeat within lock_duration)"
    )


def test_the_error_of_a_workers_expired_lock_names_the_worker(h):
    job = h.queue("q").add("n", attempts=1)
    h.worker("q", lambda job: h.hang())
    h.run_until_idle()
    h.expire_lock(job)
    assert job.refresh().error.startswith("the lock of worker-")


def test_a_heartbeat_keeps_the_run_alive_even_after_it_is_suspected(
    manager: QueueManager, queue: Queue, clock: VirtualClock
) -> None:
    job = unlocked(manager, queue)
    for wait in (29, 34, 34, 30):
        go(manager, clock, seconds=wait)
        assert manager.heartbeat(job)
    go(manager, clock, seconds=34, milliseconds=999)
    assert job.refresh().state is JobState.ACTIVE
    go(manager, clock, milliseconds=1)
    assert job.refresh().stall_count == 1


def test_a_job_without_a_lock_accepts_heartbeats_by_id(
    manager: QueueManager, queue: Queue, clock: VirtualClock
) -> None:
    job = unlocked(manager, queue)
    go(manager, clock, seconds=34)
    assert manager.heartbeat(job.id)
    assert manager.heartbeat_batch([job]) == [True]
    go(manager, clock, seconds=34)
    assert job.refresh().state is JobState.ACTIVE


def test_a_run_with_an_unexpired_lock_is_not_suspected(
    manager: QueueManager, queue: Queue, clock: VirtualClock
) -> None:
    queue.stalls.configure(interval=1)
    queue.add("n", stall_timeout=1)
    job = pulled(manager, lock_duration=3600)
    go(manager, clock, seconds=3599)
    assert job.refresh().state is JobState.ACTIVE
    go(manager, clock, seconds=1)
    assert job.refresh().stall_count == 1


def test_a_job_may_have_its_own_stall_interval(
    manager: QueueManager, queue: Queue, clock: VirtualClock
) -> None:
    short = unlocked(manager, queue, stall_timeout=10)
    long = unlocked(manager, queue, stall_timeout=100)
    go(manager, clock, seconds=15)
    assert (short.refresh().stall_count, long.refresh().stall_count) == (1, 0)
    go(manager, clock, seconds=89, milliseconds=999)
    assert long.refresh().stall_count == 0
    go(manager, clock, milliseconds=1)
    assert long.refresh().stall_count == 1


def test_the_grace_period_counts_from_the_start_of_the_run(
    manager: QueueManager, queue: Queue, clock: VirtualClock
) -> None:
    queue.stalls.configure(interval=1, grace=20)
    job = unlocked(manager, queue)
    go(manager, clock, seconds=24, milliseconds=999)
    assert job.refresh().state is JobState.ACTIVE
    go(manager, clock, milliseconds=1)
    assert job.refresh().stall_count == 1


def test_a_suspicion_counts_from_the_pass_that_raised_it(
    manager: QueueManager, queue: Queue, clock: VirtualClock
) -> None:
    """However late that pass is, a single gap between two passes never makes a job lost."""
    job = unlocked(manager, queue)
    clock.advance(days=1)
    manager.run_pending()
    manager.run_pending()
    assert job.refresh().state is JobState.ACTIVE
    clock.advance(seconds=5)
    manager.run_pending()
    assert job.refresh().stall_count == 1


def test_a_run_that_takes_a_lock_later_is_lost_only_when_the_lock_expires(
    manager: QueueManager, queue: Queue, clock: VirtualClock
) -> None:
    for duration in (10, 30, 3600):
        job = unlocked(manager, queue)
        assert manager.extend_lock(job, duration)
        check(manager)
        go(manager, clock, seconds=duration - 1)
        assert job.refresh().state is JobState.ACTIVE
        go(manager, clock, seconds=1)
        assert job.refresh().stall_count == 1
        assert manager.ack(pulled(manager)).applied


@pytest.mark.parametrize("end", ["ack", "fail", "release", "obliterate"])
def test_a_run_that_ended_leaves_no_stall_check_behind(
    manager: QueueManager, queue: Queue, clock: VirtualClock, end: str
) -> None:
    job = unlocked(manager, queue)
    if end == "ack":
        manager.ack(job)
    elif end == "fail":
        manager.fail(job, "x")
    elif end == "release":
        manager.release(job)
    else:
        queue.obliterate(force=True)
    assert manager.next_due() is None
    go(manager, clock, days=1)
    assert sum(queue.counts().__dict__.values()) <= 1


def test_a_timeout_ends_a_run_without_a_lock_first(
    manager: QueueManager, queue: Queue, clock: VirtualClock
) -> None:
    job = unlocked(manager, queue, timeout=20)
    go(manager, clock, seconds=20)
    assert (job.refresh().stall_count, job.error) == (0, "ran longer than its timeout of 20 s")


# -- turned on, off and changed under way ----------------------------------------------------------


def test_the_stall_check_can_be_turned_off_and_on(
    manager: QueueManager, queue: Queue, clock: VirtualClock
) -> None:
    before = unlocked(manager, queue)
    go(manager, clock, seconds=31)
    queue.stalls.configure(enabled=False)
    check(manager)
    during = unlocked(manager, queue)
    assert manager.next_due() is None
    go(manager, clock, days=1)
    assert (before.refresh().state, during.refresh().state) == ("active", "active")
    queue.stalls.configure()
    check(manager)
    manager.run_pending()
    assert before.refresh().state is JobState.ACTIVE, "suspected, not lost"
    go(manager, clock, seconds=5)
    assert (before.refresh().stall_count, during.refresh().stall_count) == (1, 1)


def test_locks_expire_even_if_the_stall_check_is_off(
    manager: QueueManager, queue: Queue, clock: VirtualClock
) -> None:
    queue.stalls.configure(enabled=False)
    queue.add("n")
    job = pulled(manager)
    go(manager, clock, seconds=30)
    assert job.refresh().stall_count == 1


@pytest.mark.parametrize(("interval", "lost"), [(10, 15), (60, 65)])
def test_a_changed_interval_applies_to_running_jobs(
    manager: QueueManager, queue: Queue, clock: VirtualClock, interval: int, lost: int
) -> None:
    job = unlocked(manager, queue)
    queue.stalls.configure(interval=interval)
    assert manager.next_due() == clock.now + timedelta(seconds=interval)
    go(manager, clock, seconds=lost, milliseconds=-1)
    assert job.refresh().state is JobState.ACTIVE
    go(manager, clock, milliseconds=1)
    assert job.refresh().stall_count == 1


# -- the bound -------------------------------------------------------------------------------------


def lose_lock(manager: QueueManager, clock: VirtualClock) -> None:
    pulled(manager, lock_duration=1)
    go(manager, clock, seconds=1)


def fall_silent(manager: QueueManager, clock: VirtualClock) -> None:
    pulled(manager, lock_duration=None)
    go(manager, clock, seconds=35)


@pytest.mark.parametrize("lose", [lose_lock, fall_silent])
@pytest.mark.parametrize("bound", [1, 2, 5])
def test_every_kind_of_lost_run_counts_towards_max_stalls(
    manager: QueueManager,
    queue: Queue,
    clock: VirtualClock,
    bound: int,
    lose: Callable[[QueueManager, VirtualClock], None],
) -> None:
    queue.stalls.configure(max_stalls=bound)
    job = queue.add("n", attempts=1000, custom_id="x")
    for n in range(1, bound):
        lose(manager, clock)
        assert (job.refresh().state, job.stall_count) == ("waiting", n)
    lose(manager, clock)
    assert (job.refresh().failed_reason, job.stall_count) == ("stalled", bound)
    assert not queue.add("n", custom_id="x").duplicate


@pytest.mark.parametrize("lose", [lose_lock, fall_silent])
def test_without_max_stalls_only_attempts_count(
    manager: QueueManager,
    queue: Queue,
    clock: VirtualClock,
    lose: Callable[[QueueManager, VirtualClock], None],
) -> None:
    queue.stalls.configure(max_stalls=0)
    job = queue.add("n", attempts=20)
    for _ in range(19):
        lose(manager, clock)
    assert (job.refresh().state, job.stall_count) == ("waiting", 19)
    lose(manager, clock)
    assert (job.refresh().failed_reason, job.stall_count) == ("stalled", 20)


# -- late calls of a lost run ----------------------------------------------------------------------


def test_the_late_failure_of_a_lost_run_changes_nothing(
    manager: QueueManager, queue: Queue, clock: VirtualClock
) -> None:
    old = unlocked(manager, queue)
    go(manager, clock, seconds=35)
    assert manager.heartbeat(old) is False
    with pytest.raises(LockError):
        manager.update_progress(old, 50)
    assert not manager.fail(old, "late").applied
    new = pulled(manager)
    assert manager.ack(old, "a").reason == "lock_lost"
    assert manager.ack(new, "b").applied
    assert manager.ack(old, "a").reason == "already_finalized"
    assert manager.get_result(new) == "b"


def test_a_late_ack_before_the_next_run_completes_the_job(
    manager: QueueManager, queue: Queue, clock: VirtualClock
) -> None:
    old = unlocked(manager, queue)
    go(manager, clock, seconds=35)
    assert manager.ack(old, "done").applied
    assert (manager.get_result(old), manager.pull("q")) == ("done", None)


def test_a_late_ack_with_a_result_that_cannot_be_stored_completes_the_job(
    manager: QueueManager, queue: Queue, clock: VirtualClock
) -> None:
    """The handler has done its work, which another run would repeat."""
    old = unlocked(manager, queue)
    go(manager, clock, seconds=35)
    assert manager.ack(old, object())
    assert (manager.get_state(old), manager.pull("q")) == ("completed", None)


def test_late_acks_do_not_change_the_number_of_active_jobs(
    manager: QueueManager, queue: Queue, clock: VirtualClock
) -> None:
    old = unlocked(manager, queue)
    go(manager, clock, seconds=35)
    new = pulled(manager, lock_duration=None)
    assert queue.counts().active == 1
    manager.ack(old, "late")
    manager.fail(old, "late")
    assert queue.counts().active == 1
    manager.ack(new)
    assert queue.counts().active == 0


def test_a_lost_run_is_detected_by_lock_expiry_not_by_its_timeout(
    manager: QueueManager, queue: Queue, clock: VirtualClock
) -> None:
    queue.add("n", timeout=3600)
    job = pulled(manager, lock_duration=1)
    go(manager, clock, seconds=1)
    assert pulled(manager) == job


class Stumbling(VirtualClock):
    """A clock that raises when `countdown` readings have been made."""

    def __init__(self) -> None:
        super().__init__()
        self.countdown = 0
        read = self.timeline_ms

        def timeline_ms() -> int:
            self.countdown -= 1
            if self.countdown == 0:
                raise OSError("no time today")
            return read()

        self.timeline_ms = timeline_ms


@pytest.mark.not_on("postgres", reason="it interrupts a change in memory")
def test_a_failing_heartbeat_does_not_affect_other_heartbeats_in_its_batch() -> None:
    """One of ten heartbeats raises. No job is lost, and the next batch renews all ten locks."""
    clock = Stumbling()
    with QueueManager(clock=clock, background=False) as manager:
        for n in range(10):
            manager.push("q", n)
        jobs = manager.pull_batch("q", 10)
        clock.advance(seconds=20)
        clock.countdown = 4
        with pytest.raises(OSError, match="no time"):
            manager.heartbeat_batch(jobs)
        clock.advance(seconds=5)
        assert manager.heartbeat_batch(jobs) == [True] * 10
        clock.advance(seconds=29)
        manager.run_pending()
        assert manager.counts("q").active == 10


# -- a late pass ends no run -----------------------------------------------------------------------


def late_tick(manager: QueueManager, late: LatePasses, seconds: float) -> PassResult:
    return check_deadlines(memory_engine(manager).state, round(seconds * 1000), late)


@pytest.mark.differs_on("postgres", "Frozen processes", reason="other processes carry on")
def test_a_late_pass_extends_locks_and_ends_no_run(
    manager: QueueManager, queue: Queue, clock: VirtualClock
) -> None:
    queue.add("n")
    job = pulled(manager)
    clock.advance(seconds=40)  # This simulates a freeze, during which the lock expires at 30 s.
    late = LatePasses(5_000)
    report = late_tick(manager, late, 10)
    assert report == PassResult(1, clock.timeline_ms()), "the next pass follows at once"
    late_tick(manager, late, 0)
    assert job.refresh().state is JobState.ACTIVE
    clock.advance(seconds=4, milliseconds=999)
    manager.run_pending()
    assert manager.heartbeat(job), "a heartbeat that the freeze delayed must still be accepted"
    clock.advance(seconds=29)
    manager.run_pending()
    assert job.refresh().stall_count == 0
    clock.advance(seconds=1)
    manager.run_pending()
    assert job.refresh().stall_count == 1


@pytest.mark.differs_on("postgres", "Frozen processes", reason="other processes carry on")
def test_a_lock_that_is_not_renewed_after_a_late_pass_is_lost(
    manager: QueueManager, queue: Queue, clock: VirtualClock
) -> None:
    queue.add("n")
    job = pulled(manager)
    clock.advance(seconds=40)
    late_tick(manager, LatePasses(5_000), 10)
    go(manager, clock, seconds=5)
    assert job.refresh().stall_count == 1


@pytest.mark.differs_on("postgres", "Frozen processes", reason="other processes carry on")
def test_a_late_pass_extends_no_lock_beyond_its_duration(
    manager: QueueManager, queue: Queue, clock: VirtualClock
) -> None:
    queue.add("n")
    queue.add("n")
    old, fresh = pulled(manager, lock_duration=2), pulled(manager, lock_duration=100)
    clock.advance(hours=1)
    manager.heartbeat(fresh)
    late_tick(manager, LatePasses(5_000), 3598)
    go(manager, clock, seconds=1, milliseconds=999)
    assert old.refresh().state is JobState.ACTIVE
    go(manager, clock, milliseconds=1)
    assert old.refresh().stall_count == 1
    go(manager, clock, seconds=97, milliseconds=999)
    assert fresh.refresh().state is JobState.ACTIVE
    go(manager, clock, milliseconds=1)
    assert fresh.refresh().stall_count == 1


@pytest.mark.differs_on("postgres", "Frozen processes", reason="other processes carry on")
def test_a_late_pass_suspects_no_run_and_drops_suspicions(
    manager: QueueManager, queue: Queue, clock: VirtualClock
) -> None:
    job = unlocked(manager, queue)
    go(manager, clock, seconds=31)
    clock.advance(seconds=14)  # The run was suspected at 30 s, and would be lost at 35 s.
    late_tick(manager, LatePasses(5_000), 10)
    manager.run_pending()
    assert job.refresh().state is JobState.ACTIVE
    go(manager, clock, seconds=4)
    assert job.refresh().state is JobState.ACTIVE
    go(manager, clock, seconds=5)
    assert job.refresh().stall_count == 1


@pytest.mark.differs_on("postgres", "Frozen processes", reason="other processes carry on")
def test_a_late_pass_extends_timeouts(
    manager: QueueManager, queue: Queue, clock: VirtualClock
) -> None:
    queue.add("n", timeout=60)
    job = pulled(manager, lock_duration=3600)
    clock.advance(seconds=80)
    late_tick(manager, LatePasses(5_000), 20)
    manager.run_pending()
    assert job.refresh().state is JobState.ACTIVE
    go(manager, clock, seconds=4, milliseconds=999)
    assert job.refresh().state is JobState.ACTIVE
    go(manager, clock, milliseconds=1)
    assert (job.refresh().attempts_made, job.stall_count) == (1, 0)


@pytest.mark.differs_on("postgres", "Frozen processes", reason="other processes carry on")
def test_a_late_pass_extends_neither_ttl_nor_retention(
    manager: QueueManager, queue: Queue, clock: VirtualClock
) -> None:
    """A freeze delays heartbeats, but neither a ttl nor retention depends on heartbeats."""
    queue.dlq.configure(max_age=50)
    waiting = queue.add("n", ttl=10, delay=5)
    clock.advance(seconds=40)
    late = LatePasses(5_000)
    report = late_tick(manager, late, 30)
    assert waiting.refresh().state is JobState.WAITING
    assert report.next_due == clock.timeline_ms()
    late_tick(manager, late, 0)
    assert waiting.refresh().failed_reason == "ttl_expired"


@pytest.mark.differs_on("postgres", "Frozen processes", reason="other processes carry on")
@pytest.mark.parametrize(("late", "judged"), [(2.5, True), (2.501, False)])
def test_a_pass_is_late_after_two_and_a_half_seconds(
    manager: QueueManager, queue: Queue, clock: VirtualClock, late: float, judged: bool
) -> None:
    queue.add("n")
    job = pulled(manager)
    clock.advance(seconds=30 + late)
    late_tick(manager, LatePasses(5_000), late)
    assert job.refresh().stall_count == judged


@pytest.mark.differs_on("postgres", "Frozen processes", reason="other processes carry on")
def test_after_three_late_passes_the_next_one_ends_expired_runs(
    manager: QueueManager, queue: Queue, clock: VirtualClock
) -> None:
    queue.add("n")
    job = pulled(manager)
    late = LatePasses(5_000)
    clock.advance(seconds=30)
    for _ in range(3):
        clock.advance(seconds=10)
        late_tick(manager, late, 10)
        # The immediate follow-up pass does not reset the count of late passes.
        late_tick(manager, late, 0)
        assert job.refresh().state is JobState.ACTIVE
    clock.advance(seconds=10)
    late_tick(manager, late, 10)
    assert job.refresh().stall_count == 1


@pytest.mark.engine_independent
def test_an_on_time_pass_resets_the_count_of_late_passes() -> None:
    late = LatePasses(5_000)
    for start in (0, 100_000, 200_000):
        for n in range(3):
            assert late.should_extend_deadlines(9_000, start + n * 10_000) is True
        assert not late.should_extend_deadlines(0, start + 30_000)
        assert late.in_a_row == 0


@pytest.mark.not_on("file shared postgres", reason="it counts the work for thousands of jobs")
def test_a_late_pass_over_thousands_of_runs_misses_none(clock: VirtualClock) -> None:
    config = ManagerConfig(shards=4)
    with QueueManager(clock=clock, background=False, config=config) as manager:
        for name in "abcd":
            manager.push_batch(name, [("n", n) for n in range(1500)])
            manager.pull_batch(name, 1500)
        clock.advance(seconds=60)
        late = LatePasses(5_000)
        assert late_tick(manager, late, 30).done == 6000
        late_tick(manager, late, 0)
        assert manager.counts().active == 6000
        check(manager)


def test_run_pending_is_never_late(
    manager: QueueManager, queue: Queue, clock: VirtualClock
) -> None:
    """With `run_pending`, the caller decides when passes run, so a long gap is not a freeze."""
    queue.add("n")
    job = pulled(manager)
    clock.advance(days=1)
    manager.run_pending()
    assert job.refresh().stall_count == 1


@pytest.mark.engine_independent
def test_the_background_thread_knows_how_late_its_pass_is(clock: VirtualClock) -> None:
    alarm = Alarm()
    loop = MaintenanceLoop("test", clock, alarm, threaded=True)
    seen: list[int] = []

    def tick() -> PassResult:
        seen.append(loop.late_ms)
        return PassResult(1, clock.timeline_ms() + 1000)

    loop.add(MaintenanceTask("test", tick))
    loop.turn()
    assert seen == [], "nothing is due"
    alarm.set(clock.timeline_ms() + 1000)
    clock.advance(seconds=1)
    loop.turn()
    clock.advance(seconds=10)
    loop.turn()
    assert seen == [0, 9000]
    clock.advance(seconds=10)
    loop.run_pass()
    assert seen == [0, 9000, 0], "a direct call of run_pass must not count as late"


@pytest.mark.differs_on("postgres", "Frozen processes", reason="other processes carry on")
def test_a_frozen_scheduler_thread_loses_no_job(clock: VirtualClock) -> None:
    """The test calls the manager's maintenance loop as the scheduler thread would."""
    with QueueManager(clock=clock, background=False) as manager:
        manager.push("q", 1)
        job = pulled(manager)
        clock.advance(seconds=90)
        memory_engine(manager).loop.turn()
        memory_engine(manager).loop.turn()
        assert job.refresh().state is JobState.ACTIVE
        assert manager.heartbeat(job)
        clock.advance(seconds=29)
        memory_engine(manager).loop.turn()
        assert job.refresh().stall_count == 0


@pytest.mark.differs_on("postgres", "Frozen processes", reason="other processes carry on")
def test_a_timer_that_is_due_when_it_is_set_does_not_make_a_pass_late(clock: VirtualClock) -> None:
    """Examples are a claimed job that is requeued after its ttl, and a job that returns to the dead
    letters after their maximum age."""

    def pass_by(seconds: float) -> None:
        # With a file, a write is due after one second. Stop there, so that no pass is late.
        for step in (1, seconds - 1):
            clock.advance(seconds=step)
            memory_engine(manager).loop.turn()

    with QueueManager(clock=clock, background=False) as manager:
        letters = Queue("q", manager).dlq
        letters.configure(max_age=60, auto_retry=True, retry_interval=30)
        manager.push("q", attempts=1)
        manager.fail(pulled(manager), "boom")
        pass_by(30)
        again = pulled(manager, lock_duration=3600)
        pass_by(60)
        manager.fail(again, "boom")
        assert memory_engine(manager).state.alarm.due_ms == clock.timeline_ms()
        memory_engine(manager).loop.turn()
        assert len(letters) == 0

        job = manager.push("q", ttl=10)
        handle = manager.backend.wait_handle()
        manager.push("q", 2)
        claimed = claim_with_prefetch(
            manager.backend, "q", 1, lease_ms=3_600_000, holder="me", handle=handle
        )
        pass_by(10)
        pass_by(50)
        manager.backend.release_unstarted([(claimed[0].id, claimed[0].token)])
        assert memory_engine(manager).state.alarm.due_ms == clock.timeline_ms()
        memory_engine(manager).loop.turn()
        assert job.refresh().failed_reason == "ttl_expired"


# -- a silent worker -------------------------------------------------------------------------------


def claim_as_worker(manager: QueueManager, *, holds: bool) -> Job:
    holder = Holder("w")
    (run,) = claim_with_prefetch(manager.backend, "q", 1, holder=holder, timeout_ms=0)
    holder.held_tokens = lambda: {run.token} if holds else set()
    return run


@pytest.mark.engine_independent
@pytest.mark.parametrize(("holds", "kept_for"), [(True, 1800), (False, 5)])
def test_a_worker_without_heartbeats_keeps_a_job_that_it_holds_for_half_an_hour(
    clock: VirtualClock, holds: bool, kept_for: int
) -> None:
    with QueueManager(clock=clock, background=False) as manager:
        manager.push("q")
        run = claim_as_worker(manager, holds=holds)
        clock.advance(hours=3)  # The whole process is frozen, which does not count.
        manager.run_pending()
        for _ in range(kept_for - 1):
            go(manager, clock, seconds=1)
        assert run.refresh().state is JobState.ACTIVE
        go(manager, clock, seconds=1)
        assert run.refresh().stall_count == 1
        assert ("raise worker_removed_after" in run.error) == holds


@pytest.mark.differs_on("postgres", "Frozen processes", reason="other processes carry on")
def test_a_short_freeze_extends_no_timeout(
    manager: QueueManager, queue: Queue, clock: VirtualClock
) -> None:
    """A handler that causes a freeze keeps running during it."""
    queue.add("n", timeout=1)
    job = pulled(manager)
    clock.advance(seconds=1.5)
    late_tick(manager, LatePasses(5_000), 1)
    assert job.refresh().error == "ran longer than its timeout of 1 s"


@pytest.mark.engine_independent
def test_the_background_thread_knows_how_long_a_pass_is_overdue(clock: VirtualClock) -> None:
    alarm = Alarm()
    loop = MaintenanceLoop("test", clock, alarm, threaded=True)
    seen: list[int] = []

    def tick() -> PassResult:
        clock.advance(seconds=1)
        seen.append(loop.behind_ms(clock.timeline_ms()))
        return PassResult(1, clock.timeline_ms() + 1000)

    loop.add(MaintenanceTask("test", tick))
    assert loop.behind_ms(clock.timeline_ms()) == 0, "nothing is due"
    alarm.set(clock.timeline_ms() + 1000)
    clock.advance(seconds=3)
    assert loop.behind_ms(clock.timeline_ms()) == 2000
    loop.turn()
    assert seen == [3000], "a pass stays overdue while it runs"
    assert loop.behind_ms(clock.timeline_ms()) == 0


# -- an owner's jobs -------------------------------------------------------------------------------


def test_release_owner_requeues_the_jobs_of_all_queues_without_using_an_attempt(
    manager: QueueManager, queue: Queue, events: list[JobEvent]
) -> None:
    other = Queue("other", manager)
    jobs = [*queue.add_bulk([("n", n) for n in range(600)]), other.add("n")]
    manager.pull_batch("q", 300, owner="ada")
    manager.pull_batch("q", 200, owner="bob")
    manager.pull_batch("q", 100)
    pulled(manager, "other", owner="ada", lock_duration=None)
    assert manager.release_owner("ada") == 301
    assert (queue.counts().active, other.counts().active) == (300, 0)
    assert manager.release_owner("ada") == manager.release_owner("nobody") == 0
    check(manager)
    again = manager.pull_batch("q", 300)
    assert again == jobs[:300], "the jobs must keep their order"
    assert {(job.attempts_made, job.stall_count) for job in again} == {(0, 0)}
    manager.run_pending()
    assert sum(event.type == "released" for event in events) == 301


def test_a_run_whose_owner_was_released_has_lost_its_lock(
    manager: QueueManager, queue: Queue
) -> None:
    queue.add("n")
    job = pulled(manager, owner="ada")
    manager.release_owner("ada")
    assert manager.heartbeat(job) is False
    assert manager.ack(job).reason == "lock_lost"


@pytest.mark.parametrize("owner", ["", "x" * 257, "a\0b", 5, None, "\ud800"], ids=repr)
def test_an_invalid_owner_is_refused(manager: QueueManager, owner: Any) -> None:
    with pytest.raises(ValidationError, match="owner"):
        manager.release_owner(owner)


@pytest.mark.parametrize("waits", ["wait_for", "wait_until_empty"])
def test_waiting_for_an_outcome_does_not_extend_locks(waits: str) -> None:
    """Without a worker no heartbeat is due, so a wait must not make the heartbeats seem late."""
    clock = VirtualClock()
    with QueueManager(clock=clock, background=False) as manager:
        job = manager.push("q", backoff=Backoff.fixed(0))
        assert manager.pull("q", lock_duration=3) is not None
        with pytest.raises(WaitTimeoutError):
            if waits == "wait_for":
                manager.wait_for(job.id, timeout=0)
            else:
                Queue("q", manager).wait_until_empty(timeout=0)
        clock.advance(seconds=4)
        manager.run_pending()
        assert job.refresh().stall_count == 1
