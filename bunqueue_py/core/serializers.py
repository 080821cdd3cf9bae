"""Encodes the data and results of jobs as bytes, and decodes them.

`JsonSerializer` writes plain JSON values with Python's C encoder. Other values, and those that
the encoder refuses, go through `json_tags`. That module adds type tags to values such as tuples
and dates, or raises an error that names the unsupported part. JSON with tags begins with a space,
by which the decoder recognizes it.
"""

from __future__ import annotations

import json
import pickle
from collections.abc import Callable, Iterable
from contextlib import suppress
from enum import Enum
from functools import partial
from io import BytesIO
from types import BuiltinFunctionType
from typing import Any, Final, NoReturn, Protocol, TypeVar, cast, runtime_checkable

from bunqueue_py._arguments import shown
from bunqueue_py.core.former_names import FormerNamesUnpickler
from bunqueue_py.core.util import cpython
from bunqueue_py.core.util.json_tags import (
    MAX_DEPTH,
    Mode,
    Tags,
    brief,
    has_classes,
    own_advice,
    type_text,
)
from bunqueue_py.core.util.numpy_pandas import is_array
from bunqueue_py.core.util.pydantic_models import is_model
from bunqueue_py.errors import SerializationError, ValidationError
from bunqueue_py.types import ResultOf

__all__ = ["MAX_DEPTH", "JsonSerializer", "PickleSerializer", "Serializer"]

_Class = TypeVar("_Class", bound=type)

_SCALARS: Final = frozenset({str, int, float, bool, type(None)})
_SMALL: Final = 1 << 20
"""A value with at most this many characters and items counts as small. If it is plain JSON, it is
encoded without the slower check by `_survey`."""
_ANY_SIZE: Final = 1 << 62
_TOGETHER: Final = 128
"""How many values `dumps_many` encodes in one call."""
_SEPARATOR: Final = "\0"
_ENCODED_SEPARATOR: Final = b',"\\u0000",'
_PICKLE_PROTOCOL: Final = 5
_OUT_OF_STACK: Final = (
    "Ran out of Python's stack: the value is nested too deeply for the depth of the call."
)


@runtime_checkable
class Serializer(Protocol):
    """The interface of a serializer: a name, `dumps` and `loads`."""

    @property
    def name(self) -> str:
        """The serializer's name. A database file stores the name, and can then only be opened with
        a serializer of the same name."""

    def dumps(self, value: object) -> bytes:
        """Encodes a value."""

    def loads(self, data: bytes) -> Any:
        """Decodes a value. Each call must return a new object."""


