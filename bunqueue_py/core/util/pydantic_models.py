"""Stores the pydantic models that `model_values.py` cannot: as their own JSON if that gives the
same values again, otherwise field by field without a shape. 0.20 stored all models in these ways.
No message here contains a value, since that may be a secret."""

from __future__ import annotations

import dataclasses
import json
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from contextvars import Context
from datetime import datetime, time
from enum import Enum
from functools import cached_property, lru_cache
from importlib import import_module
from inspect import getattr_static
from itertools import chain, repeat
from typing import Any, get_args, get_origin, get_type_hints

from bunqueue_py._arguments import find_zone, zone_key
from bunqueue_py.errors import SerializationError

Unset = dict[str, list[str]]
"""The fields that were not set explicitly, by the path of their model within the outermost one.
The entry `_ZONES` has what else the JSON lacks: the path and the zone's name of each datetime."""

JsonCheck = Callable[[Any, Any, str, Unset], None]
"""Gets a `TypeAdapter`, the value that it has read, its JSON and the unset fields. May raise."""

_ZONES = "zones"

_SCALARS = frozenset({str, int, bool, type(None)})
_LEAVES = _SCALARS | {float}
_CONTAINERS = frozenset({dict, list, set})


class ModelError(Exception):
    """Says why a model cannot be stored or read. `path` leads from the model to the field."""

    def __init__(self, reason: str, path: str = "") -> None:
        super().__init__(reason)
        self.path = path


def is_model(cls: type) -> bool:
    return hasattr(cls, "model_dump_json") and hasattr(cls, "model_validate_json")


def dump(model: Any) -> tuple[str, Unset] | None:
    """Returns the model's own JSON and its unset fields, or `None` if loading them would not give
    the same values."""
    unset = _unset_in(model)
    # A field whose alias is only for output is read by its name.
    for by_alias in (True, False):
        with suppress(Exception):  # The model's validators and serializers may raise anything.
            text = model.model_dump_json(by_alias=by_alias, round_trip=True, warnings=False)
            # Load in an empty context, because in a worker, validators and factories will not find
            # the caller's context variables.
            copy = Context().run(load, type(model), text, unset)
            if is_same(model, copy):
                return text, unset
            if (zones := dict(_zones_in(model))) and is_same(model, _with_zones(copy, zones)):
                return text, {**unset, _ZONES: [*chain.from_iterable(zones.items())]}
    return None


def _zones_in(value: Any, path: str = "") -> Iterator[tuple[str, str]]:
    if isinstance(value, datetime) and (name := zone_key(value)):
        yield path, name
    for key in value if isinstance(value, dict | set | frozenset) else ():
        if isinstance(key, datetime):
            yield from _zones_in(key, _path_of_key(path, key))
    for key, part in _ordered_parts(value).items():
        yield from _zones_in(part, path + path_of((key,)))


def _with_zones(value: Any, zones: dict[str, str], path: str = "") -> Any:
    """Gives the datetimes in a newly loaded value their zones, in place where that is possible."""
    if isinstance(value, datetime) and value.tzinfo and path in zones:
        return value.astimezone(find_zone(zones[path]))
    if isinstance(value, dict | set | frozenset) and any(isinstance(k, datetime) for k in value):
        keys = [_with_zones(key, zones, _path_of_key(path, key)) for key in value]
        if not isinstance(value, dict):
            return type(value)(keys)
        items = dict(zip(keys, value.values(), strict=True))
        value.clear()
        value.update(items)
    for key, old in list(_ordered_parts(value).items()):
        new = _with_zones(old, zones, path + path_of((key,)))
        if new is old:
            continue
        if isinstance(value, tuple):
            value = tuple.__new__(type(value), (*value[:key], new, *value[key + 1 :]))
        elif isinstance(value, (list, dict, deque)):
            value[key] = new
        elif not is_model(type(value)) or key in _fields(value):
            object.__setattr__(value, key, new)  # The class may be frozen.
    return value


def _path_of_key(path: str, key: object) -> str:
    """The place of a datetime among the keys of a dict, or in a set."""
    return f"{path}{{{key.isoformat() if isinstance(key, datetime) else ''}}}"


def _ordered_parts(value: Any) -> dict[Any, Any]:
    return dict(enumerate(value)) if isinstance(value, deque) else parts_of(value)


