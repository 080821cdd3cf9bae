"""The option `on_failure` of a task, on the Harness."""

import pytest

from bunqueue_py import (
    FlowProducer,
    JobSpec,
    JsonSerializer,
    KeepJobs,
    ManagerConfig,
    Tasks,
    ValidationError,
    current_job,
)
from bunqueue_py.testing import Harness, hang


@pytest.fixture
def tasks(h):
    return Tasks(h.manager, queue="q", attempts=1)


@pytest.fixture
def failed():
    return []


@pytest.fixture
def export(tasks, failed):
    @tasks.task(on_failure=failed.append)
    def export(how="raises"):
        if how == "raises":
            raise OSError("no space")
        return hang() if how == "hangs" else how

    return export


def reasons(jobs):
    return [str(job.failed_reason) for job in jobs]


def test_the_function_gets_the_failed_job_once_after_its_last_attempt(h, tasks, export, failed):
    with tasks.workers():
        job = export.using(attempts=2, backoff=10, custom_id="mine").delay("raises")
        export.delay("completes")
        h.run_until_idle()
        assert failed == []
        h.advance(seconds=60, raise_errors=False)
    (given,) = failed
    stored = job.refresh()
    assert (given.id, given.name, given.data) == (job.id, "export", {"how": "raises"})
    assert (given.state, given.custom_id, given.attempts_made) == ("failed", "mine", 2)
    assert "no space" in given.error
    assert given.to_dict() == stored.to_dict()
    counts = h.queue("q").counts()
    assert (counts.completed, counts.failed, counts.prioritized) == (1, 1, 0)


def test_failures_without_a_worker_are_reported_when_one_starts(h, tasks, export, failed):
    cancelled = export.delay()
    h.manager.cancel(cancelled)
    export.delay().discard()
    export.using(ttl=5).delay()
    h.advance(seconds=10)
    export.using(depends_on=[cancelled]).delay()
    with tasks.workers():
        h.run_until_idle()
    assert reasons(failed) == ["cancelled", "discarded", "ttl_expired", "dependency_failed"]


def test_a_timeout_and_a_lost_worker_are_reported(h, tasks, export, failed):
    with tasks.workers(concurrency=3):
        export.using(timeout=5).delay("hangs")
        lost = export.delay("hangs")
        h.advance(seconds=6)
        h.expire_lock(lost)
        h.advance(seconds=30)  # The first call waits for its hung handler.
    assert reasons(failed) == ["stalled", "timeout"]


def test_the_jobs_of_flows_batches_and_schedules_are_reported(h, tasks, export, failed):
    @tasks.periodic(every=60, on_failure=failed.append, tags=["night"])
    def sweep():
        raise OSError

    parent = export.node("parent")
    parent.children = [export.node()]
    FlowProducer(h.manager).add(parent)
    h.queue("q").add_bulk([export.spec()])
    h.queue("q").add("export", tags=["bunqueue:on_failure"])
    with tasks.workers():
        h.advance(seconds=61, raise_errors=False)
    assert sorted(job.name for job in failed) == ["export"] * 4 + ["sweep"]
    assert set(failed) == {entry.job for entry in h.queue("q").dlq.entries()}


def test_other_tags_do_not_turn_the_report_off(h, tasks, export, failed):
    export.using(tags=["mine"]).delay()
    tasks.enqueuing(lambda spec: JobSpec(spec.name, spec.data, attempts=1))
    export.delay()
    with tasks.workers():
        h.run_until_idle(raise_errors=False)
    assert len(failed) == 2


def test_each_failure_is_reported_although_the_dead_letter_is_gone(h, tasks, export, failed):
    job = export.delay()
    job.discard()
    job.retry()
    h.manager.cancel(job)
    h.queue("q").dlq.purge()
    with tasks.workers():
        h.run_until_idle()
    assert reasons(failed) == ["discarded", "cancelled"]
    assert [each.data for each in failed] == [{}, {}]


def test_a_task_that_keeps_few_dead_letters_is_reported(h, tasks, export, failed):
    export.using(remove_on_fail=KeepJobs(count=0)).delay()
    with tasks.workers():
        h.run_until_idle(raise_errors=False)
    assert (len(failed), len(h.queue("q").dlq)) == (1, 0)


def test_the_report_goes_before_the_backlog_and_runs_inside_the_hooks(h, tasks, export):
    runs = []

    @tasks.around
    def note(job):
        runs.append((job.name, job.tags))
        yield

    export.using(tags=["tenant"]).delay()
    export.delay("completes")
    with tasks.workers(concurrency=1, prefetch=1):
        h.run_until_idle(raise_errors=False)
    assert [name for name, _ in runs] == ["export", "export.on_failure", "export"]
    assert runs[1][1] == ("tenant",)


