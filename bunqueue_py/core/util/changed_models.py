"""Reads a stored pydantic model whose class has changed since.

The old values are validated, so that aliases and validators can convert them. The result is refused
if it lacks a value that the producer has set. If the validation fails although the class has only
gained or lost fields with defaults, the model is built without it: a time that had to be in the
future may have passed.
"""

from __future__ import annotations

import dataclasses
import json
from collections.abc import Iterator
from contextlib import suppress
from importlib import import_module
from typing import Any

from bunqueue_py.core.util.dropped_values import Path, copy_of, refuse_dropped
from bunqueue_py.core.util.model_shapes import field_text, may_rewrite_input, shape_of
from bunqueue_py.core.util.model_values import (
    FieldJson,
    StoredModel,
    build_model,
    deep_parts,
    value_of_field,
)
from bunqueue_py.core.util.pydantic_models import (
    ModelError,
    declared_fields,
    default_of,
    invalid_model_error,
    is_default,
    is_model,
    is_row,
    is_same,
    parts_of,
)


class Fields(dict[str, Any]):
    """The values of an object as input for a validation. `needed` has the keys of those that the
    producer has set."""

    def __init__(self, values: dict[str, Any], needed: set[str]) -> None:
        super().__init__(values)
        self.needed = needed


@dataclasses.dataclass(eq=False)
class Unread:
    """Stands for an object inside a model that cannot be built on its own, as when its class was
    renamed. The model around it may still be able to convert its `value`."""

    class_name: str
    value: Any
    error: Exception


def unread_model(class_name: str, stored: StoredModel, error: Exception) -> Unread:
    fields = stored.shape.fields
    if stored.shape.is_root:
        return Unread(class_name, stored.values["root"], error)
    values = {fields[name].alias: value for name, value in stored.values.items()}
    needed = {fields[name].alias for name in fields.keys() - (stored.defaults & stored.unset)}
    return Unread(class_name, Fields(values | stored.extra, needed | stored.extra.keys()), error)


def unread_in(value: Any) -> list[Unread]:
    return [part for part in deep_parts(value) if type(part) is Unread]


def converted_model(cls: Any, stored: StoredModel) -> Any:
    """Raises `ModelError`, or the error of an object inside the model."""
    change = _Change(cls, stored)
    problem: Exception | None = None
    attempts = [] if is_row(cls) else [(j, lean) for j in (False, True) for lean in (False, True)]
    for as_json, is_lean in attempts:
        try:
            return change.validated(as_json=as_json, is_lean=is_lean)
        except ModelError as error:
            problem = error
            break
        except Exception as error:  # The validators may raise anything.
            problem = problem or invalid_model_error(cls, error)
    if change.is_compatible():
        return change.built()
    raise problem or ModelError("its fields have changed")


