"""The tagged JSON of `JsonSerializer`. Values that JSON does not have, such as tuples, dates and
objects of registered classes, are written as arrays that begin with a tag. This module also words
the errors for values that cannot be stored.

In tagged JSON every array begins with a tag, a list with `"list"`. So user data cannot be mistaken
for a tag, and each container of a value is one level of JSON. Encoding and decoding keep their own
stack, so deeply nested values do not need recursion.
"""

from __future__ import annotations

import dataclasses
import json
import os
import re
import sys
from base64 import b64decode, b64encode
from collections import Counter, OrderedDict, defaultdict
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from datetime import date, datetime, time, timedelta, timezone, tzinfo
from decimal import Decimal
from enum import Enum, Flag
from functools import cache, cached_property, partial
from inspect import getattr_static, getmodulename
from itertools import repeat
from math import isfinite
from types import GeneratorType
from typing import TYPE_CHECKING, Any, Literal, NoReturn
from uuid import UUID

from bunqueue_py._arguments import find_zone, from_numpy, zone_key
from bunqueue_py.core.util import forks, numpy_pandas, pydantic_models
from bunqueue_py.core.util.display import PATH_MODULES
from bunqueue_py.core.util.field_keys import synonyms_in, with_field_keys
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.core.util.private_fields import has_private_parts, private_fields, public_json
from bunqueue_py.core.util.pydantic_models import declared_fields, is_default, names_in_mask
from bunqueue_py.core.util.reloaded_classes import version_for_handler
from bunqueue_py.errors import SerializationError, ValidationError

if TYPE_CHECKING:
    from bunqueue_py.core.util.model_tags import ModelReader

_log = get_logger("bunqueue_py.storage")

MAX_DEPTH = 500
"""How deeply the containers of a value may be nested."""

Mode = Literal["exact", "data", "result", "model"]
"""What the encoder accepts. Each of the first three modes accepts more than the one before, and
writes the same bytes for the values that both accept.

- `exact` is for the parts of a model that the reader could otherwise compute, with their own types.
- `data` also converts numpy's scalars and the standard subclasses of `dict` to their base types.
- `result` also keeps integer keys, NaN, infinity and `numpy_pandas`, because a refusal would lose
  finished work. The rows of a map use it too.
- `model` is for the values of a model. It converts nothing, and keeps any keys, NaN and infinity.
"""

Shapes = dict[type, int]
"""The models in the value that is being encoded, each with its number."""
Versions = dict[type, type]
"""For the payload that is being decoded, the chosen version of each class that has several."""

_DICTS = frozenset({dict, Counter, OrderedDict, defaultdict})
_MICROSECOND = timedelta(microseconds=1)
_SEQUENCES: dict[type, str] = {list: "list", tuple: "tuple", set: "set", frozenset: "frozenset"}
_KINDS = {"enum": "an enum", "dataclass": "a dataclass", "model": "a model", "fields": "a model"}
"""The tags of the application's classes. A model is stored as its own JSON, or by its fields."""
_WITH_CLASS = re.compile(rb'\["(?:enum|dataclass|defaulted|model|fields|values)",')
_SCRIPTS = ("__main__", "__mp_main__")
_OMITTED = ContextVar[list[Any] | None]("bunqueue_py decodes for display", default=None)
"""Within `for_display`, the private fields that were met so far."""
_IS_FOR_DIGEST = ContextVar("bunqueue_py encodes for a digest", default=False)
_COPYABLE = (int, float, dict, list, tuple, set, frozenset, bytes, Decimal)
_PANDAS_ADVICE = {
    "DataFrame": 'Convert it with its method to_dict("records").',
    "Series": "Convert it with to_dict(), after reset_index() unless its labels are text.",
    "Pandas": "Convert it with its method _asdict().",  # a row of `itertuples`
    "NAType": "Store None instead.",
    "Interval": "Convert its column with astype(str).",
    "Period": "Convert its column with astype(str).",
}


class _Refusal(Exception):
    """Says why a value cannot be stored. `Tags.encode` adds where the value is. `path` leads
    from there to the part at fault."""

    def __init__(self, reason: str, path: str = "") -> None:
        super().__init__(reason)
        self.path = path


class _OpenContainer:
    """A container that is being encoded: its remaining items, and its encoded form so far."""

    __slots__ = ("items", "key", "out", "source")

    def __init__(self, source: Any, items: Iterator[tuple[Any, Any]], out: Any) -> None:
        self.source = source
        self.items = items
        self.out = out
        self.key: Any = None

    def put(self, encoded: Any) -> None:
        """Adds the encoded form of the current item."""
        if type(self.out) is dict:
            self.out[self.key] = encoded
            return
        if type(self.source) not in _SEQUENCES:
            self.out.append(self.key)
        self.out.append(encoded)

    def path_step(self) -> str:
        """The part of a path that leads to the current item, such as `[3]`."""
        kind = type(self.source)
        if kind is list or kind is tuple:
            return f"[{self.key}]"
        if kind is set or kind is frozenset:
            return "{*}"
        return _path_step_to_key(self.key)


