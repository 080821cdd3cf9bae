"""The fields that an application's class keeps out of sight, with `repr=False` or `exclude=True`.
They are stored, but are neither shown nor sent to a webhook."""

from __future__ import annotations

import dataclasses
from collections import deque
from functools import lru_cache
from typing import Any

from bunqueue_py.core.util.pydantic_models import classes_in_fields, is_model, parts_of


def private_fields(cls: type) -> tuple[str, ...]:
    """Returns the names of the private fields of a dataclass or a model."""
    return _private_fields(cls)


@lru_cache(maxsize=1024)
def _private_fields(cls: Any) -> tuple[str, ...]:
    if is_model(cls):
        fields = getattr(cls, "model_fields", {})
    elif dataclasses.is_dataclass(cls):
        # A pydantic dataclass keeps what was declared with `Field` in its own table.
        own = vars(cls).get("__pydantic_fields__", {})
        fields = {field.name: own.get(field.name, field) for field in dataclasses.fields(cls)}
    else:
        return ()
    return tuple(
        name
        for name, field in fields.items()
        if not getattr(field, "repr", True) or getattr(field, "exclude", False)
    )


def public_json(model: Any, text: str) -> str | None:
    """Returns the model's JSON without its private fields, at any depth. Returns `None` if its own
    JSON, `text`, has no such field."""
    cls: type = type(model)
    if not _may_have_private_fields(cls):
        return None
    public = model.model_dump_json(
        by_alias=True, round_trip=True, warnings=False, exclude=_exclusions(model) or None
    )
    return None if public == text else str(public)


def has_private_parts(value: Any) -> bool:
    return bool(_exclusions(value))


@lru_cache(maxsize=1024)
def _may_have_private_fields(cls: type) -> bool:
    return any(map(private_fields, classes_in_fields([cls])))


def _exclusions(value: Any) -> Any:
    """Returns the argument `exclude` of pydantic for the private fields in the value."""
    if isinstance(value, (set, frozenset, deque)):
        # pydantic cannot exclude a part of such an item, so the whole container is left out.
        return any(map(_exclusions, value))
    if getattr(type(value), "__pydantic_root_model__", False):
        return _exclusions(value.root)
    nested = {key: _exclusions(part) for key, part in parts_of(value).items()}
    found = {key: exclusion for key, exclusion in nested.items() if exclusion}
    return found | dict.fromkeys(private_fields(type(value)), True)