class JsonSerializer:
    """Stores values as JSON. Each value is either decoded as an equal value, or refused when it is
    stored.

    Supports `None`, `bool`, `int`, `float`, `str`, `list`, `dict` with `str` keys, `tuple`, `set`,
    `frozenset`, `bytes`, `datetime`, `date`, `time`, `timedelta`, `Decimal`, `UUID`, the paths of
    `pathlib` and classes given to `register`, nested in any way. A `ZoneInfo` is preserved; any
    other time zone becomes its UTC offset. The scalars of numpy, and a `Counter`, `defaultdict` or
    `OrderedDict`, are decoded as their base types. The results of jobs, and the input rows of a
    task's `map`, may also contain integer keys, NaN, infinity, numeric arrays and the rows of
    pandas, which `dumps` refuses.

    A Series is refused if it has several index levels, categories, periods, intervals, complex
    numbers or nanoseconds, or a dtype that pandas cannot parse from its name. That includes the
    time zones of dateutil, and Arrow's decimals, lists and structs. A Series loses its `attrs` and
    the `freq` of its index. An array counts a third more than its bytes against `max_data_bytes`.

    A subclass of a date or time type is decoded as the standard type.

    >>> serializer = JsonSerializer()
    >>> serializer.dumps({"to": "ada@example.com", "n": 3})
    b'{"to":"ada@example.com","n":3}'
    >>> serializer.loads(serializer.dumps({"size": (3, 4), "seen": {b"x"}}))
    {'size': (3, 4), 'seen': {b'x'}}
    """

    __slots__ = ("__weakref__", "_encode", "_registered", "_tags")

    name = "json"

    def __init__(self) -> None:
        self._encode = _make_encode()
        self._tags = Tags()
        self._tags.declare(ResultOf)
        self._registered: dict[str, type] = {}

    def register(self, cls: _Class) -> _Class:
        """Allows values of an `Enum` class, a dataclass or a pydantic model. Returns the class, so
        it can be a decorator. Classes that appear in the type hints of tasks, or in the types of a
        `Queue`, are allowed automatically.

        Values are stored with the module and name of the class. Enum members are stored by name,
        dataclass instances by their fields. Decoding does not call `__init__`, and fields that are
        not stored get their defaults. A model is decoded with the same field values, or refused
        when it is stored. If a module defines a class again, as in a notebook, the new class
        replaces the earlier one. Raises `ValidationError` for another kind of class, or if a
        different class is already registered under the same name.

        A pydantic model is stored with its private attributes and excluded fields, so let the
        handler look secrets up. It is validated again only after its fields or validators have
        changed, or if it holds a value that only the model itself can store, such as an object of a
        library's class.

        While jobs wait, you can add a field with a default, and delete a field that they have left
        at its default, but a dataclass cannot do both at once. If a change would drop a value, or
        leave a required field without one, the job becomes a dead letter with the reason
        `undecodable`. Correct the class, and retry the job. To convert the old shape of a model,
        give the new field the old name as an alias, or `pop` the old key in a
        `model_validator(mode="before")`.
        """
        _check_registrable(cls)
        self._tags.redefine(cls)
        self._registered[f"{cls.__module__}:{cls.__qualname__}"] = cls
        return cls

    def _allow(self, classes: Iterable[type]) -> None:
        """Allows values of these classes, which come from type hints. Unlike `register`, it skips
        an unsupported class without an error, since the program may never store a value of that
        class."""
        for cls in classes:
            with suppress(ValidationError):
                _check_registrable(cls)
                self._tags.declare(cls, may_replace=True)

    def _declare(self, key: str, find_classes: Callable[[], list[type]]) -> None:
        """Allows the classes in a queue's types. `find_classes` is called now, and again whenever a
        class is missing. It replaces the function with the same key, so that a program may create
        its queue for each request."""
        self._tags.finders[key] = find_classes
        self._allow(find_classes())

    def _adopt(self, other: JsonSerializer) -> None:
        """Takes over the registered classes of another serializer, unless their names are taken,
        and the types that its queues have declared."""
        for key, find_classes in list(other._tags.finders.items()):
            if key not in self._tags.finders:
                self._declare(key, find_classes)
        for path, cls in [] if other is self else list(other._registered.items()):
            with suppress(ValidationError):
                self._tags.declare(cls)
                self._registered[path] = cls

    def registered(self) -> list[str]:
        """Returns the import paths of the registered classes, `module:qualified.name`."""
        return list(self._registered)

    def dumps(self, value: Any) -> bytes:
        """Encodes a value as JSON in UTF-8. Raises `SerializationError` if a part of it has an
        unsupported type, if it is nested more than 500 levels deep, or contains itself."""
        return self._dumps_within_bound(_ANY_SIZE, "data", value)

    def _dumps_within_bound(self, max_bytes: int, mode: Mode, value: Any) -> bytes:
        """Encodes a value as JSON. Raises `SerializationError` before encoding a value that is far
        larger than `max_bytes`. `mode` selects the types that are accepted."""
        encode = self._encode
        try:
            # Most data is a small flat dict. The check for that is inlined, since a function call
            # would take as long as the check. Reading by key is faster than items(), which creates
            # a tuple for each pair.
            if type(value) is dict:
                size = 0
                for key in value:
                    item = value[key]
                    if type(key) is not str:
                        break
                    if type(item) is str:
                        size += len(item)
                    elif type(item) not in _SCALARS:
                        break
                else:
                    if size <= _SMALL:
                        return "".join(encode(value, 0)).encode()
            elif type(value) in _SCALARS and (type(value) is not str or len(value) <= _SMALL):
                return "".join(encode(value, 0)).encode()
            if _is_small_and_plain(value):
                return "".join(encode(value, 0)).encode()
            is_plain, size = _survey(value, self._tags)
            # A value that is only a little too large is still encoded, so that the caller's error
            # can state the exact size.
            if size > 2 * max_bytes + _SMALL:
                raise too_large_error("the value", size, max_bytes, at_least=True)
            if is_plain:
                return "".join(encode(value, 0)).encode()
        except SerializationError:
            raise
        except (ValueError, TypeError, RuntimeError, KeyError):
            # Encoding as plain JSON has failed, so fall back to `_dumps_tagged`. Call it outside
            # this `except` block, so that its errors are not chained to this exception.
            pass
        return self._dumps_tagged(value, mode)

    def _dumps_together(self, values: list[Any]) -> list[bytes] | None:
        """Encodes the values in one call of the encoder, and returns the bytes of each value.
        Returns `None` unless all values are small and plain JSON."""
        try:
            if not _is_small_and_plain(values):
                return None
            separated = [_SEPARATOR] * (2 * len(values) - 1)
            separated[::2] = values
            text = "".join(self._encode(separated, 0))
            encoded = text[1:-1].encode().split(_ENCODED_SEPARATOR)
        except (ValueError, TypeError, RuntimeError):
            return None
        # If a value itself contains the separator, the split gives too many parts and is useless.
        return encoded if len(encoded) == len(values) else None

    def loads(self, data: bytes) -> Any:
        """Decodes a value. Decoding imports nothing outside the standard library, except numpy or
        pandas if the data contains their types. Raises `SerializationError` for malformed data, an
        unregistered class, or an invalid model."""
        text = ""
        try:
            text = data.decode()
            value, end = _scan(text, 0)
            if end == len(text):
                return value
        except StopIteration:
            if text[:1] != " ":
                _malformed("it is not JSON")
        except (ValueError, RecursionError) as fault:
            _malformed(fault)
        return self._loads_tagged(text)

    def _dumps_tagged(self, value: object, mode: Mode) -> bytes:
        try:
            tree = self._tags.encode(value, mode)
            return f" {''.join(self._encode(tree, 0))}".encode()
        except RecursionError as fault:
            raise SerializationError(_OUT_OF_STACK) from fault

    def _loads_tagged(self, text: str) -> Any:
        try:
            if text[:1] == " ":
                tree, end = _scan(text, 1)
                if end == len(text):
                    return self._tags.decode(tree)
        except (StopIteration, ValueError, RecursionError) as fault:
            if isinstance(fault, SerializationError):
                raise
            _malformed(fault)
        _malformed("there is more after its end")