class Tags:
    """Encodes and decodes tagged JSON. Knows the classes that were registered with a serializer."""

    __slots__ = ("_classes", "_names", "_replaced", "_reported", "finders")

    def __init__(self) -> None:
        self._classes: dict[str, type] = {}
        self._names: dict[type, str] = {}
        self._reported: set[str] = set()
        #: the names of the classes that have had several versions
        self._replaced: set[str] = set()
        #: for each declaration of a queue's types, a function that returns the classes in them
        self.finders: dict[str, Callable[[], list[type]]] = {}

    def declare(self, cls: type, *, may_replace: bool = False) -> None:
        """Allows instances of `cls`, which are stored with its module and qualified name. With
        `may_replace`, `cls` replaces a registered class of the same name if its module now has
        `cls` under that name, as after a reload."""
        name = f"{cls.__module__}.{cls.__qualname__}"
        if may_replace and _loaded_class(cls.__module__, cls.__qualname__) is cls:
            self._replace(name, cls)
        if self._classes.setdefault(name, cls) is not cls:
            raise ValidationError(
                f"Another class is registered as {name}; stored data could not tell the two "
                "apart. Give one of them another name."
            )
        if pydantic_models.is_model(cls):
            _import_model_tags()
        self._names[cls] = name

    def redefine(self, cls: type) -> None:
        """Allows instances of a class whose definition may be running again, as in a notebook, and
        replaces the earlier class. `declare` alone would refuse the new class, because a decorator
        sees it while the module still has the old one."""
        if isinstance(_loaded_class(cls.__module__, cls.__qualname__), type):
            self._replace(f"{cls.__module__}.{cls.__qualname__}", cls)
        self.declare(cls, may_replace=True)

    def _replace(self, name: str, cls: type) -> None:
        if self._classes.get(name, cls) is not cls:
            self._replaced.add(name)
        self._classes[name] = cls

    def classes_of_queues(self) -> list[type]:
        """Returns the classes that the types of queues name at this time."""
        return [cls for find in list(self.finders.values()) for cls in find()]

    def parts_of(self, value: Any) -> Collection[Any]:
        """The values directly inside a container or a registered dataclass."""
        kind = type(value)
        if kind in _DICTS:
            return dict(value)
        if kind in _SEQUENCES:
            return value  # type: ignore[no-any-return]
        if kind not in self._names or issubclass(kind, Enum):
            return ()
        try:
            return [part for _, part in _stored_fields(value)]
        except Exception:  # a property may raise anything; `encode` says where
            return ()

    def encode(self, value: object, mode: Mode) -> Any:
        """Returns a copy of `value` that consists of JSON types. Raises `SerializationError` if a
        part of it cannot be stored."""
        shapes: Shapes = {}
        tree = self._encode(value, mode, shapes)
        if not shapes:
            return tree
        from bunqueue_py.core.util.model_tags import shapes_text

        return ["shapes", shapes_text(*((self._names[cls], cls) for cls in shapes)), tree]

    def _encode(self, value: object, mode: Mode, shapes: Shapes) -> Any:
        out: list[Any] = []
        stack = [_OpenContainer([value], iter([(0, value)]), out)]
        inside: set[int] = set()
        while stack:
            top = stack[-1]
            try:
                opened = self._advance(top, mode, shapes)
                if opened is None:
                    inside.discard(id(top.source))
                    stack.pop()
                    continue
                if id(opened.source) in inside:
                    depth = next(i for i, o in enumerate(stack) if o.source is opened.source)
                    raise _Refusal(
                        f"it is a cycle, the same object as {brief(_path_to(stack[:depth]))}. "
                        "Break it, for example by storing an id in its place."
                    )
                if len(stack) > MAX_DEPTH:
                    raise _Refusal(
                        f"it is nested more than {MAX_DEPTH} levels deep. Flatten it, for "
                        "example into a list of entries that refer to each other by id."
                    )
            except _Refusal as refusal:
                _refuse(stack, str(refusal), refusal.__cause__, refusal.path)
            except (RecursionError, MemoryError):
                raise
            except Exception as fault:  # raised by user code: a tzinfo, a metaclass or a property
                _refuse(stack, f"inspecting it raised {type(fault).__name__}.", fault)
            top.put(opened.out)
            inside.add(id(opened.source))
            stack.append(opened)
        return out[0]

    def decode(self, tree: Any) -> Any:
        """Returns the value that `encode` has converted into `tree`, and changes `tree` on the way.
        Raises `SerializationError` for an unknown tag or class."""
        models = None
        versions: Versions = {}
        if type(tree) is list and len(tree) == 3 and tree[0] == "shapes":
            _import_model_tags()
            from bunqueue_py.core.util.model_tags import ModelReader

            with _malformed_as("shapes"):
                class_named = partial(self._class, tag="model", versions=versions)
                models, tree = ModelReader(tree[1], class_named), tree[2]
        holder = [tree]
        # The last item of each entry says whether the node is inside a model.
        arrays: list[tuple[Any, Any, bool]] = []
        pending: list[tuple[Any, Any, bool]] = [(holder, 0, False)]
        while pending:
            parent, key, is_inside = entry = pending.pop()
            node = parent[key]
            if type(node) is dict:
                parts = node.items()
            elif type(node) is list:
                arrays.append(entry)
                is_inside = is_inside or node[:1] == ["values"]
                parts = enumerate(node)  # type: ignore[assignment]
            else:
                continue
            pending.extend((node, k, is_inside) for k, v in parts if type(v) in (dict, list))
        for parent, key, is_inside in reversed(arrays):  # inner arrays first
            parent[key] = self._build(parent[key], models, is_inside, versions)
        return holder[0]

    def _advance(self, top: _OpenContainer, mode: Mode, shapes: Shapes) -> _OpenContainer | None:
        """Encodes the items of `top` up to the next container, and returns that; `None` at the
        end."""
        leaves = _RESULT_LEAVES if mode in ("result", "model") else _LEAVES
        converts = mode in ("data", "result")
        has_keys = type(top.source) in _DICTS
        for key, child in top.items:
            top.key = key  # The path in an error needs the key, even if the key is refused.
            if has_keys:
                is_encoded = mode == "model" and type(key) is not str
                top.key = self._encode(key, mode, shapes) if is_encoded else _checked_key(key, mode)
            kind = type(child)
            leaf = leaves.get(kind)
            if leaf is not None:
                top.put(leaf(child))
            elif kind is dict or (kind in _DICTS and converts):
                out = ["dict"] if _needs_pairs(child, mode) else {}
                return _OpenContainer(child, iter(child.items()), out)
            elif kind is list or kind is tuple:
                return _OpenContainer(child, enumerate(child), [_SEQUENCES[kind]])
            elif kind is set or kind is frozenset:
                return _OpenContainer(child, zip(repeat(None), child), [_SEQUENCES[kind]])
            elif converts and (plain := from_numpy(child)) is not child:
                top.put(leaves[type(plain)](plain))
            elif mode == "result" and (split := numpy_pandas.split(child)):
                return _OpenContainer(child, iter(split[1].items()), [split[0]])
            elif (opened := self._encode_instance(top, child, mode, shapes)) is not None:
                return opened
        return None

    def _encode_instance(
        self, top: _OpenContainer, child: Any, mode: Mode, shapes: Shapes
    ) -> _OpenContainer | None:
        """Encodes an item of `top` whose type is not builtin, or returns it as a container."""
        kind = type(child)
        if kind.__module__ in PATH_MODULES and isinstance(child, os.PathLike):
            top.put(_path(child))
        elif _is_rendered_text(kind) and mode != "model":
            top.put(_text(str.__str__(child)))  # `str()` would return the same object.
        elif kind not in self._names and not self._declare_if_implied(kind):
            # The type of a model's field can restore a subclass of `datetime`.
            if mode == "model" or (base := _base_of(kind)) is None:
                raise _Refusal(
                    f"a value of {type_text(kind)} would not come back as it is. {_advice(kind)}"
                )
            top.put(_LEAVES[base](_as_base(child, base)))
        elif issubclass(kind, Enum):
            member = ["enum", self._names[kind], _member_key(child)]
            # A model can take the value if the class or the member's name has changed.
            has_value = mode == "model" and type(child.value) in (str, int)
            top.put([*member, _LEAVES[type(child.value)](child.value)] if has_value else member)
        elif not pydantic_models.is_model(kind):
            return _OpenContainer(child, _stored_fields(child), self._dataclass_head(child))
        elif (node := self._encode_values(child, mode, shapes)) is not None:
            top.put(node)
        elif (dumped := pydantic_models.dump(child)) is not None:
            top.put(self._encode_model(child, *dumped, shapes))
        elif mode == "model":
            raise _Refusal(
                "the model has a value without a tag."
            )  # The outermost model says which.
        else:
            return self._open_model(child)
        return None

    def _dataclass_head(self, value: Any) -> list[Any]:
        """With the tag `defaulted`, a mask says which fields have their defaults."""
        kind = type(value)
        mask = 0
        for place, (name, field) in enumerate(declared_fields(kind).items()):
            mask |= is_default(getattr(value, name), field) << place
        head: list[Any] = ["dataclass", self._names[kind]]
        if mask and not _IS_FOR_DIGEST.get():
            head = ["defaulted", self._names[kind], mask]
        if private := private_fields(kind):
            head.append(["list", *private])
        return head

    def _encode_values(self, model: Any, mode: Mode, shapes: Shapes) -> list[Any] | None:
        """Encodes a model as its shape and its values. Returns `None` if only pydantic can store
        one of them, or if the model cannot be stored."""
        from bunqueue_py.core.util.model_tags import encode_values

        def encode(value: Any) -> Any:
            with suppress(KeyError, _Refusal):  # Most values need no stack of containers.
                return _RESULT_LEAVES[type(value)](value)
            return self._encode(value, "model", shapes)

        try:
            items = None if _IS_FOR_DIGEST.get() else encode_values(model, encode)
        except RecursionError:  # The model contains itself, or is nested very deeply.
            if mode == "model":
                raise
            return None
        return items and ["values", shapes.setdefault(type(model), len(shapes)), *items]

    def _encode_model(
        self, model: Any, text: str, unset: pydantic_models.Unset, shapes: Shapes
    ) -> Any:
        """Encodes a model that this process was able to restore from its JSON, `text`. A model with
        computed values that the JSON lacks is stored field by field, if possible."""
        if pydantic_models.has_computed_state(model):
            # If a value cannot be stored, such as a compiled pattern, fall back to the JSON. The
            # reading process then computes that value again.
            with suppress(_Refusal, SerializationError):
                opened = self._open_model(model)
                for name, part in opened.items:
                    opened.out += [name, self._encode(part, "exact", shapes)]
                return opened.out
        lists = {path: ["list", *names] for path, names in unset.items()}
        node = ["model", self._names[type(model)], text, lists]
        # The process that shows or sends the model may lack its class.
        public = public_json(model, text)
        return node if public is None else [*node, public]

    def _open_model(self, model: Any) -> _OpenContainer:
        try:
            notes, values = pydantic_models.dump_fields(model, self._can_encode, has_private_parts)
        except pydantic_models.ModelError as error:
            raise _Refusal(str(error), error.path) from None
        if private := private_fields(type(model)):
            notes["excluded"] = [*private, *notes.get("excluded", ())]
        head = ["fields", self._names[type(model)], json.dumps(notes, separators=(",", ":"))]
        return _OpenContainer(model, iter(values.items()), head)

    def _can_encode(self, value: Any) -> bool:
        try:
            self.encode(value, "exact")
        except SerializationError:
            return False
        return True

    def _declare_if_implied(self, cls: type) -> bool:
        """Tries to allow an unregistered class, and returns whether it is allowed now. A class
        qualifies if it has replaced an allowed one, as when its notebook cell ran again, or if a
        queue's types or a field of an allowed model name it."""
        if _kind_of(cls) is None:
            return False
        if f"{cls.__module__}.{cls.__qualname__}" in self._classes:
            with suppress(ValidationError):
                self.declare(cls, may_replace=True)
        else:
            self._declare_implied_classes()
        return cls in self._names

    def _declare_implied_classes(self) -> None:
        """Allows the classes that the types of queues and the fields of the allowed models name.
        Runs only when a class is missing, because those classes may be defined after the queue or
        the model was declared."""
        declared = self.classes_of_queues()
        models = [c for c in [*self._names, *declared] if pydantic_models.is_model(c)]
        for cls in [*declared, *pydantic_models.classes_in_fields(models)]:
            kind = _kind_of(cls)
            # A dataclass with a `__new__` of its own may hold data outside of its fields.
            if (
                kind == "dataclass"
                and getattr_static(cls, "__new__") is not vars(object)["__new__"]
            ):
                continue
            if kind is not None and cls not in self._names:
                with suppress(ValidationError):
                    self.declare(cls)

    def _build(
        self, node: list[Any], models: ModelReader | None, is_inside: bool, versions: Versions
    ) -> Any:
        """Decodes one tagged array, whose items are decoded already. `is_inside` says whether it is
        a part of a model."""
        tag = node[0] if node else None
        try:
            if models is not None and tag in ("values", "field json"):
                return models.build(node, is_inside, _OMITTED.get())
            if type(tag) is str and (tag in _KINDS or tag == "defaulted"):
                return self._build_object(node, models if is_inside else None, versions)
            if type(tag) is str and tag in _BUILDERS:
                return _BUILDERS[tag](*node[1:])
            builders = numpy_pandas.BUILDERS if _OMITTED.get() is None else numpy_pandas.FOR_DISPLAY
            if type(tag) is str and tag in builders:
                return builders[tag](**_pairs(node[1:]))
        except Exception:
            with _malformed_as(" ".join(map(str, node[:2])) if tag in tuple(_KINDS) else str(tag)):
                raise
        raise SerializationError(
            f"The payload cannot be read: {brief(repr(tag))} is not a tag that this version "
            "knows. Was it written by another serializer, or by a newer version?"
        )

    def _build_object(self, node: list[Any], around: ModelReader | None, versions: Versions) -> Any:
        """`around` is given if the node is a part of a model."""
        defaults: set[str] = set()
        if node[0] == "defaulted":
            node[0], mask = "dataclass", node.pop(2)
            defaults = names_in_mask(_dataclass_values(node), mask)
        if (omitted := _OMITTED.get()) is not None:
            return self._build_for_display(node, omitted, around)
        try:
            if defaults:
                defaults = _droppable(self._class(node[1], "dataclass", versions), node, defaults)
            return self._object(node, versions, defaults)
        except SerializationError as error:
            if around is not None and node[0] == "dataclass":
                return around.unread_dataclass(node[1], _dataclass_values(node), defaults, error)
            if around is not None and node[0] == "enum" and len(node) > 3:
                return around.unread_member(node[1], node[3], error)
            raise

    def _object(self, node: list[Any], versions: Versions, defaults: Collection[str] = ()) -> Any:
        tag = node[0]
        cls = self._class(node[1], node[0], versions)
        if tag == "enum":
            return _member(cls, node[2])
        if tag == "dataclass":
            return _instance(cls, node, defaults)
        from bunqueue_py.core.util.dropped_values import refuse_dropped_from_json

        try:
            if tag == "model":
                return pydantic_models.load(cls, node[2], node[3], refuse_dropped_from_json)
            return _model(cls, json.loads(node[2]), _pairs(node[3:]), refuse_dropped_from_json)
        except pydantic_models.ModelError as error:
            raise pydantic_models.unreadable_model_error(cls, error) from None

    def _build_for_display(
        self, node: list[Any], omitted: list[Any], around: ModelReader | None
    ) -> Any:
        if node[0] == "enum" and len(node) > 3:
            return node[3]
        if node[0] == "model":
            shown = json.loads(node[4] if node[4:] else node[2])
            if node[4:]:
                omitted += _missing_from(shown, json.loads(node[2]))
            return self._with_field_keys(shown, node[1])
        if node[0] == "fields":
            notes, values = json.loads(node[2]), _pairs(node[3:])
            shown = pydantic_models.shown_fields(notes, values)
            names = [name for name in values if notes["aliases"].get(name, name) not in shown]
            omitted += [{name: values[name]} for name in names]
            aliases = {alias: frozenset([name]) for name, alias in notes["aliases"].items()}
            return self._with_field_keys(with_field_keys(shown, aliases), node[1])
        if node[0] == "dataclass":
            values = _dataclass_values(node)
            omitted += [{name: values.pop(name)} for name in (node[2] if len(node) % 2 else ())]
            if around is not None:
                return around.shown_dataclass(values)
        try:
            return self._object(node, {})
        except SerializationError:
            return node[2] if node[0] == "enum" else values

    def _with_field_keys(self, shown: Any, class_name: str) -> Any:
        with suppress(SerializationError):  # A tool may lack the class.
            return with_field_keys(shown, synonyms_in(self._class(class_name, "model", {})))
        return shown

    def _class(self, name: str, tag: str, versions: Versions) -> type:
        cls = self._classes.get(name) or self._moved_class(name)
        if cls is None:
            self._declare_implied_classes()
            cls = self._classes.get(name) or self._moved_class(name)
        if cls is None:
            raise SerializationError(
                f"The payload holds {brief(str(name))}, which is not registered. Name the class in "
                "a task's type hints or in the call Queue[Data, Result](...), or declare it with "
                "serializer.register before reading."
            )
        newest = _loaded_class(cls.__module__, cls.__qualname__)
        if isinstance(newest, type) and newest not in self._names and _replaces(newest, cls):
            self.declare(cls := newest, may_replace=True)
        if self._replaced and self._names[cls] in self._replaced:
            if cls not in versions:  # The search reads all of the handler's globals.
                versions[cls] = version_for_handler(cls)
            cls = versions[cls]
            self._names[cls] = f"{cls.__module__}.{cls.__qualname__}"
        if _kind_of(cls) != ("model" if tag == "fields" else tag):
            raise SerializationError(
                f"The payload holds {brief(name)} as {_KINDS[tag]}, which it no longer is. "
                f"Register {_KINDS[tag]} of that name to read it."
            )
        return cls

    def _moved_class(self, name: str) -> type | None:
        """Finds a class that has moved since `name` was stored: the only registered class with the
        same qualified name. Returns `None` if the stored module still has another class of that
        name, unless that module is the main script."""
        classes = [c for c in list(self._classes.values()) if name.endswith(f".{c.__qualname__}")]
        if len(classes) != 1:
            return None
        (cls,) = classes
        module = name.removesuffix(f".{cls.__qualname__}")
        if module in _SCRIPTS or (cls.__module__ in _SCRIPTS and _is_running_script(module)):
            return cls
        if _loaded_class(module, cls.__qualname__) not in (None, cls):
            return None
        if name not in self._reported:
            self._reported.add(name)
            _log.warning("stored values of %s are read as %s", name, self._names[cls])
        return cls


