"""`unique_by`, `debounce`, `max_wait` and `group_by`."""

import asyncio
from datetime import date, datetime
from enum import Enum
from pathlib import PurePosixPath
from uuid import UUID

import pytest

from bunqueue_py import Deduplication, FlowProducer, Tasks, ValidationError, result_of, steps


class Plan(Enum):
    FREE = "free"


def work(customer, amount=1, note=None):
    return [customer, amount, note]


@pytest.fixture
def tasks(h):
    return Tasks(h.manager)


class TestUniqueBy:
    def test_a_call_returns_the_unfinished_job_with_the_same_values(self, h, tasks):
        task = tasks.task(unique_by=("customer", "amount"))(work)
        first = task.delay(7, note="first")
        again = task.delay(amount=1, customer="7", note="again")
        assert (again.id, again.duplicate) == (first.id, True)
        assert not task.delay(7, 2).duplicate
        with tasks.workers():
            h.run_until_idle()
        assert first.result() == [7, 1, "first"]
        assert not task.delay(7).duplicate

    def test_every_way_to_enqueue_has_the_rule(self, h, tasks):
        task = tasks.task(unique_by="customer")(work)
        tasks.enqueuing(lambda spec: None)
        first = task.after(60, "acme")
        jobs = [
            task.at(h.now, "acme"),
            task.using(priority=3).delay("acme"),
            asyncio.run(task.aio.delay("acme")),
            *h.manager.push_batch("default", [task.spec("acme")]),
        ]
        assert {job.id for job in jobs} == {first.id}

    @pytest.mark.not_on("shared", reason="only the harness's own manager runs jobs at once")
    def test_map_gives_equal_inputs_the_same_result(self, h, tasks):
        task = tasks.task(unique_by="customer")(work)
        results = []

        @tasks.task(queue="caller")
        def caller():
            results.extend(task.map(list("aba"), [1, 2, 3]))

        with tasks.workers():
            caller.delay()
            h.run_until_idle()
        assert [amount for _, amount, _ in results] == [1, 2, 1]

    def test_the_keys_of_different_tasks_never_collide(self, tasks):
        one, other = (tasks.task(name=name, unique_by="customer")(work) for name in "ab")
        assert one.delay(1).id != other.delay(1).id

    def test_the_format_of_a_key_is_fixed(self, tasks):
        key = tasks.task(unique_by="customer")(work).delay(7).deduplication_key
        assert key == "work:7b9e97001394079204590a739b8ab5cc"

    def test_a_function_takes_some_of_the_parameters(self, tasks):
        task = tasks.task(unique_by=lambda customer, note: (customer.lower(), note))(work)
        assert task.delay("Acme", 1).id == task.delay("ACME", 2).id != task.delay("acme", 1, "x").id

    def test_using_overrides_the_rule_and_the_rule_overrides_a_default(self, h):
        tasks = Tasks(h.manager, deduplication=Deduplication("all"))
        task = tasks.task(unique_by="customer")(work)
        free = task.using(deduplication=None)
        jobs = [task.delay(1), task.delay(2), free.delay(1), free.delay(1)]
        assert not any(job.duplicate for job in jobs)

    def test_a_flow_refuses_it_with_the_reason(self, h, tasks):
        unique = tasks.task(unique_by="customer")(work)
        plain = tasks.task(name="plain")(work)
        for call in (
            lambda: unique.node(1),
            lambda: unique.delay(1, plain.result_of(2)),
            lambda: plain.delay(unique.result_of(1)),
        ):
            with pytest.raises(ValidationError, match=r"has unique_by.*needs jobs of its own"):
                call()
        assert h.manager.counts().total == 0
        first = plain.delay(unique.using(deduplication=None).result_of(1))
        assert [unique.delay(1, result_of(first)).duplicate for _ in "ab"] == [False, True]