class PickleSerializer:
    """Stores values with pickle. Data in the file can then run any code in this process.

    >>> serializer = PickleSerializer(allow_unsafe=True)
    >>> serializer.loads(serializer.dumps({1: 2j}))
    {1: 2j}
    """

    __slots__ = ()

    name = "pickle"

    def __init__(self, *, allow_unsafe: bool) -> None:
        """Raises `ValidationError` unless `allow_unsafe` is `True`."""
        if allow_unsafe is not True:
            raise ValidationError(
                "Pickle is unsafe: whoever can write to the database can run any code in the "
                "process that reads it. Use JsonSerializer, or accept the risk with "
                "PickleSerializer(allow_unsafe=True); allow_unsafe was "
                f"{shown(allow_unsafe)}."
            )

    def dumps(self, value: object) -> bytes:
        """Pickles a value. Raises `SerializationError`, with pickle's error as its `__cause__`."""
        try:
            return pickle.dumps(value, _PICKLE_PROTOCOL)
        except Exception as fault:  # user code such as `__reduce__` may raise anything
            raise SerializationError(
                f"Cannot pickle a value of the type {type(value).__qualname__} "
                f"({type(fault).__name__}: {brief(str(fault))}). {_advice_for(value)}".rstrip()
            ) from fault

    def loads(self, data: bytes) -> Any:
        """Unpickles a value. Raises `SerializationError`, with pickle's error as its
        `__cause__`."""
        try:
            if b"bunqueue_py." in data:
                return FormerNamesUnpickler(BytesIO(data)).load()
            return pickle.loads(data)
        except Exception as fault:  # unpickling runs user code
            raise SerializationError(
                f"The payload cannot be unpickled ({type(fault).__name__}: {brief(str(fault))})."
            ) from fault


