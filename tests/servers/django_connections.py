"""Handlers that report their connection to PostgreSQL, and checks that drop those connections.
`test_django_tasks_project.py` copies this file into a project."""

import asyncio
import threading

from asgiref.sync import sync_to_async
from django.contrib.auth.models import User  # noqa: F401 - It cannot be imported before the setup.
from django.db import connections, transaction

from bunqueue_py import BatchOptions, Queue, QueueManager, Tasks, Worker
from bunqueue_py.testing import Harness

tasks = Tasks("connections.db", attempts=1)


def session(alias):
    with connections[alias].cursor() as cursor:
        cursor.execute("select pg_backend_pid()")
        return cursor.fetchone()[0]


def drop(pid):
    with connections["young"].cursor() as cursor:
        cursor.execute("select pg_terminate_backend(%s, 30000)", [pid])


def plain(job):
    return session(job.data)


async def coroutine(job):
    return await sync_to_async(session)(job.data)


def batch(jobs):
    return [session(job.data) for job in jobs]


def querying_hook(job):
    session(job.data)
    try:
        yield
    finally:
        session(job.data)


def check_workers_keep_sound_connections_and_replace_broken_ones():
    for handler, options in [
        (plain, {}),
        (plain, {"around": [querying_hook]}),
        (coroutine, {}),
        ({"job": plain, "other": coroutine}, {}),
        (batch, {"batch": BatchOptions(2, 0)}),
        (plain, {"executor": "process"}),
        (coroutine, {"executor": "process"}),
        (batch, {"executor": "process", "batch": BatchOptions(2, 0)}),
    ]:
        with QueueManager() as manager, Worker(queue := Queue("q", manager), handler, **options):
            for alias, attempts in [("old", 2), ("checked", 1)]:
                first = queue.add("job", alias).result(30)
                assert queue.add("job", alias).result(30) == first, (handler, options)
                drop(first)
                assert queue.add("job", alias, attempts=attempts, backoff=0).result(30) != first


def check_a_broken_connection_stays_open_in_an_atomic_block():
    with Harness() as harness, transaction.atomic("old"):
        queue = Queue("q", harness.manager)
        with Worker(queue, lambda job: 1):
            drop(session("old"))
            connections["old"].errors_occurred = True
            queue.add("job")
            harness.run_until_idle()
            assert queue.counts().completed == 1
            assert not connections["old"].closed_in_transaction
            transaction.set_rollback(True, "old")


def check_a_coroutine_does_not_wait_for_the_busy_thread_of_sync_to_async():
    blocked, released = threading.Event(), threading.Event()

    async def handler(job):
        if job.name == "block":
            return await sync_to_async(lambda: blocked.set() or released.wait(30))()

    with QueueManager() as manager, Worker(queue := Queue("q", manager), handler, concurrency=2):
        blocking = queue.add("block")
        blocked.wait(30)
        queue.add("quick").result(20)
        released.set()
        assert blocking.result(30)


@tasks.around
def with_one_session(job):
    if job.queue == "coroutines":
        yield
    else:
        before = session("old")
        yield
        assert session("old") == before


@tasks.task(queue="threads")
def on_thread(alias):
    return session(alias)


@tasks.task(queue="processes", executor="process")
def in_process(alias):
    return session(alias)


@tasks.task(queue="coroutines")
async def on_loop(alias):
    return await sync_to_async(session)(alias)


@tasks.task(queue="coroutines")
async def beside_another_run():
    before = await sync_to_async(session)("old")
    await asyncio.to_thread(lambda: on_loop.delay("old").result(30))
    return await sync_to_async(session)("old") == before


def check_the_command_applies_the_maximum_age():
    for task in (on_thread, in_process, on_loop):
        assert task.delay("old").result(30) != task.delay("old").result(30), task
    assert on_loop.delay("young").result(30) == on_loop.delay("young").result(30)
    assert beside_another_run.delay().result(30)
