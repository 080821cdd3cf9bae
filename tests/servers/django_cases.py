"""Tests of the backend, which `manage.py test` runs in the project of docs/with/django.md.
For the backport, the imports are rewritten to `django_tasks`."""

import asyncio
import inspect
import sys
import tempfile
import threading
import time
import warnings
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, nullcontext
from datetime import timedelta
from pathlib import Path
from types import SimpleNamespace
from unittest import skipIf

import pytest
from asgiref.sync import sync_to_async
from django.contrib.auth.models import User
from django.core import checks
from django.core.management import CommandError, call_command
from django.db import connection, connections, transaction
from django.tasks import default_task_backend as backend
from django.tasks import task
from django.tasks.exceptions import InvalidTask, TaskResultDoesNotExist
from django.tasks.signals import task_enqueued, task_finished, task_started
from django.test import TestCase, TransactionTestCase, override_settings
from django.utils import timezone
from django.views.debug import ExceptionReporter

from bunqueue_py import (
    Backoff,
    Deduplication,
    JobFailedError,
    QueueManager,
    SerializationError,
    StorageError,
    ValidationError,
    current_job,
)
from bunqueue_py.django import Backend
from bunqueue_py.django.arguments import args_in, for_present_parameters
from bunqueue_py.testing import Harness, current_harness, real_storage
from tests.support.dashboard import client, crawl
from tests.support.waiting import until

seen = []


@task
def echo(*args, **kwargs):
    seen.extend(args)
    return args, kwargs


@task(takes_context=True)
def flaky(context, failures):
    if context.attempt <= failures:
        raise ConnectionError(f"run {context.attempt}")
    return context.attempt


@task(takes_context=True)
def send_link(context, user, token, *passwords):
    return len([user, token, *passwords])


@task
def no_json():
    return {1, 2}


@contextmanager
def warnings_as_errors():
    with warnings.catch_warnings():
        warnings.simplefilter("error")
        yield


class Declined(Exception):
    pass


@task
async def declined(grouped):
    error = Declined("no funds " * 200)
    error.add_note("order 17")
    if grouped:
        raise ExceptionGroup("several", [error])  # noqa: F821 - its test needs Python 3.11
    raise error from KeyError("account")


@task
async def own_id():
    return current_job().id


@task
async def takes_a_minute():
    await sync_to_async(seen.pop().advance)(seconds=60)


@task
def query(fail=False):
    User.objects.count()
    seen.append(connections["default"])
    assert not fail


@task
async def async_query():
    await sync_to_async(query.func)()


@task
def until_closing():
    def slow_receiver(task_result, **rest):
        threading.Event().wait(0.5)
        print(f"finished with {task_result.return_value}")

    task_finished.connect(slow_receiver, weak=False)
    print("waiting for the end")
    while current_job().cancelled.reason is None:
        time.sleep(0.01)
    return str(current_job().cancelled.reason)


def plain():
    seen.append("plain")


def configured(queues=("default", "emails"), **options):
    entry = {"BACKEND": "bunqueue_py.django.Backend", "QUEUES": queues, "OPTIONS": options}
    return override_settings(TASKS={"default": entry})


class BackendWithOwnKey(Backend):
    def __init__(self, alias, params):
        super().__init__(alias, params)
        self.config = params["CONFIG"]


