"""The digests by which a checkpoint recognizes a call, and notices that a task's code has
changed."""

from __future__ import annotations

import ast
import dataclasses
import dis
import inspect
import json
import linecache
import os
import re
import sys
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
from typing import TYPE_CHECKING, Any
from uuid import UUID
from weakref import WeakKeyDictionary

from bunqueue_py.core.clock import new_secret
from bunqueue_py.core.model.options import JobSpec
from bunqueue_py.core.serializers import (
    JsonSerializer,
    Serializer,
    bounded_dumps,
    has_json_dumps,
    module_in_digests,
)
from bunqueue_py.core.util import numpy_pandas, pydantic_models
from bunqueue_py.core.util.display import counted
from bunqueue_py.core.util.json_tags import for_digest
from bunqueue_py.core.util.objects import signature_of
from bunqueue_py.core.util.pydantic_models import is_model
from bunqueue_py.errors import SerializationError, ValidationError
from bunqueue_py.tasks.checkpoint import Checkpoint, Code, History
from bunqueue_py.tasks.mapping import Resuming
from bunqueue_py.tasks.module_tables import is_table, table_source

if TYPE_CHECKING:
    from bunqueue_py.tasks.task import Task


# -- digests ---------------------------------------------------------------------------------------
# Identifies a task's calls across runs of a program.
#
# Checkpoints store these digests, so any change to them makes all stored calls run again.


_SCALARS = frozenset({str, int, float, bool, type(None)})
_SCALAR = rb'(?:"(?:[^"\\]|\\.)*"|[\w.+-]+)'
_NAME = rb"(?:%b|\[%b(?:,%b)*\])" % (_SCALAR, _SCALAR, _SCALAR)
_LEVEL_NAME = re.compile(
    rb'(\["series","dtypes",\["list",%b,"object"\],"names",\["list",%b,null),%b'
    % (_SCALAR, _NAME, _SCALAR)
)
"""Finds the name of a MultiIndex's only level in an encoded Series; see `numpy_pandas._series`.
Checkpoints have digests that were made without that name."""


class Digests:
    def __init__(self, queue: str, fn: Callable[..., Any], serializer: Serializer) -> None:
        self._queue = queue
        self._serializer = serializer
        self._dumps_row = bounded_dumps(serializer, sys.maxsize, "result")
        self._is_custom = not has_json_dumps(serializer)
        #: the digest of each parameter's default value, if the serializer can store that value.
        #: A checkpoint that has results replaces these with the digests that it began with.
        self.defaults: dict[str, bytes] = {}
        for name, parameter in sorted(signature_of(fn).parameters.items()):
            if parameter.default is not parameter.empty:
                default = {name: parameter.default}
                with suppress(Exception):  # The application's serializer may raise anything.
                    self.defaults[name] = _digest(self._stable(default, serializer.dumps(default)))

    def of_defaults(self) -> bytes:
        return _digest(b"".join(self.defaults.values()))

    def of_call(self, spec: JobSpec, encoded: bytes) -> bytes:
        """Returns the digest that identifies a call. It covers the task's queue and name, the job's
        data, and the defaults that this call uses."""
        given = spec.data if isinstance(spec.data, dict) else ()
        defaults = [digest for name, digest in self.defaults.items() if name not in given]
        head = f"{self._queue}\0{spec.name}\0{len(defaults)}\0".encode()
        return _digest(b"".join([head, *defaults, self._stable(spec.data, encoded)]))

    def _stable(self, value: Any, encoded: bytes) -> bytes:
        """Returns the bytes to hash for `value`, which are usually its `encoded` form. JSON with
        type tags, which begins with a space, is normalized first, because the order of the items in
        its sets differs between processes."""
        if encoded[:1] == b" " and isinstance(self._serializer, JsonSerializer):
            # Only a model's own JSON can store some of its values, such as a URL.
            with suppress(SerializationError, RecursionError):
                return b"\0" + json.dumps(self._canonical(self._is_custom, value)).encode()
            with for_digest():
                return _LEVEL_NAME.sub(rb"\1", self._dumps_row(value))
        return encoded

    def _canonical(self, is_custom: bool, value: Any) -> Any:
        """Returns the value as data for JSON that is the same in every process.

        `is_custom` says that a model or the application's serializer stores the value in its own
        way. Arrays are then encoded by the serializer instead of `numpy_pandas`, so that their
        digests still match those in existing checkpoints."""
        kind = type(value)
        if kind in _SCALARS:
            return value
        convert = partial(self._canonical, is_custom)
        if kind in (set, frozenset):
            return [kind.__name__, *sorted(map(convert, value), key=json.dumps)]
        if kind in (list, tuple):
            return [kind.__name__, *map(convert, value)]
        if isinstance(value, dict):
            return ["dict", *map(convert, value.items())]
        if pydantic_models.is_model(kind) or (
            dataclasses.is_dataclass(kind) and not issubclass(kind, Enum)
        ):
            fields_set = sorted(getattr(value, "model_fields_set", ()))
            parts = self._canonical(
                is_custom or pydantic_models.is_model(kind), pydantic_models.parts_of(value)
            )
            return ["object", module_in_digests(kind), kind.__qualname__, fields_set, parts]
        if is_custom:
            return ["encoded", self._serializer.dumps(value).decode()]
        if (split := numpy_pandas.split(value)) is None:
            return ["encoded", self._dumps_row(value).decode()]
        tag, parts = split
        if tag == "array":
            parts["data"] = sha256(parts["data"]).hexdigest()
        elif tag == "series":  # pandas 2 and 3 give text and times different dtypes.
            parts["dtypes"] = str(value.dtype) if value.dtype.kind in "biuf" else None
            del parts["names"][2:]  # See `_LEVEL_NAME`.
        return [tag, convert(parts)]


