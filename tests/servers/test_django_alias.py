"""`PostgresStorage.from_django`. Django's settings are global, so projects run in other
processes."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from bunqueue_py import PostgresStorage, ValidationError
from tests.servers.programs import needs
from tests.support import ROOT
from tests.support.manual import TIMEOUT
from tests.support.postgres_server import Server, needs_programs

pytestmark = [pytest.mark.slow, needs("django", "psycopg"), needs_programs]
needs_backend = needs("django_tasks")

PASSWORD = "s3cr3t @/:?#&=%41+'\\ü"
SETTINGS = """
from pathlib import Path
from bunqueue_py import PostgresStorage

SECRET_KEY = "x"
USE_TZ = True
INSTALLED_APPS = ["bunqueue_py.django", "django.contrib.contenttypes"]
DATABASES = {{"default": {database!r}}}
default = DATABASES["default"]
"""
BACKEND = """
options = {"path": PostgresStorage.from_django(schema="backend")}
TASKS = {"default": {"BACKEND": "bunqueue_py.django.Backend", "OPTIONS": options}}
"""
JOBS = """
from bunqueue_py import PostgresStorage, Tasks

tasks = Tasks(PostgresStorage.from_django(), attempts=1)

@tasks.task
def nothing(): ...

@tasks.task(queue="processes", executor="process")
def add_from_process():
    return nothing.delay().id
"""
MANAGE = """
import multiprocessing, os, sys
from django.core.management import execute_from_command_line

multiprocessing.set_start_method(os.environ.get("START_METHOD", "spawn"), force=True)
if __name__ == "__main__":
    execute_from_command_line(sys.argv)
"""


@pytest.fixture(scope="module")
def server():
    server = Server(fsync="off")
    rules = "local all postgres trust\nlocal all all scram-sha-256\n"
    (server.data / "pg_hba.conf").write_text(rules)
    with server:
        server.sql(f"create role ann login createdb password $${PASSWORD}$$")
        server.sql('create role "the owner" role ann')
        yield server


class Project:
    def __init__(self, folder: Path, server: Server) -> None:
        self.folder = folder
        self.database = {
            "ENGINE": "django.db.backends.postgresql",
            "NAME": "shop",
            "USER": "ann",
            "PASSWORD": PASSWORD,
            "HOST": str(server.folder),
            "PORT": 5432,
        }
        self.write("settings.py", SETTINGS.format(database=self.database))
        self.write("jobs.py", JOBS)
        self.write("manage.py", MANAGE)

    def write(self, name: str, text: str) -> None:
        """Appends to the file."""
        (self.folder / name).parent.mkdir(exist_ok=True)
        with (self.folder / name).open("a", encoding="utf-8") as file:
            file.write(text + "\n")

    def run(self, *arguments: str, code: int = 0, **variables: str) -> str:
        """Runs Python, and returns all output."""
        inherited = {name: text for name, text in os.environ.items() if not name.startswith("PG")}
        own = {"PYTHONPATH": str(ROOT), "DJANGO_SETTINGS_MODULE": "settings", **variables}
        done = subprocess.run(
            [sys.executable, "-Werror::RuntimeWarning", *arguments],
            cwd=self.folder,
            env={**inherited, **own},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            encoding="utf-8",
            timeout=TIMEOUT,
        )
        assert done.returncode == code, done.stdout
        assert "s3cr3t" not in done.stdout
        return done.stdout

    def shell(self, text: str, **options) -> str:
        return self.run("-c", f"import django\ndjango.setup()\n{text}", **options)


@pytest.fixture
def project(tmp_path, server):
    server.sql('create database shop owner "the owner"')
    yield Project(tmp_path, server)
    for (name,) in server.sql("select datname from pg_database where datname like '%shop%'"):
        server.sql(f'drop database "{name}" with (force)')


def real_sql(server, statement):
    import psycopg

    with psycopg.connect(server.address, dbname="shop") as connection:
        return connection.execute(statement).fetchall()


def real_schemas(server):
    query = "select nspname from pg_namespace where nspname in ('bunqueue', 'backend')"
    return [name for (name,) in real_sql(server, query)]


ADD = "from jobs import nothing, tasks\nnothing.delay()\n"


def test_tasks_and_commands_use_the_database_of_the_alias(project, server):
    project.shell(ADD)
    assert real_sql(server, "select count(*) from bunqueue.job") == [(1,)]
    assert "default" in project.run("-m", "bunqueue_py", "--app", "jobs:tasks", "status")


RUN = """
import subprocess, sys
from jobs import add_from_process, tasks