class OnTheHarness(TestCase):
    def start(self, **options):
        seen.clear()
        harness = self.enterContext(Harness())
        self.enterContext(configured(manager=harness.manager, **options))
        self.enterContext(backend.workers(name="here"))
        return harness

    def listen(self, receiver, *signals):
        for signal in signals:
            signal.connect(receiver)
            self.addCleanup(signal.disconnect, receiver)

    def test_an_async_task_may_advance_the_clock_while_another_one_runs(self):
        h = self.start()
        seen.append(h)
        soon = h.manager.now + timedelta(seconds=30)
        results = [
            takes_a_minute.enqueue(),
            own_id.using(queue_name="emails", run_after=soon).enqueue(),
        ]
        h.drain()
        assert [backend.get_result(each.id).status for each in results] == ["SUCCESSFUL"] * 2
        assert [backend.get_result(each.id).errors for each in results] == [[], []]

    def test_only_a_manual_retry_repeats_a_task_with_at_most_once(self):
        h = self.start(job={"attempts": 3}, tasks={query.module_path: {"at_most_once": True}})
        assert checks.run_checks() == []
        dlq = h.queue("default").dlq
        dlq.configure(auto_retry=True, retry_interval=1)
        result = query.enqueue(fail=True)
        h.advance(seconds=60, raise_errors=False)
        result.refresh()
        assert (result.status, len(seen)) == ("FAILED", 1)
        assert dlq.retry_all() == 0
        dlq.retry(result.id)
        h.advance(seconds=60, raise_errors=False)
        assert len(seen) == 2

    def test_at_most_once_with_more_attempts_is_reported(self):
        self.start(job={"at_most_once": True}, tasks={echo.module_path: {"attempts": 2}})
        (problem,) = checks.run_checks()
        assert "at_most_once implies attempts=1" in problem.msg

    def test_arguments_and_values_pass_through_json(self):
        h = self.start()
        result = echo.enqueue((1, 2), name={3: b"x"})
        assert (result.status, result.attempts, result.started_at) == ("READY", 0, None)
        h.run_until_idle()
        result.refresh()
        assert result.return_value == [[[1, 2]], {"name": {"3": "x"}}]
        assert (result.attempts, result.errors) == (1, [])
        assert result.enqueued_at == result.started_at == result.finished_at == h.now

    def test_a_refused_call_adds_nothing(self):
        h = self.start()
        with pytest.raises(TypeError):
            echo.enqueue(h.now)
        with pytest.raises(InvalidTask, match="is not a task"):
            task(plain).enqueue()
        assert h.added("default") == []

    def test_priority_and_run_after(self):
        h = self.start()
        later = echo.using(run_after=h.now + timedelta(hours=1), queue_name="emails", priority=3)
        assert echo.get_result(later.enqueue("later").id).task == later
        echo.using(priority=-100).enqueue("low")
        echo.using(priority=100).enqueue("high")
        h.manager.change_priority(echo.enqueue("by hand").id, 1000)
        h.advance(minutes=59)
        assert seen == ["by hand", "high", "low"]
        h.advance(minutes=1)
        assert seen[-1] == "later"

    def test_a_project_without_time_zones_has_local_times(self):
        self.enterContext(override_settings(USE_TZ=False, TIME_ZONE="Asia/Tokyo"))
        h = self.start()
        moment = timezone.make_naive(h.now) + timedelta(hours=1)
        result = echo.using(run_after=moment).enqueue()
        h.advance(hours=1)
        assert echo.get_result(result.id).finished_at == moment

    def test_a_task_has_one_attempt(self):
        h = self.start()
        result = flaky.enqueue(1)
        h.drain(raise_errors=False)
        result.refresh()
        assert (result.status, result.worker_ids) == ("FAILED", ["here"])
        (error,) = result.errors
        assert error.exception_class is ConnectionError
        assert "in flaky" in error.traceback

    def test_retries_are_counted_beyond_the_stored_attempt_history(self):
        backoff = Backoff.fixed(1, jitter=0)
        h = self.start(job={"backoff": backoff}, tasks={flaky.module_path: {"attempts": 60}})
        few, many = flaky.enqueue(2), flaky.enqueue(55)
        h.run_until_idle()
        few.refresh()
        assert (few.status, few.attempts) == ("READY", 1)
        h.drain()
        few.refresh()
        assert (few.return_value, few.attempts, len(few.errors)) == (3, 3, 2)
        assert few.last_attempted_at - few.started_at == timedelta(seconds=2)
        assert flaky.get_result(many.id).return_value == 56

    def test_a_task_that_expires_before_it_runs_is_failed_with_zero_attempts(self):
        h = self.start(job={"ttl": 1})
        h.queue("default").pause()
        result = echo.enqueue()
        h.advance(minutes=1)
        result.refresh()
        assert (result.status, result.attempts) == ("FAILED", 0)
        assert [error.exception_class for error in result.errors] == [JobFailedError]

    def test_a_non_json_return_value_does_not_rerun_the_task(self):
        h = self.start(job={"attempts": 3})
        result = no_json.enqueue()
        h.drain(raise_errors=False)
        h.assert_failed(result.id, "unrecoverable")
        result.refresh()
        assert [error.exception_class for error in result.errors] == [TypeError]
        assert "TypeError: Unsupported type" in result.errors[0].traceback

    @skipIf(sys.version_info < (3, 11), "needs exception groups and notes")
    def test_tracebacks_use_the_standard_python_format(self):
        def note(task_result, **rest):
            seen.append(task_result.errors[0].traceback)

        h = self.start()
        self.listen(note, task_finished)
        chained, grouped = declined.enqueue(False), declined.enqueue(True)
        h.drain(raise_errors=False)
        assert declined.get_result(chained.id).errors[0].traceback == seen[0]
        stored = declined.get_result(grouped.id).errors[0].traceback
        assert stored.partition("no funds")[0] == seen[1].partition("no funds")[0]
        assert "| order 17\n" in stored

    def test_a_non_task_job_becomes_a_dead_letter_and_has_no_result(self):
        h = self.start()
        jobs = h.queue("default").add_bulk(
            [("django_cases.plain", None), ("gone.away", None), (echo.module_path, {"to": 1})]
        )
        h.drain(raise_errors=False)
        assert seen == []
        for job in jobs:
            h.assert_failed(job, "unrecoverable")
        for unknown in ("", "nothing", 7, *(job.id for job in jobs)):
            with pytest.raises(TaskResultDoesNotExist):
                backend.get_result(unknown)

    def test_signals_are_sent_for_jobs_that_are_deleted_when_they_finish(self):
        def note(task_result, **rest):
            seen.append((task_result.status, task_result.attempts, len(task_result.errors)))
            raised.append(sys.exc_info()[0])

        h = self.start(job={"attempts": 2, "remove_on_complete": True, "remove_on_fail": True})
        self.listen(note, task_enqueued, task_started, task_finished)
        raised, before = [], [("READY", 0, 0), ("RUNNING", 1, 0), ("RUNNING", 2, 1)]
        for failures in (1, 2):
            flaky.enqueue(failures)
            h.drain(raise_errors=False)
        assert seen == [*before, ("SUCCESSFUL", 2, 1), *before, ("FAILED", 2, 2)]
        assert raised[-1] is ConnectionError

    def test_a_broken_receiver_does_not_fail_the_task(self):
        h = self.start()
        self.listen(lambda **given: 1 / 0, task_started, task_finished)
        result = echo.enqueue()
        with self.assertLogs("django.dispatch"):
            h.drain()
        h.assert_completed(result.id)
        assert current_job() is None

    def test_the_dashboard_is_for_staff(self):
        self.start()
        assert self.client.get("/admin/jobs/").status_code == 403
        self.client.force_login(User.objects.create_user("ada", is_staff=True))
        self.assertContains(self.client.get("/admin/jobs/"), "emails")

    def test_bad_settings_are_named(self):
        for options, words in [
            ({"path": None}, 'either a "path"'),
            ({"path": ":memory:"}, ":memory:"),
            ({"jobs": {}}, "'jobs'"),
            ({"on_commit": "yes"}, "on_commit"),
            ({"schedules": ["shop.tasks.welcome"]}, "must be a dict"),
            ({"schedules": {3: {"task": echo.module_path, "every": 1}}}, "the key must be"),
            ({"queues": ["no blanks"]}, "no blanks"),
            ({"job": {"retries": 3}}, "attempts"),
            ({"tasks": {"shop.tasks.gone": {}}}, "cannot be imported"),
            ({"tasks": {echo.module_path: {"attempts": 0}}}, "attempts"),
        ]:
            with self.subTest(words), configured(**{"path": "jobs.db", **options}):
                (problem,) = checks.run_checks()
                assert words in problem.msg

    def test_a_bad_schedule_is_named_by_the_checks_and_stops_the_workers(self):
        for entry, words in [
            (60, "must be a dict"),
            ({}, "every or cron"),
            ({"cron": "61 * * * *"}, "61"),
            ({"cron": "@daily", "tz": "Mars"}, "Mars"),
            ({"every": 1, "task": "shop.tasks.gone"}, "cannot be imported"),
            ({"every": 1, "task": "django_cases.plain"}, "is not a task"),
            ({"every": 1, "queue": "other"}, "'other'"),
            ({"every": 1, "catch_up": "no"}, "catch_up"),
            ({"every": 1, "args": "1"}, "must be a list"),
            ({"every": 1, "args": [{1}]}, "Unsupported type"),
            ({"every": 1, "args": []}, "failures"),
            ({"every": 1, "args": [1], "evry": 1}, "evry"),
            ({"every": 1, "args": [1], "run_at": timezone.now()}, "run_at"),
        ]:
            with self.subTest(words), configured(path="x.db", schedules={flaky.module_path: entry}):
                (problem,) = checks.run_checks()
                assert words in problem.msg
                assert problem.msg.startswith("OPTIONS['schedules']['django_cases.flaky']: ")
                with pytest.raises(CommandError, match="schedules"):
                    call_command("bunqueue")

    def test_schedules_run_with_their_arguments_and_options(self):
        h = self.start(
            job={"backoff": 0},
            schedules={
                echo.module_path: {"every": 60, "args": ["minute"], "immediately": True},
                "hourly": {"task": echo.module_path, "cron": "@hourly", "args": ["hour"]},
                flaky.module_path: {
                    "every": 3600,
                    "kwargs": {"failures": 1},
                    "attempts": 2,
                    "queue": "emails",
                },
            },
        )
        h.advance(minutes=60, seconds=30)
        assert (seen.count("minute"), seen.count("hour")) == (61, 1)
        (job,) = h.added("emails")
        assert flaky.get_result(job.id).return_value == 2

    def test_starting_workers_removes_only_the_schedules_that_left_the_settings(self):
        def stored_after_start(*queues, known=("default", "emails"), **schedules):
            with configured(known, manager=h.manager, schedules=schedules):
                backend.workers(*queues).start().close()
            return {each.id.removeprefix("django:default:") for each in h.manager.schedulers.list()}

        h = self.enterContext(Harness())
        h.manager.schedulers.upsert("default", "manual", every=60)
        h.manager.schedulers.upsert("of-another-project", "django:default:theirs", every=60)
        others = {"manual", "theirs"}
        a = {"task": echo.module_path, "every": 60}
        b = {**a, "queue": "emails"}
        assert stored_after_start("default", a=a, b=b) == others | {"a"}
        assert stored_after_start(a=a, b=b) == others | {"a", "b"}
        assert stored_after_start("default") == others | {"b"}
        assert stored_after_start(known=["default"]) == others | {"b"}
        left = h.manager.schedulers.get("emails", "django:default:b")
        assert (left.suspended, left.catch_up) == (True, True)

    def test_the_dashboard_hides_positional_arguments(self):
        h = self.enterContext(Harness())
        args = ["visible", "made-up-1", "made-up-2", "made-up-3"]
        schedules = {send_link.module_path: {"every": 3600, "args": args}}
        with configured(manager=h.manager, schedules=schedules), backend.workers():
            result = send_link.enqueue(*args)
            listed = h.manager.push("default", {"args": [1, 2]}, name=send_link.module_path)
            h.run_until_idle()
            result.refresh()
            assert (result.args, result.kwargs, result.return_value) == (args, {}, 4)
            assert listed.result() == 2
            pages = crawl(client(h.manager))
        assert ("visible" in pages, "made-up" in pages) == (True, False)

    @real_storage
    def test_an_error_report_has_no_password_of_the_database(self):
        folder = self.enterContext(tempfile.TemporaryDirectory())  # No server listens there.
        for debug, query in ((True, ""), (False, "&unknown=1"), (False, "&schema=A-B")):
            path = f"postgresql://shop:{'made-up'}-password@/shop?host={folder}{query}"
            with self.subTest(query), configured(path=path), self.settings(DEBUG=debug):
                with pytest.raises((StorageError, ValidationError, ImportError)) as caught:
                    echo.enqueue()
                report = ExceptionReporter(None, caught.type, caught.value, caught.tb.tb_next)
                texts = report.get_traceback_text() + report.get_traceback_html()
                assert "made-up" + "-password" not in texts

    def test_the_schedules_of_the_release_that_remains_are_stored(self):
        def start(**schedules):
            with configured(manager=h.manager, schedules=schedules):
                return backend.workers().start()

        def stored():
            return {each.id: args_in(each.job.data) for each in h.manager.schedulers.list()}

        h = self.enterContext(Harness())
        entry = {"task": echo.module_path, "every": 3600, "args": ["old"]}
        old = start(changed=entry, removed=entry)
        start(changed={**entry, "args": ["new"]})
        h.advance(seconds=60)
        assert stored() == {"django:default:changed": ["old"], "django:default:removed": ["old"]}
        old.close()
        h.advance(seconds=30)
        assert stored() == {"django:default:changed": ["new"]}

    def test_a_job_of_another_process_waits_for_a_worker_that_has_its_task(self):
        h = self.start()
        alone = h.queue("default").add("a.new", {})
        h.advance(seconds=5, raise_errors=False)
        assert h.manager.get_job(alone.id).state == "failed"
        foreign = h.join().push("default", {}, name="a.new")
        h.advance(seconds=5)
        assert h.manager.get_job(foreign.id).state == "delayed"

    def test_on_commit_can_only_be_true(self):
        self.start(on_commit=True)
        assert checks.run_checks() == []
        self.start(on_commit=False)
        (problem,) = checks.run_checks()
        assert "ignoring_atomic" in problem.msg
        with pytest.raises(ValidationError, match="ignoring_atomic"):
            echo.enqueue()

    def test_an_option_beside_options_is_an_error(self):
        entry = {"BACKEND": "bunqueue_py.django.Backend", "OPTIONS": {"path": "jobs.db"}}
        for key in ("on_commit", "SCHEDULES", "path"):
            with override_settings(TASKS={"default": {**entry, key: True, "NOTE": ""}}):
                (problem,) = checks.run_checks()
            assert problem.id == "bunqueue.E001"
            assert problem.msg.startswith(f"{key} has no effect")

    def test_a_subclass_may_read_a_key_beside_options(self):
        entry = {"BACKEND": "django_cases.BackendWithOwnKey", "OPTIONS": {"path": "jobs.db"}}
        with override_settings(TASKS={"default": {**entry, "CONFIG": {}}}):
            assert checks.run_checks() == []

    def test_wrong_use_of_the_command(self):
        h = self.start()
        for argument, words in [
            ("--backend=other", "needs the BACKEND"),
            ("--queue=other", "not in QUEUES"),
            ("--concurrency=0", "concurrency"),
        ]:
            with pytest.raises(CommandError, match=words):
                call_command("bunqueue", argument)
        with configured([], manager=h.manager), pytest.raises(CommandError, match="is empty"):
            call_command("bunqueue")
        with pytest.raises(ValidationError, match="run on threads"):
            backend.workers(executor="process")


