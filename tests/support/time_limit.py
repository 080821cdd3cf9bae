"""The rule that a test without the marker `slow` takes at most 0.25 s.

As a plugin, this module remembers the tests that took longer, and fails none of them. After a run,

    python -m tests.support.time_limit [TOLERANCE]

runs those above the limit, multiplied by the tolerance, three more times in one process, and fails
if a best time is still above that. The repetition leaves out first imports and a busy machine.
"""

import json
import subprocess
import sys
from collections import Counter
from itertools import zip_longest
from pathlib import Path

import pytest

LIMIT_S = 0.25
KEY = "bunqueue/over_time_limit"

_running = Counter()
_best = {}


def pytest_addoption(parser):
    parser.addoption("--measure-again", action="store_true", help="see tests.support.time_limit")


def pytest_collection_modifyitems(config, items):
    if config.option.measure_again:
        over = config.cache.get(KEY, {})
        items[:] = [item for item in items if item.nodeid in over]


@pytest.hookimpl(tryfirst=True)
def pytest_runtestloop(session):
    if not session.config.option.measure_again:
        return None
    for item, following in zip_longest(session.items, session.items[1:]):
        # Naming the parent as the next item keeps the fixtures of the module and the session.
        for next_item in (item.parent, item.parent, following):
            item.ihook.pytest_runtest_protocol(item=item, nextitem=next_item)
    return True


def pytest_runtest_logreport(report):
    if "slow" not in report.keywords:
        _running[report.nodeid] += report.duration
        if report.when == "teardown":
            seconds = _running.pop(report.nodeid)
            _best[report.nodeid] = min(seconds, _best.get(report.nodeid, seconds))


def pytest_terminal_summary(terminalreporter, config):
    over = {test: seconds for test, seconds in _best.items() if seconds > LIMIT_S}
    if hasattr(config, "cache") and not hasattr(config, "workerinput"):
        config.cache.set(KEY, over)
    if over and config.args_source == pytest.Config.ArgsSource.TESTPATHS:
        terminalreporter.write_line(
            f"{len(over)} tests took more than {LIMIT_S} s. `python -m tests.support.time_limit` "
            "measures them again"
        )


def tests_above(seconds, record):
    times = json.loads(record.read_bytes())
    return {test: took for test, took in times.items() if took > seconds}


def main(tolerance="1"):
    record = Path(".pytest_cache", "v", KEY)
    if not record.exists():
        sys.exit("Run pytest first, in this folder.")
    allowed_s = LIMIT_S * float(tolerance)
    if over := tests_above(allowed_s, record):
        record.write_text(json.dumps(over))
        # Only the times count here: a test need not pass when one process runs it repeatedly.
        subprocess.run([sys.executable, "-m", "pytest", "-q", "-n0", "--measure-again"])
    if over := tests_above(allowed_s, record):
        lines = [f"{took:5.2f} s  {test}" for test, took in over.items()]
        sys.exit(
            "\n".join([f"Make these tests take at most {LIMIT_S} s, or mark them slow:", *lines])
        )


if __name__ == "__main__":
    main(*sys.argv[1:])
