"""Builds the sdist and the wheel, and installs the package in each way that docs/install.md names.

`python tests/tools/check_release.py` needs the extra `dev`, git and a package index. Each way gets
an empty environment, in which a job runs, the command answers and the dashboard shows a page.
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
import venv
from pathlib import Path
from zipfile import ZipFile

ROOT = Path(__file__).resolve().parents[2]
PROGRAM = """
import sys
from wsgiref.util import setup_testing_defaults

import bunqueue_py
from bunqueue_py import Queue, QueueManager, Worker
from bunqueue_py.web import Dashboard

assert bunqueue_py.__file__.startswith(sys.prefix), bunqueue_py.__file__
with QueueManager("jobs.db") as manager:
    sums = Queue("sums", manager)
    with Worker(sums, lambda job: sum(job.data)):
        assert sums.add("add", [1, 2]).result(timeout=60) == 3
    request = {}
    setup_testing_defaults(request)
    page = Dashboard(manager, may=lambda request: "look").wsgi(request, print)
    assert b"sums" in b"".join(page)
"""


def run(*command: str | Path, cwd: Path = ROOT) -> str:
    """The output of a command that must succeed."""
    env = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}
    done = subprocess.run(command, cwd=cwd, env=env, capture_output=True, text=True)
    if done.returncode:
        sys.exit(f"{' '.join(map(str, command))}\n{done.stdout}{done.stderr}")
    return done.stdout


def check_contents(wheel: Path) -> None:
    with ZipFile(wheel) as archive:
        names = set(archive.namelist())
        (metadata,) = (archive.read(name).decode() for name in names if name.endswith("/METADATA"))
    missing = set(run("git", "ls-files", "bunqueue_py").splitlines()) - names
    assert not missing, f"not in the wheel: {missing}"
    assert all(name.startswith("bunqueue_py") for name in names), "the wheel has other packages"
    assert any(name.endswith("/licenses/LICENSE") for name in names), "the wheel has no licence"
    relative = re.findall(r"\]\((?!https://)[^)]*\)", metadata)
    assert not relative, f"links that lead nowhere on a package index: {relative}"


def check_install(folder: Path, *arguments: str | Path) -> None:
    venv.create(folder, symlinks=os.name != "nt")
    scripts = folder / ("Scripts" if os.name == "nt" else "bin")
    run(sys.executable, "-m", "pip", "--python", folder, "install", "--no-compile", *arguments)
    run(scripts / "python", "-c", PROGRAM, cwd=folder)
    assert "sums" in run(scripts / "bunqueue-py", "status", "--at", "jobs.db", cwd=folder)
    print(f"installed and used: {folder.name}", flush=True)


def repository_at(folder: Path) -> str:
    """Commits the tracked files to a new repository, and returns its URL.

    The checkout itself may be shallow, and pip's partial clone of such a one can make git start
    processes without end.
    """
    for name in run("git", "ls-files").splitlines():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, folder / name)
    run("git", "init", cwd=folder)
    run("git", "add", ".", cwd=folder)
    run("git", "-c", "user.name=check", "-c", "user.email=", "commit", "-m", "Check", cwd=folder)
    return folder.as_uri().replace("///", "//localhost/")  # older pips refuse a URL without a host


def main() -> None:
    with tempfile.TemporaryDirectory() as scratch:
        work = Path(scratch).resolve()
        dist, wheels = work / "dist", work / "wheels"
        # This builds the wheel from the sdist, as pip does when it installs an sdist.
        run(sys.executable, "-m", "build", "--outdir", dist)
        run(sys.executable, "-m", "twine", "check", "--strict", *dist.iterdir())
        (wheel,) = dist.glob("*.whl")
        check_contents(wheel)
        for file in sorted(dist.iterdir()):
            print(f"built: {file.name}, {file.stat().st_size // 1024} KiB", flush=True)

        run(sys.executable, "-m", "pip", "wheel", "--wheel-dir", wheels, f"{wheel}[web]")
        check_install(work / "offline", "--no-index", "--find-links", wheels, "bunqueue-py[web]")
        check_install(work / "folder", ".[web]")
        url = repository_at(work / "repository")
        check_install(work / "git", f"bunqueue-py[web] @ git+{url}")


if __name__ == "__main__":
    main()