class WithTwoDatabases(TestCase):
    databases = "__all__"

    def test_a_held_job_does_not_wait_for_a_database_that_only_the_test_holds(self):
        h = self.enterContext(Harness())
        self.enterContext(configured(manager=h.manager))
        echo.enqueue()
        assert len(h.added("default")) == 1
        with transaction.atomic("other"):
            echo.enqueue()
            assert len(h.added("default")) == 1
        assert len(h.added("default")) == 2


@real_storage
class OnThreads(TransactionTestCase):
    def setUp(self):
        seen.clear()
        self.enterContext(configured(path=f"{self._testMethodName}.db"))
        self.addCleanup(backend.manager.close)

    def test_all_threads_have_one_manager(self):
        with ThreadPoolExecutor() as pool:
            assert pool.submit(lambda: backend.manager).result() is backend.manager

    def test_get_result_finds_a_task_right_after_its_transaction_commits(self):
        with transaction.atomic(), backend.manager.joining(connection):
            result = echo.enqueue()
        assert echo.get_result(result.id).status == "READY"

    def test_a_path_overridden_by_a_test_causes_no_warning(self):
        with warnings_as_errors():
            echo.enqueue()

    def test_connections_are_closed_after_each_run(self):
        with backend.workers():
            for each in (query, async_query):
                backend.manager.wait_for(each.enqueue().id)
                assert seen.pop().connection is None
            with pytest.raises(JobFailedError):
                backend.manager.wait_for(query.enqueue(fail=True).id)
            assert seen.pop().connection is None

    def test_the_harness_leaves_the_connection_of_the_test_open(self):
        with Harness() as h, configured(manager=h.manager), backend.workers():
            query.enqueue()
            h.run_until_idle()
        assert seen.pop().connection is not None

    def test_coroutines(self):
        async def view():
            result = await own_id.aenqueue()
            await backend.manager.aio.wait_for(result.id)
            await result.arefresh()
            assert result.return_value == result.id

        with backend.workers():
            asyncio.run(view())