class TestDebounce:
    def test_the_last_call_runs_when_the_calls_have_stopped(self, h, tasks):
        task = tasks.task(unique_by="customer", debounce=5)(work)
        with tasks.workers():
            for amount in range(4):
                last = task.delay("acme", amount)
                h.advance(seconds=4)
            assert h.manager.counts().total == h.manager.counts().delayed == 1
            h.advance(seconds=1)
        assert last.result() == ["acme", 3, None]

    def test_a_call_during_the_run_gets_its_own_job(self, h, tasks):
        task = tasks.task(unique_by="customer", debounce=0)(work)
        first = task.delay("acme")
        assert h.manager.pull("default").id == first.id
        assert not task.delay("acme").duplicate

    def test_max_wait_bounds_the_wait_of_every_call(self, h, tasks):
        runs = []

        @tasks.task(unique_by="doc", debounce=5, max_wait=60)
        def index(doc):
            runs.append(h.now)

        calls = []
        with tasks.workers():
            for _ in range(50):
                calls.append(h.now)
                index.delay(7)
                h.advance(seconds=4)
            h.advance(seconds=1)
        waits = [min(run - call for run in runs if run >= call).total_seconds() for call in calls]
        assert max(waits) <= 60
        assert len(runs) in (4, 5)

    def test_steady_calls_are_one_run_for_each_max_wait(self, h, tasks):
        task = tasks.task(unique_by="customer", debounce=5, max_wait=60)(work)
        start, started = h.now, []
        for _ in range(100):
            task.delay("acme")
            h.advance(seconds=2)
            if job := h.manager.pull("default"):
                started.append((h.now - start).total_seconds())
                h.manager.ack(job)
        assert started == [60, 120, 180]

    def test_an_outage_leaves_one_job_with_the_last_arguments(self, h, tasks):
        task = tasks.task(unique_by="customer", debounce=5, max_wait=60)(work)
        for amount in range(100):
            last = task.delay("acme", amount)
            h.advance(seconds=4)
        (job,) = h.queue("default").get_jobs()
        assert (job.id, job.state, last.state) == (last.id, "waiting", "waiting")

    def test_the_retry_of_an_older_call_never_follows_a_newer_one(self, h, tasks):
        task = tasks.task(unique_by="customer", debounce=5, max_wait=60, backoff=300)(work)
        task.delay("acme", 3)
        h.advance(seconds=5)
        h.manager.fail(h.manager.pull("default"), "the shop is down")
        h.advance(seconds=90)
        newer = task.delay("acme", 4)
        assert (newer.run_at - h.now).total_seconds() == 5
        assert [job.id for job in h.queue("default").get_jobs()] == [newer.id]

    def test_without_max_wait_steady_calls_postpone_the_job_for_ever(self, h, tasks):
        alarm = tasks.task(unique_by="customer", debounce=300)(work)
        for _ in range(50):
            alarm.delay("pump")
            h.advance(minutes=4)
            assert h.manager.pull("default") is None

    @pytest.mark.parametrize(
        "options",
        [{"debounce": 0}, {"debounce": 0, "group_by": "customer"}, {"debounce": 5, "max_wait": 5}],
    )
    def test_a_job_that_is_due_at_once_keeps_the_place(self, h, tasks, options):
        task = tasks.task(unique_by="customer", **options)(work)
        for customer in "abc":
            task.delay(customer)
            h.advance(seconds=6)
        for amount in (2, 3):
            task.delay("b", amount)
        pulled = [job.data for job in h.manager.pull_batch("default", 9)]
        assert pulled == [{"customer": "a"}, {"customer": "b", "amount": 3}, {"customer": "c"}]

    def test_max_wait_does_not_shorten_a_delay_of_the_call(self, h, tasks):
        task = tasks.task(unique_by="customer", debounce=5, max_wait=10)(work)
        task.delay("acme")
        assert (task.after(100, "acme").run_at - h.now).total_seconds() == 100

    def test_a_scheduler_takes_the_spec_of_a_task_with_max_wait(self, h, tasks):
        task = tasks.task(unique_by="customer", debounce=5, max_wait=10)(work)
        stored = h.queue("default").schedulers.upsert("s", every=60, job=task.spec("acme"))
        assert stored.job.options.keys() == {"deduplication", "delay"}

    def test_the_job_of_a_schedule_is_the_same_at_every_start(self, h, tasks):
        task = tasks.task(unique_by="customer", debounce=5, max_wait=10, group_by="customer")(work)
        tasks.schedule("sync", task, args=["acme"], every=60)
        with tasks.workers():
            h.advance(seconds=66)
        (before,) = h.manager.schedulers.list()
        h.advance(seconds=30)
        with tasks.workers():
            assert h.manager.schedulers.list()[0].job.options == before.job.options
        (job,) = h.queue("default").get_jobs("completed")
        assert (job.group, job.deduplication_key.count(":")) == ("acme", 1)


