"""The harness refuses the workers and options that production refuses."""

from functools import wraps
from unittest.mock import patch

import pytest

from bunqueue_py import Backoff, QueueManager, Recycle, Tasks, ValidationError
from bunqueue_py.testing import Harness
from bunqueue_py.testing.scope import Mode
from bunqueue_py.testing.suite import Suite

LAMBDA_BACKOFF = Backoff.custom(lambda attempt, error: 5)


def work():
    return 1


def test_an_async_task_under_a_plain_decorator_fails(h):
    async def fetch():
        return 1

    tasks = Tasks(h.manager)
    job = tasks.task(wraps(fetch)(lambda: fetch())).delay()
    with tasks.workers(), pytest.raises(TypeError, match="async def"):
        h.run_until_idle()
    assert job.refresh().attempts_made == 1


def test_prefetch_is_refused_for_an_async_handler(h):
    async def handle(job):
        pass

    with pytest.raises(ValidationError, match="prefetch is for handlers on threads"):
        h.worker("q", handle, prefetch=2)


def test_recycle_is_refused_without_processes(h):
    tasks = Tasks(h.manager)
    tasks.task(work)
    tasks.worker_options(recycle=Recycle(jobs=100))
    with pytest.raises(ValidationError, match="recycle applies only to worker processes"):
        tasks.workers()


def test_a_process_task_that_cannot_be_imported_is_refused(h):
    tasks = Tasks(h.manager)

    @tasks.task(executor="process")
    def local():
        return 1

    with pytest.raises(ValidationError, match="local"):
        tasks.workers()


def test_a_process_task_whose_name_the_test_has_patched_is_not_refused(h):
    tasks = Tasks(h.manager)
    job = tasks.task(executor="process")(work).delay()
    with patch(f"{__name__}.work"), tasks.workers():
        assert h.drain().completed == [job]


@pytest.mark.parametrize("has_crashed", [False, True])
def test_a_lambda_as_a_backoff_is_refused_in_place_of_a_file(h, path, has_crashed):
    tasks = Tasks(path)
    task = tasks.task(backoff=LAMBDA_BACKOFF)(work)
    with tasks.on(h.manager):
        if has_crashed:
            h.crash_and_restart()
        with pytest.raises(ValidationError, match="backoff"):
            task.delay()
    assert not path.exists()


def wait_a_second(attempt, error):
    return 1


def test_a_backoff_whose_name_the_test_has_patched_is_not_refused(h, path):
    tasks = Tasks(path)
    task = tasks.task(backoff=Backoff.custom(wait_a_second))(work)
    with tasks.on(h.manager), patch(f"{__name__}.wait_a_second"):
        assert task.delay().state == "waiting"


def test_a_lambda_as_a_backoff_is_accepted_in_place_of_memory():
    with QueueManager() as real, Harness() as h:
        tasks = Tasks(real)
        with tasks.on(h.manager):
            assert tasks.task(backoff=LAMBDA_BACKOFF)(work).delay().state == "waiting"


def test_the_harness_of_a_suite_refuses_what_the_file_would(path):
    suite = Suite(Mode.RECORDING)
    task = Tasks(path).task(backoff=LAMBDA_BACKOFF)(work)
    with suite.running(), suite.test(), pytest.raises(ValidationError, match="backoff"):
        task.delay()
