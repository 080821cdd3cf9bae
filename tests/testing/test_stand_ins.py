"""Under a suite plugin or Django's runners, no job reaches the application's storage. Each test
here runs a project's tests in another process."""

import os
from textwrap import dedent

import pytest

from bunqueue_py import PostgresStorage, QueueManager
from tests.servers.programs import needs, python

pytestmark = pytest.mark.slow

SHOP = """
from dataclasses import dataclass
from bunqueue_py import *

@dataclass
class Order:
    item: str

serializer = JsonSerializer()
serializer.register(Order)
config = ManagerConfig(serializer=serializer, max_data_bytes=500)

manager = QueueManager("shop.db", config=config, share=True)
orders = Queue("orders", manager)
push = manager.push
flows = FlowProducer(manager)
mails = Queue("mails", manager)
sent = []
mailer = Worker(mails, lambda job: job.data.upper())
mailer.on("completed", lambda job, result: sent.append(result))
mailer.start()
idle = Worker("idle", lambda job: "woken", manager=manager)

tasks = Tasks("tasks.db")
of_tasks = Queue("of_tasks", tasks.manager)
configure("default.db")
of_default = Queue("of_default")

@tasks.task(attempts=1)
def audit(item: str) -> str:
    return orders.add("ship", Order(item), delay=60, attempts=1).id

class Counting(QueueManager):
    def __init__(self, path):
        self.pushes = 0
        super().__init__(path)

    def push(self, *args, **options):
        self.pushes += 1
        return super().push(*args, **options)

counting = Counting("counting.db")

@dataclass
class Refund:
    order: "Parcel"

untyped = Queue("untyped", QueueManager("typed.db", share=True))
refunds = Queue[Refund]("refunds", QueueManager("typed.db", share=True))
default_refunds = Queue[Refund]("refunds")

@dataclass
class Parcel:
    item: str

def in_a_script(data):
    with QueueManager("script.db") as own:
        return own.push("scripts", data)

def in_a_worker_process(job):
    with QueueManager("shop.db", config=config, share="join") as own:
        return own.push("orders").state.value
"""
IMPORTS = """
import asyncio, tempfile, threading, unittest
from unittest.mock import patch
import pytest
from bunqueue_py.testing import current_harness, real_storage
from shop import *
"""
FILES = ("shop.db", "tasks.db", "default.db", "counting.db", "script.db", "typed.db")


def stored_jobs(folder):
    jobs = []
    for file in filter(os.path.exists, (folder / name for name in FILES)):
        with QueueManager(file, share=True) as manager:
            names = manager.backend.queue_names()
            jobs += [job.name for name in names for job in manager.get_jobs(name)]
    return sorted(jobs)


@pytest.fixture
def run_pytest(tmp_path):
    def run(tests, *arguments, plugin="recording", conftest=""):
        line = f'pytest_plugins = ["bunqueue_py.testing.{plugin}"]\n'
        (tmp_path / "conftest.py").write_text(line + conftest)
        (tmp_path / "shop.py").write_text(SHOP)
        (tmp_path / "test_shop.py").write_text(IMPORTS + dedent(tests))
        output = python(tmp_path, "-m", "pytest", "-q", "-Werror::RuntimeWarning", *arguments)
        assert " passed" in output, output
        return stored_jobs(tmp_path)

    return run


