"""A handler gets the truth about its children, or an error."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest

from bunqueue_py import FlowNode, FlowProducer, LockError, ResultExpiredError, steps

READS = {
    "values": lambda manager, job: job.children_values(),
    "failed": lambda manager, job: job.failed_children(),
    "ignored": lambda manager, job: job.ignored_failures(),
    "unprocessed": lambda manager, job: job.unprocessed_children(),
    "by id": lambda manager, job: manager.children_values(job.id),
    "tree": lambda manager, job: FlowProducer(manager).get(job),
}


@pytest.fixture
def bill(h):
    """A parent whose children have completed."""
    items = [FlowNode("items", "item", price) for price in (40, 2)]
    flow = FlowProducer(h.manager).add(FlowNode("bills", "bill", children=items, backoff=10))
    complete_items(h)
    return flow.job.refresh()


def complete_items(h):
    while item := h.manager.pull("items"):
        h.manager.ack(item, item.data)


@pytest.mark.parametrize("read", READS)
def test_a_handler_without_its_lock_gets_an_error(h, bill, read):
    seen = []

    def handle(job):
        READS[read](h.manager, job)
        h.manager.fail(job, "taken away")
        try:
            READS[read](h.manager, job)
        except LockError as error:
            seen.append(error.job_id)

    h.worker("bills", handle)
    h.run_until_idle()
    assert seen == [bill.id]


@pytest.mark.parametrize("end", ["ack", "fail"])
def test_a_pulled_job_can_be_read_after_its_run(h, bill, end):
    job = h.manager.pull("bills")
    getattr(h.manager, end)(job, "over")
    assert list(job.children_values().values()) == [40, 2]


@pytest.mark.parametrize("read", READS)
def test_a_handler_can_read_after_it_has_acknowledged_its_own_job(h, bill, read):
    seen = []

    def handle(job):
        h.manager.ack(job)
        READS[read](h.manager, job)
        seen.extend(job.children_values().values())

    h.worker("bills", handle)
    h.run_until_idle()
    assert seen == [40, 2]


def test_a_cancelled_handler_still_finds_the_children_to_clean_up(h, bill):
    seen = []

    def handle(job):
        child = job.add_child(FlowNode("items", "item"))
        h.manager.cancel(job.id)
        seen.append(job.unprocessed_children() == [child.id])

    h.worker("bills", handle)
    h.run_until_idle()
    assert seen == [True]


def test_a_handler_does_not_miss_a_child_that_runs_again(h, bill):
    sums = []

    def handle(job):
        h.manager.retry(bill.children_ids[0])
        for offset in (0, 1):
            with suppress(ResultExpiredError):
                sums.append(sum(job.children_values(offset).values()))

    h.worker("bills", handle)
    h.run_until_idle()
    assert sums == [2]


def test_a_thread_of_the_handler_does_not_miss_a_child_that_runs_again(h, bill):
    errors = []

    def handle(job):
        h.manager.retry(bill.children_ids[0])
        with ThreadPoolExecutor() as pool:
            errors.append(type(pool.submit(job.children_values).exception()))

    h.worker("bills", handle)
    h.run_until_idle()
    assert errors == [ResultExpiredError]


def test_a_pulled_job_requires_all_results_only_during_its_run(h, bill):
    job = h.manager.pull("bills")
    h.manager.retry(bill.children_ids[0])
    with pytest.raises(ResultExpiredError):
        job.children_values()
    assert list(bill.refresh().children_values().values()) == [2]
    h.manager.ack(job)
    assert list(job.children_values().values()) == [2]


def test_a_step_does_not_take_a_child_that_runs_again_for_removed(h):
    def handle(job):
        return steps.start("item", FlowNode("items", "item", 42)).result()

    job = h.manager.push("bills", attempts=1)
    h.worker("bills", handle)
    h.run_until_idle()
    complete_items(h)
    h.manager.retry(job.refresh().children_ids[0])
    h.run_until_idle()
    complete_items(h)
    h.run_until_idle()
    assert job.result() == 42