class OnCommit(TransactionTestCase):
    databases = "__all__"

    def start(self, **options):
        manager = self.enterContext(QueueManager())
        self.enterContext(configured(manager=manager, **options))
        return manager

    def test_a_job_is_added_only_when_the_transaction_commits(self):
        manager = self.start()
        for commits in (False, True):
            with transaction.atomic():
                self.client.post("/sign-up/", {"name": "ada"})
                assert manager.counts().total == 0
                transaction.set_rollback(not commits)
        assert manager.counts().total == 1

    @real_storage
    def test_the_result_has_the_id_of_the_job_in_the_owner_and_in_a_connected_process(self):
        def note(task_result, **rest):
            enqueued.append(task_result.id)

        task_enqueued.connect(note)
        self.addCleanup(task_enqueued.disconnect, note)
        for share in (True, "join"):
            manager, enqueued = self.enterContext(QueueManager("held.db", share=share)), []
            with configured(manager=manager), backend.workers():
                with transaction.atomic():
                    names = ["ada"]
                    result = echo.enqueue(names)
                    early_id = result.id
                    names.clear()
                    assert (result.status, result.enqueued_at, enqueued) == ("READY", None, [])
                assert manager.wait_for(early_id) == [[["ada"]], {}]
                assert enqueued == [early_id]
                assert result.enqueued_at is not None

    def test_a_rolled_back_savepoint_drops_only_its_own_jobs(self):
        manager = self.start()
        with transaction.atomic():
            kept = echo.enqueue()
            with transaction.atomic():
                dropped = echo.enqueue()
                transaction.set_rollback(True)
        assert manager.get_job(kept.id)
        with pytest.raises(TaskResultDoesNotExist):
            dropped.refresh()

    def test_a_job_waits_for_the_transactions_of_all_databases(self):
        manager = self.start()
        for commits in (False, True):
            with transaction.atomic("other"):
                with transaction.atomic():
                    echo.enqueue()
                assert manager.counts().total == 0
                transaction.set_rollback(not commits, "other")
        assert manager.counts().total == 1

    def test_bad_arguments_and_options_are_refused_before_the_commit(self):
        manager = self.start(tasks={no_json.module_path: {"attempts": 0}})
        with transaction.atomic():
            with pytest.raises(TypeError):
                echo.enqueue({1})
            with pytest.raises(SerializationError):
                echo.enqueue("x" * 20_000_000)
            with pytest.raises(ValidationError, match="attempts"):
                no_json.enqueue()
        assert manager.counts().total == 0

    def test_a_duplicate_gets_the_id_of_the_existing_job_at_the_commit(self):
        self.start(job={"deduplication": Deduplication("one")})
        with transaction.atomic():
            first, second = echo.enqueue(), echo.enqueue()
        assert first.id == second.id

    def test_nothing_is_held_outside_a_transaction(self):
        manager = self.start()
        assert manager.get_job(echo.enqueue().id)

    def test_inside_joining_the_job_is_written_in_the_transaction(self):
        manager = self.start()
        with transaction.atomic(), manager.joining(connection), connection.cursor() as cursor:
            result = echo.enqueue()
            assert cursor.execute("select count(*) from bunqueue_outbox").fetchone() == (1,)
        assert echo.get_result(result.id).status == "READY"