def has_computed_state(value: Any) -> bool:
    """Whether a model in `value` has an excluded field or a private attribute whose value is not a
    constant default. The JSON lacks that value, so the reader would have to compute it again, and
    could get another one: from the date, the host or the current thread."""
    for _, model in _models_in(value):
        excluded = {name: field for name, field in _fields(model).items() if field.exclude}
        hidden = excluded | getattr(type(model), "__private_attributes__", {})
        if not hidden:
            continue
        parts = parts_of(model)
        if any(name in parts and not _is_constant(parts[name], hidden[name]) for name in hidden):
            return True
    return False


def _is_constant(value: Any, declared: Any) -> bool:
    if declared.default_factory is None:
        with suppress(Exception):  # The value's own `==` may raise anything.
            return is_same(value, declared.default)
    return declared.default_factory is type(value) and type(value) in _CONTAINERS and not value


def load(cls: Any, text: str, unset: Unset, check: JsonCheck | None = None) -> Any:
    """Creates a model by validating its JSON, and marks the `unset` fields as not set explicitly.
    Raises `ModelError` if the JSON is not valid for the model."""
    try:
        model = cls.model_validate_json(text)
    except ValueError as error:
        if not hasattr(error, "errors"):
            raise
        raise invalid_model_error(cls, error) from None
    if check is not None and hasattr(cls, "__pydantic_decorators__"):
        check(_model_adapter(cls), model, text, unset)
    if zones := unset.get(_ZONES):
        _with_zones(model, dict(zip(zones[::2], zones[1::2], strict=True)))
    return _with_unset(model, unset)


def unreadable_model_error(cls: type, error: ModelError) -> SerializationError:
    reason = str(error) if len(str(error)) <= 200 else f"{str(error)[:196]} ..."
    text = reason.encode("utf-8", "backslashreplace").decode()
    return SerializationError(
        f"The payload holds a {cls.__qualname__} that is no longer valid: {text}."
    )


def invalid_model_error(cls: type, error: Any) -> ModelError:
    """Converts what a validation has raised."""
    if not hasattr(error, "errors"):
        return ModelError(f"a validator has raised {type(error).__name__}")
    faults = [(path_of(fault["loc"]), fault["msg"]) for fault in error.errors()]
    reason = "; ".join(f"{path.lstrip('.') or cls.__name__}: {why}" for path, why in faults)
    return ModelError(reason, faults[0][0])


def dump_fields(
    model: Any, has_tags: Callable[[Any], bool], has_private_parts: Callable[[Any], bool]
) -> tuple[dict[str, Any], dict[str, Any]]:
    """Takes a model apart, and returns notes for `load_fields` and the values by name. A value that
    its field's type can restore, such as a URL, is given as JSON. `has_tags(value)` says whether
    the caller can store a value as tagged JSON instead. Raises `ModelError`."""
    check_complete(model)
    cls: Any = type(model)
    fields = _fields(model)
    values = parts_of(model)
    as_json = []
    unshown = []
    extra = list(model.__pydantic_extra__ or ())
    for name in fields:
        if type(values[name]) in _SCALARS:
            continue
        with suppress(Exception):  # The caller stores the value with tags, or says why it cannot.
            # Prefer tagged JSON, because pydantic's JSON would lose the computed values. If the
            # field also holds a value without a tag, such as a URL, only pydantic can store it.
            # Tags also say which fields are private.
            prefers_tags = has_computed_state(values[name]) or has_private_parts(values[name])
            if prefers_tags and has_tags(_without_models(values[name])):
                continue
            adapter = _adapter(cls, name)
            value = [values[name]]
            text = adapter.dump_json(value, by_alias=True, round_trip=True, warnings=False)
            if is_same(value, Context().run(adapter.validate_json, text)):
                values[name] = text.decode()[1:-1]
                as_json.append(name)
                if has_private_parts(value):
                    unshown.append(name)
    aliases = {n: f.serialization_alias for n, f in fields.items() if f.serialization_alias}
    notes = {"json": as_json, "extra": extra, "unset": _unset_in(model), "aliases": aliases}
    if unshown:
        notes["excluded"] = unshown
    return notes, values


