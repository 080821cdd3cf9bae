"""The application's functions: their import paths, modules and type hints."""

from __future__ import annotations

import builtins
import dataclasses
import inspect
import os
import sys
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum
from functools import lru_cache, partial
from importlib import import_module
from importlib.machinery import PathFinder
from importlib.util import find_spec
from typing import Annotated, Any, ClassVar, ForwardRef, Literal, TypeVar, get_args, get_origin
from weakref import WeakKeyDictionary

from bunqueue_py._arguments import shown
from bunqueue_py.core.util.pydantic_models import is_model
from bunqueue_py.errors import UnrecoverableError, ValidationError

# -- import path -----------------------------------------------------------------------------------
# Functions of the application: the import paths by which they are stored, and the wrapping of
# handlers for tracing.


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


Handler = Callable[[Any], Any]


def _unchanged(handler: Handler) -> Handler:
    return handler


def _no_trace() -> None:
    return None


@dataclass(frozen=True)
class Tracing:
    """How a manager traces handlers; by default it does not.

    `wrap` returns the traced form of a handler. `in_process` is the import path of a function that
    does the same in a worker's process. `carried` returns the current trace as text, for that
    process.
    """

    wrap: Callable[[Handler], Handler] = _unchanged
    in_process: str | None = None
    carried: Callable[[], str | None] = _no_trace


# -- namesakes -------------------------------------------------------------------------------------
# The module of a task, by which a worker tells the task from a namesake in another module.


_SCRIPTS = ("__main__", "__mp_main__")


class NamesakeError(UnrecoverableError):
    """The job is for a task of the same name in a module that this worker has not imported."""


def import_name(names: dict[str, Any]) -> str | None:
    """Returns the name by which the module with these globals can be imported, even if it runs as
    a script. Returns `None` for code without a file, as in a notebook."""
    if (spec := names.get("__spec__")) is not None:
        return str(spec.name)
    return inspect.getmodulename(names.get("__file__") or "")


def module_of(fn: Callable[..., Any]) -> str:
    """Returns the import name of the function's module, or "" if it has none."""
    module = getattr(fn, "__module__", None) or ""
    if module in _SCRIPTS:
        return import_name(getattr(inspect.unwrap(fn), "__globals__", {})) or ""
    return module


def is_left_out(module: str) -> bool:
    """Whether the module exists, but this process has not imported its file under any name."""
    scripts = [vars(sys.modules[name]) for name in _SCRIPTS if name in sys.modules]
    if module in sys.modules or module in map(import_name, scripts):
        return False
    file = _file_of(module)
    return file is not None and not _is_imported(file, len(sys.modules))


@lru_cache(maxsize=256)
def _is_imported(file: str, module_count: int) -> bool:
    """`module_count` only renews the cached answer after an import."""
    # Plain attribute access would load a lazy module.
    files = [inspect.getattr_static(each, "__file__", None) for each in list(sys.modules.values())]
    name = os.path.basename(file)
    alike = [each for each in files if isinstance(each, str) and os.path.basename(each) == name]
    return os.path.realpath(file) in map(os.path.realpath, alike)


def _file_of(module: str) -> str | None:
    """Looks for the module without importing its packages, which `find_spec` would do. Returns
    `None` also for a mere folder or a built-in module, since those have no tasks."""
    top, *parts = module.split(".")
    try:
        spec = find_spec(top)
    except (ImportError, ValueError):  # A module that was made at run time has no spec.
        return None
    for part in parts:
        if spec is None or spec.submodule_search_locations is None:
            return None
        spec = PathFinder.find_spec(part, list(spec.submodule_search_locations))
    return spec.origin if spec is not None and spec.has_location else None


# -- type hints ------------------------------------------------------------------------------------
# Finds the enums, dataclasses and models in the type hints of a function or a queue.


_Hint = tuple[Any, dict[str, Any]]
"""A hint, and the globals of the module in which it was written."""


def classes_in_hints(fn: Callable[..., Any]) -> list[type]:
    """Returns the enums, dataclasses and models in the function's type hints. Looks inside
    containers, unions, aliases and fields, and skips hints that cannot be resolved."""
    inner = inspect.unwrap(fn)
    return classes_in(_hints_of(inner, getattr(inner, "__globals__", {})))


_classes_by_function: WeakKeyDictionary[Callable[..., Any], list[type]] = WeakKeyDictionary()