@cache
def _import_model_tags() -> None:
    with forks.barrier:  # A child that is forked during this import could never finish it.
        from bunqueue_py.core.util import model_tags  # noqa: F401


def has_classes(data: bytes) -> bool:
    """Whether the output of `JsonSerializer` has an enum member, a dataclass or a model. In a text,
    the quotes of such a tag would be escaped."""
    return data[:1] == b" " and _WITH_CLASS.search(data) is not None


@contextmanager
def for_digest() -> Iterator[None]:
    """Within the block, models are encoded without shapes, and dataclasses without the mask of
    their defaults. Checkpoints have digests of that form."""
    token = _IS_FOR_DIGEST.set(True)
    try:
        yield
    finally:
        _IS_FOR_DIGEST.reset(token)


@contextmanager
def _malformed_as(what: str) -> Iterator[None]:
    """Converts the errors of decoding a part of a payload to `SerializationError`."""
    try:
        yield
    except (SerializationError, RecursionError, MemoryError):
        raise
    except ImportError as fault:
        raise SerializationError(
            f"The payload cannot be read: its {brief(what)} needs a package that this process "
            f"lacks ({brief(str(fault))}). Install that package."
        ) from fault
    except Exception as fault:  # malformed parts, or user code: a __hash__ or a default
        raise SerializationError(
            f"The payload cannot be read: its {brief(what)} is malformed "
            f"({type(fault).__name__}: {brief(str(fault))})."
        ) from fault