def _without_models(value: Any) -> Any:
    """A copy of nested containers, with `None` in place of each model."""
    if type(value) is dict:
        return {key: _without_models(part) for key, part in value.items()}
    if type(value) in (list, tuple):
        return [_without_models(part) for part in value]
    return None if is_model(type(value)) else value


def check_complete(model: Any) -> None:
    """Raises `ModelError` unless the fields and extra values are exactly the model's state."""
    cls = type(model)
    fields = _fields(model)
    if missing := [name for name in fields if name not in vars(model)]:
        advice = " A commit expires an ORM row: refresh the row, or pass its id." * is_row(cls)
        raise ModelError(f"the field has no value.{advice}", f".{missing[0]}")
    for name in model.__pydantic_extra__ or ():
        if name in fields or name in cls.__private_attributes__:
            raise ModelError("an extra value has the name of a declared attribute.", f".{name}")
    # A `RootModel` has no slot for its private attributes, and keeps them beside its field.
    for name in () if is_row(cls) else vars(model).keys() - {"__pydantic_private__"}:
        if name not in fields and not isinstance(getattr_static(cls, name, None), cached_property):
            raise ModelError("the attribute is not a field and would be lost.", f".{name}")


def read_json_fields(
    cls: Any, notes: dict[str, Any], values: dict[str, Any], check: JsonCheck
) -> None:
    """Replaces the values that `dump_fields` gave as JSON. Raises `ModelError`."""
    for name in cls.model_fields.keys() & notes["json"]:
        adapter, text = _adapter(cls, name), f"[{values[name]}]"
        try:
            (values[name],) = adapter.validate_json(text)
        except ValueError:
            raise ModelError(f"{name}: the value does not fit the field's type") from None
        start = f".{name}"
        inside = {path: names for path, names in notes["unset"].items() if path.startswith(start)}
        unset = {f"[0]{path.removeprefix(start)}": names for path, names in inside.items()}
        check(adapter, [values[name]], text, unset)


def load_fields(cls: Any, notes: dict[str, Any], values: dict[str, Any]) -> Any:
    """Creates a model without its validators, which have seen the values already."""
    # SQLAlchemy adds its state to a row in `__init__`, which validates nothing there.
    model = cls() if is_row(cls) else cls.__new__(cls)
    extra = {name: values.pop(name) for name in notes["extra"] if name not in cls.model_fields}
    private = {name: values.pop(name) for name in cls.__private_attributes__ if name in values}
    for name in cls.__private_attributes__.keys() - private.keys():
        attribute = cls.__private_attributes__[name]
        default = (attribute.default_factory or attribute.get_default)()
        if default is not import_module("pydantic_core").PydanticUndefined:
            private[name] = default
    state = {
        "__dict__": vars(model) | {name: values[name] for name in cls.model_fields},
        "__pydantic_fields_set__": {*values, *extra},
        "__pydantic_extra__": extra if extra or cls.model_config.get("extra") == "allow" else None,
        "__pydantic_private__": private if cls.__private_attributes__ else None,
    }
    for name, part in state.items():
        # On a `RootModel`, the class supplies `None`. Setting it would add a stray attribute.
        if part is not None or not getattr(cls, "__pydantic_root_model__", False):
            object.__setattr__(model, name, part)
    return _with_unset(model, notes["unset"])


def shown_fields(notes: dict[str, Any], values: dict[str, Any]) -> dict[str, Any]:
    """The values for display. As in the model's own JSON, private attributes and excluded fields
    are left out, and keys are aliases, so that the dashboard hides the same keys."""
    values |= {name: json.loads(values[name], parse_constant=str) for name in notes["json"]}
    public = [name for name in values if name in notes["extra"] or not name.startswith("_")]
    shown = [name for name in public if name not in notes.get("excluded", ())]
    return {notes["aliases"].get(name, name): values[name] for name in shown}


def default_of(field: Any, values: dict[str, Any]) -> Any:
    """The default of pydantic's `FieldInfo`, or `dataclasses.MISSING`."""
    if field.is_required():
        return dataclasses.MISSING
    if getattr(field, "default_factory_takes_validated_data", False):
        return field.default_factory(values)
    return field.get_default(call_default_factory=True)


def declared_fields(cls: type) -> dict[str, Any]:
    """The fields of a model or a dataclass, each with its `default` and `default_factory`."""
    return _declared_fields(cls)


