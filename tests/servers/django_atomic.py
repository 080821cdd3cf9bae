"""Adds inside Django's `atomic`, on the storage that `setup.json` names.

`unittest` runs these cases without Django's test environment, so the storages are real.
"""

import asyncio
import contextvars
import json
import os
import random
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, nullcontext, suppress
from importlib import import_module
from itertools import count, takewhile
from pathlib import Path
from unittest import mock, skipIf, skipUnless

import django
import pytest
from asgiref.sync import async_to_sync
from django.conf import settings
from django.db import DatabaseError, IntegrityError, connection, connections, transaction
from django.http import HttpResponse
from django.test import TestCase, TransactionTestCase, override_settings
from django.urls import path

from bunqueue_py import (
    Deduplication,
    FlowError,
    FlowNode,
    FlowProducer,
    GroupFullError,
    JobNotFoundError,
    JobSpec,
    JobStateError,
    ManagerClosedError,
    PostgresStorage,
    Queue,
    QueueManager,
    SerializationError,
    StorageError,
    Tasks,
    ValidationError,
)
from bunqueue_py.django import ignoring_atomic
from bunqueue_py.testing import Harness, handler_context

SETUP = json.loads(Path("setup.json").read_text("utf-8"))
STORAGE = SETUP["storage"]
JOINS = STORAGE in ("own", "own by address")
IS_OWN = JOINS or STORAGE == "harness for own"
ON_HARNESS = STORAGE.startswith("harness")
ON_POSTGRES = SETUP["address"] is not None
TIMEOUT = 60
WAITING = """select count(*) from pg_locks where not granted and pid in (
    select pid from pg_locks join pg_database on oid = database
    where datname = current_database())"""

settings.configure(
    SECRET_KEY="for this test",
    ALLOWED_HOSTS=["testserver"],
    ROOT_URLCONF=__name__,
    INSTALLED_APPS=["bunqueue_py.django"],
    DATABASES={
        "default": {**SETUP["database"], "ATOMIC_REQUESTS": True},
        "other": {"ENGINE": "django.db.backends.sqlite3", "NAME": "other.db"},
    },
    TASKS={"default": {"BACKEND": "bunqueue_py.django.Backend"}},
)
django.setup()
PACKAGE = "django.tasks" if django.VERSION >= (6,) else "django_tasks"
task_enqueued = import_module(f"{PACKAGE}.signals").task_enqueued

tasks = Tasks(PostgresStorage.from_django() if STORAGE == "harness for own" else None)
numbers = count()


@tasks.task
def double(n: int) -> int:
    return 2 * n


@tasks.task
def add_in_block(commits: bool) -> None:
    with transaction.atomic():
        tasks.manager.push("inner")
        assert tasks.manager.counts("inner").total == 0
        transaction.set_rollback(not commits)


@tasks.task
def add_without_block(n: int) -> int:
    return tasks.manager.push("inner").refresh().attempt


@import_module(PACKAGE).task
def of_django(*args):
    return args


def view(request):
    double.delay(1)
    if "fail" in request.GET:
        raise LookupError
    return HttpResponse()


urlpatterns = [path("", view)]


def open_manager(stack):
    name = f"jobs{next(numbers)}"
    if ON_HARNESS:
        harness = stack.enter_context(Harness())
        harness.waits_run_jobs = True
        return harness.manager
    if STORAGE == "shared":
        stack.enter_context(QueueManager(f"{name}.db", share=True))
        return stack.enter_context(QueueManager(f"{name}.db", share="join"))
    if not ON_POSTGRES:
        return stack.enter_context(QueueManager(f"{name}.db" if STORAGE == "file" else None))
    storage = PostgresStorage.from_django() if STORAGE == "own" else SETUP["address"]
    manager = stack.enter_context(QueueManager(storage))
    for queue in manager.queues():  # A new schema for each test would take much longer.
        Queue(queue, manager).obliterate(force=True)
    return manager


@contextmanager
def rolled_back(using=None):
    with suppress(LookupError), transaction.atomic(using):
        yield
        raise LookupError


def sql(statement):
    with connection.cursor() as cursor:
        cursor.execute(statement)
        return cursor.description and cursor.fetchall()


def no_retries():
    """Makes a deadlock fail its block."""
    return mock.patch("bunqueue_py.postgres.before_commit.TRIES", 1) if JOINS else nullcontext()


def fail():
    raise ZeroDivisionError


