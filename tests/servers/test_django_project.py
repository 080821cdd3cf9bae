"""The project of docs/with/django.md. Django's settings are global, so it runs in other
processes."""

import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from bunqueue_py import QueueManager
from tests.servers.programs import needs, python, write_page
from tests.support.manual import TIMEOUT
from tests.support.servers import serve

pytestmark = pytest.mark.slow
needs_django_6 = needs("django", "django.tasks")


@pytest.fixture
def project(manual: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.delenv("DJANGO_SETTINGS_MODULE", raising=False)
    python(tmp_path, "-m", "django", "startproject", "shop", ".")
    write_page(manual, "django", tmp_path)
    shutil.copy(Path(__file__).with_name("django_cases.py"), tmp_path)
    with (tmp_path / "shop" / "settings.py").open("a", encoding="utf-8") as settings:
        # Django never closes a database in memory
        settings.write('DATABASES["default"]["TEST"] = {"NAME": BASE_DIR / "test.sqlite3"}\n')
    return tmp_path


@needs_django_6
def test_the_django_cases_for_the_manual_and_the_backend_pass(project: Path) -> None:
    python(project, "manage.py", "test", "shop.tests", "django_cases")
    assert not (project / "jobs.db").exists()


VISIT = """
from django.contrib.auth.models import User
from django.tasks import default_task_backend
from django.test import Client
from django_cases import until_closing
from shop.tasks import count_users

Client(SERVER_NAME="localhost").post("/sign-up/", {"name": "ada"})
result = count_users.enqueue()
default_task_backend.manager.wait_for(result.id)
assert count_users.get_result(result.id).return_value == 1
until_closing.enqueue()
"""


@needs_django_6
@pytest.mark.posix
def test_the_command_runs_tasks_of_other_processes_until_sigterm(project: Path) -> None:
    python(project, "manage.py", "migrate")
    with serve(project, "manage", "bunqueue") as command:
        command.read_until("runs until SIGTERM", 2)
        python(project, "manage.py", "shell", "-c", VISIT)
        command.read_until("Welcome, ada")
        command.read_until("waiting for the end")
        assert command.stop() == 0
        command.read_until("finished with closing")
    with QueueManager(project / "jobs.db") as manager:
        assert manager.counts().completed == 3


@needs_django_6
@pytest.mark.posix
def test_sigterm_ends_the_command_as_process_1_before_its_workers_start(project: Path) -> None:
    as_process_1 = ["unshare", "--map-root-user", "--pid", "--fork", "--kill-child"]
    if subprocess.getstatusoutput(" ".join([*as_process_1, "true"]))[0]:
        pytest.skip("needs the right to use unshare")
    (project / "shop" / "urls.py").write_text(
        "import signal\nsignal.raise_signal(signal.SIGTERM)\nraise SystemExit('it was ignored')"
    )
    command = [*as_process_1, sys.executable, "manage.py", "bunqueue"]
    assert subprocess.run(command, cwd=project, timeout=TIMEOUT).returncode == 128 + signal.SIGTERM


MAIL_IN_MEMORY = """
import django
from django.core.mail.backends import locmem

django.setup()
locmem.EmailBackend()
from shop.tasks import count_users

count_users.enqueue()
"""


@needs_django_6
def test_a_project_with_in_memory_mail_is_not_mistaken_for_a_test(project: Path) -> None:
    settings = "import os; os.environ['DJANGO_SETTINGS_MODULE'] = 'shop.settings'"
    python(project, "-W", "error::RuntimeWarning", "-c", settings + MAIL_IN_MEMORY)