@lru_cache(maxsize=1024)
def _declared_fields(cls: Any) -> dict[str, Any]:
    if is_model(cls):
        return dict(cls.model_fields)
    # A pydantic dataclass keeps the defaults that were given with `Field` in its own table.
    own = vars(cls).get("__pydantic_fields__", {})
    return {field.name: own.get(field.name, field) for field in dataclasses.fields(cls)}


def is_default(value: Any, declared: Any) -> bool:
    """Whether a field or a private attribute has its default. Calls no factory, since that could
    have an effect, such as using up an id."""
    factory = declared.default_factory
    if factory is None or factory is dataclasses.MISSING:
        default = declared.default
        if value is default or type(value) is not type(default):
            return value is default
        with suppress(Exception):  # The value's own `==` may raise anything.
            return is_same(value, default)
        return False
    if factory is not type(value):
        return False
    if is_model(factory) or dataclasses.is_dataclass(factory):
        fields = declared_fields(factory).items()
        return all(is_default(getattr(value, name, None), field) for name, field in fields)
    return factory in (dict, list, set, tuple, frozenset, str) and not value


def names_in_mask(names: Iterable[str], mask: int) -> set[str]:
    return {name for place, name in enumerate(names) if mask >> place & 1} if mask else set()


def classes_in_fields(models: list[type]) -> list[type]:
    """The classes that the fields of the models name, at any depth."""
    pending: list[Any] = list(models)
    seen: dict[int, Any] = {}
    while pending:
        hint = pending.pop()
        if id(hint) in seen:
            continue
        seen[id(hint)] = hint
        with suppress(Exception):  # A hint can be any expression.
            if isinstance(hint, Enum):  # The member is an argument of `Literal`.
                pending.append(type(hint))
            elif get_origin(hint) or not isinstance(hint, type):
                pending += [get_origin(hint), *get_args(hint)]
                pending += [getattr(hint, name, None) for name in ("__value__", "__supertype__")]
            elif is_model(hint):
                model: Any = hint
                model.model_rebuild(raise_errors=False)  # This resolves forward references.
                pending += [field.annotation for field in model.model_fields.values()]
            elif dataclasses.is_dataclass(hint) or hasattr(hint, "__total__"):
                pending += get_type_hints(hint).values()
    return [hint for hint in seen.values() if isinstance(hint, type) and not get_origin(hint)]


@lru_cache(maxsize=1024)
def _model_adapter(cls: Any) -> Any:
    return import_module("pydantic").TypeAdapter(cls)


@lru_cache(maxsize=1024)
def _adapter(cls: Any, name: str) -> Any:
    return adapter_for(cls.model_fields[name].rebuild_annotation())


def adapter_for(annotation: Any) -> Any:
    """Returns a `TypeAdapter` for a list of a field's type. The value is wrapped in a list,
    because pydantic accepts no config for the adapter of a bare model."""
    hint = list.__class_getitem__(annotation)
    config = {"ser_json_inf_nan": "constants", "arbitrary_types_allowed": True}
    return import_module("pydantic").TypeAdapter(hint, config=config)


def is_row(cls: type) -> bool:
    return hasattr(cls, "_sa_class_manager")


def _unset_in(model: Any) -> Unset:
    return {
        path_of(keys): [name for name in _fields(each) if name in unset]
        for keys, each in _models_in(model)
        if (unset := _fields(each).keys() - each.model_fields_set)
    }


def _with_unset(model: Any, unset: Unset) -> Any:
    for keys, each in _models_in(model) if unset else ():
        each.model_fields_set.difference_update(unset.get(path_of(keys), ()))
    return model


def path_of(keys: tuple[Any, ...]) -> str:
    return "".join([f"[{key}]" if type(key) is int else f".{key}" for key in keys])


def _fields(model: Any) -> dict[str, Any]:
    # From pydantic 2.10 on, `model_fields` is a slow property that returns this attribute.
    cls = type(model)
    return vars(cls).get("__pydantic_fields__") or getattr(cls, "model_fields", {})


def parts_of(value: Any) -> dict[Any, Any]:
    """The values directly inside a model, a dataclass or an ordered container."""
    if isinstance(value, (str, int, float)) or value is None:
        return {}
    if isinstance(value, (list, tuple)):
        return dict(enumerate(value))
    if isinstance(value, dict):
        return value
    if is_model(type(value)):
        return _parts_of_model(value)
    if dataclasses.is_dataclass(type(value)):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    return {}