@contextmanager
def for_display() -> Iterator[list[Any]]:
    """Within the block, a model, and any other object that cannot be decoded, is decoded as its
    fields. So tools can show it without the application's classes. `as_json_value` then leaves out
    every private field. Yields a list that collects those fields, each as a small dict."""
    omitted: list[Any] = []
    token = _OMITTED.set(omitted)
    try:
        yield omitted
    finally:
        _OMITTED.reset(token)


def _missing_from(shown: Any, whole: Any) -> list[Any]:
    """Returns the fields of the JSON value `whole` that `shown` lacks."""
    if type(shown) is dict and type(whole) is dict:
        missing = [{key: part} for key, part in whole.items() if key not in shown]
        pairs = [(part, whole[key]) for key, part in shown.items() if key in whole]
    elif type(shown) is list and type(whole) is list:
        missing = []
        pairs = list(zip(shown, whole, strict=False))
    else:
        return []
    return missing + [part for pair in pairs for part in _missing_from(*pair)]


def _kind_of(cls: type) -> str | None:
    if issubclass(cls, Enum):
        return "enum"
    if pydantic_models.is_model(cls):
        return "model"
    return "dataclass" if "__dataclass_fields__" in vars(cls) else None


def _replaces(new: type, old: type) -> bool:
    same_name = (new.__module__, new.__qualname__) == (old.__module__, old.__qualname__)
    return same_name and _kind_of(new) == _kind_of(old)