job = add_from_process.delay()
with subprocess.Popen([sys.executable, *{command!r}]) as worker:
    try:
        tasks.manager.wait_for(job.result(45), timeout=45)
    finally:
        worker.terminate()
assert worker.returncode == 0
"""


@pytest.mark.parametrize(
    "command",
    [["-m", "bunqueue_py", "run", "jobs:tasks"], ["manage.py", "bunqueue", "--app", "jobs:tasks"]],
    ids=["run", "manage.py"],
)
def test_the_workers_of_a_command_and_their_processes_use_the_alias(project, command):
    project.shell(RUN.format(command=command))


def test_the_options_of_libpq_apply_and_those_of_django_are_left_out(project, server):
    options = """
import django, psycopg
default["OPTIONS"] = {
    "application_name": "the shop", "options": "-c work_mem=5MB", "sslmode": "prefer",
    "sslcert": None, "assume_role": "the owner", "isolation_level": 4, "prepare_threshold": 3,
    "server_side_binding": True, "cursor_factory": psycopg.Cursor,
    **({"pool": {"max_size": 4}} if django.VERSION >= (5, 1) else {}),
}"""
    project.write("settings.py", options)
    check = f"""{ADD}
import psycopg
query = "select distinct application_name from pg_stat_activity where usename = 'ann'"
with psycopg.connect({server.address!r}) as connection:
    assert connection.execute(query).fetchall() == [("the shop",)]
"""
    project.shell(check)
    owner = "select nspowner::regrole::text from pg_namespace where nspname = 'bunqueue'"
    assert real_sql(server, owner) == [('"the owner"',)]
    project.write(
        "settings.py", "default['OPTIONS']['options'] = '-c default_transaction_read_only=1'"
    )
    assert "is read-only" in project.shell(ADD, code=1)


def test_a_service_and_a_password_file_are_enough(project, server):
    project.write("services", f"[shop]\nhost={server.folder}\nuser=ann\ndbname=shop")
    project.write("passwords", "*:*:*:ann:" + PASSWORD.replace("\\", "\\\\").replace(":", "\\:"))
    (project.folder / "passwords").chmod(0o600)
    options = "{'service': 'shop', 'passfile': Path('passwords')}"
    database = f"{{'ENGINE': default['ENGINE'], 'OPTIONS': {options}}}"
    project.write("settings.py", f"DATABASES['default'] = {database}")
    project.shell(ADD, PGSERVICEFILE="services")
    assert real_schemas(server) == ["bunqueue"]


def test_several_hosts_and_an_unusual_database_name_work(project, server):
    server.sql('create database "shop@a/b c" owner ann')
    hosts = f"{project.folder},{server.folder}"
    project.write("settings.py", f"default.update(HOST={hosts!r}, NAME='shop@a/b c')")
    project.shell(ADD)


WRAPPED_ENGINE = f"""
from django.db.backends.postgresql import base

class DatabaseWrapper(base.DatabaseWrapper):
    def get_connection_params(self):
        parameters = super().get_connection_params()
        del parameters["use_vault"]
        return {{**parameters, "password": {PASSWORD!r}}}
"""


def test_a_wrapped_engine_supplies_its_own_parameters(project):
    project.write("vault/base.py", WRAPPED_ENGINE)
    project.write("settings.py", "default.update(ENGINE='vault', PASSWORD='')")
    project.write("settings.py", "default['OPTIONS'] = {'use_vault': True}")
    project.shell(ADD)


LEASING_ENGINE = """
from django.db.backends.postgresql import base

class DatabaseWrapper(base.DatabaseWrapper):
    lease = {}

    def get_connection_params(self):
        if self.lease is None:
            raise LookupError("the vault is sealed")
        return {**super().get_connection_params(), **self.lease}
