"""A plugin for a copy of the project that lacks the add-ons' folders; see the step `core`.

A test is skipped if it asks for an add-on. It fails if the core does, and the run fails if fewer
tests pass than the core is known to have, as when `QueueManager()` itself needs an add-on.
"""

import traceback
from pathlib import Path

import pytest

PACKAGE = Path(__file__).resolve().parents[2] / "bunqueue_py"
AT_LEAST = 3_000


def missing_add_on(error):
    """Returns the name of the add-on whose import, from outside the core, has caused the error."""
    while error is not None and not isinstance(error, ModuleNotFoundError):
        error = error.__cause__ or error.__context__
    if error is None or not error.name.startswith("bunqueue_py."):
        return None
    files = [Path(frame.filename) for frame in traceback.extract_tb(error.__traceback__)]
    ours = [file for file in files if file.is_relative_to(PACKAGE)]
    return None if ours and ours[-1].is_relative_to(PACKAGE / "core") else error.name


def skip_if_missing(report, error):
    if name := missing_add_on(error):
        report.outcome, report.longrepr = "skipped", (report.nodeid, 0, f"needs {name}")
    return report


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector):
    report = yield
    return skip_if_missing(report, report.call.excinfo.value) if report.failed else report


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(call):
    report = yield
    return skip_if_missing(report, call.excinfo.value) if report.failed else report


def pytest_sessionfinish(session):
    reporter = session.config.pluginmanager.get_plugin("terminalreporter")
    is_main = not hasattr(session.config, "workerinput")
    if is_main and len(reporter.stats.get("passed", ())) < AT_LEAST:
        reporter.write_line(f"Fewer than {AT_LEAST:,} tests have passed without add-ons.")
        session.exitstatus = pytest.ExitCode.TESTS_FAILED