def _is_running_script(module: str) -> bool:
    """Whether other processes import this program's main module under that name."""
    main = sys.modules.get("__main__")
    spec = getattr(main, "__spec__", None)
    file = getattr(main, "__file__", None) or ""
    return module == (getmodulename(file) if spec is None else spec.name)


def _loaded_class(module: str, name: str) -> object:
    """What the module has under that qualified name, if it is imported already."""
    found: object = sys.modules.get(module)
    for part in name.split("."):
        found = getattr(found, part, None)
    return found


def _refuse(
    stack: list[_OpenContainer], reason: str, cause: BaseException | None, within: str = ""
) -> NoReturn:
    path = _path_to(stack) + within
    raise SerializationError(f"Cannot store {brief(path)}: {reason}", path=path) from cause


def _path_to(stack: list[_OpenContainer]) -> str:
    return "$" + "".join(opened.path_step() for opened in stack[1:])


def brief(text: str) -> str:
    """Returns text for an error message: cut at 200 characters, and valid Unicode."""
    if len(text) > 200:
        text = f"{text[:120]} ... {text[-60:]}"
    return text.encode("utf-8", "backslashreplace").decode()


def _path_step_to_key(key: object) -> str:
    if type(key) is str:
        return f".{key}" if key.isidentifier() else f"[{json.dumps(key)}]"
    short = key is None or (isinstance(key, (int, float)) and -1e9 < key < 1e9)
    return f"[{key!r}]" if short else f"[<{type(key).__qualname__}>]"


