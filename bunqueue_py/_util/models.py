"""Stores pydantic models as their own JSON, without importing pydantic. No message here contains a
value, since that may be a secret."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator
from typing import Any

Unset = dict[str, list[str]]
"""By the path of a model within the outermost one: its fields that were not set explicitly."""


class ModelError(Exception):
    """Says why a model cannot be stored or read. `path` leads from the model to the field."""

    def __init__(self, reason: str, path: str = "") -> None:
        super().__init__(reason)
        self.path = path


def is_model(cls: type) -> bool:
    return hasattr(cls, "model_dump_json") and hasattr(cls, "model_validate_json")


def dump(model: Any) -> tuple[str, Unset]:
    """Raises `ModelError` unless `load` would return an equal model."""
    unset = {
        path: names
        for path, each in _models_in(model)
        if (names := [name for name in _fields(each) if name not in each.model_fields_set])
    }
    problems = []
    # a field whose alias is only for output is read by its name
    for by_alias in (True, False):
        try:
            text = model.model_dump_json(by_alias=by_alias, round_trip=True, warnings=False)
        except ValueError as error:
            raise ModelError(f"the model has no JSON form ({error}).") from error
        try:
            copy = load(type(model), text, unset)
        except ModelError as error:
            problems.append(ModelError(f"it would not validate again ({error}).", error.path))
            continue
        if copy == model:
            return text, unset
        problems.append(
            ModelError(
                "it would not come back from the model's JSON as it is. Common causes are a "
                "SecretStr, a subclass, a private attribute, a field of the type Any, an ambiguous "
                "union and a validator that changes its value.",
                _difference(model, copy),
            )
        )
    raise problems[0]


def load(cls: Any, text: str, unset: Unset) -> Any:
    """Validates the text. Raises `ModelError`."""
    try:
        model = cls.model_validate_json(text)
    except ValueError as error:
        if not hasattr(error, "errors"):
            raise
        faults = [(_path_of(fault["loc"]), fault["msg"]) for fault in error.errors()]
        reason = "; ".join(f"{path.lstrip('.') or cls.__name__}: {why}" for path, why in faults)
        raise ModelError(reason, faults[0][0]) from None
    for path, each in _models_in(model) if unset else ():
        each.model_fields_set.difference_update(unset.get(path, ()))
    return model


def _path_of(keys: tuple[Any, ...]) -> str:
    return "".join(f"[{key}]" if type(key) is int else f".{key}" for key in keys)


def _fields(model: Any) -> dict[str, Any]:
    return getattr(type(model), "model_fields", {})


def _parts(value: Any) -> dict[Any, Any]:
    """The values directly inside a model, a dataclass or an ordered container."""
    if isinstance(value, (str, int, float)) or value is None:
        return {}
    if isinstance(value, (list, tuple)):
        return dict(enumerate(value))
    if isinstance(value, dict):
        return value
    if is_model(type(value)):
        return {
            **{name: vars(value).get(name) for name in _fields(value)},
            **(getattr(value, "__pydantic_extra__", None) or {}),
            **(getattr(value, "__pydantic_private__", None) or {}),
        }
    if dataclasses.is_dataclass(type(value)):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    return {}


def _models_in(model: Any) -> Iterator[tuple[str, Any]]:
    pending: list[tuple[tuple[Any, ...], Any]] = [((), model)]
    seen = set()  # a cycle is left to pydantic, which refuses it
    while pending:
        keys, value = pending.pop()
        if is_model(type(value)):
            yield _path_of(keys), value
        if len(keys) > 50:
            if id(value) in seen:
                continue
            seen.add(id(value))
        pending += [
            ((*keys, key), part)
            for key, part in _parts(value).items()
            if not isinstance(part, (str, int, float))
        ]


def _difference(original: Any, copy: Any) -> str:
    """The path to the first part in which the two differ."""
    if type(original) is type(copy):
        copied = _parts(copy)
        for key, part in _parts(original).items():
            if key not in copied or part != copied[key]:
                return _path_of((key,)) + _difference(part, copied.get(key))
    return ""
