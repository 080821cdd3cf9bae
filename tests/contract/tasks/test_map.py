"""`Task.map`, `Task.amap`, `as_completed`, and the asynchronous adds."""

import asyncio
import inspect
import threading
from contextlib import aclosing, closing
from datetime import timedelta
from itertools import count, islice

import pytest

from bunqueue_py import (
    BacklogFullError,
    BunqueueError,
    Deduplication,
    JobFailedError,
    JobSpec,
    ManagerConfig,
    Queue,
    QueueManager,
    Tasks,
    ValidationError,
    WaitTimeoutError,
    as_completed,
)
from bunqueue_py.core.api import completion
from bunqueue_py.testing import Harness
from tests.support.waiting import TIMEOUT, until

pytestmark = pytest.mark.threads


@pytest.fixture
def config():
    return ManagerConfig(keep_results=20)


@pytest.fixture
def tasks(manager):
    return Tasks(manager, queue="q", attempts=1)


@pytest.fixture
def divide(tasks):
    @tasks.task
    def divide(a, b=1):
        return a // b

    return divide


def collect(results):
    async def main():
        return [result async for result in results]

    return asyncio.run(main())


@pytest.fixture(params=["map", "amap"])
def mapped(request, divide):
    """All results of `map` or `amap`."""
    read = list if request.param == "map" else collect
    return lambda *inputs, **options: read(getattr(divide, request.param)(*inputs, **options))


def test_results_come_in_order_and_none_expires(tasks, mapped):
    with tasks.workers(concurrency=3):
        assert mapped(range(0, 120, 2), [2] * 70, timeout=TIMEOUT) == list(range(60))
        assert mapped([]) == []


def test_a_failure_is_raised_or_yielded(tasks, mapped):
    with tasks.workers():
        with pytest.raises(JobFailedError, match="ZeroDivisionError"):
            mapped([1, 2], [1, 0])
        first, second, third = mapped([1, 2, 3], [1, 0, 1], return_exceptions=True)
    assert (first, type(second), third) == (1, JobFailedError, 3)


def test_a_timeout_removes_the_jobs_that_have_not_started(manager, mapped):
    with pytest.raises(WaitTimeoutError, match="no worker"):
        mapped(count(), timeout=0.01)
    assert manager.counts("q").total == 0


def test_an_endless_input_is_read_one_window_ahead(tasks, divide):
    numbers = count()
    with tasks.workers(), closing(divide.map(numbers, window=4)) as results:
        assert list(islice(results, 5)) == [0, 1, 2, 3, 4]
    assert next(numbers) == 8


def test_closing_early_keeps_the_jobs_of_other_callers(manager, divide):
    keyed = divide.using(deduplication=Deduplication("one"))
    theirs = keyed.delay(1)
    with pytest.raises(WaitTimeoutError):
        next(keyed.map([1], timeout=0))
    assert theirs.refresh().state == "waiting"


def test_amap_reads_asynchronous_inputs_and_cleans_up_when_it_is_cancelled(manager, tasks, divide):
    async def numbers():
        for n in range(3):
            yield n

    async def main():
        async with aclosing(divide.amap(count())) as results:
            first = asyncio.ensure_future(anext(results))
            await asyncio.to_thread(until, lambda: manager.counts("q").total, "jobs are added")
            first.cancel()
            await asyncio.wait([first])
        assert manager.counts("q").total == 0
        async with tasks.workers():
            return [result async for result in divide.amap(numbers(), [1, 1, 2])]

    assert asyncio.run(main()) == [0, 1, 1]


def test_amap_yields_results_while_its_source_waits_and_raises_the_error_of_the_source(
    tasks, divide
):
    async def main():
        seen = asyncio.Event()

        async def numbers():
            yield 7
            await seen.wait()
            raise OSError("no more")

        async with tasks.workers(), aclosing(divide.amap(numbers())) as results:
            assert await asyncio.wait_for(anext(results), TIMEOUT) == 7
            seen.set()
            await anext(results)

    with pytest.raises(OSError, match="no more"):
        asyncio.run(main())


@pytest.mark.engine_independent
def test_bad_arguments_are_refused_at_the_call(divide):
    with pytest.raises(ValidationError, match="window"):
        divide.map([1], window=0)
    with pytest.raises(TypeError, match="iterable"):
        divide.amap()
    with pytest.raises(ValidationError, match="Job objects"):
        next(as_completed(["an id"]))


def test_as_completed_yields_jobs_in_the_order_of_their_ends(manager, queue, monkeypatch):
    # With such a long interval between checks, only events can end the wait.
    monkeypatch.setattr(completion, "RECHECK_MS", 10 * TIMEOUT * 1000)
    jobs = [queue.add(name, attempts=2, backoff=0) for name in "abc"]
    ended = as_completed(jobs, timeout=TIMEOUT)
    a, b = manager.pull("q"), manager.pull("q")
    manager.ack(b, "B")
    assert (job := next(ended)) is jobs[1]
    assert (job.state, job.result(0)) == ("completed", "B")
    manager.fail(a, "it is retried")
    jobs[2].remove()
    assert next(ended) is jobs[2]
    later = threading.Timer(0.02, lambda: manager.fail(manager.pull("q", TIMEOUT), "for good"))
    later.start()
    assert [job.state for job in ended] == ["failed"]
    later.join()


