"""Warnings for hosts that run a module again, or declare more, while the workers keep running."""

import sys
from contextlib import ExitStack
from types import ModuleType

import pytest

from bunqueue_py import ManagerConfig, PickleSerializer, QueueManager, Tasks
from bunqueue_py.testing import Harness


@pytest.fixture(autouse=True)
def new_process(monkeypatch, tmp_path):
    monkeypatch.setattr("bunqueue_py._util.setting_warnings._warnings", set())
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def load(monkeypatch):
    """Runs code as a new import of the module."""

    def load(name, code, **names):
        module = ModuleType(name)
        vars(module).update(names, Tasks=Tasks, __file__=f"{name}.py")
        monkeypatch.setitem(sys.modules, name, module)
        exec(code, vars(module))
        return module

    return load


MODES = """
import dataclasses, enum
class Mode(enum.Enum):
    DRY = 1
@dataclasses.dataclass(slots=True)
class Plan:
    modes: list[Mode]
"""


@pytest.mark.parametrize("pickles", [False, True])
@pytest.mark.parametrize(
    ("imports", "function", "argument", "warnings"),
    [
        ("from modes import Mode", "def f(x: Mode): ...", "Mode.DRY", 1),
        ("from modes import Mode as M", "async def f(x: 'M'): ...", "Mode.DRY", 1),
        ("from modes import Mode", "def f(x): return x == Mode.DRY", "Mode.DRY", 1),
        ("import modes", "def f(x: modes.Plan): ...", "Plan([Mode.DRY])", 1),
        ("from modes import Mode", "def f(x: Mode | None): ...", "None", 0),
        ("", "def f(x: 'Mode'): from modes import Mode", "Mode.DRY", 0),
    ],
)
def test_a_task_that_gets_a_replaced_class_warns_once(
    load, caplog, pickles, imports, function, argument, warnings
):
    modes = load("modes", MODES)
    config = ManagerConfig(serializer=PickleSerializer(allow_unsafe=True)) if pickles else None
    with Harness(config=config) as h:
        if not pickles:
            h.manager.backend.serializer.register(modes.Mode)
        work = load("work", f"{imports}\n@tasks.task\n{function}", tasks=Tasks(h.manager))
        with work.tasks.workers():
            for expected in (0, warnings, warnings):
                job = work.f.delay(eval(argument, vars(modes)))
                h.run_until_idle()
                job.result()
                assert caplog.text.count("f() got a value of modes.Mode") == expected
                modes = load("modes", MODES)
    assert ("restart" in caplog.text) == bool(warnings)


def test_a_class_that_cannot_be_looked_up_fails_no_job(h, load):
    load("modes", MODES)
    code = "from modes import Mode\n@tasks.task\ndef f(): return Mode.DRY.value"
    work = load("work", code, tasks=Tasks(h.manager))
    load("modes", "def __getattr__(name): raise ImportError(name)")
    with work.tasks.workers():
        job = work.f.delay()
        h.drain()
    assert job.result() == 1


def test_a_class_that_a_cell_replaces_for_the_task_too_causes_no_warning(h, load, caplog):
    notebook = load("cells", f"{MODES}@tasks.task\ndef f(x: Mode): ...", tasks=Tasks(h.manager))
    exec(MODES, vars(notebook))
    with notebook.tasks.workers():
        notebook.f.delay(notebook.Mode.DRY)
        h.run_until_idle()
    assert not caplog.text


@pytest.mark.parametrize(
    ("code", "closes", "warnings"),
    [
        ("tasks = Tasks('jobs.db')", False, 1),
        ("tasks = Tasks(managers[0])", False, 1),
        ("tasks = Tasks(managers[0])", True, 0),
        ("tasks = Tasks(managers[run])", False, 0),
        ("tasks = Tasks(f'{run}.db')", False, 0),
        ("tasks = Tasks(h.manager)", False, 0),
        ("def create(): return Tasks(managers[0])\ntasks = create()", False, 0),
    ],
)
def test_a_global_tasks_warns_of_the_workers_of_its_earlier_version(
    h, load, caplog, code, closes, warnings
):
    with ExitStack() as stack:
        managers = [stack.enter_context(QueueManager()) for _ in range(3)]
        for run in range(3):
            work = load(
                "work", f"{code}\n@tasks.task\ndef f(): ...", h=h, managers=managers, run=run
            )
            stack.callback(work.tasks.close)
            workers = stack.enter_context(work.tasks.workers())
            if closes:
                workers.close()
    assert caplog.text.count("work:tasks was created again") == warnings


PERIODIC = "@tasks.periodic(every=60)\ndef poll(): ..."


@pytest.mark.parametrize(
    ("queues", "code", "warnings"),
    [
        ([], "tasks.schedule('late', poll, every=5)", 1),
        ([], "@tasks.periodic(every=5, queue='other')\ndef late(): ...", 1),
        (["default"], "@tasks.periodic(every=5, queue='other')\ndef late(): ...", 0),
        (["default"], PERIODIC.replace("60", "5"), 1),
        ([], PERIODIC, 0),
        ([], "workers.close()\ntasks.schedule('late', poll, every=5)", 0),
    ],
)
def test_a_schedule_that_the_running_workers_lack_warns_once(
    h, load, caplog, queues, code, warnings
):
    work = load("work", PERIODIC, tasks=Tasks(h.manager))
    with work.tasks.workers(*queues) as work.workers:
        exec(code, vars(work))
        exec(code, vars(work))
    assert caplog.text.count("was declared after the workers started") == warnings