def type_text(kind: type) -> str:
    module = "" if kind.__module__ == "builtins" else f"{kind.__module__}."
    return f"the type {module}{kind.__qualname__}"


def _is_rendered_text(kind: type) -> bool:
    """Whether this is the class of the text that Django's templates return. It is stored as `str`,
    which only makes a template escape the text again."""
    return (kind.__module__, kind.__qualname__) == ("django.utils.safestring", "SafeString")


def _base_of(kind: type) -> type | None:
    """For a subclass of datetime, date, time or timedelta: the base class as which its values are
    stored."""
    if issubclass(kind, Enum) or "__dataclass_fields__" in vars(kind):
        return None
    return next((base for base in _PARTS if issubclass(kind, base)), None)


def _as_base(value: Any, base: Any) -> Any:
    """Converts a value of a subclass, such as a `pandas.Timestamp`, to the base class."""
    try:
        plain = base(*(getattr(value, part) for part in _PARTS[base]))
        if hasattr(plain, "fold"):
            plain = plain.replace(fold=value.fold)
        elif base is timedelta and value != plain:
            # In pendulum, the parts do not add up to the length if one of them is negative.
            plain = timedelta(seconds=value.total_seconds())
    except (TypeError, ValueError) as fault:  # pandas.NaT, or a year beyond 9999
        raise _Refusal(
            f"{type_text(type(value))} holds no {base.__name__} here. Store None or a string."
        ) from fault
    if value == plain:
        return plain
    raise _Refusal(
        f"{type_text(type(value))} holds more than a {base.__name__} here. Round it to "
        "microseconds, or store a string."
    )


def encode_time_subclass(value: object) -> Any:
    """Encodes a value whose class derives from a date or time type, as a value of that type.
    Returns `None` for other values, and for one that the standard type cannot hold."""
    if (base := _base_of(type(value))) is not None:
        with suppress(_Refusal):
            return _LEAVES[base](_as_base(value, base))
    return None


def own_advice(kind: type) -> str | None:
    """Returns the advice on what to store instead, if the class has any in `_why_not_stored`."""
    advice = getattr(kind, "_why_not_stored", None)
    return advice if isinstance(advice, str) else None


def _advice(kind: type) -> str:
    if advice := own_advice(kind):
        return advice
    if numpy_pandas.is_from_pandas(kind) and kind.__name__ in _PANDAS_ADVICE:
        return _PANDAS_ADVICE[kind.__name__]
    if _kind_of(kind) is not None:
        start = "Pass its .value instead. Or name" if issubclass(kind, Enum) else "Name"
        return (
            f"{start} exactly this class in the task's type hints, or without quotes in the call "
            "Queue[Data, Result](...). Or create a JsonSerializer, "
            f"call serializer.register({kind.__name__}), and open the manager with "
            "config=ManagerConfig(serializer=serializer)."
        )
    if hasattr(kind, "get_secret_value"):
        return "A secret would be stored as plain text. Let the task look the secret up."
    if issubclass(kind, (bytearray, memoryview)):
        return "Convert it with bytes(...)."
    if hasattr(kind, "tolist") and hasattr(kind, "__len__"):
        return "Convert it with its method tolist()."
    if kind is GeneratorType:
        return "Convert it with list(...)."
    if issubclass(kind, str):
        return _advice_for_text(kind)
    for base in _COPYABLE:
        if issubclass(kind, base):
            return f"Convert it with {base.__name__}(...)."
    if hasattr(kind, "keys"):  # such as `sqlite3.Row`
        return "Convert it with dict(...)."
    return "Convert it to JSON types or a registered dataclass, or store its id."