@task
async def hangs():
    while not seen:
        await asyncio.sleep(0.01)


class WithTimeout(TestCase):
    def test_the_log_shows_where_an_async_task_hangs(self):
        seen.clear()
        manager = self.enterContext(QueueManager())
        self.enterContext(configured(manager=manager, job={"timeout": 1}))
        with self.assertLogs("bunqueue_py.worker", "WARNING") as logged, backend.workers():
            hangs.enqueue()
            until(lambda: logged.output, "the stack is logged")
            seen.append("go")
        assert "in hangs" in logged.output[0]


@task
async def waits_for_ever():
    try:
        seen.append("started")
        await asyncio.Event().wait()
    finally:
        seen.append("stopped")


class CancelledCoroutines(TestCase):
    def test_a_timeout_or_a_cancellation_frees_the_only_slot(self):
        for job_options in ({"timeout": 0.2}, {}):
            seen.clear()
            with (
                QueueManager() as manager,
                configured(manager=manager, job=job_options),
                self.assertLogs("bunqueue_py") if job_options else nullcontext(),
                backend.workers(max_hung=0),
            ):
                result = waits_for_ever.enqueue()
                until(lambda: seen, "the task runs")
                if not job_options:
                    manager.cancel(result.id)
                manager.wait_for(echo.enqueue("next").id, 60)
            assert seen == ["started", "stopped", "next"]