class WithManager:
    databases = "__all__"

    def setUp(self):
        self.stack = ExitStack()
        self.addCleanup(self.stack.close)
        self.manager = open_manager(self.stack)
        self.stack.enter_context(tasks.on(self.manager))
        self.queue = Queue("default", self.manager)
        self.configure()

    def configure(self, **options):
        options = {"manager": self.manager, **options}
        entry = {"BACKEND": "bunqueue_py.django.Backend", "OPTIONS": options}
        self.stack.enter_context(override_settings(TASKS={"default": entry}))

    def total(self):
        return self.manager.counts().total

    def add_in_every_way(self):
        """Returns the ids of 15 new jobs, except for that of the pipeline's input."""
        flows = FlowProducer(self.manager)
        tree = flows.add(FlowNode("default", "parent", children=[double.node(1)]))

        async def add():
            return [
                await double.aio.delay(1),
                await self.queue.aio.add("one"),
                *await self.queue.aio.add_bulk([("one", 1)]),
                await of_django.aenqueue(),
            ]

        jobs = [
            of_django.enqueue(),
            double.delay(1),
            double.delay(double.result_of(1)),
            self.queue.add("one"),
            *self.queue.add_bulk([JobSpec("one", 1)]),
            *flows.chain([double.node(1), double.node(2)]),
            *[node.job for node in tree.walk()],
            *async_to_sync(add)(),
            asyncio.run(double.aio.delay(1)),
        ]
        return [job.id for job in jobs]