class TestGroupBy:
    @pytest.mark.parametrize(
        ("value", "group"),
        [
            (7, "7"),
            (None, "None"),
            (Plan.FREE, "free"),
            (date(2030, 1, 2), "2030-01-02"),
            (UUID(int=1), "00000000-0000-0000-0000-000000000001"),
            (PurePosixPath("a/b"), "a/b"),
        ],
    )
    def test_the_group_is_the_value_as_text(self, h, tasks, value, group):
        h.manager.backend.serializer.register(Plan)
        assert tasks.task(group_by="customer")(work).delay(value).group == group

    def test_one_job_at_a_time_for_each_customer(self, h, tasks):
        task = tasks.task(group_by="customer", group_limit=5)(work)
        h.queue("default").groups["acme"].set_concurrency(1)
        for customer in ("acme", "acme", "bolt"):
            task.delay(customer)
        assert [job.group for job in h.manager.pull_batch("default", 3)] == ["acme", "bolt"]
        assert task.using(group="other").delay("acme").group == "other"

    def test_it_applies_in_flows_and_steps(self, h, tasks):
        task = tasks.task(group_by=("customer", "amount"))(work)

        @tasks.task(queue="parents")
        def parent():
            return steps.start("child", task.node("c")).id

        job = task.delay("a", 2, task.result_of("b"))
        starter = parent.delay()
        with tasks.workers():
            h.run_until_idle()
        ids = [job.id, *job.children_ids, starter.result()]
        assert [h.manager.get_job(each).group for each in ids] == ["a:2", "b:1", "c:1"]
        assert FlowProducer(h.manager).add(task.node("d")).job.group == "d:1"

    @pytest.mark.engine_independent
    def test_it_cannot_use_a_result(self, tasks):
        task = tasks.task(group_by=lambda customer: customer.lower())(work)
        with pytest.raises(TypeError, match="result of another job"):
            task.delay(task.result_of("acme"))


@pytest.mark.engine_independent
@pytest.mark.parametrize("value", [1.5, datetime(2030, 1, 1), [1], {"id": 1}])
def test_a_value_without_a_stable_text_is_refused(tasks, value):
    with pytest.raises(TypeError, match="give it a function"):
        tasks.task(unique_by="customer")(work).delay(value)
    with pytest.raises(TypeError, match="let its function return one of these"):
        tasks.task(name="computed", unique_by=lambda customer: customer)(work).delay(value)


@pytest.mark.engine_independent
@pytest.mark.parametrize(
    ("options", "error", "text"),
    [
        ({"unique_by": "client"}, ValidationError, r"parameters of work\(customer, amount, note"),
        ({"group_by": lambda client: client}, ValidationError, "must name parameters"),
        ({"group_by": lambda *args: 1}, ValidationError, "must name parameters"),
        ({"group_by": True}, ValidationError, "must name parameters"),
        ({"debounce": 5}, ValidationError, "debounce needs unique_by"),
        ({"unique_by": (), "max_wait": 5}, ValidationError, "max_wait needs a debounce"),
        ({"unique_by": (), "debounce": 9, "max_wait": 5}, ValidationError, "no longer than"),
        ({"group_by": "customer", "group": "g"}, ValidationError, "computes its group"),
        ({"unique": True}, TypeError, "unique_by"),
        ({"rate_limit": 5}, TypeError, r"tasks\.limits"),
    ],
)
def test_mistakes_are_refused_at_the_import(tasks, options, error, text):
    with pytest.raises(error, match=text):
        tasks.task(**options)(work)


@pytest.mark.engine_independent
def test_a_subclass_of_date_has_the_key_and_group_of_the_date(tasks):
    class Day(date):
        def __str__(self):
            return "a day"

    task = tasks.task(unique_by="customer", group_by="customer")(work)
    assert task.spec(Day(2030, 1, 2)).options == task.spec("2030-01-02").options


def test_dates_keep_their_keys_under_freezegun(tasks):
    task = tasks.task(unique_by="customer", group_by="customer")(work)
    day = date(2030, 1, 2)
    first = task.delay(day)
    with pytest.importorskip("freezegun").freeze_time(day):
        assert task.delay(day).id == task.delay(date.today()).id == first.id
        with pytest.raises(TypeError, match="takes text"):
            task.delay(datetime.now())
