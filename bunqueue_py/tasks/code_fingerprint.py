"""The digests by which a checkpoint notices that a task's code has changed.

They cover the function's source, the functions and classes of its module that it uses, directly
or not, the immutable values that these read and never assign, and the source of the module's
dicts, lists and sets that they read.
"""

from __future__ import annotations

import ast
import dataclasses
import dis
import inspect
import linecache
import os
import re
from collections.abc import Callable, Container, Iterable, Iterator
from contextlib import suppress
from datetime import date, time, timedelta
from decimal import Decimal
from enum import Enum
from fractions import Fraction
from functools import lru_cache, partial
from hashlib import sha256
from pathlib import PurePath
from string import Template
from types import CodeType, FunctionType, MethodType
from typing import Any
from uuid import UUID
from weakref import WeakKeyDictionary

from bunqueue_py.core.util.pydantic_models import is_model
from bunqueue_py.tasks.module_tables import is_table, table_source

FUNCTION = "the function"
"""The name of the task's own source in a fingerprint."""

_WITH_STABLE_REPR = (type(None), float, complex, str, bytes, range, Decimal, Fraction, UUID)
_WITH_STABLE_TEXT = (date, time, timedelta, PurePath)
_READS = ("LOAD_GLOBAL", "LOAD_NAME", "LOAD_FROM_DICT_OR_GLOBALS")
_ASSIGNS = ("STORE_GLOBAL", "DELETE_GLOBAL")
_ASSIGNS_IN_CLOSURE = ("STORE_DEREF", "DELETE_DEREF")

#: The first source that was read for each function and class, since the file may be edited later.
#: A function's is kept with its code, which a notebook's `%autoreload` replaces in place.
_function_sources: WeakKeyDictionary[FunctionType, tuple[CodeType, str]] = WeakKeyDictionary()
_class_sources: WeakKeyDictionary[type, str] = WeakKeyDictionary()