class InEveryTest(WithManager):
    """What holds both with real commits and inside a `TestCase`."""

    def test_jobs_exist_only_after_the_block_under_the_ids_that_were_returned(self):
        with transaction.atomic():
            ids = self.add_in_every_way()
            assert self.total() == 0
        assert self.total() == 15
        assert all(map(self.manager.get_job, ids))

    def test_a_rollback_drops_the_jobs(self):
        with rolled_back():
            self.add_in_every_way()
            job = double.delay(1)
        with transaction.atomic():
            double.delay(1)
            transaction.set_rollback(True)
        with transaction.atomic():
            pass
        assert self.total() == 0
        with pytest.raises(JobStateError):
            job.refresh()

    def test_outside_a_block_jobs_are_added_at_once(self):
        self.add_in_every_way()
        assert self.total() == 15

    def test_a_savepoint_drops_only_its_own_jobs(self):
        with transaction.atomic():
            kept = [double.delay(1)]
            with rolled_back(), transaction.atomic():
                double.delay(2)
            with transaction.atomic(savepoint=False):
                kept.append(double.delay(3))
            kept.append(double.delay(4))
            assert self.total() == 0
        assert self.manager.pull_batch("default", 10) == kept

    def test_a_manual_savepoint_drops_what_was_held_since(self):
        with transaction.atomic():
            kept = [double.delay(1)]
            outer = transaction.savepoint()
            for _ in range(2):  # A savepoint outlasts its rollback.
                inner = transaction.savepoint()
                dropped = double.delay(2)
                transaction.savepoint_commit(inner)
                transaction.savepoint_rollback(sid=outer)
                assert self.manager.get_job(dropped.id) is None
            kept.append(double.delay(3))
        assert self.manager.pull_batch("default", 10) == kept

    def remind(self, hours):
        if old := self.queue.get_job(custom_id="reminder"):
            old.cancel()
        return self.queue.add("remind", hours, custom_id="reminder", delay=hours * 3600)

    def reminders(self):
        return [job.data for job in self.queue.iter_jobs("delayed")]

    def test_a_block_finds_its_own_jobs(self):
        with transaction.atomic():
            plain, named = self.queue.add("one", 1), self.queue.add("two", 2, custom_id="two")
            result = of_django.enqueue(3)
            assert self.queue.get_job(plain.id).data == self.manager.get_job(plain).data == 1
            assert self.queue.get_job(custom_id="two").data == self.manager.get_job(named).data == 2
            assert asyncio.run(asyncio.to_thread(self.queue.get_job, custom_id="two")).data == 2
            assert of_django.get_result(result.id).args == [3]
            assert Queue("other", self.manager).get_job(custom_id="two") is None
            assert contextvars.Context().run(self.manager.get_job, plain.id) is None
            with QueueManager() as other:
                assert other.get_job(plain.id) is None
            for refused in (plain.promote, plain.refresh, plain.result, lambda: named.id):
                with pytest.raises(JobStateError):
                    refused()

    def test_a_held_job_can_be_withdrawn_in_every_way(self):
        ways = [
            lambda job: job.cancel(),
            lambda job: job.discard(),
            lambda job: job.remove(),
            lambda job: self.manager.cancel(job.id),
            lambda job: self.queue.discard(job),
            lambda job: self.queue.remove(job.id),
            lambda job: asyncio.run(asyncio.to_thread(job.cancel)),
        ]
        with transaction.atomic():
            kept, *batch = self.queue.add_bulk([("one", n) for n in range(len(ways) + 1)])
            for withdraw, of_batch in zip(ways, batch, strict=True):
                for job in (of_batch, double.delay(1)):
                    assert (withdraw(job), withdraw(job)) == (True, False)
                    assert self.manager.get_job(job.id) is None
            with pytest.raises(JobNotFoundError):
                Queue("other", self.manager).remove(kept.id)
        assert list(self.queue.iter_jobs()) == [kept]

    def test_a_reminder_that_is_moved_several_times_has_the_last_time(self):
        for hours in (1, 4):  # The second round begins with a stored reminder.
            with transaction.atomic():
                for more in range(3):
                    self.remind(hours + more)
            assert self.reminders() == [hours + 2]

    def test_a_duplicate_does_not_take_the_place_of_the_job_that_is_cancelled(self):
        for hours in (2, 3):  # The original is held in the first round, and stored in the second.
            with transaction.atomic():
                for _ in range(2):
                    self.queue.add("remind", 1, custom_id="reminder", delay=3600)
                self.remind(hours)
            assert self.reminders() == [hours]

    def test_a_stored_job_is_cancelled_although_a_held_job_waits_for_its_duplicate(self):
        stored = self.queue.add("remind", 1, custom_id="reminder", delay=3600)
        with transaction.atomic():
            again = self.queue.add("remind", 2, custom_id="reminder", delay=3600)
            self.queue.add("after", depends_on=[again])
            assert stored.cancel()
        assert self.reminders() == [2]

    def test_withdrawing_a_job_with_a_key_keeps_only_its_replacement(self):
        def add(data, mode):
            return self.queue.add(
                "remind", data, deduplication=Deduplication("k", mode=mode), delay=60
            )

        with transaction.atomic():
            first, _ = add(1, "skip"), add(2, "skip")
            first.cancel()
            _, last = add(3, "replace"), add(4, "replace")
            last.cancel()
        assert self.total() == 0
        with transaction.atomic():
            first, _ = add(5, "skip"), add(6, "replace")
            first.cancel()
        assert self.reminders() == [6]

    def test_a_replacing_key_moves_a_reminder_only_if_the_block_commits(self):
        key = Deduplication("reminder", mode="replace")
        for block, hours in [(nullcontext, 1), (transaction.atomic, 3), (rolled_back, 5)]:
            with block():
                for each in (hours, hours + 1):
                    self.queue.add("remind", each, deduplication=key, delay=each * 3600)
        assert self.reminders() == [4]

    def test_a_rollback_restores_the_job_that_was_withdrawn(self):
        for alias in ("default", "other"):
            with transaction.atomic():
                self.remind(1)
                with rolled_back(alias):
                    self.remind(2)
                assert self.queue.get_job(custom_id="reminder").data == 1
            assert self.reminders() == [1]

    def test_a_stored_job_is_changed_at_once(self):
        stored = self.queue.add("one")
        with rolled_back():
            self.queue.add("two")
            assert stored.discard()
            assert self.manager.get_state(stored) == "cancelled"
        assert stored.refresh().state == "cancelled"

    def test_a_flow_is_withdrawn_by_its_last_job(self):
        flows, shared = FlowProducer(self.manager), FlowNode("default", "shared")
        with transaction.atomic():
            first, second = flows.add_bulk(
                [
                    FlowNode("default", name, children=[FlowNode("default", f"of {name}"), shared])
                    for name in ("first", "second")
                ]
            )
            waiting = self.queue.add("waiting", depends_on=[first.job])
            for needed in (first.job, second.children[0].job):
                with pytest.raises(JobStateError, match="waits for it"):
                    needed.cancel()
            assert waiting.cancel()
            assert first.job.cancel()
        names = sorted(job.name for job in self.queue.iter_jobs())
        assert names == ["of second", "second", "shared"]

    def test_a_block_without_a_savepoint_counts(self):
        with transaction.atomic(savepoint=False):
            double.delay(1)
            assert self.total() == 0
        assert self.total() == 1

    def test_a_job_waits_for_all_databases(self):
        for outer, inner in [("default", "other"), ("other", "default")]:
            with rolled_back(outer), transaction.atomic(inner):
                double.delay(1)
            with transaction.atomic(outer), rolled_back(inner):
                double.delay(1)
        with transaction.atomic("other"):
            with transaction.atomic():
                double.delay(1)
            assert self.total() == 0
        assert self.total() == 1

    def test_atomic_requests(self):
        with pytest.raises(LookupError), self.assertLogs("django.request"):
            self.client.get("/?fail")
        assert self.total() == 0
        self.client.get("/")
        assert self.total() == 1

    def test_the_opt_out_survives_a_rollback(self):
        with rolled_back():
            with ignoring_atomic(), transaction.atomic():
                self.add_in_every_way()
                self.queue.add("audit", durable=True)
                assert self.total() == 16
            double.delay(1)
        assert self.total() == 16

    def test_the_result_cannot_be_awaited_in_the_block(self):
        with tasks.workers():
            with transaction.atomic():
                job = double.delay(double.result_of(1))
                with pytest.raises(JobStateError, match="atomic"):
                    job.result()
            assert job.result(TIMEOUT) == 4

    def test_durable_is_accepted_only_in_the_own_database(self):
        if IS_OWN:
            with transaction.atomic():
                self.queue.add("one", durable=True)
            assert self.total() == 1
            return
        remedy = "ignoring_atomic" if ON_POSTGRES else "joining"
        with transaction.atomic():
            for add in [
                lambda: self.queue.add("one", durable=True),
                lambda: self.queue.add_bulk([("one", 1), JobSpec("two", durable=True)]),
                lambda: FlowProducer(self.manager).add(FlowNode("default", "one", durable=True)),
            ]:
                with pytest.raises(ValidationError, match=remedy):
                    add()
        assert self.total() == 0


