"""Since Python 3.14, an annotation may use a name that only type checkers import."""

import subprocess
import sys

import pytest

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(sys.version_info < (3, 14), reason="annotations are evaluated at once"),
]

FUNCTION = "def expired(ids: Sequence[int] = ()) -> Sequence[str]: ..."
SETTINGS = """
INSTALLED_APPS = ["bunqueue_py.django"]
OPTIONS = {"path": "jobs.db", "schedules": {"shop.expired": {"every": 60}}}
TASKS = {"default": {"BACKEND": "bunqueue_py.django.Backend", "OPTIONS": OPTIONS}}
"""


def run(folder, *arguments):
    subprocess.run([sys.executable, *arguments], cwd=folder, check=True, timeout=100)


def test_a_django_task_can_have_a_schedule(tmp_path):
    pytest.importorskip("django.tasks")
    (tmp_path / "settings.py").write_text(SETTINGS)
    (tmp_path / "shop.py").write_text(f"from django.tasks import task\n@task\n{FUNCTION}")
    run(tmp_path, "-m", "django", "check", "--settings", "settings")


def test_the_command_adds_a_job_of_a_task(tmp_path):
    head = "from bunqueue_py import Tasks\ntasks = Tasks('jobs.db')\n@tasks.task(name='expired')\n"
    (tmp_path / "shop.py").write_text(head + FUNCTION)
    run(tmp_path, "-c", "import shop; shop.expired.delay()")
    job = ("default", "expired", '{"ids": [1]}')
    run(tmp_path, "-m", "bunqueue_py", "add", *job, "--app", "shop:tasks")
