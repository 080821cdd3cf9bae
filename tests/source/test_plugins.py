"""The suite's own plugins: `--stalls`, and the isolation of tests from each other."""

import os
import subprocess
import sys

import pytest

from tests.support import ROOT

pytestmark = pytest.mark.slow


@pytest.fixture
def run_tests(tmp_path):
    def run(source, *options):
        (tmp_path / "test_inner.py").write_text(source)
        command = [sys.executable, "-m", "pytest", "-q", "-ptests.conftest", "-pxdist.plugin"]
        environment = {**os.environ, "PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
        done = subprocess.run(
            [*command, *options], cwd=tmp_path, env=environment, capture_output=True, text=True
        )
        assert "Traceback" not in done.stderr
        return done.stdout

    return run


STALLED = """
import signal, sys, threading
import pytest
from tests.support import stalls

@pytest.fixture
def slept(monkeypatch):
    threads = []
    monkeypatch.setattr(stalls, "sleep", lambda _: threads.append(threading.get_ident()))
    return threads

def work():
    for _ in range(10_000):
        (lambda: None)()

def run_thread(target=None):
    thread = threading.Thread(target=target)
    thread.start()
    thread.join()
    return thread.ident

def test_new_thread(slept):
    assert run_thread(work) in slept
    assert len(slept) == 12

def test_starting_thread(slept):
    work()
    assert not slept
    run_thread()
    work()
    assert threading.get_ident() in slept

@pytest.mark.parametrize("set_hook", [sys.settrace, sys.setprofile])
def test_traced_thread(slept, set_hook):
    set_hook(lambda *_: None)
    run_thread()
    work()
    set_hook(None)
    assert threading.get_ident() not in slept

def test_signal_handler(slept):
    run_thread()
    signal.signal(signal.SIGINT, signal.default_int_handler)
    run_thread()
    assert sys.getprofile() is None
    assert run_thread(work) in slept
"""


def test_the_option_stalls_the_threads_that_a_test_does_not_control(run_tests):
    output = run_tests(STALLED, "--stalls=7", "-n1")
    assert "--stalls=7\n" in output
    assert "\n5 passed" in output


def test_no_thread_stalls_without_the_option(run_tests):
    assert "3 failed, 2 passed" in run_tests(STALLED)


LEFT_LOCK = """
from bunqueue_py.core.util.locks import LEAF, make_lock

lock = make_lock("forgotten", LEAF)

def test_fails(manager):
    lock.acquire()
    assert False

def test_would_pass(manager):
    lock.acquire()

def test_later(manager):
    manager.push("q")
    assert not lock.locked()
"""


def test_a_lock_that_a_test_leaves_held_fails_only_that_test(run_tests):
    output = run_tests(LEFT_LOCK)
    assert "2 failed, 1 passed in" in output
    assert "the test still holds [<CheckingLock forgotten" in output


COLLECTOR = """
import gc
from hypothesis import given, strategies

@given(strategies.booleans())
def test_with_hypothesis(value):
    pass

def test_later(pytestconfig):
    assert gc.callbacks == []

    @pytestconfig.add_cleanup
    def report():
        print("visited at exit:", id(globals()) in map(id, gc.get_objects()))
"""


def test_the_collector_has_no_callback_to_interrupt_and_no_work_at_the_exit(run_tests):
    output = run_tests(COLLECTOR)
    assert "2 passed" in output
    assert "visited at exit: False" in output