STAND_INS = """
    @pytest.mark.parametrize("queue", 2 * [orders, of_tasks, of_default])
    def test_each_test_has_its_own_jobs(bunqueue, queue):
        bunqueue.worker(queue.name, lambda job: "done")
        jobs = [queue.add("a"), asyncio.run(queue.aio.add("b"))]
        assert bunqueue.added(queue) == jobs
        assert len(queue) == 2
        assert bunqueue.drain().completed == jobs

    @pytest.mark.parametrize("turn", range(2))
    def test_kept_parts_follow_the_test(bunqueue, turn, monkeypatch):
        monkeypatch.setattr(manager, "counts", manager.counts)
        orders.schedulers.upsert = orders.schedulers.upsert  # as pytest 8 ends a patch
        orders.schedulers.upsert(f"report {turn}", every=60)
        push("other")
        flows.add(FlowNode("other", "parent", children=[FlowNode("other", "child")]))
        assert (len(manager.schedulers), manager.counts("other").total) == (1, 3)

    def test_the_config_of_the_caller_applies(bunqueue):
        assert orders.add("ship", Order("tea")).refresh().data == Order("tea")
        with pytest.raises(BunqueueError, match="500"):
            orders.add("ship", "x" * 600)
        with pytest.raises(SerializationError):
            in_a_script(Order("tea"))

    def test_a_later_caller_adds_its_classes():
        in_a_script(1)
        QueueManager("script.db", config=config).push("scripts", Order("tea"))

    @pytest.mark.parametrize("queue", 2 * [refunds, default_refunds])
    @pytest.mark.parametrize("is_harness_first", [False, True])
    def test_a_typed_queue_keeps_its_classes(bunqueue, queue, is_harness_first):
        if is_harness_first:  # The harness then keeps a serializer of its own.
            bunqueue.queue("other").add("a")
        bunqueue.worker(queue, lambda job: job.data.order)
        job = queue.add("refund", Refund(Parcel("tea")))
        bunqueue.drain()
        assert job.result() == Parcel("tea")
        with pytest.raises(SerializationError):
            in_a_script(Parcel("tea"))

    def test_a_later_caller_declares_its_types(bunqueue):
        in_a_script(1)
        Queue[Parcel]("parcels", QueueManager("script.db"))
        assert bunqueue.manager.push("parcels", Parcel("tea")).refresh().data == Parcel("tea")

    def test_what_a_file_refuses_is_refused():
        with pytest.raises(ValidationError):
            orders.add("ship", backoff=Backoff.custom(lambda attempt: 1))
        with pytest.raises(ValidationError, match="share"):
            QueueManager("script.db", share="yes")

    def test_a_close_ends_only_its_workers(bunqueue):
        with QueueManager("script.db") as own:
            closed = Worker("scripts", lambda job: "first", manager=own).start()
            kept = bunqueue.worker("scripts", lambda job: "second")
        assert closed.is_closed and kept.is_running
        jobs = [in_a_script(1), own.push("scripts", 2)]
        assert bunqueue.added("scripts") == jobs == bunqueue.drain().completed

    def test_two_storages_stay_two(bunqueue):
        first, second = orders.add("a"), counting.push("orders")
        assert bunqueue.added("orders") == [first, second]
        assert (bunqueue.added(orders), len(orders)) == ([first], 1)
        assert manager.get_job(second.id) is None

    def test_all_storages_share_the_clock_and_the_errors(bunqueue):
        start = bunqueue.now
        job = audit.after(30, "tea")
        bunqueue.worker(orders, lambda job: {}[(job.now - start).seconds])
        with pytest.raises(KeyError, match="90"):
            bunqueue.drain()
        bunqueue.assert_failed(job.result())

    def test_a_hint_names_the_job_of_a_second_storage():
        orders.add("a")
        with pytest.raises(BunqueueError, match=r"advance\\(seconds=30\\) runs it"):
            audit.after(30, "tea").result()

    @pytest.mark.parametrize("turn", range(2))
    def test_the_worker_of_an_import_serves_each_test(bunqueue, turn):
        sent.clear()
        job = mails.add("welcome", "ada")
        bunqueue.run_until_idle()
        assert [job.result()] == sent == ["ADA"]

    def test_the_worker_of_a_test_replaces_that_of_an_import(bunqueue):
        bunqueue.worker(mails, lambda job: "fake")
        jobs = [mails.add("welcome", "ada") for _ in range(3)]
        bunqueue.run_until_idle()
        assert {job.result() for job in jobs} == {"fake"}

    def test_a_test_can_start_the_worker_of_an_import(bunqueue):
        with idle:
            job = push("idle")
            bunqueue.run_until_idle()
        assert job.result() == "woken"

    def test_a_subclass_keeps_its_methods(bunqueue):
        before = counting.pushes
        job = asyncio.run(counting.aio.push("counted"))
        assert isinstance(counting, Counting) and counting.pushes == before + 1
        assert bunqueue.added("counted") == [job]

    def test_patches_apply():
        with patch.object(manager, "push") as on_object:
            orders.add("a")
        with patch.object(QueueManager, "push_batch", return_value=[]) as on_class:
            orders.add_bulk([("a", 1)])
        assert on_object.called and on_class.called and len(orders) == 0

    def test_the_threads_of_the_harness_are_not_left_by_the_test(bunqueue):
        async def serve():
            async with Worker(orders, lambda job: None):
                pass

        asyncio.run(serve())

    def test_an_address_is_not_opened(bunqueue):
        with QueueManager("postgresql:///shop?host=/no/such/folder") as remote:
            assert [remote.push("remote")] == bunqueue.added("remote")

    def is_real(storage):
        with QueueManager(storage) as own:
            own.push("probe")
        return not current_harness().added("probe")

    def test_the_storages_of_a_test_stay_real(tmp_path):
        with tempfile.TemporaryDirectory() as folder:
            assert all(map(is_real, [None, tmp_path / "a.db", f"{folder}/a.db"]))

    def test_a_link_to_the_real_file_is_replaced(tmp_path):
        (tmp_path / "link").symlink_to(__import__("os").getcwd())
        assert not is_real(tmp_path / "link" / "script.db")

    def test_a_worker_process_gets_stand_ins_too(tmp_path):
        with QueueManager(tmp_path / "a.db") as own:
            with Worker("q", in_a_worker_process, manager=own, executor="process"):
                assert own.push("q", attempts=1).result(60) == "waiting"
"""


