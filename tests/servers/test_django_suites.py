"""Django's tests on the Harness: the test runners, and `joining` inside a `TestCase`."""

from textwrap import dedent

import pytest

from tests.servers.programs import needs, python

pytestmark = [pytest.mark.slow, needs("django", "django_tasks")]

SETTINGS = """
SECRET_KEY = "for this test"
INSTALLED_APPS = ["django.contrib.auth", "django.contrib.contenttypes", "bunqueue_py.django"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "db.sqlite3"}}
DATABASES["default"]["OPTIONS"] = {"transaction_mode": "IMMEDIATE"}
TASKS = {"default": {"BACKEND": "bunqueue_py.django.Backend", "OPTIONS": {"path": "real-too.db"}}}
"""
APP = """
import asyncio
from django.contrib.auth.models import Group
from django.db import connection, transaction
from django_tasks import default_task_backend, task
from bunqueue_py import Tasks

tasks = Tasks("real.db")

@tasks.task
def count():
    return Group.objects.count()

@tasks.task
async def count_async():
    return [await Group.objects.acount(), id(asyncio.get_running_loop())]

@task
def count_by_backend():
    return Group.objects.count()

def create(name):
    with transaction.atomic(), tasks.manager.joining(connection):
        Group.objects.create(name=name)
        return count.delay()
"""
IMPORTS = """
import unittest
from django.test import TestCase, TransactionTestCase
from bunqueue_py import JobStateError, ValidationError
from bunqueue_py.testing import Harness, current_harness
from app import *
"""
MANAGE = """
import multiprocessing, os, sys, warnings
from django.core.management import execute_from_command_line

os.environ["DJANGO_SETTINGS_MODULE"] = "settings"
warnings.simplefilter("error", RuntimeWarning)
if __name__ == "__main__":
    if sys.argv[-1] in ("fork", "spawn"):
        multiprocessing.set_start_method(sys.argv.pop())
    execute_from_command_line()
"""


@pytest.fixture
def project(tmp_path):
    def write(tests, settings=""):
        (tmp_path / "settings.py").write_text(SETTINGS + settings)
        (tmp_path / "app.py").write_text(APP)
        (tmp_path / "manage.py").write_text(MANAGE)
        (tmp_path / "test_app.py").write_text(IMPORTS + dedent(tests))
        return tmp_path

    yield write
    assert list(tmp_path.glob("real*")) == []


def runner(name):
    return f'TEST_RUNNER = "bunqueue_py.django.testing.{name}"\n'


RECORDING = """
    class First(TestCase):
        @classmethod
        def setUpTestData(cls):
            Group.objects.create(name="staff")
            count.delay()
            count_by_backend.enqueue()

        def test_tasks(self):
            job = count.delay()
            assert current_harness().added("default") == [job]
            current_harness().drain()
            assert job.result() == 1

        def test_both_have_a_queue_named_default(self):
            job, result = count.delay(), count_by_backend.enqueue()
            assert current_harness(tasks).added("default") == [job]
            assert len(current_harness(default_task_backend).added("default")) == 1
            assert len(current_harness().drain().completed) == 2
            result.refresh()
            assert result.return_value == 1

        async def test_async(self):
            plain, coroutine = await count.aio.delay(), await count_async.aio.delay()
            await current_harness().aio.drain()
            assert await plain == 1
            assert await coroutine == [1, id(asyncio.get_running_loop())]

        def test_fail_next_takes_a_task_of_django(self):
            current_harness().fail_next(count_by_backend, OSError, times=100)
            count_by_backend.enqueue()
            [job] = current_harness().drain().failed
            assert job.error.startswith("OSError")

        def test_subtests(self):
            for number in (1, 2):
                with self.subTest(number):
                    count.delay()
                    assert len(current_harness().added("default")) == number

    class Second(First):
        pass
"""


@pytest.mark.parametrize(
    "arguments",
    [
        [],
        pytest.param(["--parallel=2", "fork"], marks=pytest.mark.posix),
        ["--parallel=2", "spawn"],
    ],
    ids=["serial", "fork", "spawn"],
)
def test_the_recording_runner(project, arguments):
    python(project(RECORDING, runner("RecordingRunner")), "manage.py", "test", *arguments)


def test_imports_in_spawned_test_processes_do_not_reach_the_real_storage(project):
    tests = """
    count.delay()
    count_by_backend.enqueue()

    class First(TestCase):
        def test_begins_empty(self):
            assert not current_harness(tasks).added("default")

    class Second(First):
        pass
    """
    python(project(tests, runner("RecordingRunner")), "manage.py", "test", "--parallel=2", "spawn")


@needs("pytest_django")
def test_the_recording_plugin_with_pytest_django(project):
    folder = project(RECORDING)
    (folder / "conftest.py").write_text('pytest_plugins = ["bunqueue_py.testing.recording"]')
    assert "10 passed" in python(folder, "-m", "pytest", "--ds=settings", "-Werror::RuntimeWarning")


