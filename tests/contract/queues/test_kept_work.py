"""Under default settings, only completed and cancelled jobs age out."""

import pytest

from bunqueue_py import (
    Deduplication,
    FlowNode,
    FlowProducer,
    JobFailedError,
    JobSpec,
    KeepJobs,
    ManagerConfig,
    Tasks,
    ValidationError,
)
from bunqueue_py.testing import Harness
from tests.support.failing import dead_letter

DAY = 86_400


def fail(manager, queue="q"):
    manager.fail(manager.pull(queue), "down")


def test_a_cancelled_job_is_no_failure(h):
    queue = h.queue("q")
    failed = dead_letter(h.manager)
    running, waiting, discarded = (queue.add("job") for _ in range(3))
    h.manager.pull(queue).cancel()
    waiting.cancel()
    discarded.discard()
    h.advance(minutes=2)
    cancelled = [running, waiting, discarded]
    assert queue.get_jobs("cancelled") == cancelled
    assert sorted(job.id for job in queue.iter_jobs("cancelled")) == [job.id for job in cancelled]
    assert [entry.job for entry in queue.dlq.entries()] == [failed]
    counts = queue.counts()
    assert (counts.failed, counts.cancelled, counts.total, len(queue)) == (1, 3, 4, 0)
    assert h.manager.stats().counts == counts
    assert sum(minute.count for minute in queue.metrics("failed")) == 1
    assert [e.job_id for e in h.events if e.type in ("failed", "dlq_added")] == [failed.id] * 2
    reasons = [event.reason for event in h.events if event.type == "cancelled"]
    assert reasons == ["cancelled", "cancelled", "discarded"]
    assert (waiting.refresh().timeline[-1].state, waiting.failed_reason) == ("cancelled",) * 2
    assert waiting.finished_at is not None
    with pytest.raises(JobFailedError):
        waiting.result(0)


def test_cancelled_jobs_age_out_and_dead_letters_stay(h):
    h.queue("long").dlq.configure(max_age=30 * DAY)
    h.queue("endless").dlq.configure(max_age=None)
    (endless := h.manager.push("endless")).cancel()
    h.queue("short").dlq.configure(max_age=60)
    failed = dead_letter(h.manager)
    jobs = [h.manager.push(queue) for queue in ("q", "short", "long")]
    for job in jobs:
        job.cancel()
    for days, kept in ((6, [True] * 3), (2, [False, False, True]), (23, [False] * 3)):
        h.advance(days=days)
        assert [h.manager.get_state(job.id) == "cancelled" for job in jobs] == kept
    assert (failed.refresh().state, endless.refresh().state) == ("failed", "cancelled")


def test_cancellations_push_out_no_dead_letter(h):
    h.queue("q").dlq.configure(max_entries=1)
    failed = dead_letter(h.manager, remove_on_fail=KeepJobs(count=1))
    jobs = [h.manager.push("q", remove_on_fail=KeepJobs(count=1)) for _ in range(2)]
    for job in jobs:
        job.cancel()
    assert h.queue("q").get_jobs() == [failed, jobs[1]]


@pytest.mark.slow
def test_a_queue_keeps_ten_thousand_cancelled_jobs(h):
    queue = h.queue("q")
    last = queue.add("last", depends_on=queue.add_bulk([("part", None)] * 1000))
    for _ in range(10):
        last = queue.add("last", depends_on=[last, *queue.add_bulk([("part", None)] * 900)])
    assert last.flow().cancel() == 10_011
    assert queue.counts().cancelled == 10_000


def test_the_reason_of_a_cancelled_job_selects_no_dead_letters(queue):
    queue.add("job").cancel()
    for call in (queue.dlq.entries, queue.dlq.retry_all, queue.dlq.purge):
        with pytest.raises(ValidationError, match="have the state 'cancelled'"):
            call(reason="cancelled")
    assert queue.dlq.retry_all(reason="cancelled", skip_cancelled=False) == 1


def test_on_failure_gets_a_cancelled_job_as_cancelled(h):
    tasks, states = Tasks(h.manager), []

    def tell(job):
        states.append(job.state)

    @tasks.task(on_failure=tell)
    def charge(): ...

    charge.using(delay=60).delay().cancel()
    with tasks.workers():
        h.run_until_idle()
    assert states == ["cancelled"]


def test_a_dead_letter_keeps_its_log():
    with Harness(config=ManagerConfig(keep_logs_jobs=2)) as h:
        queue = h.queue("q")
        jobs = queue.add_bulk([JobSpec("job", attempts=1)] * 6)
        for job in jobs:
            run = h.manager.pull(queue)
            run.log("asking the bank")
            h.manager.fail(run, "no") if job is jobs[0] else h.manager.ack(run)
            h.advance(hours=2)
        assert [len(job.logs().entries) for job in jobs] == [1, 0, 0, 0, 1, 1]


@pytest.mark.differs_on("postgres", "Backlog", reason="its jobs are not held in memory")
def test_dead_letters_count_towards_the_alarm_but_not_the_limit():
    with Harness(config=ManagerConfig(backlog_alarm_bytes=20_000, max_backlog_bytes=100)) as h:
        for _ in range(20):
            dead_letter(h.manager, data="x" * 50)
        assert "and dead letters" in " ".join(h.manager.health().problems)
        h.queue("q").dlq.purge()
        assert h.manager.health().ok