"""
NEW_LEASE = """
import psycopg
from bunqueue_py import PostgresStorage, QueueManager, Worker
from tests.support.waiting import until
from vault.base import DatabaseWrapper

admin = psycopg.connect({address!r}, autocommit=True)
sessions = "from pg_stat_activity where datname = 'shop'"

def listeners():
    return admin.execute(f"select usename {{sessions}} and query ilike 'listen %'").fetchall()

with QueueManager(PostgresStorage.from_django()) as manager:
    with Worker("mails", print, manager=manager):
        until(listeners, "the worker listens")
        DatabaseWrapper.lease = None
        admin.execute(f"select pg_terminate_backend(pid, 30000) {{sessions}}")
        until(lambda: "vault is sealed" in str(manager.health()), "health names the cause")
        DatabaseWrapper.lease = {{"user": "bob", "password": "the next s3cr3t"}}
        until(lambda: listeners() == [("bob",)], "the worker listens again")
        manager.push("mails").result(30)
        assert admin.execute(f"select distinct usename {{sessions}}").fetchall() == [("bob",)]
"""


def test_each_new_connection_gets_the_current_credentials(project, server):
    server.sql("create role bob login password 'the next s3cr3t' in role ann")
    project.write("vault/base.py", LEASING_ENGINE)
    project.write("settings.py", "default['ENGINE'] = 'vault'")
    project.shell(NEW_LEASE.format(address=server.address))


REPORT = """
import sys
from django.views.debug import ExceptionReporter
from bunqueue_py import BunqueueError
from jobs import nothing

try:
    nothing.delay()
except BunqueueError as error:
    print(error, ExceptionReporter(None, *sys.exc_info()).get_traceback_html())
"""


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ("default['PASSWORD'] += 's'", "password authentication failed"),
        ("default['OPTIONS'] = {'sslmod': 'require'}", "libpq has no option 'sslmod'"),
        ("default['PORT'] = 'five'", "does not have the form"),
        ("default['NAME'] = ''", "supply the NAME"),
    ],
)
def test_an_error_report_of_django_shows_no_password(project, change, message):
    project.write("settings.py", f"{change}\nSTORAGE = PostgresStorage.from_django()")
    report = project.shell(REPORT, PYTHONIOENCODING="utf-8")
    assert message in report
    assert "Local vars" in report


@pytest.mark.parametrize("alias", [{"PASSWORD": "s3cr3t"}, "postgresql://ann:s3cr3t@db/shop"])
def test_anything_but_an_alias_is_refused_without_being_shown(alias):
    with pytest.raises(ValidationError, match="a key of DATABASES") as raised:
        PostgresStorage.from_django(alias)
    assert "s3cr3t" not in str(raised.value)


def test_the_other_settings_are_checked_at_once():
    with pytest.raises(ValidationError, match="connections"):
        PostgresStorage.from_django(connections=0)


SQLITE = "default.update(ENGINE='django.db.backends.sqlite3', NAME=':memory:')"


def test_a_command_refuses_another_kind_of_database_and_missing_settings(project):
    status = ["-m", "bunqueue_py", "--app", "jobs:tasks", "status"]
    assert "DJANGO_SETTINGS_MODULE" in project.run(*status, code=2, DJANGO_SETTINGS_MODULE="")
    project.write("settings.py", SQLITE)
    assert "needs a PostgreSQL database" in project.run(*status, code=2)


@needs_backend
@pytest.mark.parametrize(
    ("change", "code", "message"),
    [
        (SQLITE, 1, "its ENGINE is 'django.db.backends.sqlite3'"),
        ("options['path'] = PostgresStorage.from_django('jobs')", 1, "has no such alias"),
        ("default['NAME'] = 'missing'", 0, "no issues"),
        ("TASKS['other'] = {**TASKS['default'], 'QUEUES': ['other']}", 0, "no issues"),
        ("TASKS['other'] = TASKS['default']", 1, "would take each other's jobs"),
    ],
)
def test_the_system_check_judges_the_alias_without_connecting(project, change, code, message):
    project.write("settings.py", BACKEND + change)
    assert message in project.run("manage.py", "check", code=code)


TESTS = """
from django.db import connection, transaction
from django.test import SimpleTestCase, TestCase, TransactionTestCase
from bunqueue_py import PostgresStorage, ValidationError, configure, get_default_manager
from jobs import add_from_process, nothing, tasks