@pytest.mark.posix
@pytest.mark.parametrize("conftest", ["", "import shop"], ids=["in the suite", "before the suite"])
def test_managers_on_real_storage_are_stand_ins(run_pytest, tmp_path, conftest):
    assert run_pytest(STAND_INS, conftest=conftest) == []
    assert conftest or not any((tmp_path / name).exists() for name in FILES)


def test_a_manager_from_before_the_suite_frees_its_file_and_keeps_its_jobs(run_pytest):
    tests = """
    def test_another_process_can_own_the_file():
        import subprocess, sys
        code = "from bunqueue_py import QueueManager; QueueManager('counting.db').close()"
        subprocess.run([sys.executable, "-c", code], check=True)
        assert counting.counts().total == 0
    """
    assert run_pytest(tests, conftest="import shop\nshop.counting.push('q', name='old')") == ["old"]


def test_an_eager_suite_runs_the_jobs_of_stand_ins(run_pytest):
    tests = """
    def test_at_once():
        assert mails.add("welcome", "ada").result() == "ADA"
    """
    assert run_pytest(tests, plugin="eager") == []


def test_a_thread_that_a_test_leaves_still_fails_it(run_pytest):
    tests = """
    def test_it(bunqueue):
        Worker("q", print, manager=QueueManager()).start()
    """
    with pytest.raises(AssertionError, match="the test leaves"):
        run_pytest(tests)


def test_joining_refuses_a_connection_to_the_real_file(run_pytest, tmp_path):
    tests = """
    def test_it():
        connection = __import__("sqlite3").connect("shop.db")
        with pytest.raises(ValidationError, match="own file"), connection:
            with manager.joining(connection):
                orders.add("a")
    """
    assert run_pytest(tests) == []


AT_EXIT = """
    import atexit
    atexit.register(audit.delay, "tea")
    atexit.register(in_a_script, 1)

    class Nothing(unittest.TestCase):
        def test_nothing(self): ...
"""


def test_exit_hooks_do_not_reach_the_real_storage(run_pytest):
    assert run_pytest(AT_EXIT) == []


def test_a_program_that_goes_on_after_its_tests_keeps_the_jobs_of_its_exit(run_pytest, tmp_path):
    run_pytest("def test_nothing(): ...")
    program = """
    import atexit, pytest, shop
    assert pytest.main(["-q"]) == 0
    shop.audit.delay("tea")
    atexit.register(shop.in_a_script, 1)
    """
    python(tmp_path, "-c", dedent(program))
    assert stored_jobs(tmp_path) == ["audit", "default"]


def test_an_older_temporary_folder_is_the_applications(run_pytest, tmp_path, monkeypatch):
    (tmp_path / "temp" / "shop").mkdir(parents=True)
    monkeypatch.setenv("TMPDIR", str(tmp_path / "temp"))
    tests = """
    def test_it(bunqueue, tmp_path):
        with QueueManager(tmp_path / "jobs.db") as own:
            own.push("real")
        with QueueManager(f"{tempfile.gettempdir()}/shop/jobs.db") as own:
            assert [own.push("q")] == bunqueue.added("q") and not bunqueue.added("real")
    """
    run_pytest(tests, f"--basetemp={tmp_path / 'base'}")
    assert list((tmp_path / "temp" / "shop").iterdir()) == []


