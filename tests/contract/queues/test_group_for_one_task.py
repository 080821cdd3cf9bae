"""A group of its own limits or pauses one task of a shared queue."""

from types import SimpleNamespace

import pytest

from bunqueue_py import Queue, RateLimited, Tasks, ValidationError, current_job
from tests.support.waiting import TIMEOUT, Gate, until


def application(manager, **defaults):
    tasks, order = Tasks(manager, **defaults), []

    @tasks.task(group="slow")
    def export():
        order.append("export")

    @tasks.task
    def notify(followers=0):
        order.append("notify")
        if followers:
            notify.delay(followers - 1)

    queue = Queue("default", manager)
    return SimpleNamespace(tasks=tasks, queue=queue, export=export, notify=notify, order=order)


@pytest.fixture
def app(h):
    return application(h.manager, group="other")


@pytest.mark.parametrize(("defaults", "position"), [({}, 21), ({"group": "other"}, 0)])
def test_other_tasks_starve_the_task_unless_they_have_a_group(h, caplog, defaults, position):
    app = application(h.manager, **defaults)
    app.export.delay()
    app.notify.delay(followers=20)
    with app.tasks.workers():
        h.run_until_idle()
    assert app.order.index("export") == position
    assert not caplog.records


def test_a_pause_and_a_rate_limit_apply_only_to_the_task(h, app):
    slow = app.queue.groups["slow"]
    slow.set_rate_limit(1, per=60)
    slow.pause()
    for task in (app.export, app.notify) * 2:
        task.delay()
    with app.tasks.workers():
        h.run_until_idle()
        assert app.order == ["notify", "notify"]
        slow.resume()
        h.advance(seconds=30)
        assert app.order.count("export") == 1
        h.advance(seconds=31)
        assert app.order.count("export") == 2


def test_a_concurrency_limit_applies_only_to_the_task(h, app):
    app.queue.groups["slow"].set_concurrency(1)
    for task in (app.export, app.notify) * 2:
        task.delay()
    pulled = h.manager.pull_batch(app.queue, 4)
    assert sorted(job.name for job in pulled) == ["export", "notify", "notify"]


@pytest.mark.engine_independent
def test_a_task_cannot_have_both_group_and_group_by(app):
    with pytest.raises(ValidationError, match="computes its group"):

        @app.tasks.task(group="slow", group_by="customer")
        def sync(customer): ...


def test_a_job_with_another_group_or_added_by_name_ignores_the_pause(h, app):
    app.queue.groups["slow"].pause()
    jobs = [app.export.using(group="acme").delay(), app.queue.add("export", {}), app.export.delay()]
    with app.tasks.workers():
        h.run_until_idle()
    assert [job.refresh().state for job in jobs] == ["completed", "completed", "waiting"]


def test_a_priority_does_not_overtake_the_other_group(h, app):
    for task in (app.export, app.notify.using(priority=9)) * 2:
        task.delay()
    with app.tasks.workers():
        h.run_until_idle()
    assert app.order in (["export", "notify"] * 2, ["notify", "export"] * 2)


def test_rate_limited_leaves_the_other_group_running(h, app):
    @app.tasks.task
    def fetch():
        raise RateLimited(60)

    fetch.delay()
    with app.tasks.workers():
        h.run_until_idle()
        app.notify.delay()
        app.export.delay()
        h.run_until_idle()
    assert app.order == ["export"]


@pytest.mark.threads
def test_group_concurrency_limits_the_other_tasks_together(manager):
    app, gate = application(manager, group="other"), Gate()

    @app.tasks.task
    def block():
        gate(current_job())

    with app.tasks.workers(concurrency=4, group_concurrency=1):
        try:
            block.delay()
            gate.await_begun()
            app.notify.delay()
            app.export.delay().result(timeout=TIMEOUT)
            assert app.queue.groups["other"].pending() == 1
        finally:
            gate.open.set()
        until(lambda: app.order == ["export", "notify"], "notify runs after block")
