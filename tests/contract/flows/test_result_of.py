"""Results as arguments: `Task.result_of` and `result_of(job)`."""

import asyncio
import gc
import sqlite3
from collections import Counter
from contextlib import closing
from dataclasses import dataclass
from datetime import timedelta

import pytest

from bunqueue_py import (
    Deduplication,
    FlowError,
    JobFailedError,
    JsonSerializer,
    ManagerConfig,
    PickleSerializer,
    QueueManager,
    SerializationError,
    Tasks,
    ValidationError,
    result_of,
    steps,
)
from bunqueue_py.testing import Harness

calls = Counter()


@dataclass
class Box:
    content: object


def echo(value=None):
    calls[str(value)] += 1
    if value == "broken":
        raise ValueError("it is broken")
    return value


@pytest.fixture
def tasks(h):
    calls.clear()
    return Tasks(h.manager, attempts=1)


@pytest.fixture
def same(tasks):
    return tasks.task(echo)


@pytest.fixture
def run(h, tasks):
    def run(job):
        with tasks.workers():
            h.run_until_idle(raise_errors=False)
        return h.manager.get_job(job.id)

    return run


def test_a_result_stands_in_an_argument_or_directly_inside_one(tasks, same, run):
    @tasks.task(queue="other")
    def gather(one, many, pair, named, **more):
        return [one, many, pair, named, more]

    r = same.result_of
    job = gather.delay(r(1), [r(2), "x", r(None)], (r(3), 4), {"a": r([5])}, extra=r(6))
    assert run(job).result() == [1, [2, "x", None], (3, 4), {"a": [5]}, {"extra": 6}]


def test_nothing_is_enqueued_before_the_call_that_takes_the_result(h, same):
    inner = same.result_of(same.result_of(1))
    assert h.manager.counts().total == 0
    same.delay(inner)
    assert (h.manager.counts().waiting, h.manager.counts().waiting_children) == (1, 2)


def test_a_shared_input_runs_once_even_across_calls(same, run):
    file = same.using(remove_on_complete=True).result_of("file")
    first = same.delay([same.result_of([file, 1]), file, same.result_of([file, 2]), file])
    second = same.delay([file])
    assert run(first).result() == [["file", 1], "file", ["file", 2], "file"]
    assert second.result() == ["file"]
    assert calls["file"] == 1


def test_the_result_of_an_existing_job(same, run):
    finished = run(same.delay("finished"))
    waiting = same.delay("waiting")
    job = same.delay([result_of(finished), result_of(waiting)])
    assert run(job).result() == ["finished", "waiting"]
    with pytest.raises(TypeError, match="needs a Job"):
        result_of(finished.id)


def test_a_list_may_be_refilled_before_the_add(same, run):
    batch, results = [], []
    for n in range(2):
        batch[:] = [n]
        results.append(same.result_of(batch))
    assert run(same.delay(results)).result() == [[0], [1]]


def test_a_nested_value_may_change_before_the_add(same, run):
    query, results = {"filter": {"page": 0}}, []
    for n in range(2):
        query["filter"]["page"] = n
        results.append(same.result_of(query))
    assert [each["filter"]["page"] for each in run(same.delay(results)).result()] == [0, 1]


def test_an_input_that_cannot_be_copied_gets_the_error_of_the_serializer(same):
    with pytest.raises(SerializationError, match="generator"):
        same.delay(same.result_of(n for n in range(2)))


def test_each_job_keeps_its_own_options(h, tasks, same):
    job = same.after(timedelta(hours=1), same.using(priority=5, tags=["first"]).result_of(1))
    first = h.manager.get_job(job.children_ids[0])
    assert (first.priority, first.tags, job.priority) == (5, ("first",), 0)
    with tasks.workers():
        h.run_until_idle()
        assert (first.refresh().state, job.refresh().state) == ("completed", "delayed")
        h.advance(hours=1)
    assert job.result() == 1


def test_depends_on_gives_order_without_data(same, run):
    job = same.using(depends_on=[same.result_of("first")]).delay("second")
    assert run(job).result() == "second"
    assert list(calls) == ["first", "second"]