class Fingerprint:
    """Walks through the code of `fn`. Leaves out the names in `ignored`, and what only they use.

    - `digests`: by the name of each helper and constant. A closure's variable or a default has the
      name `function.variable`.
    - `names`: all variables that the code reads, including the mutable and the ignored ones.
    """

    def __init__(self, fn: Callable[..., Any], ignored: Container[str] = ()) -> None:
        self._ignored = ignored
        layers = list(_layers(fn))
        functions = [each for each in layers if isinstance(each, FunctionType)]
        self._globals = functions[-1].__globals__ if functions else {}
        self.function_name = functions[-1].__name__ if functions else FUNCTION
        self._visited: set[int] = set()
        self._tables: set[str] = set()
        self._pending: list[FunctionType | type] = []
        #: What the code assigns: the names of globals, the ids of cells, and `.name` for attributes
        self._assigned: set[str | int] = set()
        self._constants: list[tuple[str, str | int, str]] = []
        self.names: set[str] = set()
        texts = [(FUNCTION, self._source_of(fn) or "")]
        while self._pending:
            texts += self._helpers_of(self._pending.pop())
        texts += [(name, text) for name, key, text in self._constants if key not in self._assigned]
        by_name: dict[str, set[str]] = {}
        for name, text in texts:  # Two closures or methods may have the same name.
            by_name.setdefault(name, set()).add(text)
        self.digests = {name: _text_digest(repr(sorted(each))) for name, each in by_name.items()}

    def _helpers_of(self, user: FunctionType | type) -> Iterator[tuple[str, str]]:
        """Yields the name and source of each helper that `user` uses, and notes its constants."""
        used = self._attributes_of(user) if isinstance(user, type) else self._variables_of(user)
        return self._helpers_among(used)

    def _helpers_among(
        self, used: Iterable[tuple[str, str | int, Any]]
    ) -> Iterator[tuple[str, str]]:
        for name, key, value in used:
            variable = name.rpartition(".")[2]
            self.names.add(variable)
            if variable in self._ignored or variable.startswith("__"):
                continue
            if (source := self._source_of(value)) is not None:
                yield name, source
                continue
            if (text := _constant_text(value)) is not None:
                self._constants.append((name, key, text))
            elif is_table(value) and self._globals.get(name) is value:
                yield from self._parts_of_table(name)
            # These go by their own names, since the variable may be `None` in another run.
            chosen = []
            for helper in _code_behind(value):
                if helper.__name__ not in self._ignored and (source := self._source_of(helper)):
                    self.names.add(helper.__name__)
                    chosen.append(helper.__qualname__)
                    yield helper.__name__, source
            if chosen:
                self._constants.append((f"the code in {name}", key, " ".join(chosen)))

    def _parts_of_table(self, name: str) -> Iterator[tuple[str, str]]:
        """Yields the source of a global dict, list or set, and the helpers that it names."""
        if name in self._tables or (source := table_source(self._globals, name)) is None:
            return
        self._tables.add(name)
        # The table has a name of its own, since the variable may be `None` in another run.
        yield f"the source of {name}", source.text
        known = [each for each in source.names if each in self._globals]
        yield from self._helpers_among((each, each, self._globals[each]) for each in known)

    def _attributes_of(self, cls: type) -> Iterator[tuple[str, str | int, Any]]:
        """Yields the globals that the class's body reads, and the class's constants."""
        for name in _names_in_body(cls) & self._globals.keys():
            yield name, name, self._globals[name]
        for name, value in vars(cls).copy().items():
            if not name.endswith("_") and _constant_text(value) is not None:
                yield f"{cls.__name__}.{name}", f".{name}", value

    def _variables_of(self, fn: FunctionType) -> Iterator[tuple[str, str | int, Any]]:
        cells = dict(zip(fn.__code__.co_freevars, fn.__closure__ or (), strict=True))
        for step in _instructions(fn.__code__):
            if step.opname in _READS and step.argval in fn.__globals__:
                yield step.argval, step.argval, fn.__globals__[step.argval]
            elif step.opname in _ASSIGNS:
                self._assigned.add(step.argval)
            elif step.opname == "STORE_ATTR":
                self._assigned.add(f".{step.argval}")
            elif step.opname in _ASSIGNS_IN_CLOSURE and step.argval in cells:
                self._assigned.add(id(cells[step.argval]))
        for name, cell in cells.items():
            with suppress(ValueError):  # The variable has no value yet.
                yield f"{fn.__name__}.{name}", id(cell), cell.cell_contents
        positional = reversed(fn.__code__.co_varnames[: fn.__code__.co_argcount])
        defaults = dict(zip(positional, reversed(fn.__defaults__ or ()), strict=False))
        for name, value in (defaults | (fn.__kwdefaults__ or {})).items():
            yield f"{fn.__name__}.{name}", "", value

    def _source_of(self, value: Any) -> str | None:
        """Returns the source of a function or class of the module, and arranges to visit it.
        Returns `None` for any other value."""
        sources = []
        arguments = []
        for layer in _layers(value):
            kind = type(layer)
            if kind is FunctionType and layer.__globals__ is self._globals:
                self._visit(layer)
                sources.append(_function_source(layer))
            elif issubclass(kind, type) and layer.__module__ == self._globals.get("__name__"):
                sources += [self._class_source(cls) for cls in layer.__mro__]
            elif kind is partial:
                given = [*enumerate(layer.args), *layer.keywords.items()]
                arguments += [f"{key}={_constant_text(part)}" for key, part in given]
        return "\n".join(sources + arguments) if sources else None

    def _class_source(self, cls: type) -> str:
        if cls.__module__ != self._globals.get("__name__"):
            return ""
        members = [each.fget if type(each) is property else each for each in vars(cls).values()]
        methods = [
            layer
            for member in members
            for layer in _layers(member)
            if type(layer) is FunctionType and layer.__globals__ is self._globals
            # Leave out generated functions, which differ between versions of Python: the methods of
            # a dataclass, and the function in which 3.14 keeps the annotations of a class.
            if layer.__code__.co_filename != "<string>" and layer.__code__.co_name != "__annotate__"
        ]
        self._visit(cls)
        for method in methods:
            self._visit(method)
        # A class in a notebook has no source, and only a method can be compared with its file.
        return "\n".join([_class_text(cls), *map(_function_source, methods)])

    def _visit(self, helper: FunctionType | type) -> None:
        if id(helper) not in self._visited:
            self._visited.add(id(helper))
            self._pending.append(helper)


def _code_behind(value: Any) -> list[FunctionType | type]:
    """Returns the class of an object, and the functions and classes in a tuple."""
    parts = value if issubclass(type(value), tuple) else ()
    return [type(value), *(each for each in parts if issubclass(type(each), FunctionType | type))]


def _names_in_body(cls: type) -> set[str]:
    """The names that the class's fields and constants read. Those of its methods may be local."""
    try:
        nodes = ast.parse(_class_text(cls)).body
    except SyntaxError:
        return set()
    fields = [
        statement
        for node in nodes
        if isinstance(node, ast.ClassDef)
        for statement in node.body
        if isinstance(statement, ast.Assign | ast.AnnAssign)
    ]
    names = [node for field in fields for node in ast.walk(field) if isinstance(node, ast.Name)]
    return {name.id for name in names if isinstance(name.ctx, ast.Load)}


def _layers(value: Any) -> Iterator[Any]:
    """Yields the value, and what it wraps. Runs no code of the value, which may be a lazy proxy."""
    for _ in range(20):  # An object may wrap itself.
        yield value
        kind = type(value)
        if kind in (MethodType, staticmethod, classmethod):
            value = value.__func__
        elif kind is partial:
            value = value.func
        elif (value := inspect.getattr_static(value, "__wrapped__", None)) is None:
            return