def test_a_function_that_raises_is_retried_and_becomes_a_dead_letter(h, tasks):
    attempts = []

    async def mark(job):
        attempts.append(current_job().attempts_made)
        if len(attempts) <= 3:
            raise ConnectionError(f"cannot mark {job.data['row']}")

    @tasks.task(on_failure=mark)
    def export(row):
        raise OSError

    dlq = h.queue("q").dlq
    with tasks.workers(no_retry_on=ConnectionError):
        export.delay(7)
        h.advance(seconds=600, raise_errors=False)
        assert attempts == [0, 1, 2]
        (entry,) = dlq.entries(name="export.on_failure")
        assert entry.job.data == {"row": 7}
        assert "cannot mark 7" in entry.error
        dlq.retry(entry.job)
        h.advance(seconds=600)
    assert (len(attempts), len(dlq)) == (4, 1)


def test_a_task_without_the_option_adds_nothing(h, tasks, export):
    @tasks.task
    def plain():
        raise OSError

    job = plain.delay()
    with tasks.workers():
        h.run_until_idle(raise_errors=False)
    assert (job.tags, h.added("q")) == ((), [job])


@pytest.mark.engine_independent
def test_combinations_that_cannot_work_are_refused(h, tasks, export):
    def work(): ...

    def generator(job):
        yield

    for wrong in ("mark", generator, lambda: None, lambda error, task_id, args: None):
        with pytest.raises(ValidationError, match="on_failure"):
            tasks.task(on_failure=wrong)(work)
    with pytest.raises(ValidationError, match="on_failure"):
        tasks.task(on_failure=print, name="n" * 256)(work)
    tasks.task(name="export.on_failure")(work)
    with pytest.raises(ValidationError, match="another name"):
        tasks.workers()


@pytest.mark.parametrize(
    "sweep",
    [lambda queue: queue.drain(), lambda queue: len(queue.clean(0, state="prioritized", limit=1))],
    ids=["drain", "clean"],
)
def test_deleting_the_backlog_keeps_the_reports(h, tasks, export, failed, sweep):
    h.manager.cancel(export.delay())
    h.advance(seconds=1)
    export.using(priority=1).delay()
    h.advance(seconds=1)
    assert sweep(h.queue("q")) == 1
    with tasks.workers():
        h.run_until_idle()
    assert reasons(failed) == ["cancelled"]


@pytest.mark.not_on("shared", reason="immediate=True is for the jobs that the owner adds")
@pytest.mark.parametrize("end", ["cancel", "discard"])
def test_immediate_mode_reports_a_job_that_is_ended_by_a_call(failed, end):
    with Harness(immediate=True) as h:
        tasks = Tasks(h.manager)

        @tasks.task(on_failure=failed.append)
        def export(): ...

        with tasks.workers():
            job = export.after(60)
            assert getattr(h.manager, end)(job)
            assert failed == [job]


def test_only_the_call_for_a_job_that_has_started_uses_the_rate_limit(h, tasks, export, failed):
    h.queue("q").limits.set_rate_limit(2, per=60)
    h.manager.cancel(export.delay())
    export.using(ttl=1).delay()
    h.advance(seconds=3)
    export.delay("raises")
    last = export.delay("completes")
    with tasks.workers(concurrency=1):
        h.run_until_idle(raise_errors=False)
    assert reasons(failed) == ["cancelled", "ttl_expired", "max_attempts_exceeded"]
    assert last.refresh().state == "waiting"


def alert(job): ...


def work(): ...


@pytest.mark.parametrize("is_async", [False, True])
def test_the_delay_of_a_task_as_on_failure_is_refused(tasks, is_async):
    alerting = tasks.task(alert)
    tasks.task(name="a", on_failure=alerting)(work)
    tasks.task(name="b", on_failure=lambda job: alerting.delay(job.id))(work)
    tasks.workers().start().close()
    for name in "cd":
        tasks.task(name=name, on_failure=(alerting.aio if is_async else alerting).delay)(work)
    with pytest.raises(ValidationError, match="can never enqueue 'alert'"):
        tasks.workers()


def test_on_failure_may_be_a_delay_that_could_store_the_job(tasks, caplog):
    class OwnSerializer(JsonSerializer): ...

    with Harness(config=ManagerConfig(serializer=OwnSerializer())) as other:
        for each in (tasks, Tasks(other.manager)):
            each.task(on_failure=each.task(alert).delay)(work)
            tasks.enqueuing(lambda spec: spec)
            each.workers().start().close()
    assert caplog.messages == []