def _parts_of_model(model: Any) -> dict[str, Any]:
    state = vars(model)
    return {
        **{name: state.get(name) for name in _fields(model)},
        **(getattr(model, "__pydantic_extra__", None) or {}),
        **(getattr(model, "__pydantic_private__", None) or {}),
    }


def _models_in(model: Any) -> Iterator[tuple[tuple[Any, ...], Any]]:
    pending: list[tuple[tuple[Any, ...], tuple[int, ...], Any]] = [((), (), model)]
    while pending:
        keys, outer, value = pending.pop()
        if id(value) in outer:  # The encoder refuses the cycle later.
            continue
        if is_model(type(value)):
            yield keys, value
            parts = _parts_of_model(value)
        elif type(value) is list and _LEAVES.issuperset(map(type, value)):
            continue
        else:
            parts = parts_of(value)
        for key, part in parts.items():
            if type(part) not in _LEAVES:
                pending.append(((*keys, key), (*outer, id(value)), part))


def is_same(value: Any, copy: Any) -> bool:
    """Whether `copy` has the same values as `value`. Compares part by part, because a class's own
    `==` may ignore fields. An equal value of another type counts as the same, such as 0.0 for the
    default 0, unless one is an enum member."""
    kind = type(value)
    if kind in _LEAVES and kind is type(copy):
        # NaN is unequal to itself.
        return bool(value == copy or (value != value and copy != copy))
    if isinstance(value, Enum) or isinstance(copy, Enum):
        return kind is type(copy) and bool(value == copy)
    if is_model(kind):
        return _is_same_model(value, copy)
    if dataclasses.is_dataclass(kind):
        return kind is type(copy) and is_same(parts_of(value), parts_of(copy))
    if isinstance(value, (dict, set, frozenset, list, tuple, deque)):
        return _is_same_container(value, copy)
    return _is_same_leaf(value, copy)


def _is_same_model(value: Any, copy: Any) -> bool:
    names = _fields(value)
    extra = value.__pydantic_extra__
    return (
        # A generic model equals the same model with type arguments.
        (type(value) is type(copy) or _origin(type(value)) is _origin(type(copy)))
        and (value.model_fields_set - copy.model_fields_set).isdisjoint(names)
        and all(map(is_same, _values(value, names), _values(copy, names)))
        and (is_same(extra, copy.__pydantic_extra__) if extra else not copy.__pydantic_extra__)
        # Private attributes are not fields, so the class may say that they do not matter.
        and (is_same(value.__pydantic_private__, copy.__pydantic_private__) or value == copy)
    )


def _values(model: Any, names: dict[str, Any]) -> Iterator[Any]:
    return map(vars(model).get, names, repeat(...))


def _is_same_container(value: Any, copy: Any) -> bool:
    base = next(b for b in (dict, (set, frozenset), list, tuple, deque) if isinstance(value, b))
    if not isinstance(copy, base) or len(value) != len(copy):
        return False
    if base in (list, tuple, deque):
        return all(map(is_same, value, copy))
    keys = {key: key for key in copy}  # An equal key may be of another type.
    if not all(key in keys and is_same(key, keys[key]) for key in value):
        return False
    return not isinstance(copy, dict) or all(is_same(value[key], copy[key]) for key in value)


def _is_same_leaf(value: Any, copy: Any) -> bool:
    if isinstance(value, (datetime, time)) and isinstance(copy, (datetime, time)):
        # An offset is equal to a zone at this moment, but adding a day may give another time.
        if (key := zone_key(value)) and key != str(copy.tzinfo):
            return False
        if value.utcoffset() is None:
            return value == copy and value.fold == copy.fold
        # In the hour that repeats when daylight saving time ends, Python treats a time as unequal
        # to every time in another zone. So compare the texts too.
        return value == copy or value.isoformat() == copy.isoformat()
    # NaN is unequal to itself.
    return bool(value == copy) or (type(value) is type(copy) and value != value and copy != copy)


def _origin(cls: type) -> type:
    return getattr(cls, "__pydantic_generic_metadata__", {}).get("origin") or cls