class _Change:
    """Compares a stored model with its present class."""

    def __init__(self, cls: Any, stored: StoredModel) -> None:
        self._cls = cls
        self._stored = stored
        self._shape = shape = shape_of(cls)
        old = stored.shape.fields
        same = {n for n in old.keys() & shape.fields if old[n].digest == shape.fields[n].digest}
        self._unchanged = {name for name in same if not self._has_unread(name)}
        for unread in unread_in([stored.extra, stored.attributes]):
            raise unread.error
        # A default that was set explicitly may be meant for one of the new fields.
        has_new_fields = bool(shape.fields.keys() - old)
        self._optional = stored.defaults & stored.unset if has_new_fields else stored.defaults
        for name in stored.attributes.keys() - shape.attributes - stored.defaults:
            raise ModelError(f"it has no private attribute {name} any more")

    def _has_unread(self, name: str) -> bool:
        """For a field of the same type. Raises if that type would not convert the object."""
        objects = unread_in(self._stored.values[name])
        for unread in objects:
            if unread.class_name.rpartition(".")[2] not in field_text(self._cls, name):
                raise unread.error
        return bool(objects)

    def is_compatible(self) -> bool:
        """Whether the class has only gained fields with defaults, and lost fields that had them."""
        stored, fields = self._stored, self._cls.model_fields
        return (
            self._shape.validators == stored.shape.validators
            and all(n in self._unchanged or n not in fields for n in stored.values)
            and all(n in self._optional or n in fields for n in stored.values)
            and not any(fields[name].is_required() for name in fields.keys() - stored.values)
            and stored.extra.keys().isdisjoint(fields)
            and (not stored.extra or self._cls.model_config.get("extra") == "allow")
        )

    def built(self) -> Any:
        stored, fields = self._stored, self._cls.model_fields
        values = {name: value for name, value in stored.values.items() if name in fields}
        added = [name for name in fields if name not in values]
        for name in added:
            values[name] = default_of(fields[name], values)
        attributes = {n: v for n, v in stored.attributes.items() if n in self._shape.attributes}
        unset = stored.unset.union(added)
        return build_model(
            self._cls, stored._replace(values=values, unset=unset, attributes=attributes)
        )

    def validated(self, *, as_json: bool, is_lean: bool) -> Any:
        """Validates the old values, as they are or as JSON. `is_lean` leaves out the defaults,
        which may be invalid, or be forbidden as extra values."""
        cls = self._cls
        data, needed, keys = self._input(as_json, is_lean)
        validate = cls.model_validate
        if as_json:
            data = import_module("pydantic_core").to_jsonable_python(data, inf_nan_mode="constants")
            needed = [_with_text_keys(data, path) for path in needed]
            keys = [_with_text_keys(data, path) for path in keys]
            validate = lambda each: cls.model_validate_json(json.dumps(each))  # noqa: E731
        model = validate(copy_of(data))
        refuse_dropped(validate, cls.model_validate, data, needed + self._lost_keys(model, keys))
        self._refuse_new_extras(model)
        self._restore(model)
        return model

    def _lost_keys(self, model: Any, keys: list[Path]) -> list[Path]:
        """Leaves out the keys that a dict or a dataclass still has. Each other key costs a
        validation."""
        changed = [value for name, value in parts_of(model).items() if name not in self._unchanged]
        parts = deep_parts(changed if keys else None)
        owners = (p for p in parts if isinstance(p, dict) or dataclasses.is_dataclass(type(p)))
        kept = {str(key) for owner in owners for key in parts_of(owner)}
        return [path for path in keys if str(path[-1]) not in kept]

    def _refuse_new_extras(self, model: Any) -> None:
        """A model that allows extra values takes the value of a renamed field as one of them."""
        old = self._stored.shape.fields
        if self._shape.fields.keys() - old <= model.model_fields_set:
            return
        for name in old.keys() - self._shape.fields.keys() - self._optional:
            if old[name].alias in (model.__pydantic_extra__ or ()):
                raise ModelError(f"no field takes the value of {name}. Give a field that alias")

    def _input(self, as_json: bool, is_lean: bool) -> tuple[Any, list[Path], list[Path]]:
        """Returns the input for the validation, and the paths that it must not ignore: those of
        fields, and those of the keys of plain dicts."""
        stored, fields = self._stored, self._cls.model_fields
        data: dict[Any, Any] = dict(stored.extra)
        needed: list[Path] = [(name,) for name in stored.extra]
        keys: list[Path] = []
        # The fields that are gone come first, since the others have a choice of keys.
        for name in sorted(stored.values, key=fields.__contains__):
            is_default = name in (
                self._optional if name not in fields else stored.defaults & stored.unset
            )
            if is_lean and is_default and not (name in fields and fields[name].is_required()):
                continue
            value = stored.values[name]
            if name in self._unchanged and not as_json:
                value = value_of_field(self._cls, name, value)
            else:
                value = _plain(value)
            changed = None if name in self._unchanged else value
            inner, inner_keys = (list(_needed_paths(changed, kind)) for kind in (Fields, dict))
            if stored.shape.is_root:
                return value, inner, inner_keys
            path = self._path_for(name, data)
            owner = data
            for key in path[:-1]:
                owner = owner.setdefault(key, {})
            owner[path[-1]] = value
            if name in fields or not is_default:
                needed += [(*path, *each) for each in inner]
                keys += [(*path, *each) for each in inner_keys]
            if name not in fields and not is_default:
                needed.append(path)
        return data, needed, keys

    def _path_for(self, name: str, data: dict[Any, Any]) -> Path:
        """Where the value of an old field belongs in the input `data`."""
        if name in self._cls.model_fields:
            for path in _accepted_paths(self._cls, name):
                if len(path) > 1 or path[0] not in data:
                    return path
            raise ModelError(f"{name}: its alias is the name of another stored value")
        alias = self._stored.shape.fields[name].alias
        accepted = {
            path for each in self._cls.model_fields for path in _accepted_paths(self._cls, each)
        }
        return (name,) if (name,) in accepted and (alias,) not in accepted else (alias,)

    def _restore(self, model: Any) -> None:
        """Gives the unchanged fields their stored values again, since a validator may change a
        value each time. But a validator for the whole model may be meant to convert them."""
        cls, stored = self._cls, self._stored
        kept = set() if self._shape.validators != stored.shape.validators else self._unchanged
        if kept and may_rewrite_input(cls):
            kept = _rewritten_again(model, kept)
        for name in self._unchanged:
            is_left_out = name not in model.model_fields_set
            if is_left_out or name in kept or "validator " in field_text(cls, name):
                vars(model)[name] = value_of_field(cls, name, stored.values[name])
        model.model_fields_set.difference_update(stored.unset)
        for name in stored.attributes.keys() & self._shape.attributes:
            model.__pydantic_private__[name] = stored.attributes[name]