def test_the_result_of_a_job_that_only_gives_order_is_not_read():
    with Harness(config=ManagerConfig(keep_results=1)) as h:
        tasks = Tasks(h.manager)
        same = tasks.task(echo)
        with tasks.workers():
            expired, _ = same.delay("old"), same.delay("new")
            h.advance(minutes=5)
            job = same.using(depends_on=[expired]).delay(same.result_of(1))
            h.run_until_idle()
        assert job.result() == 1


def test_a_job_keeps_its_result_among_many_inputs():
    with Harness(config=ManagerConfig(keep_results=5)) as h:
        tasks = Tasks(h.manager)
        same = tasks.task(echo)
        job = same.delay([same.result_of(n) for n in range(8)])
        with tasks.workers():
            h.run_until_idle()
        assert job.result() == list(range(8))


def test_async_calls_and_async_tasks(tasks, same, run):
    @tasks.task(queue="async")
    async def double(n):
        return 2 * n

    job = asyncio.run(double.aio.delay(double.result_of(same.result_of(5))))
    assert run(job).result() == 20


def test_a_job_that_resumes_gets_its_inputs_again(h, tasks, same):
    @tasks.task
    def patient(value):
        child = steps.start("child", same.node("child")).result()
        steps.sleep("nap", 60)
        return [value, child]

    job = patient.delay(same.result_of("input"))
    with tasks.workers():
        h.advance(minutes=2)
    assert job.result() == ["input", "child"]


def test_every_job_passes_the_enqueuing_hooks(h, tasks, same, run):
    ids = []

    @tasks.enqueuing
    def note(spec):
        ids.append(spec.id)
        spec.options["tags"] = ["seen"]

    shared = same.result_of(1)
    job = same.delay([same.result_of(shared), shared])
    assert run(job).result() == [1, 1]
    assert [h.manager.get_job(each).tags for each in ids] == [("seen",)] * 3
    assert ids[-1] == job.id


@pytest.mark.not_on("shared", reason="only the harness's own manager runs jobs at once")
def test_an_eager_harness_runs_the_whole_pipeline_in_the_call():
    with Harness(immediate=True) as h:
        tasks = Tasks(h.manager)
        same = tasks.task(echo)
        with tasks.workers():
            assert same.delay([same.result_of(1), same.result_of(2)]).result() == [1, 2]


def test_a_transaction_commits_or_discards_the_whole_pipeline(
    h, same, run, engine, request, tmp_path
):
    if engine == "postgres":
        connection = pytest.importorskip("psycopg").connect(request.getfixturevalue("address"))
    else:
        connection = sqlite3.connect(tmp_path / "shop.db")
    with closing(connection):
        for end in (connection.rollback, connection.commit):
            with h.manager.joining(connection):
                earlier = same.delay("earlier")
                shared = same.result_of("shared")
                job = same.delay([same.result_of(shared), shared, result_of(earlier)])
            end()
    assert run(job).result() == ["shared", "shared", "earlier"]
    assert h.manager.counts().total == 4


class TestFailures:
    def test_a_failed_input_fails_its_receivers_without_calling_them(self, same, run):
        job = run(same.delay(same.result_of([same.result_of("broken")])))
        assert (job.failed_reason, list(calls)) == ("dependency_failed", ["broken"])
        assert "it is broken" in job.error

    def test_with_ignore_an_error_takes_the_place_of_the_result(self, h, tasks, same, run):
        @tasks.task(on_dependency_failure="ignore")
        def report(parts):
            return [part.error if isinstance(part, JobFailedError) else part for part in parts]

        cancelled, removed = same.delay(1), same.delay(2)
        inputs = [same.result_of("broken"), result_of(cancelled), result_of(removed)]
        job = report.delay([*inputs, same.result_of("fine")])
        cancelled.cancel()
        removed.remove()
        assert run(job).result() == [
            "ValueError: it is broken",
            cancelled.refresh().error,
            "the job was removed",
            "fine",
        ]

    def test_each_receiver_of_a_shared_input_has_its_own_policy(self, h, same, run):
        broken = same.result_of("broken")
        patient = same.using(on_dependency_failure="wait")
        job = patient.delay([patient.result_of(broken), same.result_of([broken])])
        run(job)
        states = [h.manager.get_state(each) for each in job.children_ids]
        assert states == ["waiting-children", "failed"]

    def test_an_input_that_has_already_failed_fails_the_whole_pipeline(self, h, same, run):
        failed = run(same.delay("broken"))
        shared = same.result_of(result_of(failed))
        job = same.delay([same.result_of(shared), same.result_of([shared])])
        assert job.refresh().state == "failed"
        assert h.manager.counts().failed == 5

    def test_the_function_never_gets_fewer_results(self, same, run):
        job = same.delay([same.result_of(1), same.result_of(2)])
        job.remove_dependency(job.children_ids[0])
        assert "no longer waits" in run(job).error
        assert sorted(calls) == ["1", "2"]

    def test_on_failure_can_read_a_job_whose_input_has_failed(self, tasks, same, run):
        seen = []

        @tasks.task(on_failure=lambda job: seen.append(job.data["value"].job_id))
        def last(value): ...

        job = last.delay(same.result_of("broken"))
        run(job)
        assert seen == [*job.children_ids]


