"""The programs of docs/desktop.md: a window, a Streamlit script, a notebook, and a build with
PyInstaller. Also a schedule in the time zone of the user's machine."""

import os
import re
import subprocess
import sys
from importlib.metadata import version
from zoneinfo import ZoneInfo

import pytest

from bunqueue_py import QueueManager
from tests.servers.programs import needs, python
from tests.support import ROOT
from tests.support.manual import TIMEOUT, blocks_of
from tests.support.old_releases import read_page
from tests.support.postgres_server import Server, find_programs

pytestmark = pytest.mark.slow


@pytest.fixture
def programs(manual):
    """The page's programs, by the comment in their first line."""
    return {
        block.code.partition("\n")[0].removeprefix("# "): block.code
        for block in blocks_of(read_page(manual, "desktop.md"))
        if block.language == "python"
    }


USER = """
import pathlib, sys, platformdirs
platformdirs.user_data_path = lambda *_, **__: pathlib.Path.cwd()

from PySide6.QtCore import QThread, QTimer
from window import QApplication, Window, main

class Watched(Window):
    def setText(self, text):
        assert QThread.currentThread() is app.thread()
        print(text)
        if sys.argv[1] in text:
            self.close()

app = QApplication(["album", "-platform", "offscreen"])
window = Watched()
if sys.argv[2:] == ["click"]:
    QTimer.singleShot(0, window.click)
main(app, window)
"""


@needs("PySide6", "platformdirs")
def test_a_job_interrupted_by_closing_the_window_finishes_at_the_next_start(programs, tmp_path):
    # the first run is so long that the window closes during it on any machine
    endless = programs["work.py"].replace("wait(0.05)", "wait(0 if done == 1 else 600)")
    (tmp_path / "work.py").write_text(endless)
    (tmp_path / "window.py").write_text(programs["window.py"])
    assert "Exported" not in python(tmp_path, "-c", USER, "%", "click")
    with QueueManager.open_readonly(tmp_path / "jobs.db") as view:
        (job,) = view.get_jobs("default")
        assert (job.state, job.attempts_made) == ("waiting", 0)
    (tmp_path / "work.py").write_text(programs["work.py"])
    shown = python(tmp_path, "-c", USER, "Exported").splitlines()
    assert shown[-2:] == ["100 %", "Exported 20 photos"]


STREAMLIT = """
import pathlib, runpy, sys, types, platformdirs
platformdirs.user_data_path = lambda *_, **__: pathlib.Path.cwd()

# Like Streamlit, this keeps a resource by its function's name, since each run defines it again.
resources = {}

def cache_resource(make):
    def cached():
        if make.__name__ not in resources:
            resources[make.__name__] = make()
        return resources[make.__name__]
    return cached

sys.modules["streamlit"] = types.SimpleNamespace(
    cache_resource=cache_resource, button=lambda label: True, write=print
)
for click in range(3):
    tasks = runpy.run_path("page.py", run_name="__main__")["tasks"]
print(len(tasks.manager.workers.list()))
"""


@needs("platformdirs")
def test_a_script_that_runs_again_on_each_click_starts_its_workers_once(programs, tmp_path):
    (tmp_path / "work.py").write_text(programs["work.py"].replace("wait(0.05)", "wait(0)"))
    (tmp_path / "page.py").write_text(programs["page.py"])
    assert python(tmp_path, "-c", STREAMLIT).splitlines() == [*["Exported 20 photos"] * 3, "1"]


@needs("tzlocal")
def test_a_schedule_runs_in_the_time_zone_of_the_machine(tmp_path, monkeypatch):
    blocks = blocks_of((ROOT / "docs" / "schedulers.md").read_text(encoding="utf-8"))
    (recipe,) = [block.code for block in blocks if "tzlocal" in block.code]
    monkeypatch.setenv("TZ", "Asia/Tokyo")
    python(tmp_path, "-c", f"{recipe}\ntasks.workers().start().close()")
    with QueueManager(tmp_path / "jobs.db") as manager:
        scheduler = manager.schedulers.get("default", "code:clean_up")
    assert scheduler.tz == "Asia/Tokyo"
    assert scheduler.next_run_at.astimezone(ZoneInfo("Asia/Tokyo")).hour == 4


