"""Nothing mutable is shared between a caller, a handler and its listeners."""

import asyncio
from unittest.mock import patch

import pytest

from bunqueue_py import JobSpec, Queue, QueueEvents, SerializationError, Tasks, steps


def send(message, before=None): ...


def first(): ...


def task_of(queue):
    return Tasks(queue=queue).task(send)


def pipeline(queue, message, tags):
    before = Tasks(queue=queue).task(first).result_of()
    return task_of(queue).using(tags=tags).aio.delay(message, before)


ADDS = {
    "add": lambda q, message, tags: q.aio.add("send", {"message": message}, tags=tags),
    "push": lambda q, message, tags: q.manager.aio.push(q, {"message": message}, tags=tags),
    "push by name": lambda q, message, tags: q.manager.aio.push(
        q, data={"message": message}, tags=tags
    ),
    "add_bulk": lambda q, message, tags: q.aio.add_bulk(
        [JobSpec("send", {"message": message}, tags=tags)]
    ),
    "push_batch": lambda q, message, tags: q.manager.aio.push_batch(
        q, [task_of(q).using(tags=tags).spec(message)]
    ),
    "delay": lambda q, message, tags: task_of(q).using(tags=tags).aio.delay(message),
    "pipeline": pipeline,
}


async def change_after_the_start(call, *values):
    """Clears the values as soon as the call has reached its first `await`."""
    running = asyncio.ensure_future(call)
    await asyncio.sleep(0)
    for value in values:
        value.clear()
    return await running


@pytest.fixture
def late_thread(manager, monkeypatch):
    """Makes calls on other threads begin only after the event loop has gone on."""
    off_loop = manager.backend.off_loop

    async def late(call):
        await asyncio.sleep(0.01)
        return await off_loop(call)

    monkeypatch.setattr(manager.backend, "off_loop", late)
    monkeypatch.setattr(manager.backend, "may_block", True, raising=False)


@pytest.mark.threads
@pytest.mark.usefixtures("late_thread")
class TestAsyncCalls:
    @pytest.mark.parametrize("add", ADDS.values(), ids=ADDS)
    def test_an_add_stores_the_values_of_its_start(self, queue, add):
        message, tags = {"to": "ada"}, ["mail"]
        added = asyncio.run(change_after_the_start(add(queue, message, tags), message, tags))
        job = (added[0] if isinstance(added, list) else added).refresh()
        assert (job.data["message"], job.tags) == ({"to": "ada"}, ("mail",))

    def test_an_ack_stores_the_result_of_its_start(self, manager, queue):
        job, result = queue.add("sum"), [6]
        ack = manager.aio.ack(manager.pull(queue), result)
        asyncio.run(change_after_the_start(ack, result))
        assert job.result(0) == [6]

    def test_a_replaced_method_gets_a_copy_of_the_data(self, manager):
        class WithTenant(Queue):
            def add(self, name, data=None, **options):
                return super().add(name, {**data, "tenant": 1}, **options)

        queue, data = WithTenant("q", manager), {"to": "ada"}
        job = asyncio.run(change_after_the_start(queue.aio.add("send", data), data))
        assert job.data == {"to": "ada", "tenant": 1}
        with patch.object(manager, "push") as push:
            asyncio.run(Queue("q", manager).aio.add("send", [1]))
        assert push.call_args.args == ("q", [1])

    def test_a_long_batch_keeps_its_dependencies_and_names_a_bad_job(self, queue):
        specs = [JobSpec("part", n) for n in range(300)]
        jobs = asyncio.run(queue.aio.add_bulk([JobSpec("sum", depends_on=[specs[-1]]), *specs]))
        assert list(jobs[0].depends_on) == [jobs[-1].id]
        with pytest.raises(SerializationError, match=r"jobs\[300\]"):
            asyncio.run(queue.aio.add_bulk([*specs, ("bad", object())]))


@pytest.mark.threads
@pytest.mark.engine_independent
def test_the_add_that_opens_the_storage_has_the_values_of_its_start(path):
    tasks, message = Tasks(path), {"to": "ada"}
    job = asyncio.run(change_after_the_start(tasks.task(send).aio.delay(message), message))
    assert job.data == {"message": {"to": "ada"}}
    tasks.close()


def pairs(queue):
    row = {}
    for row["n"] in range(40):
        yield "job", row


def one_spec(queue):
    spec = JobSpec("job", {"n": 0, "nested": []})
    for spec.data["n"] in range(40):
        yield spec


def task_specs(queue):
    task, row = task_of(queue), {}
    for row["n"] in range(40):
        yield task.spec(row)


BULK_ADDS = {
    "add_bulk": Queue.add_bulk,
    "with defaults": lambda q, jobs: Queue(q.name, q.manager, defaults={"lifo": True}).add_bulk(
        jobs
    ),
    "aio.add_bulk": lambda q, jobs: asyncio.run(q.aio.add_bulk(jobs)),
    "aio.push_batch": lambda q, jobs: asyncio.run(q.manager.aio.push_batch(q, jobs)),
}


@pytest.mark.parametrize("add", BULK_ADDS.values(), ids=BULK_ADDS)
@pytest.mark.parametrize("generator", [pairs, one_spec, task_specs])
def test_a_generator_may_reuse_its_objects(queue, generator, add):
    rows = [job.data.get("message", job.data) for job in add(queue, generator(queue))]
    assert [row["n"] for row in rows] == list(range(40))


def test_the_jobs_of_a_generator_keep_their_hooks_dependencies_and_errors(queue):
    tasks = Tasks(queue=queue)
    tasks.enqueuing(lambda spec: spec.data["message"].append("hook"))
    task = tasks.task(send)
    before = task.spec([])
    jobs = queue.add_bulk(iter([task.using(depends_on=[before]).spec([]), before]))
    assert (list(jobs[0].depends_on), jobs[1].data) == ([jobs[1].id], {"message": ["hook"]})
    with pytest.raises(SerializationError, match=r"jobs\[1\]"):
        queue.add_bulk(iter([("good", [1]), ("bad", [object()])]))


@pytest.mark.engine_independent
def test_default_options_are_copied(manager):
    tags = ["mail"]
    queue = Queue("q", manager, defaults={"tags": tags})
    tasks = [Tasks(manager, tags=tags).task(first), Tasks(manager).task(tags=tags)(first)]
    tags.clear()
    assert {job.tags for job in (queue.add("job"), *(t.delay() for t in tasks))} == {("mail",)}


def test_each_listener_gets_its_own_job_and_result(h):
    seen = []

    def listener(job, result=None):
        seen.append((job.data.copy(), result and result.copy()))
        job.data.clear()
        (result or []).clear()

    def handler(job):
        job.data.append("changed")
        return ["result"]

    def event_listener(event):
        seen.append(event.result.copy())
        event.result.clear()

    worker, events = h.worker("q", handler), QueueEvents(h.queue("q"))
    for _ in range(2):
        worker.on("active", listener)
        worker.on("completed", listener)
        events.on("completed", event_listener)
    h.queue("q").add("job", ["data"])
    h.drain()
    for expected in ((["data"], None), (["data"], ["result"]), ["result"]):
        assert seen.count(expected) == 2


def test_a_loop_gets_a_copy_of_its_start(h):
    start, pages = {"page": 1}, []

    def fetch(cursor):
        pages.append(cursor["page"])
        cursor["page"] += 1
        return cursor if cursor["page"] < 3 else None

    h.worker("q", lambda job: steps.loop("pages", fetch, start))
    h.queue("q").add_bulk([("sync", 1), ("sync", 2)])
    h.drain()
    assert pages == [1, 2, 1, 2]