MARKED = """
    @pytest.fixture(scope="class")
    def opened():
        return QueueManager("script.db")

    @real_storage
    class TestMarked:
        def test_a_fixture(self, opened):
            opened.push("q", name="class")

        def test_its_threads(self, opened):
            with Worker("own", lambda job: threading.get_ident(), manager=opened):
                job = opened.push("own")
                assert job.result(60) != threading.get_ident()
            job.remove()
            TestMarked.kept = opened

    def test_between(bunqueue):
        TestMarked.parcels = Queue[Parcel]("parcels", QueueManager("shop.db", share=True))
        assert [orders.add("never"), TestMarked.kept.push("orders")] == bunqueue.added("orders")

    @real_storage
    def test_globals(bunqueue):
        orders.add("global")
        audit.delay("tea")
        assert not bunqueue.added("orders")

    @real_storage
    def test_types_on_a_storage_that_is_open_already():
        orders.counts()
        assert TestMarked.parcels.add("a", Parcel("tea")).remove()
"""


@pytest.mark.parametrize("conftest", ["", "import shop"], ids=["in the suite", "before the suite"])
def test_the_marker_allows_real_storage(run_pytest, conftest):
    assert run_pytest(MARKED, conftest=conftest) == ["audit", "class", "global"]


def test_a_stand_in_refuses_calls_after_its_suite(run_pytest, tmp_path):
    run_pytest("def test_nothing(): ...")
    program = """
    import pytest, shop
    assert pytest.main(["-q"]) == 0
    with pytest.raises(shop.ManagerClosedError, match="test run"):
        shop.orders.add("lost")
    """
    python(tmp_path, "-c", dedent(program))


SETTINGS = """
SECRET_KEY = "for this test"
INSTALLED_APPS = ["bunqueue_py.django"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}}
TASKS = {
    "default": {"BACKEND": "bunqueue_py.django.Backend", "OPTIONS": {"path": "default.db"}},
    "meant": {
        "BACKEND": "bunqueue_py.django.Backend",
        "OPTIONS": {"path": "meant.db", "warn_in_tests": False},
    },
}
"""
MANAGE = """
import multiprocessing, os, sys
from django.core.management import execute_from_command_line

os.environ["DJANGO_SETTINGS_MODULE"] = "settings"
if __name__ == "__main__":
    if sys.argv[-1] in ("fork", "spawn"):
        multiprocessing.set_start_method(sys.argv.pop())
    execute_from_command_line()
"""
DJANGO = """
    import os
    from django.test import SimpleTestCase
    from django_tasks import task

    @task
    def of_django(): ...

    class First(SimpleTestCase):
        def test_a_temporary_folder(self):
            with tempfile.TemporaryDirectory() as folder, QueueManager(f"{folder}/a.db"):
                assert os.path.exists(f"{folder}/a.db")

        def test_every_way_to_add(self):
            jobs = [orders.add("a"), audit.delay("tea"), in_a_script(1), of_django.enqueue()]
            names = manager.backend.queue_names()
            jobs += [of_tasks.add("a"), of_default.add("a"), counting.push("q")]
            assert all(current_harness().timeline(job.id) for job in jobs)

        def test_a_backend_for_tests(self):
            result = of_django.using(backend="meant").enqueue()
            assert os.path.exists("meant.db") and not current_harness().timeline(result.id)

        def test_the_worker_of_an_import(self):
            job = mails.add("welcome", "ada")
            current_harness().run_until_idle()
            assert job.result() == "ADA"

        @real_storage
        def test_marked(self):
            orders.add("method")

        @real_storage
        async def test_marked_coroutine(self):
            await asyncio.sleep(0)
            orders.add("coroutine")

    @real_storage
    class Second(SimpleTestCase):
        def setUp(self):
            audit.delay("tea")

        def test_marked(self): ...

    class Third(SimpleTestCase):
        def test_unmarked(self):
            assert audit.delay("tea") in current_harness().added(audit)
"""
OUR_RUNNER = 'TEST_RUNNER = "bunqueue_py.django.testing.RecordingRunner"\n'
EARLY = 'INSTALLED_APPS += ["shop"]\n'


@pytest.fixture
def django_project(tmp_path):
    def write(tests, settings=""):
        (tmp_path / "settings.py").write_text(SETTINGS + settings)
        (tmp_path / "manage.py").write_text(MANAGE)
        (tmp_path / "shop.py").write_text(SHOP)
        (tmp_path / "test_shop.py").write_text(IMPORTS + dedent(tests))
        return tmp_path

    return write