def renamed_and_inserted(site="site", user=None, fresh=None): ...
def inserted(user, site="site", is_new=None): ...
def reordered(is_new, user): ...
def renamed(person, fresh): ...
def keyword_only(user, *, is_new): ...
def positional_only(user, site="site", is_new=None, /): ...
def with_rest(user, site="site", *more): ...
def removed(is_new): ...


@task(takes_context=True)
def changed(context, user, site="site", is_new=None):
    return [user, site, is_new]


class ChangedParameters(TestCase):
    def bound(self, fn, *stored, **kwargs):
        """Returns the values with which a job that has these (name, value) pairs calls `fn`."""
        data = {"positional": [{name: value} for name, value in stored]}
        present = SimpleNamespace(func=fn, takes_context=False)
        args, kwargs = for_present_parameters(present, data, args_in(data), kwargs)
        return inspect.signature(fn).bind(*args, **kwargs).arguments

    def test_each_value_reaches_the_parameter_of_its_name_or_else_of_its_position(self):
        stored = ("user", 7), ("is_new", True)
        for fn in (inserted, reordered, keyword_only):
            assert self.bound(fn, *stored) == {"user": 7, "is_new": True}
        assert self.bound(inserted, *stored, site="a") == {"user": 7, "site": "a", "is_new": True}
        assert self.bound(renamed, *stored) == {"person": 7, "fresh": True}
        assert self.bound(positional_only, *stored) == {"user": 7, "site": "site", "is_new": True}
        rest = self.bound(with_rest, ("user", 7), ("more", 1), ("more", 2))
        assert rest == {"user": 7, "site": "site", "more": (1, 2)}

    def test_values_that_were_stored_as_args_go_by_position_if_that_name_is_gone(self):
        for first in ("args", "person"):
            assert self.bound(renamed, (first, 7), ("args", True)) == {"person": 7, "fresh": True}

    def test_a_parameter_that_has_lost_its_star_drops_no_value(self):
        with pytest.raises(TypeError, match="too many positional"):
            self.bound(removed, ("is_new", 1), ("is_new", 2))

    def test_a_value_without_a_parameter_raises(self):
        for fn in (removed, renamed_and_inserted):
            with pytest.raises(TypeError, match="unexpected keyword"):
                self.bound(fn, ("user", 7), ("is_new", True))

    def test_a_waiting_job_runs_with_an_inserted_parameter(self):
        with Harness() as h, configured(manager=h.manager), backend.workers():
            data = {"positional": [{"user": 7}, {"is_new": True}], "kwargs": {}}
            job = h.manager.push("default", data, name=changed.module_path)
            h.run_until_idle()
            assert job.refresh().return_value == [7, "site", True]

    def test_a_job_with_an_argument_of_a_later_release_is_left_to_other_workers(self):
        with Harness() as h, configured(manager=h.manager), backend.workers():
            data = {"positional": [{"user": 7}], "kwargs": {"later": 1}}
            job = h.join().push("default", data, name=changed.module_path)
            h.advance(seconds=2.5)
            assert (job.refresh().state, job.refresh().attempts_made) == ("delayed", 0)


class TwoBackends(TestCase):
    def problems(self, *entries):
        backends = {
            alias: {"BACKEND": "bunqueue_py.django.Backend", "QUEUES": queues, "OPTIONS": options}
            for alias, (queues, options) in zip(("default", "other"), entries, strict=True)
        }
        with override_settings(TASKS=backends):
            return [each.msg for each in checks.run_checks() if each.id == "bunqueue.E002"]

    def test_a_queue_that_both_would_run_is_reported_once(self):
        for one, other in [
            ({"path": "jobs.db"}, {"path": Path("jobs.db").absolute()}),
            ({"path": "postgresql://db/shop"},) * 2,
            ({"manager": self.enterContext(QueueManager())},) * 2,
        ]:
            for queues in (["b", "c"], []):
                (problem,) = self.problems((["a", "b"], one), (queues, other))
                assert "'b'" in problem
            assert self.problems((["a"], one), (["b"], other)) == []
        assert self.problems(([], {"path": "one.db"}), ([], {"path": "two.db"})) == []


class OnTheRealQueue(TestCase):
    def test_the_job_goes_to_a_harness(self):
        with override_settings(USE_TZ=True):
            result = echo.enqueue()
        assert current_harness().added(echo)[-1].id == result.id