def test_as_completed_notices_an_end_without_an_event(queue, monkeypatch):
    monkeypatch.setattr(completion, "RECHECK_MS", 10)
    job, later = queue.add("n"), threading.Timer(0.02, queue.obliterate)
    with pytest.raises(WaitTimeoutError, match=job.id):
        next(as_completed([job], timeout=0))
    later.start()
    assert list(as_completed([job], timeout=TIMEOUT)) == [job]
    later.join()


def test_as_completed_reads_a_generator_one_window_ahead(tasks, divide):
    numbers = count()
    with tasks.workers(), closing(as_completed(map(divide.delay, numbers), window=3)) as ended:
        assert len({job.result(0) for job in islice(ended, 25)}) == 25
    assert next(numbers) == 27


@pytest.mark.not_on("shared", reason="immediate=True is for the jobs that the owner adds")
def test_on_the_harness_both_wait_as_result_does():
    for immediate in (True, False):
        with Harness(immediate=immediate) as h:
            tasks = Tasks(h.manager)

            @tasks.task
            def double(n):
                return 2 * n

            with tasks.workers():
                for results in (
                    double.map([1]),
                    (j.result() for j in as_completed([double.delay(1)])),
                ):
                    if immediate:
                        assert list(results) == [2]
                    else:
                        with pytest.raises(BunqueueError, match="can never end"):
                            next(results)


def test_the_asynchronous_adds_take_the_same_arguments(manager, divide):
    queue = Queue("q", manager, defaults={"attempts": 7})

    async def main():
        return [
            await divide.aio.delay(4, b=2),
            await divide.using(priority=2).aio.after(60, 1),
            await divide.aio.at(manager.now + timedelta(days=1), 1),
            await queue.aio.add("n", 1, custom_id="c"),
            *await queue.aio.add_bulk(JobSpec("n", n) for n in range(2)),
        ]

    jobs = [job.refresh() for job in asyncio.run(main())]
    assert [job.state for job in jobs] == ["waiting", "delayed", "delayed", *["waiting"] * 3]
    assert (jobs[0].data, jobs[1].priority, jobs[3].custom_id) == ({"a": 4, "b": 2}, 2, "c")
    assert [job.max_attempts for job in jobs] == [1, 1, 1, 7, 7, 7]


def test_no_asynchronous_add_opens_or_writes_a_storage_on_the_loop(engine, path, monkeypatch):
    threads = []

    def watched(call):
        def spy(*arguments, **options):
            threads.append(threading.current_thread())
            return call(*arguments, **options)

        return spy

    for name in ("__init__", "push", "push_batch"):
        monkeypatch.setattr(QueueManager, name, watched(getattr(QueueManager, name)))

    async def main(tasks):
        @tasks.task
        def nothing(): ...

        await nothing.aio.delay()
        await Queue("q", tasks.manager).aio.add("n")
        await Queue("q", tasks.manager).aio.add_bulk([("n", 1)])

    with closing(Tasks(path) if engine == "memory" else QueueManager()) as opened:
        threads.clear()
        asyncio.run(main(opened if engine == "memory" else Tasks(opened)))
    assert len(threads) == 3 + (engine == "memory")
    assert threading.current_thread() not in threads


@pytest.mark.parametrize("config", [ManagerConfig(max_completed_bytes=10_000)])
@pytest.mark.parametrize("method", ["map", "amap"])
def test_large_results_wait_for_a_slow_first_job_and_narrow_the_window(tasks, method):
    completed, read = [], []
    # The map takes evicted results from events, which on a shared file arrive a moment later. So
    # the first job waits for the events of the others.
    tasks.manager.events.subscribe(completed.append, types=["completed"])

    @tasks.task
    def render(page):
        if page == 0:
            until(lambda: len(completed) >= 19, "the other jobs of the window complete")
        return f"{page:2000}"

    def pages():
        for page in range(40):
            read.append(tasks.manager.counts("q").waiting)
            yield page

    with tasks.workers(concurrency=2, prefetch=1):
        if method == "map":
            results = list(render.map(pages(), window=20))
        else:
            results = collect(render.amap(pages(), window=40))
    assert list(map(int, results)) == list(range(40))
    if method == "map" and not tasks.manager.backend.uses_network:
        assert max(read[20:]) <= 2


@pytest.mark.differs_on("postgres", "Backlog", reason="it refuses max_backlog_bytes")
@pytest.mark.parametrize("config", [ManagerConfig(max_backlog_bytes=100)])
def test_a_backlog_limit_slows_a_map_down(tasks, mapped):
    with tasks.workers():
        assert mapped(range(60)) == list(range(60))
        with pytest.raises(BacklogFullError):
            mapped([10**200])


def test_map_reads_lines_that_its_loop_appends_to_the_source(tasks, tmp_path):
    @tasks.task
    def parse(line):
        return int(line)

    path = tmp_path / "numbers"
    path.write_text("2\n")
    with tasks.workers(), path.open() as lines, path.open("a") as end:
        for number in parse.map(lines):
            if number:
                print(number - 1, file=end, flush=True)
    assert number == 0


@pytest.mark.engine_independent
def test_a_map_is_a_generator_that_adds_nothing_until_it_is_read(manager, divide, caplog):
    assert list(divide.map([])) == collect(divide.amap([])) == []
    assert caplog.messages == []
    kinds = inspect.isgenerator(divide.map([1])), inspect.isasyncgen(divide.amap([1]))
    assert kinds == (True, True)
    assert manager.counts().total == 0