def _rewritten_again(model: Any, names: set[str]) -> set[str]:
    """The fields that another validation of the model changes. A validator that converts an old
    shape would leave them alone, unlike one that, say, turns each amount into cents."""
    with suppress(Exception):  # The validators may raise anything.
        again = type(model).model_validate(copy_of(_plain(model)))
        return {name for name in names if not is_same(vars(model)[name], vars(again)[name])}
    return set()


def _accepted_paths(cls: Any, name: str) -> list[Path]:
    """The places in the input from which the field takes its value."""
    alias = cls.model_fields[name].validation_alias
    config = cls.model_config
    paths = []
    if alias is not None and config.get("validate_by_alias", True):
        choices = getattr(alias, "choices", [alias])
        paths = [tuple(getattr(each, "path", [each])) for each in choices]
    if not paths or config.get("populate_by_name") or config.get("validate_by_name"):
        paths.append((name,))
    return paths


def _plain(value: Any) -> Any:
    """Returns the value with `Fields` in place of its objects."""
    kind = type(value)
    if kind is Unread:
        return _plain(value.value)
    if kind is FieldJson:
        return json.loads(value.text)
    if kind is Fields:
        return Fields({key: _plain(part) for key, part in value.items()}, value.needed)
    if kind is dict:
        return {_plain(key): _plain(part) for key, part in value.items()}
    if kind in (list, tuple):
        return kind(map(_plain, value))
    if kind in (set, frozenset):
        items = list(map(_plain, value))
        return items if any(isinstance(item, dict) for item in items) else kind(items)
    if getattr(kind, "__pydantic_root_model__", False):
        return _plain(value.root)
    if is_model(kind) or dataclasses.is_dataclass(kind):
        return _plain(_fields_of(value))
    return value


def _fields_of(instance: Any) -> Fields:
    values = dict(getattr(instance, "__pydantic_extra__", None) or {})
    needed = set(values)
    for name, field in declared_fields(type(instance)).items():
        alias = getattr(field, "validation_alias", None)
        key = alias if isinstance(alias, str) else name
        values[key] = getattr(instance, name)
        if not is_default(values[key], field):
            needed.add(key)
    return Fields(values, needed)


def _needed_paths(value: Any, kind: type, path: Path = ()) -> Iterator[Path]:
    """The paths of the values that the producer has set in containers of that `kind`."""
    if isinstance(value, dict):
        for key, part in value.items():
            if type(value) is Fields and key not in value.needed:
                continue
            if type(value) is kind:
                yield (*path, key)
            yield from _needed_paths(part, kind, (*path, key))
    elif type(value) in (list, tuple):
        for index, part in enumerate(value):
            yield from _needed_paths(part, kind, (*path, index))


def _with_text_keys(data: Any, path: Path) -> Path:
    """Returns the path within `data`, in which the keys of all dicts have become text."""
    to_json = import_module("pydantic_core").to_jsonable_python
    keys = []
    for key in path:
        keys.append(next(iter(to_json({key: None}))) if type(data) is dict else key)
        data = data[keys[-1]]
    return tuple(keys)