@pytest.mark.parametrize("name", ["EagerRunner", "EagerRaisingRunner"])
def test_the_eager_runners(project, name):
    tests = f"""
    @tasks.task
    def fail():
        raise LookupError

    class Eager(TestCase):
        def test_jobs_run_at_once(self):
            with self.captureOnCommitCallbacks(execute=True):
                job = create("staff")
            assert job.result() == count_async.delay().result()[0] == 1
            result = count_by_backend.enqueue()
            result.refresh()
            assert result.return_value == 1

        async def test_async(self):
            await Group.objects.acreate(name="staff")
            async with tasks.workers():
                job = await count_async.aio.delay()
                assert job.result() == [1, id(asyncio.get_running_loop())]
            result = await count_by_backend.aenqueue()
            await result.arefresh()
            assert result.return_value == 1

    class Failing(TestCase):
        def test_failure(self):
            try:
                fail.delay()
            except LookupError:
                assert {name == "EagerRaisingRunner"}
            else:
                assert {name == "EagerRunner"}
    """
    python(project(tests, runner(name)), "manage.py", "test", "--parallel=2", "spawn")


def test_set_up_test_data_can_keep_jobs(project):
    tests = """
    class Kept(TestCase):
        @classmethod
        def setUpTestData(cls):
            cls.job = count.using(custom_id="one").delay()
            with cls.captureOnCommitCallbacks(execute=True), tasks.manager.joining(connection):
                cls.joined = count.using(custom_id="one").delay()
            with tasks.manager.joining(connection):
                cls.uncommitted = count.using(custom_id="one").delay()
            current_harness().drain()

        def test_each_test_gets_a_copy(self):
            assert self.job.refresh().state == "completed"
            assert type(self).job.state == "waiting"
            assert self.joined.refresh().id == self.job.id
            self.assertRaises(JobStateError, self.uncommitted.refresh)
    """
    python(project(tests, runner("RecordingRunner")), "manage.py", "test")


def test_jobs_that_a_task_adds_at_the_commit_need_captured_callbacks(project):
    tests = """
    @tasks.task
    def parent():
        create("staff")

    class Chain(TestCase):
        def test_the_recipe_of_the_manual(self):
            parent.delay()
            with self.captureOnCommitCallbacks(execute=True):
                current_harness().run_until_idle()
            [child] = current_harness().run_until_idle().completed
            assert child.result() == 1
    """
    python(project(tests, runner("RecordingRunner")), "manage.py", "test")


def test_a_runner_reports_failures_and_skips(project):
    tests = """
    class Outcomes(TestCase):
        def test_fails(self):
            self.fail()

        @unittest.skip("on purpose")
        def test_is_skipped(self): ...
    """
    with pytest.raises(AssertionError, match=r"FAILED \(failures=1, skipped=1\)"):
        python(project(tests, runner("RecordingRunner")), "manage.py", "test")


JOINING = """
    class OnHarness:
        def setUp(self):
            self.h = Harness()
            for make in (lambda: self.h, lambda: tasks.on(self.h.manager), tasks.workers):
                context = make()
                context.__enter__()
                self.addCleanup(context.__exit__, None, None, None)

    class InTestCase(OnHarness, TestCase):
        def test_the_job_is_added_with_the_callbacks(self):
            with self.captureOnCommitCallbacks(execute=True):
                with self.captureOnCommitCallbacks(execute=True):
                    job = create("staff")
                    assert not self.h.added("default")
            assert self.h.drain().completed == [job]
            assert job.result() == 1

        def test_a_rollback_drops_the_job(self):
            with self.captureOnCommitCallbacks(execute=True):
                with self.assertRaises(LookupError), transaction.atomic():
                    job = create("staff")
                    raise LookupError
            assert not self.h.added("default")
            self.assertRaises(JobStateError, job.refresh)

        def test_batches_flows_and_duplicates(self):
            from bunqueue_py import FlowProducer

            with self.captureOnCommitCallbacks(execute=True), tasks.manager.joining(connection):
                first, second = [count.using(custom_id="one").delay() for _ in range(2)]
                self.h.queue("default").add_bulk([count.spec(), count.spec()])
                FlowProducer(tasks.manager).chain([count.node(), count.node()])
            assert second.duplicate and second.id == first.id
            assert len(self.h.drain().completed) == 5

        def test_a_second_process(self):
            web = self.h.join()
            with self.captureOnCommitCallbacks(execute=True), web.joining(connection):
                web.push("default", name="count")
            assert len(self.h.drain().completed) == 1

    class WithCommits(OnHarness, TransactionTestCase):
        def test_the_job_is_added_at_the_commit(self):
            job = create("staff")
            assert self.h.drain().completed == [job]

        def test_autocommit_is_refused(self):
            with self.assertRaises(ValidationError), tasks.manager.joining(connection):
                pass
"""


def test_a_harness_joins_the_transactions_of_an_sqlite_database_in_memory(project):
    python(project(JOINING), "manage.py", "test")


@pytest.mark.posix
def test_a_harness_in_memory_joins_the_transactions_of_postgres(project, address, schema):
    from psycopg.conninfo import conninfo_to_dict

    options = conninfo_to_dict(address)
    database = {"ENGINE": "django.db.backends.postgresql", "NAME": options.pop("dbname")}
    database.update(OPTIONS=options, TEST={"NAME": schema})
    python(project(JOINING, f"DATABASES['default'] = {database}\n"), "manage.py", "test")
