"""Under both commands, a worker process imports what the command has imported."""

from pathlib import Path

import pytest

from tests.servers.programs import needs, python
from tests.support.servers import serve

pytestmark = [pytest.mark.slow, pytest.mark.posix]

JOBS = """
from bunqueue_py import Recycle, Tasks

tasks, imported = Tasks("jobs.db", attempts=1), []
tasks.worker_options("processes", recycle=Recycle(jobs=1))

@tasks.task(queue="threads")
def on_thread():
    return imported

@tasks.task(queue="processes", executor="process")
def in_process():
    return imported
"""
NOTE = "from jobs import imported, tasks\nimported.append(__name__)\n"
ASK = """
from jobs import in_process, on_thread
for task in on_thread, in_process, in_process:
    print(*task.delay().result(45))
"""
CALL_COMMAND = """
import django
from django.core.management import call_command

if __name__ == "__main__":
    django.setup()
    call_command("bunqueue", "service:tasks")
"""


def write(folder: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / name).write_text(text)


@needs("django")
@pytest.mark.parametrize(
    ("command", "urls"),
    [
        ("django bunqueue service:tasks", "urls "),
        ("django bunqueue service:tasks --skip-checks", ""),
        ("bunqueue_py run service:tasks", ""),
        ("caller", ""),
    ],
)
def test_new_and_recycled_processes_import_the_modules_of_a_django_project_in_order(
    tmp_path, monkeypatch, command, urls
):
    apps = ["bunqueue_py.django", "shop", "without_tasks", "blog"]
    files = {
        "settings.py": f"ROOT_URLCONF = 'urls'\nINSTALLED_APPS = {apps}",
        "urls.py": f"{NOTE}urlpatterns = []",
        "shop/tasks.py": NOTE,
        "blog/tasks.py": NOTE,
        "without_tasks/__init__.py": "",
        "service.py": NOTE,
        "jobs.py": JOBS,
        "caller.py": CALL_COMMAND,
    }
    write(tmp_path, files)
    monkeypatch.setenv("DJANGO_SETTINGS_MODULE", "settings")
    with serve(tmp_path, *command.split()):
        lines = python(tmp_path, "-c", ASK).splitlines()
    assert lines == [f"{urls}shop.tasks blog.tasks service"] * 3


def test_a_process_imports_a_named_module_that_creates_the_workers(tmp_path):
    write(tmp_path, {"jobs.py": JOBS, "service.py": f"{NOTE}workers = tasks.workers()"})
    with serve(tmp_path, "bunqueue_py", "run", "service:workers"):
        assert python(tmp_path, "-c", ASK).split() == ["service"] * 3


@pytest.mark.parametrize(
    "once",
    [
        "tasks.manager.push('other', 1)",
        "import os\nif os.path.exists('started'): raise SystemExit('runs')\nos.mkdir('started')",
    ],
    ids=["adds a job", "exits"],
)
def test_a_process_warns_and_runs_if_only_the_parent_can_import_the_named_module(tmp_path, once):
    write(tmp_path, {"jobs.py": JOBS, "service.py": f"{NOTE}{once}"})
    with serve(tmp_path, "bunqueue_py", "run", "service:tasks") as command:
        assert python(tmp_path, "-c", ASK).split() == ["service"] * 3
        command.read_until("WARNING .* runs without the module 'service'")


SERVICE_WITH_MANAGER = """
from bunqueue_py import PostgresStorage, Queue, QueueManager, Tasks, Worker

manager = {}
mails = Queue("mails", manager)
worker = Worker(Queue("orders", manager), "handlers:order", executor="process")
"""
HANDLERS = """
def order(job):
    from service import mails

    return mails.add("confirm").id
"""
ORDER = """
from service import mails, manager

mail_id = manager.push("orders", 1, attempts=1).result(45)
assert (manager.get_job(mail_id).name, len(mails)) == ("confirm", 1)
"""


@pytest.mark.parametrize("storage", ["file", "postgres"])
def test_a_handler_can_use_the_manager_of_the_named_module(tmp_path, request, storage):
    manager = "Tasks('jobs.db').manager"
    if storage == "postgres":
        address = request.getfixturevalue("address")
        manager = f"QueueManager(PostgresStorage({address!r}, schema='named_module'))"
    service = SERVICE_WITH_MANAGER.format(manager)
    write(tmp_path, {"service.py": service, "handlers.py": HANDLERS})
    with serve(tmp_path, "bunqueue_py", "run", "service:worker"):
        python(tmp_path, "-c", ORDER)