def is_in_djangos_database(job_id, schema="bunqueue"):
    with connection.cursor() as cursor:
        cursor.execute(f"select count(*) from {schema}.job where id = %s", [job_id])
        return cursor.fetchone() == (1,)

class Adding(TestCase):
    def test_add(self):
        assert is_in_djangos_database(nothing.delay().id)

    def test_joining(self):
        with transaction.atomic(), tasks.manager.joining(connection):
            assert is_in_djangos_database(nothing.delay().id)

    def test_default_manager(self):
        configure(PostgresStorage.from_django())
        assert is_in_djangos_database(get_default_manager().push("other", 1).id)
"""
EARLY_APP = """
from django.apps import AppConfig
from django.db.models.signals import post_migrate
from bunqueue_py import PostgresStorage, configure, get_default_manager
from jobs import tasks

def open_managers(**kwargs):
    configure(PostgresStorage.from_django())
    tasks.manager, get_default_manager()

class Early(AppConfig):
    name = "early"

    def ready(self):
        open_managers()
        post_migrate.connect(open_managers)
"""
IN_PROCESS = """
class InProcess(TransactionTestCase):
    def test_process(self):
        with tasks.workers("processes"):
            assert is_in_djangos_database(add_from_process.delay().result(45))
"""
OF_BACKEND = """
import django
from importlib import import_module

@import_module("django.tasks" if django.VERSION >= (6,) else "django_tasks").task
def of_django(): ...

class OfBackend(TestCase):
    def test_enqueue(self):
        assert is_in_djangos_database(of_django.enqueue().id, "backend")
"""


def databases(server):
    return server.sql("select datname from pg_database where datname like '%shop%'")


@pytest.mark.parametrize("test", [{}, {"NAME": "trial_shop"}], ids=["default name", "own name"])
def test_tests_and_their_processes_use_the_test_database_which_is_then_dropped(
    project, server, test
):
    project.write("settings.py", f"default['TEST'] = {test}")
    project.write("checks.py", TESTS + IN_PROCESS)
    assert "Ran 4 tests" in project.run("manage.py", "test", "checks")
    assert (databases(server), real_schemas(server)) == ([("shop",)], [])


@needs_backend
def test_the_backend_uses_the_test_database_without_a_warning(project, server):
    project.write("settings.py", BACKEND)
    project.write("checks.py", TESTS + OF_BACKEND)
    assert "Ran 1 test" in project.run("manage.py", "test", "checks.OfBackend")
    assert (databases(server), real_schemas(server)) == ([("shop",)], [])


@pytest.mark.parametrize("method", ["fork", "spawn"])
def test_parallel_tests_use_their_clones_even_if_managers_were_opened_earlier(
    project, server, method
):
    project.write("early/apps.py", EARLY_APP)
    project.write("settings.py", "INSTALLED_APPS += ['early']")
    project.write("checks.py", f"{TESTS}\nclass Again(Adding): ...")
    output = project.run("manage.py", "test", "checks", "--parallel=2", START_METHOD=method)
    assert "Ran 6 tests" in output
    assert databases(server) == [("shop",)]
    assert real_sql(server, "select count(*) from bunqueue.job") == [(0,)]


def test_tests_ignore_the_listen_address_of_the_real_database(project, server):
    listening = f"""
import time
from bunqueue_py import QueueManager, Worker

class Listening(TransactionTestCase):
    def test_listen(self):
        storage = PostgresStorage.from_django(listen_address={server.address!r})
        query = "select datname from pg_stat_activity where query ilike 'listen %'"
        with QueueManager(storage) as manager, Worker("other", print, manager=manager):
            with connection.cursor() as cursor:
                while not (names := cursor.execute(query).fetchall()):
                    time.sleep(0.02)
        self.assertEqual(names, [("test_shop",)])
