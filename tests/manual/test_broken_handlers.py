"""Every test in the README, the manual and the examples fails if a handler that it calls is broken.

A test that calls no handler, such as one that checks only what was added, just has to pass.
"""

import os
import re
import shutil
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path

import pytest

from tests.servers.programs import use_backport
from tests.support import ROOT
from tests.support.broken_handlers import Trial, read_trials
from tests.support.manual import TIMEOUT, blocks_of, pages, script_of

pytestmark = [pytest.mark.slow, pytest.mark.posix]  # The rounds are forked.

TEST = re.compile(r"^\s*(?:async )?def (test_\w+)", re.M)
FILE_NAME = re.compile(r"# ([\w/]+\.py)\n")
OPTIONAL_IMPORT = re.compile(
    r"^(?:from|import) (django|fastapi|flask|freezegun|sqlalchemy)\b", re.M
)


def text_of(source: str) -> str:
    return (ROOT / source).read_text(encoding="utf-8")


def sources_with_tests() -> list[str]:
    examples = (path.relative_to(ROOT).as_posix() for path in ROOT.glob("examples/**/*.py"))
    # The guide only quotes the tests of examples/ledger.
    manual = (page for page in pages() if page != "docs/multi_tenant_service.md")
    return [source for source in (*manual, *sorted(examples)) if TEST.search(text_of(source))]


def files_of_page(page: str) -> dict[str, str]:
    """Returns the page's code by file name. A block belongs to the file that its first line names.
    The other blocks that can run make one script."""
    blocks = [block for block in blocks_of(text_of(page)) if block.language == "python"]
    unnamed = [block for block in blocks if not FILE_NAME.match(block.code) and not block.no_run]
    files = {"page.py": script_of(unnamed)}
    for block in blocks:
        if named := FILE_NAME.match(block.code):
            files[named[1]] = f"{files.get(named[1], '')}{block.code}\n"
    return files


def write_page(page: str, folder: Path) -> list[str]:
    """Makes a project of the page's code, and returns the names of its files that have tests."""
    files = files_of_page(page)
    for module in OPTIONAL_IMPORT.findall("\n".join(files.values())):
        if find_spec(module) is None:
            pytest.skip(f"{module} is not installed")
    project = next((Path(name).parent.name for name in files if "/settings.py" in name), None)
    if project:
        python(folder, "-m", "django", "startproject", project, ".")
    for name, code in files.items():
        mode = "a" if name.endswith("settings.py") else "w"
        with (folder / name).open(mode, encoding="utf-8") as file:
            file.write(code)
    if project and find_spec("django.tasks") is None:
        use_backport(folder)
    return [name for name, code in files.items() if TEST.search(code)]


def copy_example(source: str, folder: Path) -> list[str]:
    """Copies the project that has this file, and returns the file's name in that project."""
    path = ROOT / source
    project = next(parent for parent in path.parents if (parent / "pytest.ini").exists())
    shutil.copytree(project, folder, dirs_exist_ok=True)
    return [path.relative_to(project).as_posix()]


def python(folder: Path, *arguments: str, **variables: str) -> str:
    """Runs Python in the folder, and returns all its output."""
    foreign = ("PYTEST_", "DJANGO_")
    environment = {key: value for key, value in os.environ.items() if not key.startswith(foreign)}
    return subprocess.run(
        [sys.executable, *arguments],
        cwd=folder,
        env={**environment, "PYTHONPATH": str(ROOT), **variables},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        encoding="utf-8",
        timeout=TIMEOUT,
    ).stdout


def run_trials(folder: Path, files: list[str]) -> tuple[list[Trial], str]:
    """Returns the trials of the tests in these files, and the output of their runner."""
    # Loading every installed plugin would take most of the time.
    variables = {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    for settings in folder.glob("*/settings.py"):
        variables["DJANGO_SETTINGS_MODULE"] = f"{settings.parent.name}.settings"
    output = python(folder, "-m", "tests.support.broken_handlers", *files, **variables)
    return read_trials(folder), output


@pytest.mark.parametrize("source", sources_with_tests())
def test_a_test_fails_if_and_only_if_a_handler_is_broken(source: str, tmp_path: Path) -> None:
    write = write_page if source.endswith(".md") else copy_example
    trials, output = run_trials(tmp_path, write(source, tmp_path))
    passed = {trial.test for trial in trials if trial.has_passed and not trial.broken}
    assert passed == set(TEST.findall(text_of(source))), output
    assert [trial for trial in trials if trial.has_passed and trial.broken] == []


CARELESS_TESTS = """
from bunqueue_py.testing import Harness

def test_checks_one_of_two_jobs():
    with Harness() as h:
        h.worker("q", lambda job: "done")
        first, _ = h.queue("q").add("first"), h.queue("q").add("second")
        h.run_until_idle()
        assert first.refresh().state == "completed"

def test_only_adds():
    with Harness() as h:
        h.queue("q").add("first")
"""


def test_each_handler_that_a_test_calls_is_broken_once(tmp_path: Path) -> None:
    (tmp_path / "careless.py").write_text(CARELESS_TESTS)
    trials, output = run_trials(tmp_path, ["careless.py"])
    assert set(trials) == {
        ("test_checks_one_of_two_jobs", "q/first", False),
        ("test_checks_one_of_two_jobs", "q/second", True),
        ("test_checks_one_of_two_jobs", None, True),
        ("test_only_adds", None, True),
    }, output