class TestRefusals:
    def test_a_refused_call_adds_nothing_and_may_be_repeated(self, h, same, run):
        shared = same.result_of("shared")
        with pytest.raises(SerializationError, match=r"^echo\(\.\.\.\): Cannot store"):
            same.delay([same.result_of(shared), same.result_of(object())])
        assert h.manager.counts().total == 0
        assert run(same.delay(shared)).result() == "shared"

    def test_a_hundred_jobs_in_a_row_and_no_more(self, h, same, run):
        value = 1
        for _ in range(99):
            value = same.result_of(value)
        with pytest.raises(FlowError, match=r"at most 100 jobs.*result_of\(job\)"):
            same.delay(same.result_of(value))
        assert h.manager.counts().total == 0
        assert run(same.delay(value)).result() == 1

    @pytest.mark.engine_independent
    def test_too_many_inputs(self, h, same, caplog):
        with pytest.raises(FlowError, match="at most 9,999 new inputs"):
            same.delay([same.result_of(n) for n in range(10_001)])
        gc.collect()
        assert (h.manager.counts().total, caplog.messages) == (0, [])

    def test_deduplication_only_without_new_inputs(self, same):
        unique = same.using(deduplication=Deduplication("key"))
        for call in (
            lambda: unique.delay(same.result_of(1)),
            lambda: same.delay(unique.result_of(1)),
        ):
            with pytest.raises(ValidationError, match=r"'echo'.* has deduplication"):
                call()
        first = same.delay(1)
        assert [unique.delay(result_of(first)).duplicate for _ in range(2)] == [False, True]

    def test_an_input_of_another_manager(self, same):
        with QueueManager() as other, pytest.raises(ValidationError, match="elsewhere"):
            same.delay(Tasks(other).task(echo).result_of(1))

    @pytest.mark.parametrize("nest", [lambda value: [[value]], lambda value: {"a": [value]}, Box])
    def test_a_placeholder_in_another_place(self, h, same, nest):
        h.manager.backend.serializer.register(Box)
        with pytest.raises(SerializationError, match="directly in a list"):
            same.delay(nest(result_of(same.delay())))

    def test_a_serializer_that_would_lose_the_class(self):
        class Lossy(JsonSerializer):
            def loads(self, data):
                return {"job_id": ""}

        with Harness(config=ManagerConfig(serializer=Lossy())) as h:
            same = Tasks(h.manager).task(echo)
            with pytest.raises(SerializationError, match="needs a serializer that keeps"):
                same.delay(same.result_of(1))


@pytest.mark.parametrize("serializer", [JsonSerializer(), PickleSerializer(allow_unsafe=True)])
def test_a_job_as_an_argument_is_refused_with_the_remedy(serializer):
    with Harness(config=ManagerConfig(serializer=serializer)) as h:
        tasks = Tasks(h.manager)
        same = tasks.task(echo)
        first = same.delay(1)
        for argument in (first, [first]):
            with pytest.raises(SerializationError, match=r"result_of\(job\)"):
                same.delay(argument)
        job = same.delay([result_of(first), same.result_of(2)])
        with tasks.workers():
            h.run_until_idle()
        assert job.result() == [1, 2]