def source_digest(fn: Callable[..., Any]) -> bytes:
    """Returns a digest of the function's source code. A checkpoint of 0.19 or earlier has only this
    digest, and no fingerprint."""
    try:
        source = inspect.getsource(fn)
    except Exception:  # The function has no file, or an edit has left the file unreadable.
        source = ""
    return _digest(re.split(r"(?m)^\s*(?:async )?def ", source, maxsplit=1)[-1].encode())


def _digest(data: bytes) -> bytes:
    return sha256(data).digest()[:16]


# -- fingerprint -----------------------------------------------------------------------------------
# They cover the function's source, the functions and classes of its module that it uses, directly
# or not, the immutable values that these read and never assign, and the source of the module's
# dicts, lists and sets that they read.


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


# -- accepted code ---------------------------------------------------------------------------------
# Decides whether the results in a checkpoint were made by a task's present code.


class AcceptedCode:
    """The code of one map. Raises `ValidationError` if it ignores a name that it does not use."""

    def __init__(self, task: Task[..., Any], resuming: Resuming, digests: Digests) -> None:
        self._task = task
        self._resuming = resuming
        self._digests = digests
        fingerprint = Fingerprint(task._fn, resuming.ignored)
        # A mutable default is an argument of the calls too, so its encoded value counts.
        self._fingerprint = dict(fingerprint.digests)
        for name, digest in digests.defaults.items():
            if name not in resuming.ignored:
                key = f"{fingerprint.function_name}.{name}"
                self._fingerprint[key] = fingerprint.digests.get(key, "") + digest.hex()
        unknown = resuming.ignored - fingerprint.names
        if unknown and not unknown <= Fingerprint(task._fn).names:
            raise ValidationError(
                f"ignore_changes has a name that {task.name!r} and its helpers do not use. They "
                f"use: {', '.join(sorted(fingerprint.names)) or 'no variable of the module'}"
            )

    def store_in(self, file: Checkpoint) -> tuple[str, int]:
        """Makes this the code of the checkpoint. Returns the prefix for the custom ids of the jobs,
        and the number of stored results. Raises `ValidationError`, and changes nothing, if these
        results are of other code and no new `version` accepts that."""
        task, version = self._task, self._resuming.version
        source, defaults = source_digest(task._fn), self._digests.of_defaults()
        with file.transaction():
            history = file.choose_task(repr((task.queue, task.name)))
            old = history.code or Code({}, {}, [])
            self._refuse_other_defaults(history, defaults)
            changed = self._changes(history, source)
            is_new_version = version is not None and version not in old.versions
            if changed and history.results and not is_new_version:
                raise self._refusal(changed, history.results)
            job_prefix = history.job_prefix
            if job_prefix is None or (changed and not history.results and not is_new_version):
                job_prefix = new_secret()[:16]  # The jobs of the other code must not be adopted.
            if history.code is not None and (history.results or job_prefix == history.job_prefix):
                # The defaults are a part of the code, so accepting them must not change the keys.
                self._digests.defaults = {k: bytes.fromhex(v) for k, v in old.defaults.items()}
            code = Code(
                fingerprint=self._fingerprint if changed else old.fingerprint | self._fingerprint,
                defaults={name: digest.hex() for name, digest in self._digests.defaults.items()},
                versions=[*old.versions, version]
                if version is not None and is_new_version
                else old.versions,
            )
            file.store_code(code, source, defaults, job_prefix)
        return job_prefix, history.results

    def check_still_stored(self, file: Checkpoint) -> None:
        """Raises if another map has given the checkpoint other code since `store_in`."""
        if changed := self._differences(file.fingerprint()):
            raise ValidationError(
                f"another map has opened {self._resuming.path} with other code for "
                f"{self._task.name!r} ({', '.join(changed)}). Give each run a checkpoint of its own"
            )

    def _refuse_other_defaults(self, history: History, defaults: bytes) -> None:
        """A checkpoint without a `Code` knows the task's defaults only by their digest."""
        if history.results and history.code is None and history.defaults not in (None, defaults):
            raise self._refusal_of_defaults()

    def _changes(self, history: History, source: bytes) -> list[str]:
        if history.code is not None:
            return self._differences(history.code.fingerprint)
        return [] if history.source in (None, source) else [FUNCTION]

    def _differences(self, stored: dict[str, str]) -> list[str]:
        # A name that only one side has is ignored there, or has a mutable value at the moment, like
        # a client that is `None` until a `setup` has run. A new helper changes its caller too.
        return sorted(
            name for name, own in self._fingerprint.items() if stored.get(name, own) != own
        )

    def _refusal(self, changed: list[str], results: int) -> ValidationError:
        return ValidationError(
            f"{self._resuming.path} has {counted(results, 'result')} of {self._task.name!r} from "
            f"other code. What has changed: {', '.join(changed)}. To keep these results and go on "
            'with the present code, pass a new version, such as version="2". To run all rows '
            "again, delete that file or choose another. If a constant differs in each run, name it "
            "in ignore_changes=[...]"
        )

    def _refusal_of_defaults(self) -> ValidationError:
        """The keys of such a file contain the defaults, and it has no digest of each one. So no
        `version` could keep its results."""
        return ValidationError(
            f"{self._resuming.path} is from bunqueue_py 0.19 or earlier, and the defaults of "
            f"{self._task.name!r} have changed since. To keep its results, run the map once with "
            "the earlier defaults, even without rows. To run all rows again, delete that file or "
            "choose another"
        )
