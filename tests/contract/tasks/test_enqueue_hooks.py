"""The hooks of `@tasks.enqueuing`, which run before a task is enqueued."""

import asyncio
import sqlite3
import threading
from contextlib import closing
from datetime import timedelta
from functools import partial

import pytest

from bunqueue_py import Deduplication, JobSpec, ManagerConfig, QueueManager, Tasks, ValidationError


@pytest.fixture
def tasks(h):
    return Tasks(h.manager, queue="q", attempts=3, backoff=0)


def echo(value=None):
    return value


def throw(name):
    raise {"key": KeyError, "os": OSError, "value": ValueError}[name]


@pytest.mark.threads
def test_a_hook_runs_in_the_caller_before_every_kind_of_enqueuing(manager):
    tasks, seen = Tasks(manager), []
    task = tasks.task(echo)

    @tasks.enqueuing
    def note(spec):
        assert threading.current_thread() is threading.main_thread()
        seen.append((spec.data["value"], manager.counts().total))

    async def main():
        await task.aio.delay(3)
        await task.aio.after(0.001, 4)
        await task.aio.at(manager.now, 5)
        return [result async for result in task.amap([6])]

    with tasks.workers():
        task.delay(0), task.after(0.001, 1), task.at(manager.now, 2)
        assert (asyncio.run(main()), list(task.map([7]))) == ([6], [7])
        task(8), task.spec(9), task.node(10)
    assert seen == [(n, n) for n in range(8)]


def noted_ids(tasks):
    """Returns a dict in which a hook notes `spec.id` by the task's argument."""
    ids = {}
    tasks.enqueuing(lambda spec: ids.update({spec.data["value"]: spec.id}))
    return ids


@pytest.mark.threads
def test_a_hook_sees_the_id_of_the_job_in_every_kind_of_enqueuing(manager):
    tasks = Tasks(manager)
    task = tasks.task(echo)
    ids = noted_ids(tasks)

    async def main():
        await task.aio.delay(0)
        return [result async for result in task.amap([1, 2])]

    with tasks.workers():
        assert asyncio.run(main()) == [1, 2]
        assert list(task.map([3, 4])) == [3, 4]
        task.delay(5)
        task.after(60, 6)
        task.using(custom_id="own").delay(7)
    assert [manager.get_job(ids[n]).data["value"] for n in range(8)] == list(range(8))
    assert task.spec().id is None


@pytest.mark.threads
@pytest.mark.not_on("postgres", reason="PostgreSQL refuses max_backlog_bytes")
def test_the_jobs_of_a_map_keep_their_ids_while_the_backlog_is_full():
    with QueueManager(config=ManagerConfig(max_backlog_bytes=30)) as manager:
        tasks = Tasks(manager)
        task = tasks.task(echo)
        ids = noted_ids(tasks)
        with tasks.workers():
            assert list(task.map(range(6))) == list(range(6))
        assert [manager.get_job(ids[n]).data["value"] for n in range(6)] == list(range(6))


def test_a_job_keeps_its_id_if_a_hook_replaces_the_spec_or_adds_it_again(h, tasks):
    task = tasks.task(echo)
    replacement = JobSpec(task.name, {"value": "replaced"})
    seen = []
    tasks.enqueuing(lambda spec: seen.append(spec) or replacement)
    tasks.enqueuing(seen.append)
    first = task.delay()
    second = task.delay()
    assert [spec.id for spec in seen] == [first.id, first.id, second.id, second.id]
    again = h.manager.push_batch("q", seen)
    assert len({first, second, *again}) == 6


@pytest.mark.parametrize("options", [{"custom_id": "k"}, {"deduplication": Deduplication("k")}])
def test_no_job_gets_the_id_that_a_hook_saw_for_a_duplicate(h, tasks, options):
    task = tasks.task(echo).using(**options)
    ids = noted_ids(tasks)
    assert task.delay("first").id == task.delay("again").id == ids["first"]
    assert h.manager.get_job(ids["again"]) is None


def test_a_hook_sees_the_id_of_a_job_in_a_transaction(h, tasks, engine, request, tmp_path):
    if engine == "postgres":
        connection = pytest.importorskip("psycopg").connect(request.getfixturevalue("address"))
    else:
        connection = sqlite3.connect(tmp_path / "shop.db")
    task = tasks.task(echo)
    ids = noted_ids(tasks)
    with closing(connection), connection, h.manager.joining(connection):
        task.delay("joined")
    assert h.manager.get_job(ids["joined"]).data == {"value": "joined"}


def test_hooks_change_or_replace_the_spec_in_their_order(h, tasks):
    task = tasks.task(tags=["own"])(echo)
    tasks.enqueuing(lambda spec: spec.options["tags"].append("traced"))

    def add(key, amount, spec):
        return JobSpec(spec.name, {key: spec.data[key] + amount}, **spec.options, priority=4)

    tasks.enqueuing(partial(add, "value", 1))
    jobs = [task.after(timedelta(days=1), 1), task.delay(2)]
    assert [(job.data, job.tags, job.priority) for job in jobs] == [
        ({"value": n}, ("own", "traced"), 4) for n in (2, 3)
    ]
    assert jobs[0].state == "delayed"


@pytest.mark.parametrize(
    ("hook", "error"), [(lambda spec: throw("os"), OSError), (lambda spec: False, ValidationError)]
)
def test_a_hook_that_raises_or_returns_no_spec_enqueues_nothing(h, tasks, hook, error):
    task = tasks.task(echo)
    tasks.enqueuing(hook)
    for call in (task.delay, lambda: asyncio.run(task.aio.delay()), lambda: list(task.map([1]))):
        with pytest.raises(error):
            call()
    assert h.manager.counts().total == 0


def test_schedules_run_no_hook_and_a_hook_must_be_a_plain_function(h, tasks):
    tasks.enqueuing(lambda spec: throw("os"))
    tasks.periodic(every=60)(echo)
    with tasks.workers():
        h.advance(seconds=61)
    assert h.manager.counts().completed == 1
    for wrong in (asyncio.sleep, "hook"):
        with pytest.raises(ValidationError, match="plain function"):
            tasks.enqueuing(wrong)