def _advice_for_text(kind: type) -> str:
    # The `__str__` of a subclass may return the object itself.
    if issubclass(kind, str) and kind.__str__ is not str.__str__:
        return 'Convert it with "".join(...).'
    return "Convert it with str(...)."


def _needs_pairs(mapping: dict[Any, Any], mode: Mode) -> bool:
    """Whether the mode keeps a key of the dict that a JSON object cannot have."""
    others = (key for key in mapping if type(key) is not str)
    if mode == "result":
        return any(isinstance(from_numpy(key), int) for key in others)
    return mode == "model" and any(True for _ in others)


def _checked_key(key: Any, mode: Mode) -> str | int:
    if type(key) is not str and mode != "exact":
        key = from_numpy(key)
        if mode == "result" and type(key) in (int, bool):
            return _integer(key)
    if key is None:
        raise _Refusal(
            "the key has the type NoneType. In a row of csv.DictReader, that means a line with "
            "more cells than the header: correct the line, or pass restkey=. Elsewhere, convert "
            "the key with str(...)."
        )
    kind = type(key)
    if kind is not str and not _is_rendered_text(kind):
        raise _Refusal(f"the key has {type_text(kind)}. {_advice_for_text(kind)}")
    return _text(key, "key")


def _text(value: str, what: str = "text") -> str:
    if not value.isascii():
        try:
            value.encode()
        except UnicodeEncodeError as fault:
            raise _Refusal(
                f"the {what} has a lone surrogate at index {fault.start}, which is not a Unicode "
                "character. Remove it, or store bytes."
            ) from fault
    return value


def _integer(value: int) -> int:
    if value.bit_length() > 2000:  # Python's limit on digits is never below 640.
        try:
            repr(value)
        except ValueError as fault:
            raise _Refusal(
                "the integer has more digits than Python turns into text "
                "(sys.set_int_max_str_digits). Store it as bytes."
            ) from fault
    return value


def _float(value: float) -> float:
    if not isfinite(value):
        raise _Refusal(f"{value!r} is not a JSON number. Store None or a string instead.")
    return value


def _decimal(value: Decimal) -> list[Any]:
    if not value.is_finite():
        raise _Refusal(f"Decimal {value} is not a number. Store None or a string instead.")
    return ["decimal", str(value)]