class InTestCase(InEveryTest, TestCase):
    def test_captured_callbacks_add_no_second_job(self):
        capture = self.captureOnCommitCallbacks
        with capture(execute=True), capture(execute=True) as callbacks:
            with transaction.atomic():
                double.delay(1)
                transaction.on_commit(list)
            assert self.total() == 1
        assert (self.total(), callbacks) == (1, [list])

    def test_captured_callbacks_do_not_add_the_job_of_a_block_that_is_rolled_back(self):
        with rolled_back(), self.captureOnCommitCallbacks(execute=True):
            double.delay(1)
        assert self.total() == 0


class WithCommits(InEveryTest, TransactionTestCase):
    def test_bad_jobs_are_refused_at_the_call(self):
        with transaction.atomic():
            with pytest.raises(SerializationError):
                self.queue.add("one", object())
            with pytest.raises(ValidationError):
                self.queue.add("one", attempts=0)
            with pytest.raises(ValidationError):
                self.manager.push("")
            with pytest.raises(ValidationError, match=r"jobs\[1\]"):
                self.queue.add_bulk([("one", 1), JobSpec("two", priority="high")])
            with pytest.raises(SerializationError):
                FlowProducer(self.manager).add(FlowNode("default", "one", object()))
        assert self.total() == 0

    def test_later_changes_of_the_arguments_have_no_effect(self):
        data, tags = ["first"], ["first"]
        with transaction.atomic():
            self.queue.add("one", data, tags=tags)
            self.queue.add_bulk([JobSpec("one", data, tags=tags)] * 10)
            FlowProducer(self.manager).add(FlowNode("default", "one", data, tags=tags))
            data[0] = tags[0] = "second"
        jobs = self.manager.pull_batch("default", 20)
        assert [(job.data, job.tags) for job in jobs] == [(["first"], ("first",))] * 12

    def test_jobs_are_added_before_any_callback_runs_or_raises(self):
        totals = []
        with pytest.raises(ZeroDivisionError), transaction.atomic():
            transaction.on_commit(lambda: totals.append(self.total()))
            transaction.on_commit(lambda: double.delay(2).refresh())
            transaction.on_commit(fail)
            double.delay(1)
        assert (totals, self.total()) == ([1], 2)

    def test_a_commit_that_fails_adds_nothing(self):
        failing = mock.patch.object(transaction.get_connection(), "_commit")
        with failing as commit, pytest.raises(DatabaseError), transaction.atomic():
            commit.side_effect = DatabaseError
            double.delay(1)
        assert self.total() == 0

    @skipUnless(ON_POSTGRES, "SQLite does not abort a transaction")
    def test_a_transaction_that_postgres_has_aborted_adds_nothing(self):
        with transaction.atomic(), connection.cursor() as cursor:
            double.delay(1)
            with pytest.raises(DatabaseError):
                cursor.execute("select 1 / 0")
        assert self.total() == 0

    @skipIf(JOINS, "a failed add rolls the block back")
    def test_a_failed_add_is_logged_and_raised_and_stops_nothing(self):
        full = {"group": "full", "group_limit": 1}
        self.queue.add("first", **full)
        called = []
        with (
            self.assertLogs("bunqueue_py.jobs", "ERROR") as logs,
            pytest.raises(GroupFullError),
            transaction.atomic(),
        ):
            lost = self.queue.add("lost", **full)
            last = JobSpec("last")
            batch = [JobSpec("a", depends_on=[last]), ("b", 1), JobSpec("lost too", **full), last]
            waiting, _, lost_too, kept = self.queue.add_bulk(batch)
            double.delay(1)
            transaction.on_commit(lambda: called.append(True))
        assert (self.total(), called) == (5, [True])
        assert waiting.refresh().depends_on == (kept.id,)
        assert lost.id in logs.output[0]
        assert lost_too.id in logs.output[1]
        assert kept.id not in logs.output[1]
        with pytest.raises(JobStateError):
            lost.refresh()

    def test_a_repeated_request_gets_the_existing_flow(self):
        def add():
            child = FlowNode("default", "charge")
            node = FlowNode("default", "ship", children=[child], custom_id="one")
            with transaction.atomic():
                return FlowProducer(self.manager).add(node)

        first, again = add(), add()
        assert [each.job.id for each in again.walk()] == [each.job.id for each in first.walk()]
        assert (again.job.duplicate, self.total()) == (True, 2)

    def test_a_flow_that_one_block_repeats_is_added_once(self):
        node = FlowNode("default", "ship", children=[FlowNode("default", "pay")], custom_id="one")
        with transaction.atomic():
            first, again = (FlowProducer(self.manager).add(node) for _ in range(2))
        assert [each.job.id for each in again.walk()] == [each.job.id for each in first.walk()]
        assert self.total() == 2

    def test_a_flow_with_a_taken_custom_id_makes_the_block_raise(self):
        self.queue.add("first", custom_id="one")
        logs = nullcontext() if JOINS else self.assertLogs("bunqueue_py")
        with logs, pytest.raises(FlowError), transaction.atomic():
            FlowProducer(self.manager).add(FlowNode("default", "second", custom_id="one"))

    def test_an_id_that_can_be_read_is_that_of_the_job_that_does_the_work(self):
        key = Deduplication("one")
        self.configure(job={"deduplication": key})
        existing = of_django.enqueue("first")
        with transaction.atomic():
            job, result = self.queue.add("two", deduplication=key), of_django.enqueue("second")
            waiting = self.queue.add("three", depends_on=[job])
            for each in (job, result):
                assert repr(each)
                with pytest.raises(JobStateError):
                    _ = each.id
        assert job.id == result.id == existing.id
        assert (job.duplicate, result.args, type(result)) == (True, ["first"], type(existing))
        assert waiting.refresh().depends_on == (existing.id,)

    def test_the_signal_is_sent_when_the_job_exists(self):
        found = []

        def receiver(task_result, **rest):
            found.append(self.manager.get_job(task_result.id).id)

        task_enqueued.connect(receiver)
        self.addCleanup(task_enqueued.disconnect, receiver)
        with rolled_back():
            of_django.enqueue()
        with transaction.atomic():
            result = of_django.enqueue()
        assert found == [result.id]

    def test_map_signal_and_add_child_act_at_once(self):
        parent = self.manager.push("parents")
        with tasks.workers(), rolled_back():
            assert list(double.map([1, 2], timeout=TIMEOUT)) == [2, 4]
            assert parent.signal("go")
            assert parent.add_child(FlowNode("children", "child")).refresh()
            assert handler_context("one").state == "active"

    def test_a_handler_has_its_own_blocks(self):
        with tasks.workers():
            add_in_block.delay(False).result(TIMEOUT)
            assert self.manager.counts("inner").total == 0
            add_in_block.delay(True).result(TIMEOUT)
            assert self.manager.counts("inner").total == 1

    def test_a_handler_is_not_in_the_blocks_of_the_code_that_waits_for_it(self):
        with tasks.workers(), rolled_back():
            assert list(add_without_block.map([1], timeout=TIMEOUT)) == [1]
        Queue("inner", self.manager).drain()
        with tasks.workers(), ignoring_atomic():
            add_in_block.delay(False).result(TIMEOUT)
        assert self.manager.counts("inner").total == 0

    @skipIf(STORAGE == "another", "joining needs the same database")
    def test_joining_wins_over_the_opt_out_and_over_other_databases(self):
        with rolled_back(), self.manager.joining(connection), ignoring_atomic():
            self.queue.add("dropped")
        with rolled_back("other"), transaction.atomic(), self.manager.joining(connection):
            kept = self.queue.add("kept", durable=True)
        assert kept.refresh()
        assert self.total() == 1

    def test_a_context_that_outlives_its_block_adds_at_once(self):
        with transaction.atomic():
            context = contextvars.copy_context()
        with rolled_back():
            context.run(double.delay, 1)
        assert self.total() == 1

    def test_a_job_is_not_lost_if_the_block_ends_during_the_call(self):
        """That can happen to a coroutine, whose block another thread ends."""
        block = transaction.atomic("other")

        class EndsBlock(JobSpec):
            @property
            def name(self):
                if transaction.get_connection("other").in_atomic_block:
                    block.__exit__(None, None, None)
                return "one"

            @name.setter
            def name(self, name): ...

        block.__enter__()
        (job,) = self.queue.add_bulk([EndsBlock("one")])
        assert job.refresh()

    def test_without_autocommit_a_job_joins_or_is_refused(self):
        transaction.set_autocommit(False)
        self.addCleanup(transaction.set_autocommit, True)
        with transaction.atomic():
            if JOINS:
                double.delay(1)
            else:
                with pytest.raises(ValidationError, match="autocommit"):
                    double.delay(1)
        assert self.total() == 0
        transaction.commit()
        assert self.total() == JOINS


