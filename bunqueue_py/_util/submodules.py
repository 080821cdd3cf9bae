"""Imports a module when a program first uses it as an attribute of its package."""

from __future__ import annotations

from importlib import import_module
from importlib.util import find_spec
from types import ModuleType


def load_submodule(package: str, name: str) -> ModuleType:
    """The `__getattr__` of a package that `import bunqueue_py` imports without all its modules.
    Programs write `bunqueue_py.model.cancel.Cancellation` with no further import."""
    # `from package import module` also calls this, in the middle of another import. Taking
    # `forks.barrier` there could deadlock with a thread that holds it and waits for that import.
    if name.isidentifier() and not name.startswith("_") and find_spec(f"{package}.{name}"):
        return import_module(f"{package}.{name}")
    raise AttributeError(f"module {package!r} has no attribute {name!r}")
