"""A class whose notebook cell runs again replaces itself, as a task does."""

import sys
from types import ModuleType

import pytest

from bunqueue_py import Tasks, ValidationError
from bunqueue_py.core.util import json_tags

CLASSES = {
    "enum": ("class Mode(enum.Enum):\n    DRY = 1", "Mode.DRY"),
    "dataclass": ("@dataclasses.dataclass\nclass Mode:\n    is_dry: bool", "Mode(True)"),
}


@pytest.fixture
def cell(h, monkeypatch):
    """Runs code in a notebook, and returns the notebook."""
    notebook = ModuleType("notebook_of_test")
    monkeypatch.setitem(sys.modules, notebook.__name__, notebook)
    notebook.tasks, notebook.serializer = Tasks(h.manager), h.manager.backend.serializer

    def run(code):
        exec(f"import dataclasses, enum\n{code}", vars(notebook))
        return notebook

    return run


@pytest.mark.parametrize("decorator", ["", "@serializer.register\n"], ids=["hint", "registered"])
@pytest.mark.parametrize("kind", CLASSES)
def test_a_waiting_job_gets_the_new_class(h, cell, kind, decorator):
    definition, value = CLASSES[kind]
    cell(decorator + definition)
    cell(f"@tasks.task\ndef is_dry(mode: Mode):\n    return mode == {value}")
    cell(f"job = is_dry.delay({value})")
    notebook = cell(decorator + definition)
    with notebook.tasks.workers():
        h.run_until_idle()
    assert notebook.job.result() is True
    assert notebook.serializer.registered() == ["notebook_of_test:Mode"] * bool(decorator)


@pytest.mark.engine_independent
def test_the_version_of_a_class_is_searched_once_for_a_payload(h, cell, monkeypatch):
    for _ in range(2):
        cell("class Mode(enum.Enum):\n    DRY = 1")
        notebook = cell("@tasks.task\ndef count(modes: list[Mode]):\n    return len(modes)")
        job = notebook.count.delay([notebook.Mode.DRY] * 50)
    searches = []
    monkeypatch.setattr(json_tags, "version_for_handler", lambda cls: searches.append(cls) or cls)
    with notebook.tasks.workers():
        h.run_until_idle()
    assert (job.result(), searches) == (50, [notebook.Mode] * 2)


@pytest.mark.engine_independent
def test_two_classes_that_a_function_has_made_cannot_share_a_name(cell):
    notebook = cell("def make():\n    class Mode(enum.Enum):\n        DRY = 1\n    return Mode")
    notebook.serializer.register(notebook.make())
    with pytest.raises(ValidationError, match="Another class is registered"):
        notebook.serializer.register(notebook.make())


MODES = """
import dataclasses, enum

class Mode(enum.Enum):
    DRY = 1

@dataclasses.dataclass
class Order:
    mode: Mode

def is_dry(mode):
    return mode == Mode.DRY
"""
WORK = {
    "by its name": "from modes import Mode, Order\n{}return order.mode == Mode.DRY",
    "by its module": "import modes\nfrom modes import Order\n{}return order.mode == modes.Mode.DRY",
    "in a helper": "from modes import Order, is_dry\n{}return is_dry(order.mode)",
}


@pytest.mark.parametrize("use", WORK)
def test_a_running_task_gets_the_members_that_its_code_compares_with(h, monkeypatch, use):
    def import_both():
        for name, source in ("modes", MODES), ("work", WORK[use]):
            module = ModuleType(name)
            monkeypatch.setitem(sys.modules, name, module)
            module.tasks = Tasks(h.manager)
            exec(source.format("@tasks.task\ndef check(order: Order):\n    "), vars(module))
        modes = sys.modules["modes"]
        return module, module.check.delay(modes.Order(modes.Mode.DRY))

    old, _ = import_both()
    with old.tasks.workers():
        new, job = import_both()
        h.run_until_idle()
    assert job.result() is True
    job.retry()
    with new.tasks.workers():
        h.run_until_idle()
    assert job.result() is True