def _zone(value: datetime | time) -> list[Any]:
    """The name of the zone; otherwise the offset in microseconds, and its name if it has one."""
    zone = value.tzinfo
    if zone is None:
        return []
    if key := zone_key(value):
        return [key]
    offset = value.utcoffset()
    if offset is None:
        raise _Refusal("its time zone has no UTC offset. Use a datetime.timezone or a ZoneInfo.")
    name = zone.tzname(None) if type(zone) is timezone else None
    if name is None or name == timezone(offset).tzname(None):
        return [offset // _MICROSECOND]
    return [offset // _MICROSECOND, _text(name)]


def _datetime_or_time(kind: Any, text: str, fold: int, *zone: Any) -> Any:
    info: tzinfo | None = None
    if zone:
        named = type(zone[0]) is str
        info = find_zone(zone[0]) if named else timezone(zone[0] * _MICROSECOND, *zone[1:])
    return kind.fromisoformat(text).replace(fold=fold, tzinfo=info)


def _member_key(member: Any) -> Any:
    """The name of an enum member, or the value of a combination of flags, which has no name."""
    if type(member).__members__.get(member._name_) is member:
        return _text(member._name_)
    if isinstance(member, Flag):
        return int(member._value_)
    raise _Refusal(f"it is not among the members of {type(member).__qualname__}. Use one of them.")


def _member(cls: Any, key: Any) -> Any:
    try:
        return cls(key) if type(key) is int and issubclass(cls, Flag) else cls.__members__[key]
    except (KeyError, ValueError) as fault:
        raise SerializationError(
            f"The payload holds {cls.__qualname__} {brief(repr(key))}, which the class no longer "
            "has. Add that member again, as an alias if it was renamed, to read it."
        ) from fault


def _stored_fields(value: Any) -> Iterator[tuple[str, Any]]:
    names = [field.name for field in dataclasses.fields(value)]
    for extra in getattr(value, "__dict__", {}):
        # `typing` sets `__orig_class__` on an object that is created as `Box[int](...)`.
        if (
            extra not in names
            and extra != "__orig_class__"
            and not isinstance(getattr_static(type(value), extra, None), cached_property)
        ):
            raise _Refusal(f"its attribute {extra!a} is not a field and would be lost.")
    try:
        return iter([(name, getattr(value, name)) for name in names])
    except AttributeError as fault:
        raise _Refusal(f"a field of it has no value ({brief(str(fault))}).") from fault


def _pairs(items: list[Any]) -> dict[str, Any]:
    return dict(zip(items[::2], items[1::2], strict=True))


def _dataclass_values(node: list[Any]) -> dict[str, Any]:
    """The list of the private fields, if there are any, comes before the names and values."""
    return _pairs(node[3:] if len(node) % 2 and type(node[2]) is list else node[2:])


def _add_defaults(
    cls: Any, fields: dict[str, Any], stored: dict[str, Any], others: Collection[str] = ()
) -> list[str]:
    """Adds the fields that the class has gained since the value was stored, and returns their
    names. `others` are names that may be stored without being fields."""
    added = [name for name in fields if name not in stored]
    for name in added:
        field = fields[name]
        if not isinstance(field, dataclasses.Field):
            stored[name] = pydantic_models.default_of(field, stored)
        elif field.default_factory is not dataclasses.MISSING:
            stored[name] = field.default_factory()
        else:
            stored[name] = field.default
    missing = [name for name in added if stored[name] is dataclasses.MISSING]
    gone = [name for name in stored if name not in fields and name not in others]
    if gone or missing:
        raise SerializationError(
            f"The payload holds a {cls.__qualname__} of another shape. Fields that no longer "
            f"exist: {brief(repr(gone))}; without a value or default: {brief(repr(missing))}."
        )
    return added


def _model(
    cls: Any, notes: dict[str, Any], stored: dict[str, Any], check: pydantic_models.JsonCheck
) -> Any:
    others = [*notes["extra"], *cls.__private_attributes__]
    pydantic_models.read_json_fields(cls, notes, stored, check)
    notes["unset"].setdefault("", []).extend(_add_defaults(cls, cls.model_fields, stored, others))
    return pydantic_models.load_fields(cls, notes, stored)


def _droppable(cls: Any, node: list[Any], defaults: set[str]) -> set[str]:
    """If a dataclass has gained a field, one that it has lost may have been renamed. Its value
    must stay then, since the producer may have passed the default on purpose."""
    fields = declared_fields(cls)
    if defaults <= fields.keys() or fields.keys() <= _dataclass_values(node).keys():
        return defaults
    return defaults & fields.keys()


def _instance(cls: Any, node: list[Any], defaults: Collection[str]) -> Any:
    """Creates an instance of a dataclass from its stored fields, without calling `__init__`. The
    class may have lost the fields that had their `defaults`."""
    fields = declared_fields(cls)
    stored = _dataclass_values(node)
    for name in defaults:
        if name not in fields:
            del stored[name]
    _add_defaults(cls, fields, stored)
    instance = object.__new__(cls)
    for name, item in stored.items():
        object.__setattr__(instance, name, item)
    return instance


def _distinct(kind: Callable[[Any], Any], *items: Any) -> Any:
    built = kind(items)
    if len(built) != len(items):
        raise ValueError("some of its elements are equal")
    return built


def _path(value: Any) -> list[str]:
    system = "windows" if "Windows" in type(value).__name__ else "posix"
    is_pure = type(value).__name__.startswith("Pure")
    return ["path", f"pure {system}" if is_pure else system, _text(str(value))]


def _build_path(kind: str, text: str) -> object:
    """A path of another system is decoded as a pure path, since it names no file here."""
    from pathlib import Path, PurePosixPath, PureWindowsPath

    if kind == ("windows" if os.name == "nt" else "posix"):
        return Path(text)
    return {"posix": PurePosixPath, "windows": PureWindowsPath}[kind.removeprefix("pure ")](text)


_LEAVES: dict[type, Callable[[Any], Any]] = {
    type(None): lambda v: v,
    bool: lambda v: v,
    str: _text,
    int: _integer,
    float: _float,
    datetime: lambda v: ["datetime", v.replace(tzinfo=None).isoformat(), v.fold, *_zone(v)],
    date: lambda v: ["date", v.isoformat()],
    time: lambda v: ["time", v.replace(tzinfo=None).isoformat(), v.fold, *_zone(v)],
    timedelta: lambda v: ["timedelta", v.days, v.seconds, v.microseconds],
    Decimal: _decimal,
    UUID: lambda v: ["uuid", str(v)],
    bytes: lambda v: ["bytes", b64encode(v).decode()],
}
_RESULT_LEAVES: dict[type, Callable[[Any], Any]] = {
    **_LEAVES,
    float: lambda v: v if isfinite(v) else ["float", repr(v)],
    Decimal: lambda v: ["decimal", str(v)],
}
# `_base_of` takes the classes from this table rather than from the module's names, because
# freezegun replaces `datetime` and `date` in all modules.
_PARTS: dict[type, tuple[str, ...]] = {
    datetime: ("year", "month", "day", "hour", "minute", "second", "microsecond", "tzinfo"),
    date: ("year", "month", "day"),
    time: ("hour", "minute", "second", "microsecond", "tzinfo"),
    timedelta: ("days", "seconds", "microseconds"),
}
"""The attributes that make up a value of these types, except `fold`. Subclasses come first."""
_BUILDERS: dict[str, Callable[..., Any]] = {
    "list": lambda *items: list(items),
    "tuple": lambda *items: items,
    "dict": lambda *items: _pairs(list(items)),
    "float": float,
    "set": partial(_distinct, set),
    "frozenset": partial(_distinct, frozenset),
    "datetime": partial(_datetime_or_time, datetime),
    "date": date.fromisoformat,
    "time": partial(_datetime_or_time, time),
    "timedelta": timedelta,
    "decimal": Decimal,
    "uuid": UUID,
    "bytes": lambda text: b64decode(text, validate=True),
    "path": _build_path,
}
