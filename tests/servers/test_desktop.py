"""The programs of docs/desktop.md: a window, a notebook, and a build with PyInstaller."""

import os
import re
import subprocess
import sys
from importlib.metadata import version

import pytest

from bunqueue_py import QueueManager
from tests.servers.programs import needs, python
from tests.support import ROOT
from tests.support.manual import TIMEOUT, blocks_of
from tests.support.postgres_server import Server, find_programs

pytestmark = pytest.mark.slow

PAGE = (ROOT / "docs" / "desktop.md").read_text(encoding="utf-8")
PROGRAMS = {
    block.code.partition("\n")[0].removeprefix("# "): block.code
    for block in blocks_of(PAGE)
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
def test_a_job_interrupted_by_closing_the_window_finishes_at_the_next_start(tmp_path):
    # the first run is so long that the window closes during it on any machine
    endless = PROGRAMS["work.py"].replace("wait(0.05)", "wait(600)")
    (tmp_path / "work.py").write_text(endless)
    (tmp_path / "window.py").write_text(PROGRAMS["window.py"])
    assert "Exported" not in python(tmp_path, "-c", USER, "%", "click")
    with QueueManager.open_readonly(tmp_path / "jobs.db") as view:
        (job,) = view.get_jobs("default")
        assert (job.state, job.attempts_made) == ("waiting", 0)
    (tmp_path / "work.py").write_text(PROGRAMS["work.py"])
    assert python(tmp_path, "-c", USER, "Exported").splitlines()[-1] == "Exported 20 photos"


NOTEBOOK = """
import sys, nbformat
from nbclient import NotebookClient

notebook = nbformat.v4.new_notebook(cells=list(map(nbformat.v4.new_code_cell, sys.argv[1:])))
NotebookClient(notebook, kernel_name="python3").execute()
for cell in notebook.cells:
    print(*(output.get("text", "") for output in cell.outputs), sep="", end="")
"""


@needs("nbclient", "ipykernel")
def test_the_cells_run_in_a_notebook_and_a_task_can_be_changed(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", os.path.dirname(sys.executable), prepend=os.pathsep)
    monkeypatch.setenv("IPYTHONDIR", str(tmp_path))
    _, *cells = re.split(r"# cell \d\n", PROGRAMS["cell 1"])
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
def test_a_pyinstaller_build_needs_no_flags_and_names_a_missing_freeze_support(tmp_path):
    program = PROGRAMS["app.py"].replace("\n    multiprocessing.freeze_support()\n", FROZEN_CASES)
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
