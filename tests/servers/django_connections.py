"""Handlers that report their connection to PostgreSQL, and checks that drop those connections.
`test_django_tasks_project.py` copies this file into a project."""

import asyncio
import threading
from queue import SimpleQueue

import django
from asgiref.sync import sync_to_async
from django.contrib.auth.models import User  # noqa: F401 - It cannot be imported before the setup.
from django.db import OperationalError, connections, transaction

from bunqueue_py import BatchOptions, Queue, QueueEvents, QueueManager, Tasks, Worker
from bunqueue_py.testing import Harness

tasks = Tasks("connections.db", attempts=1)


def session(alias):
    with connections[alias].cursor() as cursor:
        cursor.execute("select pg_backend_pid()")
        return cursor.fetchone()[0]


def drop(pid):
    with connections["old"].cursor() as cursor:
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
            for alias, attempts in [("young", 2), ("checked", 1)]:
                first = queue.add("job", alias).result(30)
                assert queue.add("job", alias).result(30) == first, (handler, options)
                drop(first)
                assert queue.add("job", alias, attempts=attempts, backoff=0).result(30) != first
            assert queue.add("job", "old").result(30) != queue.add("job", "old").result(30)


def check_threads_close_their_connections_when_they_end():
    def connect(*values):
        session("young")
        opened.put((threading.current_thread(), connections["young"]))

    def hang(job):
        connect()
        released.wait(30)

    def assert_closed():
        thread, connection = opened.get(timeout=30)
        thread.join(30)
        assert connection.connection is None, thread

    opened = SimpleQueue()
    released = threading.Event()
    with QueueManager() as manager, Worker(queue := Queue("q", manager), hang, max_hung=1):
        queue.add("job", timeout=0.5, attempts=1)
        replaced = opened.get(timeout=30)
        queue.add("job", timeout=0.5, attempts=1)
        opened.get(timeout=30)  # Another thread has taken the slot.
        released.set()
        opened.put(replaced)
        assert_closed()
    for handler in (connect, {"job": connect, "other": coroutine}):
        with QueueManager() as manager, Worker(queue := Queue("q", manager), handler):
            manager.events.subscribe(connect, types="completed")
            queue.add("job").result(30)
        assert_closed()
        assert_closed()


def check_a_pooled_connection_returns_to_its_pool():
    if django.VERSION < (5, 1):
        return
    for handler in (plain, coroutine):
        with QueueManager() as manager, Worker(queue := Queue("q", manager), handler):
            # The pool has only one connection. So `session` can get it on this thread only if the
            # worker has returned it to the pool after the job.
            assert queue.add("job", "pooled", attempts=1).result(30) == session("pooled")
            connections["pooled"].close()
    connections["pooled"].close_pool()


def untidy(job):
    """Returns the state in which it finds the connection, and leaves another state behind."""
    connection = connections["young"]
    found = [connection.get_autocommit(), len(connection.queries_log)]
    connection.force_debug_cursor = True
    session("young")
    connection.set_autocommit(False)
    return found


def check_each_run_starts_with_autocommit_and_an_empty_query_log():
    async def handler(job):
        if job.name == "wait":
            return await asyncio.to_thread(released.wait, 30)
        return await sync_to_async(untidy)(job)

    released = threading.Event()
    with QueueManager() as manager:
        on_thread, on_loop = Queue("thread", manager), Queue("loop", manager)
        with Worker(on_thread, untidy), Worker(on_loop, handler, concurrency=2):
            # This job stays active while the other jobs on the loop run, and shares their
            # connection.
            on_loop.add("wait")
            found = [queue.add("job").result(30) for queue in [on_thread, on_loop] * 2]
            released.set()
    assert found == [[True, 0]] * 4, found


def check_listeners_replace_old_and_broken_connections():
    def listener(*values):
        try:
            sessions.put(session(alias))
        except OperationalError:
            sessions.put(None)

    def next_session():
        queue.add("job")
        return sessions.get(timeout=30)

    sessions = SimpleQueue()
    for listen in [
        lambda: worker.on("completed", listener),
        lambda: events.on("completed", listener),
        lambda: manager.events.subscribe(listener, types="completed"),
    ]:
        with (
            QueueManager() as manager,
            QueueEvents(queue := Queue("q", manager)) as events,
            Worker(queue, lambda job: 1) as worker,
        ):
            listen()
            alias = "old"
            assert next_session() != next_session()
            alias = "young"
            drop(next_session())
            assert next_session() is None
            assert next_session() is not None


def check_the_harness_leaves_the_connections_of_the_test_alone():
    connections["old"].close()
    before = session("old")
    with Harness() as harness, Worker(queue := Queue("q", harness.manager), plain) as worker:
        worker.on("completed", lambda *values: None)
        harness.manager.events.subscribe(lambda event: None)
        job = queue.add("job", "old")
        harness.run_until_idle()
        assert job.result() == session("old") == before


def check_a_connection_stays_open_in_an_atomic_block():
    def handler(job):
        if job.name == "begin":
            block.__enter__()
        pid = session("old")
        if job.name == "end":
            block.__exit__(None, None, None)
        return pid

    block = transaction.atomic("old")
    with QueueManager() as manager, Worker(queue := Queue("q", manager), handler):
        assert queue.add("begin").result(30) == queue.add("end", attempts=1).result(30)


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


def check_coroutines_run_while_the_call_of_a_cancelled_run_goes_on():
    blocked, released = threading.Event(), threading.Event()

    def slow_query():
        session("old")
        blocked.set()
        released.wait(60)

    async def slow(job):
        await sync_to_async(slow_query)()

    async def quick(job):
        pass

    handlers = {"slow": slow, "known": quick, "new": quick}
    with QueueManager() as manager, Worker(queue := Queue("q", manager), handlers) as worker:
        queue.add("known").result(30)
        job = queue.add("slow")
        blocked.wait(30)
        worker.cancel(job)
        try:
            for name in ["known", "new", "known"]:
                queue.add(name).result(20)
        finally:
            released.set()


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