@needs("django", "django_tasks")
@pytest.mark.parametrize(
    ("settings", "arguments"),
    [
        ("", []),
        (EARLY, []),
        (OUR_RUNNER, []),
        (OUR_RUNNER + EARLY, []),
        ("", ["--parallel=2", "spawn"]),
        pytest.param(EARLY, ["--parallel=2", "fork"], marks=pytest.mark.posix),
        (OUR_RUNNER, ["--parallel=2", "spawn"]),
        pytest.param(OUR_RUNNER, ["--parallel=2", "fork"], marks=pytest.mark.posix),
    ],
    ids=[
        "own",
        "own, early",
        "ours",
        "ours, early",
        "own, spawn",
        "own, fork",
        "ours, spawn",
        "ours, fork",
    ],
)
def test_djangos_runners_replace_real_storage(django_project, settings, arguments):
    folder = django_project(DJANGO, settings)
    python(folder, "manage.py", "test", *arguments)
    assert stored_jobs(folder) == ["audit", "coroutine", "method"]


@needs("django", "django_tasks")
def test_exit_hooks_do_not_reach_the_real_storage_after_djangos_runner(django_project):
    folder = django_project(AT_EXIT)
    python(folder, "manage.py", "test")
    assert stored_jobs(folder) == []


@needs("pytest_django", "django_tasks")
def test_a_handler_in_memory_can_make_the_first_call_of_djangos_tests(django_project):
    tests = """
    in_memory = Queue("q", QueueManager())
    Worker(in_memory, lambda job: [audit.delay("tea").id, orders.add("a").id]).start()

    def test_it():
        in_memory.add("a").result(60)
    """
    folder = django_project(tests)
    python(folder, "-m", "pytest", "--ds=settings")
    assert stored_jobs(folder) == []


@needs("pytest_django", "django_tasks")
@pytest.mark.parametrize("processes", ["-n0", "-n1"])
def test_pytest_django_alone_replaces_real_storage(django_project, processes):
    tests = """
    def test_tmp_path(tmp_path):
        QueueManager(tmp_path / "a.db").close()
        assert (tmp_path / "a.db").exists()
    """
    folder = django_project(DJANGO + tests)
    python(folder, "-m", "pytest", "--ds=settings", processes)
    assert stored_jobs(folder) == ["audit", "coroutine", "method"]


@needs("django", "django_tasks")
@pytest.mark.parametrize("first_call", ["counting.push('q')", "counting.close()"])
def test_only_djangos_test_environment_counts_as_a_test(django_project, first_call):
    program = f"""
    import os, django
    os.environ["DJANGO_SETTINGS_MODULE"] = "settings"
    django.setup()
    from django.core import mail
    from django.test.utils import setup_test_environment, teardown_test_environment
    from shop import *

    mail.outbox = []
    counting.push("q", name="before")
    setup_test_environment()
    {first_call}
    counting.push("q")
    teardown_test_environment()
    with QueueManager("script.db") as own:
        own.push("q", name="after")
    audit.delay("tea")
    """
    folder = django_project("")
    python(folder, "-c", dedent(program))
    assert stored_jobs(folder) == ["after", "audit", "before"]


@pytest.mark.posix
@needs("django")
def test_a_manager_on_djangos_real_database_leaves_it(tmp_path, address, schema):
    program = f"""
    import sys, django
    from django.conf import settings
    from django.db import connection
    from django.test.utils import setup_test_environment
    from psycopg.conninfo import conninfo_to_dict
    from bunqueue_py import PostgresStorage, QueueManager

    options = conninfo_to_dict(sys.argv[1])
    database = dict(NAME=options.pop("dbname"), OPTIONS=options, TEST=dict(NAME="for_tests"))
    database["ENGINE"] = "django.db.backends.postgresql"
    settings.configure(DATABASES=dict(default=database))
    django.setup()
    manager = QueueManager(PostgresStorage.from_django(schema={schema!r}))
    setup_test_environment()
    connection.settings_dict["NAME"] = "for_tests"  # as the runner does
    manager.push("q")
    """
    python(tmp_path, "-c", dedent(program), address)
    with QueueManager(PostgresStorage(address, schema=schema)) as manager:
        assert manager.counts().total == 0