@pytest.mark.differs_on("postgres", "Backlog", reason="its jobs are not held in memory")
def test_the_log_of_a_dead_letter_counts_towards_the_alarm():
    with Harness(config=ManagerConfig(backlog_alarm_bytes=20_000)) as h:
        h.manager.push("q", attempts=1)
        run = h.manager.pull("q")
        for _ in range(3):
            run.log("x" * 9_000)
        assert h.manager.health().ok
        h.manager.fail(run, "no")
        assert "and dead letters" in " ".join(h.manager.health().problems)


@pytest.mark.slow
def test_health_reports_more_than_ten_thousand_dead_letters(h):
    for count in (10_000, 1):
        cause = h.manager.push("cause")
        h.manager.push_batch("q", [JobSpec("job", depends_on=[cause])] * count)
        cause.cancel()
    assert "queue 'q' has more than 10,000 dead letters" in " ".join(h.manager.health().problems)
    h.queue("q").clean(0, state="failed", limit=1)
    assert h.manager.health().ok


def test_automatic_retries_leave_out_unrecoverable_and_expired_jobs(h):
    queue = h.queue("q")
    queue.dlq.configure(auto_retry=True, retry_interval=60)
    unrecoverable = dead_letter(h.manager)
    failed = queue.add("job", attempts=1)
    fail(h.manager)
    expired = queue.add("job", ttl=1)
    h.advance(hours=1)
    states = [job.refresh().state for job in (unrecoverable, failed, expired)]
    assert states == ["failed", "waiting", "failed"]


def test_a_job_that_never_started_is_retried_with_its_dependency(h):
    queue, other = h.queue("q"), h.queue("other")
    for each in (queue, other):
        each.dlq.configure(auto_retry=True, retry_interval=60, max_retries=2)
    download = queue.add("download", attempts=1)
    mail = other.add("mail", attempts=1, depends_on=[download])
    last = other.add("last", depends_on=[mail])
    for _ in range(2):
        fail(h.manager)
        assert [entry.next_retry_at for entry in other.dlq.entries()] == [None, None]
        h.advance(minutes=3)
        assert [mail.refresh().state, last.refresh().state] == ["waiting-children"] * 2
    h.manager.ack(h.manager.pull(queue))
    fail(h.manager, other)
    h.advance(seconds=61)
    assert [mail.refresh().state, last.refresh().state] == ["waiting", "waiting-children"]


def test_a_job_follows_a_dependency_that_was_retried_before_automatic_retries_were_on(h):
    first = h.manager.push("q", attempts=1)
    second = h.manager.push("other", depends_on=[first])
    fail(h.manager)
    first.retry()
    h.advance(seconds=1)
    assert second.refresh().state == "failed"
    h.queue("other").dlq.configure(auto_retry=True)
    h.advance(seconds=1)
    assert second.refresh().state == "waiting-children"


def test_a_job_follows_its_dependency_once_its_deduplication_key_is_free(h):
    queue = h.queue("q")
    queue.dlq.configure(auto_retry=True, retry_interval=60)
    download = queue.add("download", attempts=1)
    mail = queue.add("mail", depends_on=[download], deduplication=Deduplication("mail"))
    fail(h.manager)
    rival = queue.add("mail", deduplication=Deduplication("mail"), delay=DAY)
    h.advance(seconds=61)
    h.manager.ack(h.manager.pull(queue))
    assert mail.refresh().state == "failed"
    rival.remove()
    h.advance(seconds=61)
    assert mail.refresh().state == "waiting"


ADDS = {
    "add": lambda h, **options: h.queue("q").add("job", **options),
    "delayed": lambda h, **options: h.queue("q").add("job", delay=5, **options),
    "bulk": lambda h, **options: h.queue("q").add_bulk([JobSpec("a"), JobSpec("b", **options)]),
    "flow": lambda h, **options: FlowProducer(h.manager).add(
        FlowNode("q", "parent", children=[FlowNode("q", "child", **options)])
    ),
}


@pytest.mark.parametrize("how", ADDS)
def test_an_add_raises_if_it_asks_to_keep_more_than_the_queue_does(h, how):
    queue = h.queue("q")
    queue.dlq.configure(max_age=DAY, max_entries=10)
    for keep, cause in ((KeepJobs(age=DAY + 1), "max_age"), (KeepJobs(count=11), "max_entries")):
        with pytest.raises(ValidationError, match=f"exceeds the {cause} of .* queue 'q'"):
            ADDS[how](h, remove_on_fail=keep)
    assert queue.counts().total == 0
    ADDS[how](h, remove_on_fail=KeepJobs(age=DAY, count=10))
    ADDS[how](h, remove_on_fail=True)
    queue.dlq.configure()
    ADDS[how](h, remove_on_fail=KeepJobs(age=30 * DAY, count=20_000))


def test_a_scheduler_goes_on_if_its_job_asks_to_keep_more_than_the_queue_does(h):
    queue = h.queue("q")
    job = JobSpec("tick", remove_on_fail=KeepJobs(age=30 * DAY))
    queue.schedulers.upsert("tick", every=60, job=job)
    queue.dlq.configure(max_age=DAY)
    h.advance(seconds=61)
    queue.schedulers.run_now("tick")
    assert queue.counts().waiting == 2