@skipUnless(JOINS, "the jobs are in Django's own database")
class InOwnDatabase(WithManager, TransactionTestCase):
    def setUp(self):
        super().setUp()
        self.schema = self.manager.backend.storage.schema
        sql("create table shop (id int primary key); insert into shop values (1)")
        sql("create table product (shop int references shop deferrable initially deferred)")
        self.addCleanup(sql, "drop table product, shop")

    def other_connection(self):
        import psycopg

        return self.stack.enter_context(closing(psycopg.connect(SETUP["address"])))

    def request(self, work):
        """Runs `work` in a block on another thread, and returns its future."""

        def run():
            with closing(connections["default"]), transaction.atomic():
                work()

        return self.stack.enter_context(ThreadPoolExecutor(1)).submit(run)

    def until_waiting(self, count):
        deadline = time.monotonic() + TIMEOUT
        while sql(WAITING)[0][0] < count:
            assert time.monotonic() < deadline
            time.sleep(0.01)

    def test_the_jobs_are_rows_of_the_transaction_just_before_its_commit(self):
        count, commit, seen = f"select count(*) from {self.schema}.job", connection.commit, []

        def look_and_commit():
            seen.append((sql(count), self.total()))
            commit()

        with (
            mock.patch.object(connections["default"], "commit", look_and_commit),
            transaction.atomic(),
        ):
            self.queue.add("one")
            with transaction.atomic("other"):
                self.queue.add("two", custom_id="two")
            assert sql(count) == [(0,)]
        assert (seen, self.total()) == ([([(2,)], 0)], 2)

    def test_a_failed_write_rolls_the_block_back(self):
        full = {"group": "full", "group_limit": 1}
        for add in (
            lambda: [self.queue.add("one", **full) for _ in range(2)],
            lambda: self.queue.add_bulk([JobSpec("one", **full)] * 2),
        ):
            with pytest.raises(GroupFullError), transaction.atomic():
                sql("insert into product values (1)")
                transaction.on_commit(fail)
                first = double.delay(1)
                add()
            assert (sql("select * from product"), self.total()) == ([], 0)
            with pytest.raises(JobStateError):
                first.refresh()

    def test_a_deferred_constraint_raises_as_it_does_without_jobs(self):
        with pytest.raises(IntegrityError), transaction.atomic():
            sql("insert into product values (2)")
            self.queue.add("one", custom_id="one")
        assert self.total() == 0

    def test_an_open_block_holds_up_no_request_with_its_keys(self):
        def add():
            self.queue.add("one", custom_id="one", group="g", group_limit=5)
            self.queue.add("two", deduplication=Deduplication("two", mode="replace"))

        with transaction.atomic():
            add()
            self.request(add).result(TIMEOUT)
        assert self.total() == 2

    def test_a_foreign_key_is_checked_before_a_key_is_locked(self):
        def add_product():
            sql("insert into product values (1)")
            self.queue.add("index", custom_id="shop")

        with no_retries(), transaction.atomic():
            sql("select from shop for update")
            self.queue.add("index", custom_id="shop")
            other = self.request(add_product)
            self.until_waiting(1)
        other.result(TIMEOUT)

    def test_keys_and_groups_in_opposite_orders_cause_no_deadlock(self):
        def in_order(names, options):
            return lambda: [self.queue.add("one", **options(name)) for name in names]

        many = [f"filler {n}" for n in range(40)]
        for kind, (more, options) in enumerate(
            [
                ([], lambda name: {"custom_id": name}),
                (many, lambda name: {"deduplication": Deduplication(name)}),
                ([], lambda name: {"group": name, "group_limit": 9}),
            ]
        ):
            # Both requests stop in the middle until this transaction has ended.
            middle = self.other_connection()
            with self.subTest(kind), no_retries():
                with self.manager.joining(middle):
                    self.queue.add("one", **options("m"))
                requests = [
                    self.request(in_order(names, options)) for names in ([*"amz", *more], "zma")
                ]
                self.until_waiting(2)
                middle.rollback()
                for request in requests:
                    request.result(TIMEOUT)

    def test_a_deadlock_with_a_transaction_that_keeps_no_order_is_retried(self):
        def add(other, name):
            with self.manager.joining(other):
                self.queue.add("joined", custom_id=name)

        def add_and_commit():
            add(joiner, "a")
            joiner.commit()

        middle, joiner = self.other_connection(), self.other_connection()
        joiner.execute("set deadlock_timeout = '1min'")  # The server then ends the block instead.
        add(middle, "m")
        add(joiner, "z")
        request = self.request(lambda: [self.queue.add("held", custom_id=name) for name in "amz"])
        self.until_waiting(1)
        joined = self.stack.enter_context(ThreadPoolExecutor(1)).submit(add_and_commit)
        self.until_waiting(2)
        middle.rollback()
        request.result(TIMEOUT), joined.result(TIMEOUT)
        names = {job.custom_id: job.name for job in self.queue.iter_jobs()}
        assert names == {"a": "joined", "m": "held", "z": "joined"}

    def test_workers_are_woken_after_the_commit_and_not_by_it(self):
        listener = self.other_connection()
        listener.autocommit = True
        listener.execute(f"listen {self.schema}")
        with mock.patch.object(self.manager.backend.signals, "send") as send, transaction.atomic():
            Queue("woken", self.manager).add("one")
            transaction.on_commit(lambda: sql(f"notify {self.schema}, 'end'"))
        notices = takewhile(lambda each: each.payload != "end", listener.notifies())
        assert not [each for each in notices if "woken" in each.payload]
        assert ("ready", "woken") in send.call_args.args[0]

    def test_a_worker_finds_the_job_if_that_notice_is_lost(self):
        with tasks.workers(), mock.patch.object(self.manager.backend.signals, "send"):
            assert double.delay(1).result(TIMEOUT) == 2
            with transaction.atomic():
                job = double.delay(2)
            assert job.result(TIMEOUT) == 4

    def test_a_manager_that_is_closed_before_the_commit_writes_in_the_transaction(self):
        with pytest.raises(IntegrityError), transaction.atomic():
            with QueueManager(SETUP["address"]) as manager:
                manager.push("default", "dropped")
            sql("insert into product values (2)")
        with transaction.atomic(), QueueManager(SETUP["address"]) as manager:
            manager.push("default", "kept", durable=True)
        assert [job.data for job in self.queue.iter_jobs()] == ["kept"]


