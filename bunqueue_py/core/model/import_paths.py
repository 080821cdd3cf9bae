"""The application's functions, and the import paths by which they are stored."""

from __future__ import annotations

import sys
from collections.abc import Callable
from importlib import import_module
from typing import Any, ClassVar

from bunqueue_py._arguments import shown
from bunqueue_py.errors import ValidationError

_PROMPTS = ("<stdin>", "<python-input", "<ipython-input", "<console>", "<input>", "<pyshell")
"""The file names of code that was typed at a prompt begin with one of these."""


class ByPath:
    """A function that is stored by its import path, `module:qualified.name`.

    Each call imports it, and raises `ImportError` or `AttributeError` if it no longer exists.
    """

    __slots__ = ("path",)

    #: If set, this function is called instead, with the path and the arguments of the call. A
    #: keeper process must not import the application, and so forwards calls to its parent.
    call_elsewhere: ClassVar[Callable[..., Any] | None] = None

    def __init__(self, path: str) -> None:
        self.path = path

    def __call__(self, *arguments: Any) -> Any:
        if ByPath.call_elsewhere is not None:
            return ByPath.call_elsewhere(self.path, *arguments)
        return import_object(self.path)(*arguments)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, ByPath) and self.path == other.path

    def __hash__(self) -> int:
        return hash(self.path)

    def __repr__(self) -> str:
        return f"<the function {self.path}>"


def import_path(fn: Callable[..., Any]) -> str | None:
    """Returns the path by which another process can import this function.

    Returns `None` if there is none: for a lambda, a function inside a function, or a bound method.
    """
    if isinstance(fn, ByPath):
        return fn.path
    module = getattr(fn, "__module__", None)
    name = getattr(fn, "__qualname__", None)
    if not isinstance(module, str) or not isinstance(name, str):
        return None
    path = f"{module}:{name}"
    try:
        same = import_object(path) is fn
    except Exception:  # the import runs application code, and the path may be any text
        return None
    return path if same else None


def is_replaced(wrapper: Callable[..., Any], fn: Callable[..., Any]) -> bool:
    """Whether the name of a function in its module means neither the function nor its wrapper."""
    named = getattr(
        sys.modules.get(getattr(fn, "__module__", "")), getattr(fn, "__qualname__", ""), fn
    )
    return named is not fn and named is not wrapper


def is_out_of_reach(path: str) -> bool:
    """Whether the path is in a main module that no other process can import.

    That is so for a prompt, a notebook, `python -c`, a program from standard input, and a
    `__main__.py`, which multiprocessing does not import.
    """
    if not path.startswith("__main__:"):
        return False
    main = sys.modules.get("__main__")
    spec = getattr(main, "__spec__", None)
    if spec is None:
        return getattr(main, "__file__", None) is None
    return str(spec.name).rpartition(".")[2] == "__main__"


def path_for_process(fn: Any, role: str = "handler") -> str:
    """Returns the path by which a worker process imports `fn`, or raises `ValidationError`."""
    path = import_path(fn)
    if path is None:
        raise ValidationError(
            f'executor="process": a process imports the {role} by its name, so it must be a '
            "function at the top of a module (or a static method)"
            + ', or the path of one, "package.module:function"' * (role == "handler")
            + f"; {shown(fn)} cannot be found that way"
        )
    code = getattr(fn, "__code__", None)
    if is_out_of_reach(path) or getattr(code, "co_filename", "").startswith(_PROMPTS):
        raise ValidationError(
            f'executor="process": a process imports the {role} from its file, and cannot do so '
            f"with {shown(fn)}: it was typed at a prompt or in a notebook, given with python -c, "
            "or is in a __main__.py. Put it into a module and import it from there"
        )
    return path


def checked_importable(fn: Callable[..., Any], option: str) -> None:
    """Raises `ValidationError` for a function that cannot be stored by its import path."""
    if import_path(fn) is None:
        raise ValidationError(
            f"{option} must be a function at the top of a module (or a static method), so that it "
            f"can be stored by name; {shown(fn)} cannot be found that way. A lambda or a function "
            "inside a function works only with memory storage"
        )


def import_object(path: str) -> Any:
    """Imports the object at `module:qualified.name`. Raises the errors of the import."""
    module, _, name = path.partition(":")
    target: Any = sys.modules.get(module) or import_module(module)
    for part in name.split("."):
        target = getattr(target, part)
    return target