def _advice_for(value: Any, depth: int = 2) -> str:
    """Returns a hint for an error message: what to store instead of an unsupported object in
    `value`, such as a `Job`. Returns "" if there is no hint. Searches nested containers `depth`
    levels deep. The default depth reaches a task's arguments and the items directly in them."""
    if depth and type(value) in (dict, list, tuple):
        parts = value.values() if type(value) is dict else value
        return next(filter(None, (_advice_for(part, depth - 1) for part in parts)), "")
    return own_advice(type(value)) or ""


def _check_registrable(cls: object) -> None:
    if isinstance(cls, type) and (issubclass(cls, Enum) or is_model(cls)):
        return
    if not isinstance(cls, type) or "__dataclass_fields__" not in vars(cls):
        found = cls.__qualname__ if isinstance(cls, type) else type_text(type(cls))
        raise ValidationError(
            f"Only Enum classes, dataclasses and pydantic models can be registered, not {found}. "
            "If it is to be a dataclass, put @register above @dataclass."
        )
    for base in cls.__mro__[:-1]:
        # a `__new__` written in C means that instances have data outside of their fields
        if isinstance(vars(base).get("__new__"), BuiltinFunctionType):
            raise ValidationError(
                f"{cls.__qualname__} cannot be registered: what it inherits from "
                f"{base.__qualname__} is not in its fields and would be lost."
            )


def has_json_dumps(serializer: Serializer) -> bool:
    """Whether this is a `JsonSerializer` whose `dumps` is not overridden."""
    return getattr(serializer.dumps, "__func__", None) is JsonSerializer.dumps


def may_have_classes(serializer: Serializer, data: bytes) -> bool:
    """Whether decoding the data may need a class of the application. That is unknown for the
    application's own serializer, whose data counts as having none."""
    if isinstance(serializer, PickleSerializer):
        return pickle.STACK_GLOBAL in data
    return isinstance(serializer, JsonSerializer) and has_classes(data)


def bounded_dumps(
    serializer: Serializer, max_bytes: int, mode: Mode = "data"
) -> Callable[[Any], bytes]:
    """Returns a function that encodes a value with the serializer.

    For `JsonSerializer`, the function refuses a value far beyond `max_bytes` before encoding it.
    JSON writes an object again for each reference to it, so a value that is small in memory can
    take gigabytes. For other serializers, `max_bytes` and `mode` have no effect. The caller must
    still check the size of the result.
    """
    if has_json_dumps(serializer):
        return partial(cast(JsonSerializer, serializer)._dumps_within_bound, max_bytes, mode)
    return serializer.dumps


def dumps_many(serializer: Serializer, values: list[Any]) -> list[bytes]:
    """Encodes a prefix of `values` in bulk, and returns the same bytes for each value as `dumps`.

    Starting the encoder costs more than encoding a small value, so the values are encoded in
    chunks. Encoding stops at the first chunk that is not small, plain JSON. The caller must pass
    the remaining values to `dumps`, which also reports any error.
    """
    encoded: list[bytes] = []
    if has_json_dumps(serializer):
        for at in range(0, len(values), _TOGETHER):
            part = cast(JsonSerializer, serializer)._dumps_together(values[at : at + _TOGETHER])
            if part is None:
                break
            encoded += part
    return encoded


def too_large_error(
    what: str, size: int, bound: int, *, at_least: bool = False
) -> SerializationError:
    return SerializationError(
        f"{what} takes {'at least ' * at_least}{size:,} bytes; the limit max_data_bytes is "
        f"{bound:,}. Keep large data elsewhere and pass its name"
    )


