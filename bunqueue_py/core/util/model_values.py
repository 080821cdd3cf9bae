"""Stores a pydantic model as the values of its fields, and builds it again without validators if
its shape is unchanged. `changed_models.py` reads it otherwise."""

from __future__ import annotations

import dataclasses
import json
from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from contextvars import Context
from datetime import datetime, time
from functools import lru_cache
from typing import Any, NamedTuple

from bunqueue_py.core.util.field_keys import field_key, with_field_keys
from bunqueue_py.core.util.model_shapes import Shape, has_own_json, shape_of
from bunqueue_py.core.util.private_fields import public_json
from bunqueue_py.core.util.pydantic_models import (
    ModelError,
    adapter_for,
    check_complete,
    declared_fields,
    is_default,
    is_model,
    is_same,
    load_fields,
    names_in_mask,
    parts_of,
)

OWN_JSON = None
"""Among the further values of a model, the name of its own JSON, which only tools read."""


class FieldJson(NamedTuple):
    """A field's value that has no tag, such as a URL, as the JSON that the field's type reads.
    `is_bare`: the type reads it without the field's validators and constraints."""

    text: str
    is_bare: bool


class StoredModel(NamedTuple):
    """A decoded model, before its class is consulted.

    - `values`: by the name of each field.
    - `unset`: the fields that the producer has not set.
    - `defaults`: the fields and private attributes that had their default.
    - `extra`, `attributes`: its extra values, and its private attributes.
    """

    shape: Shape
    values: dict[str, Any]
    unset: set[str]
    defaults: set[str]
    extra: dict[str, Any]
    attributes: dict[str, Any]
    own_json: str | None


def take_apart(model: Any) -> tuple[int, int, dict[str, Any], dict[Any, Any]]:
    """Returns the masks of `unset` and `defaults`, the values of the fields, and the further values
    by name. Raises `ModelError` if these are not the model's whole state."""
    check_complete(model)
    cls: Any = type(model)
    state, fields_set = vars(model), model.model_fields_set
    values = {}
    unset = defaults = 0
    bit = 1
    for name, field in declared_fields(cls).items():
        value = values[name] = state[name]
        if name not in fields_set:
            unset |= bit
        if is_default(value, field) or (name not in fields_set and _is_generated(value, field)):
            defaults |= bit
        bit <<= 1
    attributes = getattr(model, "__pydantic_private__", None) or {}
    for name, attribute in cls.__private_attributes__.items():
        if name in attributes and is_default(attributes[name], attribute):
            defaults |= bit
        bit <<= 1
    further: dict[Any, Any] = {**(model.__pydantic_extra__ or {}), **attributes}
    if has_own_json(cls):
        with suppress(Exception):  # The model's serializers may raise anything.
            text = model.model_dump_json(by_alias=True, round_trip=True, warnings=False)
            further[OWN_JSON] = public_json(model, text) or text
    return unset, defaults, values, further


def _is_generated(value: Any, field: Any) -> bool:
    """Whether the value of an unset field is as its factory has made it, such as a new id. The
    producer may have filled a container in place."""
    return field.default_factory is not None and not (
        parts_of(value) or (isinstance(value, set) and value)
    )


def field_json(model: Any, name: str) -> FieldJson | None:
    """Returns `None` unless the field's type restores the value from its JSON. A value with objects
    in it is left out, because the JSON would have neither their shapes nor their private fields."""
    cls: Any = type(model)
    value = [vars(model)[name]]
    if any(is_model(type(part)) or dataclasses.is_dataclass(part) for part in deep_parts(value)):
        return None
    for is_bare in (True, False):
        with suppress(Exception):  # The field's validators and serializers may raise anything.
            adapter = _field_adapter(cls, name, is_bare)
            text = adapter.dump_json(value, by_alias=True, round_trip=True, warnings=False)
            if is_same(value, Context().run(adapter.validate_json, text)):
                return FieldJson(text.decode()[1:-1], is_bare)
    return None


