"""A class whose notebook cell runs again replaces itself, as a task does."""

import sys
from types import ModuleType

import pytest

from bunqueue_py import Tasks, ValidationError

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
def test_two_classes_that_a_function_has_made_cannot_share_a_name(cell):
    notebook = cell("def make():\n    class Mode(enum.Enum):\n        DRY = 1\n    return Mode")
    notebook.serializer.register(notebook.make())
    with pytest.raises(ValidationError, match="Another class is registered"):
        notebook.serializer.register(notebook.make())