def classes_of_callable(fn: Any) -> list[type]:
    """Returns the enums, dataclasses and models in the type hints of anything that a step may call,
    such as a method, a `partial` or a class. Cached, because a job may run thousands of steps."""
    while not inspect.isfunction(fn):
        if isinstance(fn, type):
            return classes_in([(fn, {})])
        if isinstance(fn, partial):
            fn = fn.func
        elif inspect.ismethod(fn):
            fn = fn.__func__
        elif hasattr(fn, "__wrapped__"):
            fn = inspect.unwrap(fn)
        elif not callable(fn) or not inspect.isfunction(fn := type(fn).__call__):
            return []
    if fn not in _classes_by_function:
        _classes_by_function[fn] = classes_in_hints(fn)
    return _classes_by_function[fn]


class DeclaredTypes:
    """The type arguments of `alias`, such as `Queue[Order, Receipt]`. Quoted names among them are
    looked up in `module`, which is `None` if it is unknown."""

    def __init__(self, alias: object, module: str | None) -> None:
        self.key = f"{module}:{alias!r}"
        self._hints = [(hint, _globals_of(module)) for hint in get_args(alias)]

    def classes(self) -> list[type]:
        """Returns the enums, dataclasses and models in these types. A later call can find more,
        since a hint may name a class that is not defined yet."""
        return classes_in(self._hints.copy())


def classes_in(pending: list[_Hint]) -> list[type]:
    found: list[type] = []
    seen: dict[object, Any] = {}  # it keeps its values alive, so that no id is used twice
    while pending:
        hint, names = pending.pop()
        key = (hint, id(names)) if isinstance(hint, str) else id(hint)
        if key not in seen:
            seen[key] = hint, names
            with suppress(Exception):  # a hint can be any expression
                pending += parts_of(hint, names)
                if isinstance(hint, type) and get_origin(hint) is None and _is_storable(hint):
                    found.append(hint)
    return found


def _is_storable(cls: type) -> bool:
    return issubclass(cls, Enum) or dataclasses.is_dataclass(cls) or is_model(cls)


def parts_of(hint: Any, names: dict[str, Any]) -> list[_Hint]:
    origin = get_origin(hint)
    arguments = get_args(hint)
    parts: list[Any] = []
    if isinstance(hint, str):
        parts = [eval(hint, {}, Names(names))]
    elif isinstance(hint, ForwardRef):
        parts = [hint.__forward_arg__]
        names = _globals_of(hint.__forward_module__) or names
    elif origin is Literal:
        parts = [type(value) for value in arguments]
    elif origin is Annotated:
        parts = [arguments[0]]
    elif origin is not None:
        parts = [origin, *arguments]
    elif isinstance(hint, TypeVar):
        parts = [hint.__bound__, *hint.__constraints__]
    elif not isinstance(hint, type):  # a NewType, or an alias from a `type` statement
        parts = [getattr(hint, "__supertype__", None), getattr(hint, "__value__", None)]
    elif dataclasses.is_dataclass(hint) or hasattr(hint, "__total__"):  # or a TypedDict
        return [h for base in hint.__mro__ for h in _hints_of_class(base)]
    return [(part, names) for part in parts]


def _hints_of_class(cls: type) -> list[_Hint]:
    """Returns the hints of the class's own fields, and the type arguments of its bases."""
    names = _globals_of(cls.__module__)
    if nested := {name: value for name, value in vars(cls).items() if isinstance(value, type)}:
        names = {**nested, **names}
    arguments = [hint for base in vars(cls).get("__orig_bases__", ()) for hint in get_args(base)]
    return [*_hints_of(cls, names), *((hint, names) for hint in arguments)]


def _globals_of(module: str | None) -> dict[str, Any]:
    return getattr(sys.modules.get(module or ""), "__dict__", {})


def _hints_of(owner: Any, names: dict[str, Any]) -> list[_Hint]:
    return [(hint, names) for hint in annotations_of(owner).values()]


def annotations_of(owner: Any) -> dict[str, Any]:
    try:
        return inspect.get_annotations(owner)
    except Exception:  # Since Python 3.14, reading annotations evaluates them, which may raise.
        if sys.version_info < (3, 14):
            return {}
        else:
            from annotationlib import Format, get_annotations

            return get_annotations(owner, format=Format.STRING)


class Names(dict[str, Any]):
    """A namespace for evaluating type hints. An undefined name, such as one imported only under
    `TYPE_CHECKING`, evaluates to `unknown`. The default, `tuple`, supports `[...]` and `|`, so
    `Order` is found in `Sequence[Order]` even if `Sequence` is undefined."""

    def __init__(self, names: dict[str, Any], unknown: Any = tuple) -> None:
        self._names = names
        self._unknown = unknown

    def __missing__(self, name: str) -> Any:
        return self._names.get(name, getattr(builtins, name, self._unknown))
