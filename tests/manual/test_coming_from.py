"""The translations in docs/coming_from behave as their pages say.

The options come from a page's example, or from its first sentences. The other queues are not run.
"""

import ast
import re
from datetime import timedelta

import pytest

from bunqueue_py import Backoff, Deduplication, DelayJob, Tasks
from bunqueue_py.testing import Harness, hang
from tests.support import ROOT
from tests.support.manual import blocks_of

PEERS = ["apscheduler", "arq", "celery", "dramatiq", "huey", "procrastinate", "rq"]


def example_of(peer):
    page = (ROOT / "docs" / "coming_from" / f"{peer}.md").read_text(encoding="utf-8")
    if examples := [block.code for block in blocks_of(page) if "Tasks(" in block.code]:
        return examples[0]
    return f"Tasks({re.search(r'(attempts=[0-9]+)[)]?`', page)[1]})"


def options_of(peer, function):
    """Returns the keyword arguments that the page's example passes to `function`."""
    return {
        keyword.arg: eval(ast.unparse(keyword.value))
        for node in ast.walk(ast.parse(example_of(peer)))
        if isinstance(node, ast.Call) and ast.unparse(node.func) == function
        for keyword in node.keywords
    }


class Translation:
    """An application with a page's defaults and one task, which hangs until `body` is replaced."""

    def __init__(self, peer):
        self.peer = peer
        self.tasks = Tasks("jobs.db", **options_of(peer, "Tasks"))
        self.body = hang
        self.runs = 0
        # The decorators on the other pages show optional features, not the peer's defaults.
        options = options_of(peer, "tasks.task") if peer == "arq" else {}

        @self.tasks.task(**options)
        def work():
            self.runs += 1
            return self.body()

        self.work = work

    def workers(self):
        return self.tasks.workers(**options_of(self.peer, "tasks.workers"))


@pytest.fixture
def h(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with Harness(tmp_path / "harness.db") as harness:
        yield harness


@pytest.fixture(params=PEERS)
def app(request, h):
    translation = Translation(request.param)
    with translation.tasks.on(h.manager):
        yield translation


def test_an_exception_is_retried_as_often_as_by_the_peer(h, app):
    app.body = lambda: 1 / 0
    with app.workers():
        job = app.work.delay()
        h.drain(raise_errors=False)
    h.assert_failed(job)
    assert app.runs == (21 if app.peer == "dramatiq" else 1)


def test_a_killed_job_runs_again_only_if_the_peer_runs_it_again(h, app):
    app.workers().start()
    job = app.work.delay()
    h.run_until_idle()
    h.crash_and_restart()
    app.body = lambda: "done"
    with app.workers():
        h.drain(raise_errors=False)
    if app.peer in ("arq", "dramatiq"):
        h.assert_completed(job)
    else:
        h.assert_failed(job, "worker_lost")


def test_a_job_that_outlasts_a_shutdown_runs_again(h, app):
    with app.workers():
        job = app.work.delay()
        h.run_until_idle()
    app.body = lambda: "done"
    with app.workers():
        h.drain()
    h.assert_completed(job)
    assert app.runs == 2


def test_a_running_job_that_is_cancelled_fails_although_it_returns(h, app):
    job = app.work.delay()
    app.body = lambda: app.tasks.manager.cancel(job)
    with app.workers():
        h.drain(raise_errors=False)
    h.assert_failed(job, "cancelled")
    assert app.runs == 1


def test_a_timeout_is_retried_while_attempts_are_left(h, app):
    app.body = lambda: h.advance(seconds=2)
    with app.workers():
        job = app.work.using(timeout=1).delay()
        h.drain(raise_errors=False)
    h.assert_failed(job, "timeout")
    assert app.runs == {"arq": 5, "dramatiq": 21}.get(app.peer, 1)


@pytest.mark.parametrize("app", ["dramatiq"], indirect=True)
def test_the_default_time_limit_is_that_of_dramatiq(h, app):
    with app.workers():
        job = app.work.delay()
        h.advance(seconds=599)
        assert job.refresh().attempts_made == 0
        h.advance(seconds=2)
        assert job.refresh().attempts_made == 1


def test_the_time_limit_in_the_arq_example_fails_the_job_permanently(h):
    # The harness cannot advance asyncio's clock, so use a time limit that expires at once.
    code = example_of("arq").replace("timeout=300", "timeout=0")
    page = {"__name__": __name__}
    exec(code.replace("asyncio.run(main())", ""), page)
    with page["tasks"].on(h.manager), page["tasks"].workers():
        job = page["count"].delay("one")
        assert h.drain(raise_errors=False).runs == 1
    h.assert_failed(job, "unrecoverable")


@pytest.mark.parametrize("app", ["arq"], indirect=True)
@pytest.mark.parametrize(("error", "state"), [(DelayJob, "delayed"), (LookupError, "failed")])
def test_only_an_ordinary_exception_limits_how_often_a_job_is_postponed(h, app, error, state):
    @app.tasks.task(retry_on=LookupError, backoff=Backoff.fixed(60))
    def poll():
        raise error(60)

    with app.workers():
        job = poll.delay()
        h.advance(minutes=10, raise_errors=False)
    assert job.refresh().state == state


@pytest.mark.parametrize("app", ["huey"], indirect=True)
def test_a_restored_job_keeps_its_time(app):
    job = app.work.after(timedelta(days=1))
    app.tasks.manager.cancel(job)
    job.retry()
    assert job.refresh().state == "delayed"


@pytest.mark.parametrize("app", ["procrastinate"], indirect=True)
def test_a_group_runs_one_job_at_a_time_but_a_delayed_job_is_overtaken(h, app):
    app.tasks.worker_options(group_concurrency=1)
    locked = app.work.using(group="account-7")
    with app.workers():
        jobs = [locked.after(60), locked.delay(), locked.delay()]
        h.run_until_idle()
        assert [job.refresh().state for job in jobs] == ["delayed", "active", "waiting"]


@pytest.mark.parametrize("app", ["procrastinate"], indirect=True)
@pytest.mark.parametrize(("mode", "duplicate"), [("replace", False), ("skip", True)])
def test_only_replace_adds_a_job_during_the_run_as_a_queueing_lock_does(h, app, mode, duplicate):
    once = app.work.using(deduplication=Deduplication("k", mode=mode))
    with app.workers():
        once.delay()
        h.run_until_idle()
        assert once.delay().duplicate is duplicate


@pytest.mark.parametrize("app", ["dramatiq"], indirect=True)
def test_the_example_retries_for_weeks_as_dramatiq_does(h, app):
    app.body = lambda: 1 / 0
    with app.workers():
        job = app.work.delay()
        h.advance(days=14)
        assert job.refresh().state == "delayed"
        h.advance(days=60, raise_errors=False)
        assert app.runs == 21