class ConcurrentRequests(WithManager, TransactionTestCase):
    """Threads run random blocks, and each notes the jobs that its commits must leave."""

    def run_block(self, dice, name, locked_row):
        """Returns what the block and those inside it hold: the data of plain jobs, and keys."""
        held = []
        for _ in range(dice.randrange(1, 6)):
            action, key = dice.random(), f"key {dice.randrange(4)}"
            data = f"{name} {next(numbers)}"
            if action < 0.2:
                self.queue.add("plain", data)
                held.append(data)
            elif action < 0.3:
                self.queue.add("plain", data).cancel()
            elif action < 0.45:
                self.queue.add("keyed", f"id {key}", custom_id=key)
                held.append(f"id {key}")
            elif action < 0.65:
                deduplication = Deduplication(key, mode=dice.choice(["skip", "replace"]))
                self.queue.add("keyed", key, deduplication=deduplication, delay=3600)
                held.append(key)
            elif action < 0.8:
                sql(f"update counter set n = n + 1 where id = {locked_row}")
            elif action < 0.9:
                point = transaction.savepoint()
                self.queue.add("keyed", "rolled back", custom_id=data)
                transaction.savepoint_rollback(point)
            else:
                held += self.run_atomic(dice, name, locked_row)
        return held

    def run_atomic(self, dice, name, locked_row):
        commits = dice.random() < 0.7
        with transaction.atomic():
            held = self.run_block(dice, name, locked_row)
            transaction.set_rollback(not commits)
        return held if commits else []

    def serve(self, seed):
        dice = random.Random(seed)
        with closing(connections["default"]):
            # Each request locks one row, so the application's own statements cannot deadlock.
            blocks = [self.run_atomic(dice, seed, dice.randrange(2)) for _ in range(25)]
        return [data for held in blocks for data in held]

    @skipIf(ON_HARNESS, "a harness has no threads")
    def test_no_block_fails_and_the_jobs_are_those_of_the_committed_blocks(self):
        sql("create table counter as select 0 id, 0 n union select 1, 0")
        self.addCleanup(sql, "drop table counter")
        with no_retries(), ThreadPoolExecutor(4) as pool:
            expected = {data for held in pool.map(self.serve, range(4)) for data in held}
        assert sorted(job.data for job in self.queue.iter_jobs()) == sorted(expected)