def deep_parts(value: Any) -> Iterator[Any]:
    """Yields the value and everything in it, each object once."""
    seen = {}
    pending = [value]
    while pending:
        if id(part := pending.pop()) not in seen:
            seen[id(part)] = part
            yield part
            if isinstance(part, dict):
                pending += part
            pending += (
                part if isinstance(part, (set, frozenset, deque)) else parts_of(part).values()
            )


@lru_cache(maxsize=1024)
def _field_adapter(cls: Any, name: str, is_bare: bool) -> Any:
    field = cls.model_fields[name]
    return adapter_for(field.annotation if is_bare else field.rebuild_annotation())


def read_model(shape: Shape, unset: int, defaults: int, *items: Any) -> StoredModel:
    """Reverses `take_apart`. `items` are the fields' values, and then names and further values."""
    count = len(shape.fields)
    extra = dict(zip(items[count::2], items[count + 1 :: 2], strict=True))
    return StoredModel(
        shape,
        dict(zip(shape.fields, items[:count], strict=True)),
        names_in_mask(shape.fields, unset),
        names_in_mask([*shape.fields, *shape.attributes], defaults),
        extra,
        {name: extra.pop(name) for name in shape.attributes if name in extra},
        extra.pop(OWN_JSON, None),
    )


def has_same_shape(cls: Any, stored: Shape) -> bool:
    shape = shape_of(cls)
    return shape == stored or (
        (shape.validators, shape.attributes) == (stored.validators, stored.attributes)
        and shape.fields.keys() == stored.fields.keys()
        and all(field.digest == stored.fields[name].digest for name, field in shape.fields.items())
    )


def value_of_field(cls: Any, name: str, value: Any) -> Any:
    """Returns the stored value of a field whose type is unchanged. Raises `ModelError`."""
    if type(value) is not FieldJson:
        return value
    try:
        return _field_adapter(cls, name, value.is_bare).validate_json(f"[{value.text}]")[0]
    except ValueError:
        raise ModelError(f"{name}: the value does not fit the field's type") from None


def build_model(cls: Any, stored: StoredModel) -> Any:
    """Creates a model without its validators. `stored.values` has exactly the class's fields."""
    values = {name: value_of_field(cls, name, value) for name, value in stored.values.items()}
    notes = {"extra": list(stored.extra), "unset": {}}
    model = load_fields(cls, notes, values | stored.extra | stored.attributes)
    model.model_fields_set.difference_update(stored.unset)
    return model


class Shown:
    """A model for display while it is inside another. Unlike a dict, it can be an item of a set."""

    def __init__(self, value: Any) -> None:
        self.value = value


def shown_model(stored: StoredModel, omitted: list[Any]) -> Any:
    """Returns the model in the form of its own JSON, with aliases as keys, so that the dashboard
    hides the same keys. Appends the private values to `omitted` instead."""
    shown = {}
    for name, field in stored.shape.fields.items():
        if field.is_private:
            omitted.append({field_key(field.alias, [name]): as_shown(stored.values[name])})
        else:
            shown[field.alias] = as_shown(stored.values[name])
    omitted += [{n: as_shown(v)} for n, v in stored.attributes.items() if n not in stored.defaults]
    if stored.own_json is not None:
        shown = json.loads(stored.own_json, parse_constant=str)
    elif stored.shape.is_root:
        return shown.get("root")
    else:
        shown |= as_shown(stored.extra)
    fields = stored.shape.fields.items()
    return with_field_keys(shown, {f.alias: frozenset([n]) for n, f in fields if f.alias != n})


def as_shown(value: Any) -> Any:
    """Converts a value inside a model as pydantic does for JSON."""
    kind = type(value)
    if kind is Shown:
        return value.value
    if kind is FieldJson:
        return json.loads(value.text, parse_constant=str)
    if kind is dict:
        return {str(as_shown(key)): as_shown(part) for key, part in value.items()}
    if kind in (list, tuple, set, frozenset):
        return [as_shown(part) for part in value]
    if isinstance(value, (datetime, time)):
        return value.isoformat().replace("+00:00", "Z")
    if kind is bytes:
        with suppress(UnicodeDecodeError):
            return value.decode()
    return value