def _is_small_and_plain(value: object) -> bool:
    """Whether `value` is a small dict or list that contains only JSON types, as most job data does.
    This check is cheaper than `_survey`, which also tracks containers that occur more than once."""
    if type(value) is not dict and type(value) is not list:
        return False
    size = depth = 0
    level: list[Any] = [value]
    while level:
        depth += 1
        below = []
        for items in level:
            size += len(items)
            if size > _SMALL or depth > MAX_DEPTH:
                return False
            if type(items) is dict:
                for key in items:
                    if type(key) is not str:
                        return False
                    size += len(key)
                items = items.values()
            for item in items:
                kind = type(item)
                if kind is str:
                    size += len(item)
                elif kind is dict or kind is list:
                    below.append(item)
                elif kind not in _SCALARS:
                    return False
        level = below
    return size <= _SMALL


def _survey(value: object, tags: Tags) -> tuple[bool, int]:
    """Inspects `value` without encoding it. Returns whether it consists of JSON types only, and a
    lower bound of its encoded size in bytes.

    Returns `(False, 0)` if `value` is nested more than `MAX_DEPTH` levels deep, or contains itself.
    The search is breadth-first and visits each container once per level, so a cycle just runs into
    the depth limit. Does not check for a lone surrogate, NaN or a huge integer, which the encoder
    refuses.
    """
    is_plain = True
    size = 0
    level: Iterable[tuple[Any, int]] = ((value if type(value) is dict else [value], 1),)
    for _ in range(MAX_DEPTH + (type(value) is not dict)):
        # `below` collects the containers of the next nesting level. It maps `id(container)` to the
        # container and the number of times that the container occurs at that level.
        below: dict[int, tuple[Any, int]] = {}
        for items, times in level:
            item_size = len(items)
            if type(items) is dict:
                for key in items:
                    if type(key) is str:
                        item_size += len(key)
                    else:
                        is_plain = False
                items = items.values()
            for item in items:
                kind = type(item)
                if kind is str:
                    item_size += len(item)
                elif kind not in _SCALARS:
                    place = id(item)
                    if kind is not dict and kind is not list:
                        is_plain = False
                        if kind is bytes:
                            item_size += len(item)
                        elif is_array(item):
                            item_size += item.nbytes
                        item = tags.parts_of(item)
                        if not item:
                            continue
                    below[place] = (item, times + below[place][1] if place in below else times)
            size += item_size * times
        if not below:
            return is_plain, min(size, _ANY_SIZE)
        level = below.values()
    return False, 0


def _make_encode(*, any_value: bool = False) -> Callable[[Any, int], Iterable[str]]:
    """Returns Python's C encoder for JSON, which is faster without the wrapper `json.dumps`. With
    `any_value`, the encoder accepts NaN, and escapes non-ASCII characters so that it can write lone
    surrogates."""
    # Neither encoder checks for cycles, since the callers have excluded them.
    encode = cpython.c_json_encoder(_no_default, ensure_ascii=any_value, allow_nan=any_value)
    if encode is None:
        encoder = json.JSONEncoder(
            ensure_ascii=any_value, check_circular=False, allow_nan=any_value, separators=(",", ":")
        )
        return lambda value, _: (encoder.encode(value),)
    return encode


def _no_default(value: object) -> NoReturn:
    # The JSON encoder calls this for an unsupported type. The types were checked before, so that
    # happens only if another thread has changed the value since.
    raise TypeError(f"{type(value).__qualname__} is not JSON")


def _no_constant(name: str) -> NoReturn:
    raise ValueError(f"{name} is not a JSON number")


def _malformed(why: str | Exception) -> NoReturn:
    cause = why if isinstance(why, Exception) else None
    detail = "it is nested too deeply" if isinstance(why, RecursionError) else brief(str(why))
    raise SerializationError(f"The payload cannot be read: {detail}.") from cause


_scan: Final = cpython.json_scanner(json.JSONDecoder(parse_constant=_no_constant))