def _with_nested(code: CodeType) -> Iterator[CodeType]:
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _with_nested(constant)


def _instructions(code: CodeType) -> Iterator[dis.Instruction]:
    for each in _with_nested(code):
        yield from dis.get_instructions(each)


def _bytecode(code: CodeType) -> str:
    return " ".join(f"{step.opname} {_constant_text(step.argval)}" for step in _instructions(code))


def _class_text(cls: type) -> str:
    if cls not in _class_sources:
        _class_sources[cls] = _class_by_name(cls) or _parsed_source(cls) or ""
    return _class_sources[cls]


def _class_by_name(cls: type) -> str | None:
    """Returns the source of the nearest class of that name in the file. From Python 3.13 on,
    `inspect` reads the line at which the class was defined, although an edit may have moved it."""
    try:
        line, path = vars(cls)["__firstlineno__"], inspect.getfile(cls)
        linecache.checkcache(path)
        nodes = ast.walk(ast.parse("".join(linecache.getlines(path))))
    except (KeyError, OSError, SyntaxError, TypeError, ValueError):
        return None
    namesakes = [n for n in nodes if isinstance(n, ast.ClassDef) and n.name == cls.__name__]
    namesakes.sort(key=lambda node: abs(node.lineno - line))
    return ast.unparse(namesakes[0]) if namesakes else None


def _function_source(fn: FunctionType) -> str:
    """The bytecode stands in for the source if there is no file, as in `python -c`, or if the
    function in the file is no longer the one that runs."""
    code, source = _function_sources.get(fn, (None, ""))
    if code is not fn.__code__:
        in_file = _as_in_file(fn.__code__)
        source = (in_file and _parsed_source(in_file)) or _bytecode(fn.__code__)
        _function_sources[fn] = fn.__code__, source
    return source


def _as_in_file(code: CodeType) -> CodeType | None:
    """Returns the same code at its present lines, or `None` if an edit has changed it."""
    path = code.co_filename
    if not os.path.isfile(path):
        return code  # Nobody can edit a notebook's cell that has run.
    linecache.checkcache(path)
    namesakes = [
        each
        for each in _compiled(path, "".join(linecache.getlines(path)))
        if each.co_name == code.co_name
    ]
    namesakes.sort(key=lambda each: abs(each.co_firstlineno - code.co_firstlineno))
    running = _bytecode(code)
    return next((each for each in namesakes if _bytecode(each) == running), None)


@lru_cache(maxsize=1)
def _compiled(path: str, text: str) -> list[CodeType]:
    try:
        return list(_with_nested(compile(text, path, "exec", dont_inherit=True)))
    except (SyntaxError, ValueError):
        return []


def _parsed_source(definition: CodeType | type) -> str | None:
    """Returns the source without its comments and layout. Leaves out the decorators of a function,
    because job options do not change a result."""
    try:
        source = inspect.getsource(definition)
    except Exception:  # There is no file, or an edit has left the file unreadable.
        return None
    try:
        if source[:1].isspace():  # `dedent` would change the texts that span several lines.
            (node,) = ast.parse(f"if 1:\n{source}").body[0].body  # type: ignore[attr-defined]
        else:
            (node,) = ast.parse(source).body
    except (SyntaxError, ValueError):  # The line of a lambda may be a part of an expression.
        return source.strip()
    if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
        node.decorator_list = []
    return ast.unparse(node)


def _constant_text(value: Any) -> str | None:
    """Returns a text that is the same in each process, or `None` if the value may be mutable."""
    kind = type(value)
    if issubclass(kind, Enum):
        return f"{value.name} {_constant_text(value.value)}"
    if issubclass(kind, int):
        return f"{kind.__name__} {hex(value)}"  # `repr` refuses a very long integer.
    if issubclass(kind, _WITH_STABLE_REPR):
        return repr(value)
    if issubclass(kind, _WITH_STABLE_TEXT):
        return f"text {value}"
    if kind is re.Pattern:
        return repr((value.pattern, int(value.flags)))
    if kind is Template:
        return f"template {value.template!r}"
    # A mutable part of these containers counts as unchanged.
    if issubclass(kind, tuple):
        return repr([_constant_text(part) for part in value])
    if issubclass(kind, frozenset):
        return repr(sorted(str(_constant_text(part)) for part in value))
    if dataclasses.is_dataclass(kind) and kind.__dataclass_params__.frozen:  # type: ignore[attr-defined]
        names = [field.name for field in dataclasses.fields(kind)]
        return repr({name: _constant_text(getattr(value, name, None)) for name in names})
    if is_model(kind) and getattr(kind, "model_config", {}).get("frozen"):
        return repr({name: _constant_text(part) for name, part in vars(value).items()})
    return None


def _text_digest(text: str) -> str:
    return sha256(text.encode(errors="backslashreplace")).hexdigest()[:32]
