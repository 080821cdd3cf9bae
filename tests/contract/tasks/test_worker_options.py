"""`tasks.worker_options`, and which source of an option wins."""

import pytest

from bunqueue_py import Recycle, Tasks, ValidationError


def report(region):
    return region


def application(where, *queues):
    tasks = Tasks(where)
    return tasks, *(tasks.task(queue=queue)(report) for queue in queues or ["q"])


@pytest.mark.parametrize("given, of_mail", [({}, 8), ({"concurrency": 4}, 4)])
def test_a_queue_wins_over_the_call_which_wins_over_the_general_options(
    h, given, of_mail, monkeypatch
):
    tasks, on_gpu, _ = application(h.manager, "gpu", "mail")
    monkeypatch.setitem(globals(), "report", on_gpu)  # A process imports the task by its name.
    tasks.worker_options("gpu", concurrency=2, executor="process", recycle=Recycle(jobs=1))
    tasks.worker_options(concurrency=8)
    with tasks.workers(**given):
        found = {each.queues[0]: each.concurrency for each in h.manager.workers.list()}
    assert found == {"gpu": 2, "mail": of_mail}


def test_only_an_executor_that_is_given_wins_over_the_general_options(h, monkeypatch):
    tasks, task = application(h.manager)
    monkeypatch.setitem(globals(), "report", task)
    tasks.worker_options(executor="process")
    tasks.workers(recycle=Recycle(jobs=1))
    with pytest.raises(ValidationError, match="only to worker processes"):
        tasks.workers(executor="thread", recycle=Recycle(jobs=1))


def test_the_retry_rules_of_a_queue_replace_both_general_rules(h):
    tasks = Tasks(h.manager, attempts=2, backoff=0)
    tasks.worker_options(no_retry_on=Exception)
    tasks.worker_options("mail", retry_on=OSError)

    @tasks.task(queue="mail")
    def send():
        raise OSError

    with tasks.workers():
        job = send.delay()
        h.run_until_idle(raise_errors=False)
    assert job.refresh().attempts_made == 2


def test_the_hooks_of_all_declarations_run(h):
    entered = []

    def hook(name):
        def run(job):
            entered.append(name)
            yield

        return [run]

    tasks, task = application(h.manager)
    tasks.worker_options("q", around=hook("queue"))
    tasks.worker_options(around=hook("all"))
    with tasks.workers(around=hook("call")):
        task.delay("eu")
        h.run_until_idle()
    assert entered == ["all", "call", "queue"]


@pytest.mark.engine_independent
def test_wrong_worker_options_are_refused_without_opening_the_storage(tmp_path):
    tasks, _ = application(tmp_path / "jobs.db")
    with pytest.raises(TypeError, match="'threads' is no worker option"):
        tasks.worker_options(threads=2)
    with pytest.raises(ValidationError, match="concurrency"):
        tasks.worker_options(concurrency=0)
    tasks.worker_options("gpu", executor="thread")
    with pytest.raises(ValidationError, match="'gpu', which has no task"):
        tasks.workers()
    tasks.task(queue="gpu", executor="process")(report)
    with pytest.raises(ValidationError, match="another executor"):
        tasks.workers()
    assert list(tmp_path.iterdir()) == []


def test_the_error_for_a_general_option_names_the_queue_that_it_does_not_fit(h):
    tasks, *_ = application(h.manager, "gpu", "mail")
    tasks.worker_options(heartbeat_interval=10)
    tasks.worker_options("mail", lock_duration=5)
    with pytest.raises(ValidationError, match="queue 'mail': heartbeat_interval must be under"):
        tasks.workers()