"""
    project.write("checks.py", TESTS + listening)
    assert "Ran 1 test" in project.run("manage.py", "test", "checks.Listening")


WITH_HARNESS = """
from bunqueue_py.testing import Harness

class WithHarness(TestCase):
    def test_add(self):
        with Harness(PostgresStorage.from_django()) as harness, tasks.on(harness.manager):
            assert is_in_djangos_database(nothing.delay().id)
"""


def test_a_harness_accepts_the_storage(project, server):
    project.write("checks.py", TESTS + WITH_HARNESS)
    assert "Ran 1 test" in project.run("manage.py", "test", "checks.WithHarness")
    assert (databases(server), real_schemas(server)) == ([("shop",)], [])


RECORDED = """
from bunqueue_py.testing import current_harness
from django.test import SimpleTestCase, TestCase
from django.db import connection, transaction
from checks import nothing, of_django, tasks

nothing.delay()

class Simple(SimpleTestCase):
    def test_add(self):
        job = nothing.delay()
        assert tasks.manager.counts("default").waiting == 1
        with tasks.workers():
            current_harness().run_until_idle()
        assert job.result(0) is None

class WithDatabase(TestCase):
    def test_enqueue(self):
        result = of_django.enqueue()
        assert current_harness().manager.get_job(result.id)

    def test_joining(self):
        with self.captureOnCommitCallbacks(execute=True):
            with transaction.atomic(), tasks.manager.joining(connection):
                nothing.delay()
        assert current_harness().manager.counts("default").waiting == 1
"""


@needs_backend
@pytest.mark.parametrize(
    ("change", "arguments"),
    [
        ("", ["recorded"]),
        ("", ["recorded", "--parallel=2"]),
        ("", ["recorded.Simple"]),
        (SQLITE, ["recorded"]),
    ],
    ids=["serial", "parallel", "no database", "SQLite"],
)
def test_the_recording_runner_replaces_the_storage(project, server, change, arguments):
    runner = "TEST_RUNNER = 'bunqueue_py.django.testing.RecordingRunner'"
    project.write("settings.py", f"{BACKEND}{runner}\n{change}")
    project.write("checks.py", TESTS + OF_BACKEND)
    project.write("recorded.py", RECORDED)
    assert "\nOK\n" in project.run("manage.py", "test", *arguments)
    assert (databases(server), real_schemas(server)) == ([("shop",)], [])


WITHOUT_DATABASE = """
class Simple(SimpleTestCase):
    def test_add(self):
        nothing.delay()
"""


def test_a_test_run_without_a_test_database_does_not_reach_the_real_queue(project, server):
    project.write("checks.py", TESTS + WITHOUT_DATABASE)
    output = project.run("manage.py", "test", "checks.Simple")
    assert "\nOK\n" in output
    assert real_schemas(server) == []


COLLECTED = """
import pytest
from bunqueue_py import ValidationError
from jobs import nothing

with pytest.raises(ValidationError, match="'shop' is not a test database"):
    nothing.delay()

@pytest.mark.django_db
def test_add():
    nothing.delay()
"""


@needs("pytest_django")
def test_tests_do_not_reach_the_real_queue_while_pytest_collects_them(project, server):
    project.write("test_collected.py", COLLECTED)
    assert "1 passed" in project.run("-m", "pytest")
    assert real_schemas(server) == []


def test_a_manager_that_was_opened_on_the_real_database_leaves_it(project):
    project.write("early/apps.py", EARLY_APP)
    project.write("settings.py", "INSTALLED_APPS += ['early']")
    project.write("checks.py", TESTS + WITHOUT_DATABASE)
    assert "\nOK\n" in project.run("manage.py", "test", "checks.Simple")
    project.shell("from jobs import tasks\nassert tasks.manager.counts().total == 0")


def test_the_mail_backend_of_tests_does_not_keep_a_deployment_from_adding_jobs(project):
    mail = "import django.test, django.core.mail as mail\nmail.outbox = []\n"
    project.shell(f"{mail}from jobs import tasks\ntasks.manager.push('other', 1)")
