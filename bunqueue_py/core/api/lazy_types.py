"""Lets a module use a class in the annotations of a public function without importing the class.

Write `lazy_types.Queue` in the annotation. The class is then imported when the annotation is
evaluated. An import under `TYPE_CHECKING` is not enough: frameworks call `typing.get_type_hints` to
inject dependencies, and that call would not find the name.

An add-on can write `bunqueue_py.Queue` instead, since the package imports its names in the same
way. The core cannot, because a reader would not see which of those names belong to add-ons.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING

from bunqueue_py.core.util import forks

UNEXPORTED = {"Manager": "bunqueue_py.core.api.manager"}
"""The modules of the classes that the package does not export."""

if TYPE_CHECKING:
    from bunqueue_py.core.api.manager import Manager as Manager
    from bunqueue_py.core.api.queue import Queue as Queue
    from bunqueue_py.managers.queue_manager import QueueManager as QueueManager
else:

    def __getattr__(name: str) -> type:
        if name.startswith("_"):
            raise AttributeError(name)
        # `forks.barrier` makes a fork in another thread wait until this import has ended. Otherwise
        # the child would inherit a half-imported module that it could never finish importing.
        with forks.barrier:
            return getattr(import_module(UNEXPORTED.get(name, "bunqueue_py")), name)