@skipUnless(STORAGE == "memory", "these cases open their own managers")
class OnOwnManagers(TransactionTestCase):
    def test_a_closed_manager_raises_at_the_call(self):
        with QueueManager() as manager:
            pass
        with transaction.atomic(), pytest.raises(ManagerClosedError):
            manager.push("default")

    def test_a_manager_that_is_closed_before_the_commit_keeps_its_jobs(self):
        with transaction.atomic():
            for _ in range(2):
                with QueueManager("closed.db") as manager:
                    first = manager.push("default")
                    manager.push_batch("default", [JobSpec("second", depends_on=[first])])
                    FlowProducer(manager).add(FlowNode("default", "third"))
        with QueueManager("closed.db") as manager:
            assert manager.counts().total == 6
            assert manager.get_job(first.id)

    def test_a_manager_in_memory_that_is_closed_before_the_commit_makes_the_block_raise(self):
        with (
            self.assertLogs("bunqueue_py.jobs", "ERROR"),
            pytest.raises(ManagerClosedError),
            transaction.atomic(),
            QueueManager() as manager,
        ):
            manager.push("default")

    def test_a_view_that_only_reads_raises_at_the_call(self):
        QueueManager("read.db").close()
        with QueueManager.open_readonly("read.db") as view, transaction.atomic():
            with pytest.raises(StorageError):
                view.push("default")
            assert view.counts().total == 0

    def test_an_eager_harness_runs_the_job_after_the_block(self):
        with Harness(immediate=True) as harness, tasks.on(harness.manager), tasks.workers():
            with rolled_back():
                double.delay(1)
            with transaction.atomic():
                job = double.delay(2)
                assert harness.added("default") == []
            assert harness.added("default") == [job]
            assert job.refresh().state == "completed"

    @skipIf(sys.platform != "linux", "needs a safe fork")
    def test_a_forked_child_is_not_in_the_block(self):
        with transaction.atomic():
            if (child := os.fork()) == 0:
                try:
                    manager = QueueManager(background=False)
                    manager.push("default")
                    os._exit(1 - manager.counts().total)
                finally:
                    os._exit(2)
            assert os.waitpid(child, 0)[1] == 0
