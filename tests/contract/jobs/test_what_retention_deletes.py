"""What goes with a job that retention deletes, and what must outlast it."""

import pytest

from bunqueue_py import (
    FlowNode,
    FlowProducer,
    KeepJobs,
    ManagerConfig,
    ResultExpiredError,
    Tasks,
    as_completed,
)
from bunqueue_py.testing import Harness

HOUR = KeepJobs(age=3_600)


def test_an_age_limit_erases_the_result_with_the_job(h):
    h.worker("q", lambda job: "an address")
    aged, counted = (
        h.queue("q").add("n", remove_on_complete=keep) for keep in (HOUR, KeepJobs(count=0))
    )
    h.advance(seconds=3_599)
    assert aged.result() == "an address"
    h.advance(seconds=1)
    assert counted.result() == "an address"
    with pytest.raises(ResultExpiredError):
        aged.result()


def test_a_result_stays_until_its_age_limit_although_a_count_has_deleted_its_job(h):
    h.worker("q", lambda job: "an address")
    first, _ = (h.queue("q").add("n", remove_on_complete=KeepJobs(count=1, age=60)) for _ in "ab")
    h.advance(seconds=59)
    assert (h.manager.get_job(first.id), first.result()) == (None, "an address")
    h.advance(seconds=1)
    with pytest.raises(ResultExpiredError):
        first.result()


@pytest.mark.engine_independent
def test_results_that_the_cache_has_evicted_leave_no_deadlines_behind():
    with Harness(config=ManagerConfig(keep_results=5)) as h:
        h.worker("q", lambda job: "an address")
        keep = KeepJobs(count=0, age=60)
        jobs = [h.queue("q").add("n", remove_on_complete=keep) for _ in range(300)]
        h.advance(seconds=59)
        results = h.manager.backend.state.results
        assert jobs[-5].result() == "an address"
        assert len(results._ends) < 100
        h.advance(seconds=1)
        assert (len(results), results._ends) == (0, [])


@pytest.mark.threads
def test_a_count_beside_an_age_takes_no_result_from_its_readers(manager):
    tasks = Tasks(manager)

    @tasks.task(remove_on_complete=KeepJobs(count=1, age=3_600))
    def same(number):
        return number

    with tasks.workers(concurrency=2):
        assert list(same.map(range(30))) == list(range(30))
        done = as_completed(same.delay(number) for number in range(30))
        assert sorted(job.result() for job in done) == list(range(30))


def test_a_dead_letter_keeps_the_result_that_it_depends_on(h):
    export = h.queue("q").add("export", remove_on_complete=HOUR)
    mail = h.queue("q").add("mail", depends_on=[export], attempts=1)
    h.manager.ack(h.manager.pull("q"), "an address")
    h.manager.fail(h.manager.pull("q"), "down")
    h.advance(days=2)
    mail.retry()
    run = h.manager.pull("q")
    assert run.child_result("export") == "an address"
    h.manager.ack(run)
    with pytest.raises(ResultExpiredError):
        export.result()


def test_a_caller_that_waits_gets_a_result_that_is_erased_at_once(h):
    def ask(job):
        return h.queue("q").add("n", remove_on_complete=KeepJobs(count=0, age=0.001)).result()

    h.worker("q", lambda job: "an address")
    h.worker("callers", ask)
    caller = h.queue("callers").add("n")
    h.run_until_idle()
    assert caller.result() == "an address"


def order(h):
    children = [FlowNode("q", name, remove_on_complete=True) for name in ("pay", "pack")]
    FlowProducer(h.manager).add(FlowNode("q", "order", children=children))
    for job in h.manager.pull_batch("q", 2):
        h.manager.ack(job, job.name.upper())


def test_child_result_finds_a_child_that_was_deleted(h):
    order(h)
    run = h.manager.pull("q")
    assert [run.child_result(name) for name in ("pay", "pack")] == ["PAY", "PACK"]


@pytest.mark.engine_independent
def test_the_name_of_a_deleted_child_survives_a_restart(path):
    with Harness(path) as h:
        order(h)
        h.crash_and_restart()
        assert h.manager.pull("q").child_result("pack") == "PACK"


@pytest.mark.engine_independent
@pytest.mark.parametrize("group", [None, "acme"])
def test_a_rate_limit_survives_a_restart_although_its_jobs_were_deleted(path, group):
    with Harness(path) as h:
        queue = h.queue("q")
        (queue.groups[group] if group else queue.limits).set_rate_limit(2, per=3_600)
        began, minutes = h.now, []
        for _ in range(6):
            queue.add("n", group=group, remove_on_complete=True)
        h.worker(queue, lambda job: minutes.append((job.now - began).seconds // 60))
        for _ in range(6):
            h.advance(minutes=25)
            h.crash_and_restart()
        assert minutes == [0, 0, 60, 60, 120, 120]
