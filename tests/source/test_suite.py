"""Rules about the tests themselves."""

import ast
import re
import subprocess
import sys

import pytest

from tests.support import ROOT
from tests.support.engines import ENGINES

TABLES = {
    "file": ("durability.md", "Differences from memory"),
    "shared": ("shared_files.md", "Differences in a connected process"),
    "postgres": ("postgres.md", "Differences from memory and SQLite"),
}
"""For each engine, the page and the section of the manual with its differences."""


def rows_of(engine):
    page, section = TABLES[engine]
    text = (ROOT / "docs" / page).read_text("utf-8").partition(f"## {section}\n")[2]
    rows = set(re.findall(r"^\| ([A-Z][^|]*) \|", text.partition("\n## ")[0], flags=re.M))
    return rows | rows_of("file") if engine == "shared" else rows


def test_each_exception_in_the_contract_has_a_reason_and_agrees_with_the_manual():
    rows, markers = {engine: rows_of(engine) for engine in TABLES}, 0
    for path in (ROOT / "tests" / "contract").glob("test_*.py"):
        for text in re.findall(
            r"mark\.((?:differs|not)_on\(.*?reason=\".+?\",?\s*\))", path.read_text("utf-8"), re.S
        ):
            call = ast.parse(text, mode="eval").body
            engines, *row = (argument.value for argument in call.args)
            assert set(engines.split()) <= set(ENGINES), text
            assert len(row) == (call.func.id == "differs_on"), text
            assert all(name in rows[engine] for engine in engines.split() for name in row), text
            markers += 1
    assert markers


def test_no_file_imports_a_test_file():
    pattern = re.compile(r"^\s*(from|import) tests[\w.]*(\.| import (.*, )?)test_\w+", re.M)
    files = (ROOT / "tests").rglob("*.py")
    assert [path.name for path in files if pattern.search(path.read_text("utf-8"))] == []


def test_the_workflow_runs_every_step_of_the_script():
    script = (ROOT / ".ci" / "run").read_text("utf-8")
    workflow = (ROOT / ".github" / "workflows" / "ci.yml").read_text("utf-8")
    steps = re.findall(r"^step_(\w+)\(\)", script, flags=re.M)
    assert re.search(r"step: \[(.*)\]", workflow)[1].split(", ") == steps
    listed = re.findall(r"^(?:default|optional)=\((.*)\)", script, flags=re.M)
    assert " ".join(listed).split() == steps


@pytest.mark.slow
def test_a_plain_test_that_is_always_over_the_time_limit_is_named(tmp_path, monkeypatch):
    tests = """if True:
        import pytest, time
        runs = []
        def test_always(): time.sleep(0.3)
        def test_only_at_first(): runs.append(time.sleep(0 if runs else 0.3))
        @pytest.mark.slow
        def test_marked(): time.sleep(0.3)
    """
    (tmp_path / "test_some.py").write_text(tests)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    monkeypatch.setenv("PYTEST_PLUGINS", "tests.support.time_limit")
    subprocess.run([sys.executable, "-m", "pytest"], check=True, capture_output=True)
    done = subprocess.run(
        [sys.executable, "-m", "tests.support.time_limit"], capture_output=True, text=True
    )
    assert (done.returncode, re.findall(r"::(\w+)", done.stderr)) == (1, ["test_always"])