NOTEBOOK = """
import sys, nbformat
from nbclient import NotebookClient

notebook = nbformat.v4.new_notebook(cells=list(map(nbformat.v4.new_code_cell, sys.argv[1:])))
NotebookClient(notebook, kernel_name="python3").execute()
for cell in notebook.cells:
    print(*(output.get("text", "") for output in cell.outputs), sep="", end="")
"""


@needs("nbclient", "ipykernel")
def test_the_cells_run_in_a_notebook_and_a_task_can_be_changed(programs, tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", os.path.dirname(sys.executable), prepend=os.pathsep)
    monkeypatch.setenv("IPYTHONDIR", str(tmp_path))
    _, *cells = re.split(r"# cell \d\n", programs["cell 1"])
    again = [cells[1].replace("**2", "**3"), *cells[2:]]
    printed = python(tmp_path, "-c", NOTEBOOK, *cells, *again)
    assert printed.splitlines() == ["[0, 1, 4, 9]", "[0, 1, 8, 27]"]


FROZEN_CASES = """
    import os
    if os.environ["CASE"] != "forgotten":
        multiprocessing.freeze_support()
    else:
        depth = int(os.environ.get("DEPTH", 0))
        os.environ["DEPTH"] = str(depth + 1)
        print("depth", depth, flush=True)
        if depth < 2:  # so that the test ends even if the copies would not
            tasks.workers().run()
        raise SystemExit
    if os.environ["CASE"] == "files":
        from importlib.metadata import version
        from wsgiref.util import setup_testing_defaults
        from bunqueue_py import QueueManager
        from bunqueue_py.web import Dashboard
        setup_testing_defaults(request := {})
        with QueueManager(os.environ["ADDRESS"]) as manager:
            manager.push("from-a-build")
            page = Dashboard(manager, may=lambda request: "look").wsgi(request, lambda *_: None)
            print(version("bunqueue-py"), b"from-a-build" in b"".join(page))
        raise SystemExit
"""


@needs("PyInstaller", "psycopg_pool")
def test_a_pyinstaller_build_needs_no_flags_and_names_a_missing_freeze_support(programs, tmp_path):
    program = programs["app.py"].replace("\n    multiprocessing.freeze_support()\n", FROZEN_CASES)
    (tmp_path / "app.py").write_text(program)
    # the flag only saves time: these are installed for other tests, and optional imports name them
    unused = "PySide6 IPython django sqlalchemy pytest setuptools numpy sentry_sdk mypy".split()
    build = ["-m", "PyInstaller", "app.py", *(f"--exclude-module={name}" for name in unused)]
    environment = {**os.environ, "PYINSTALLER_CONFIG_DIR": str(tmp_path / "cache")}
    subprocess.run([sys.executable, *build], cwd=tmp_path, env=environment, check=True)

    def run(case, **more):
        return subprocess.run(
            [tmp_path / "dist" / "app" / "app"],
            cwd=tmp_path,
            env={**os.environ, "CASE": case, **more},
            capture_output=True,
            text=True,
            timeout=TIMEOUT,
        )

    done = run("page")
    assert done.stdout == "9\n", done.stderr
    done = run("forgotten")
    assert done.returncode
    assert re.search(
        r"processes of worker .* must call multiprocessing.freeze_support", done.stderr
    )
    assert set(done.stdout.splitlines()) == {"depth 0", "depth 1"}
    if find_programs():
        with Server(fsync="off") as server:
            done = run("files", ADDRESS=server.address)
        assert done.stdout == f"{version('bunqueue-py')} True\n", done.stderr
