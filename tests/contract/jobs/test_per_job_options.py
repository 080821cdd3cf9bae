"""A job keeps each value of its own, however it was added. A new option needs no entry here."""

from itertools import product

import pytest

from bunqueue_py import JobOptions, JobSpec, Repeat
from bunqueue_py.core.model.job_record import ExtrasRow
from bunqueue_py.core.model.options import PER_JOB

NAMES = sorted(PER_JOB & set(ExtrasRow._fields) & set(JobOptions.__annotations__))
NOT_TEXT = {"tags": ["x"]}


def added(queue, options):
    return queue.add("n", **options)


def scheduled(queue, options):
    queue.schedulers.upsert("s", every=60, job=JobSpec("n", **options))
    return queue.schedulers.run_now("s")


def repeated(queue, options):
    queue.add("n", repeat=Repeat(every=60), **options)
    queue.manager.ack(queue.manager.pull(queue))
    (successor,) = queue.get_jobs("delayed")
    return successor


REFUSED = [("sequence", scheduled), ("sequence", repeated)]
CASES = [case for case in product(NAMES, [added, scheduled, repeated]) if case not in REFUSED]


@pytest.mark.parametrize(("name", "make"), CASES)
def test_a_job_keeps_a_value_that_is_its_only_option(queue, name, make):
    value = NOT_TEXT.get(name, "x")
    assert make(queue, {name: value}).refresh().to_dict()[name] == value


def test_jobs_with_the_same_tags_change_independently(h):
    queue = h.queue("q")
    first, second = (queue.add("job", n, tags=["a"], attempts=1) for n in range(2))
    assert first.tags == second.tags == queue.add("job", 2, tags=("a",), group="g").tags
    running = h.manager.pull(queue, group=None)
    running.update_progress(50)
    h.manager.fail(running, "a bug")
    assert (list(first.refresh().tags), first.progress, first.state) == (["a"], 50, "failed")
    assert (list(second.refresh().tags), second.progress, second.attempts_made) == (["a"], 0, 0)
    assert second.failed_reason is None
