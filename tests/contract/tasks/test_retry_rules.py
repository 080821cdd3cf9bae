"""`retry_on` and `no_retry_on` of a task, and as defaults of `Tasks`."""

import pytest

from bunqueue_py import Tasks, ValidationError, as_completed
from tests.support.waiting import TIMEOUT


@pytest.fixture
def tasks(h):
    return Tasks(h.manager, queue="q", attempts=3, backoff=0)


def throw(name):
    raise {"key": KeyError, "os": OSError, "value": ValueError}[name]


@pytest.mark.parametrize("default", [{"retry_on": OSError}, {"no_retry_on": KeyError}])
def test_retry_rules_are_defaults_that_a_task_can_replace(h, default):
    def look_up():
        raise KeyError

    tasks = Tasks(h.manager, attempts=2, backoff=0, **default)
    jobs = [tasks.task(look_up).delay(), tasks.task(name="own", retry_on=KeyError)(look_up).delay()]
    with tasks.workers():
        h.run_until_idle(raise_errors=False)
    assert [job.refresh().attempts_made for job in jobs] == [1, 2]


def test_a_task_with_either_retry_option_ignores_both_of_the_worker(h, tasks):
    picky = tasks.task(name="picky", retry_on=KeyError)(throw)
    shy = tasks.task(name="shy", no_retry_on=[OSError])(throw)
    never = tasks.task(name="never", retry_on=())(throw)
    plain = tasks.task(throw)
    errors = ("key", "os", "value")
    jobs = [[task.delay(e) for e in errors] for task in (picky, shy, never, plain)]
    with tasks.workers(retry_on=(KeyError, OSError), no_retry_on=KeyError):
        h.drain(raise_errors=False)
    attempts = [[job.refresh().attempts_made for job in row] for row in jobs]
    assert attempts == [[3, 1, 1], [3, 1, 3], [1, 1, 1], [1, 3, 1]]


def test_a_periodic_task_takes_the_retry_options(h, tasks):
    runs = []

    @tasks.periodic(every=60, no_retry_on=KeyError)
    def tick():
        runs.append(1)
        raise KeyError

    with tasks.workers():
        h.advance(seconds=61, raise_errors=False)
    assert runs == [1]
    with pytest.raises(ValidationError, match="retry_on must be exception classes"):
        tasks.task(retry_on="KeyError")


IN_PROCESS = Tasks(queue="q", attempts=3, backoff=0)


@IN_PROCESS.task(retry_on=LookupError, executor="process")
def throw_in_process(name):
    throw(name)


@pytest.mark.slow
@pytest.mark.threads
def test_the_retry_options_of_a_task_apply_in_a_process(manager):
    with IN_PROCESS.on(manager), IN_PROCESS.workers():
        jobs = [throw_in_process.delay(name) for name in ("key", "os")]
        list(as_completed(jobs, TIMEOUT))
    assert [job.refresh().attempts_made for job in jobs] == [3, 1]
