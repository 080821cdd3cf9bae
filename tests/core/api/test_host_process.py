"""Importing the package, opening a manager and running a job leave the process's settings alone."""

import subprocess
import sys

import pytest

from bunqueue_py import QueueManager
from tests.support import ROOT
from tests.support.waiting import TIMEOUT

pytestmark = pytest.mark.slow

SETTINGS = """
import builtins, gc, logging, os, signal, sys, threading, warnings

def settings():
    loggers = logging.root.manager.loggerDict.values()
    classes = {type(each) for each in loggers} - {logging.Logger, logging.PlaceHolder}
    ours = [name for name in sys.modules if name.startswith("bunqueue_py")]
    return dict(
        imports=[*sys.meta_path, *sys.path_hooks, *sys.path, builtins.__import__],
        aliases=[name for name in ours if sys.modules[name].__name__ != name],
        logger_classes=[logging.getLoggerClass(), *classes],
        logging=[logging.getLogRecordFactory(), logging.root.level, *logging.root.handlers],
        collector=[gc.isenabled(), gc.get_threshold(), gc.get_freeze_count(), *gc.callbacks],
        hooks=[sys.excepthook, sys.unraisablehook, threading.excepthook],
        limits=[sys.getswitchinterval(), sys.getrecursionlimit(), threading.stack_size()],
        signals=[signal.getsignal(signal.SIGINT), signal.getsignal(signal.SIGTERM)],
        warnings=list(warnings.filters),
        environment=dict(os.environ),
    )

before = settings()
from bunqueue_py import Queue, QueueManager, Worker

with QueueManager(sys.argv[1]) as manager, Worker(queue := Queue("q", manager), lambda job: 1):
    queue.add("send").result(30)
    print([name for name, value in settings().items() if value != before[name]])
"""

GENERATIONS = """
import gc, sys
from bunqueue_py import QueueManager

gc.collect()
gc.disable()
young = []
with QueueManager(sys.argv[1]):
    print(any(each is young for each in gc.get_objects(0)))
"""


def output_of(program, path):
    command = [sys.executable, "-c", program, str(path)]
    return subprocess.check_output(command, cwd=ROOT, text=True, timeout=TIMEOUT).strip()


def test_no_setting_of_the_interpreter_changes(path):
    assert output_of(SETTINGS, path) == "[]"


def test_opening_a_file_moves_no_objects_between_generations(path):
    with QueueManager(path) as manager:
        manager.push_batch("q", [("send", 1)] * 5000)
    assert output_of(GENERATIONS, path) == "True"
