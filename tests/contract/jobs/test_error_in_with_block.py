"""An `Exception` that ends the manager's `with` block fails the attempt of one pulled job."""

import asyncio
import threading
from contextlib import contextmanager

import pytest

from bunqueue_py import Ack, QueueManager, StorageError, ValidationError
from bunqueue_py.core.api import pulled_jobs


@contextmanager
def ending_with(error, errors):
    """Yields a manager with the jobs a, b and c, and then raises `error` in its block. Fills
    `errors` with the error of each job that has used an attempt when the manager closes."""
    with pytest.raises(type(error)) as caught, QueueManager() as manager:
        jobs = [manager.push("q", name=name, attempts=1) for name in "abc"]
        close = manager.close

        def note_and_close():
            for job in map(manager.get_job, [job.id for job in jobs]):
                if job.attempts_made:
                    errors[job.name] = job.error
            del manager.close
            close()

        manager.close = note_and_close
        yield manager
        raise error
    assert caught.value is error


def pull_twice(manager):
    return [manager.pull("q"), manager.pull("q")]


PULLS = {
    "pull": pull_twice,
    "batch": lambda manager: manager.pull_batch("q", 3),
    "aio": lambda manager: asyncio.run(manager.aio.pull_batch("q", 3, timeout=5)),
}
ENDS = {
    "ack": QueueManager.ack,
    "ack_batch": lambda manager, job: manager.ack_batch([Ack(job)]),
    "release": QueueManager.release,
    "release_owner": lambda manager, job: manager.release_owner("first"),
}


@pytest.mark.parametrize("pull", PULLS)
def test_only_the_first_pulled_job_fails(pull):
    errors = {}
    with ending_with(ValueError("bad"), errors) as manager:
        PULLS[pull](manager)
    assert list(errors) == ["a"]
    assert "bad" in errors["a"]


@pytest.mark.parametrize("end", ENDS)
def test_a_run_that_has_ended_is_skipped(end):
    errors = {}
    with ending_with(ValueError("bad"), errors) as manager:
        first = manager.pull("q", owner="first")
        manager.pull_batch("q", 2)
        ENDS[end](manager, first)
    assert list(errors) == ["b"]


def test_a_batch_of_acks_that_is_refused_ends_no_run():
    errors = {}
    with ending_with(ValueError("bad"), errors) as manager, pytest.raises(ValidationError):
        first, second = manager.pull_batch("q", 2)
        manager.ack_batch([Ack(first), second])
    assert list(errors) == ["a"]


@pytest.mark.parametrize("error", [KeyboardInterrupt(), SystemExit()], ids=repr)
def test_an_exit_uses_no_attempt(error):
    errors = {}
    with ending_with(error, errors) as manager:
        manager.pull("q")
    assert not errors


def test_a_job_that_another_thread_holds_by_now_is_left_alone():
    errors = {}
    with ending_with(ValueError("bad"), errors) as manager:
        manager.pull("q", owner="first")
        manager.release_owner("first")
        thread = threading.Thread(target=manager.pull, args=["q"])
        thread.start()
        thread.join()
    assert not errors


def test_a_problem_of_the_storage_does_not_replace_the_error(caplog):
    def fail(*arguments):
        raise StorageError("no answer")

    with ending_with(ValueError("bad"), {}) as manager:
        manager.pull("q")
        manager.fail = fail
    assert "no answer" in caplog.text


@pytest.mark.parametrize("pull", PULLS)
def test_runs_that_have_ended_elsewhere_are_forgotten_and_no_others(pull, monkeypatch):
    monkeypatch.setattr(pulled_jobs, "_SPARE", 2)
    errors = {}
    with ending_with(ValueError("bad"), errors) as manager:
        manager.pull("q")
        for _ in range(20):
            for job in PULLS[pull](manager):
                manager.backend.release(job.id, job.token, 0)
        assert len(manager._pulled) <= 6
    assert list(errors) == ["a"]


@pytest.mark.engine_independent
def test_after_a_restart_the_other_pulled_jobs_run_first(path):
    with pytest.raises(ValueError, match="bad"), QueueManager(path) as manager:
        bad, *others = (manager.push("q", backoff=3600) for _ in range(3))
        manager.pull_batch("q", 3)
        raise ValueError("bad")
    with QueueManager(path) as manager:
        failed = manager.get_job(bad.id)
        assert (failed.state, failed.attempts_made) == ("delayed", 1)
        pulled = [(job.id, job.attempt) for job in manager.pull_batch("q", 3)]
        assert pulled == [(job.id, 1) for job in others]
