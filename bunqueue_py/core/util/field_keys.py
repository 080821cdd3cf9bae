"""`FieldKey`: a displayed key that knows the other names of its model's field.

A model is shown with its aliases. The dashboard must hide a field if any of its names is secret.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import lru_cache
from typing import Any

from bunqueue_py.core.util.pydantic_models import classes_in_fields, is_model

Synonyms = Mapping[str, frozenset[str]]


class FieldKey(str):
    """A key of a displayed model. `names` has the field's name and all its aliases."""

    __slots__ = ("names",)
    names: frozenset[str]


def field_key(key: str, names: Iterable[str]) -> str:
    labelled = FieldKey(key)
    labelled.names = frozenset(names).union(names_of(key))
    return labelled


def names_of(key: object) -> Iterable[str]:
    """Returns all names of a dict's key."""
    return key.names if type(key) is FieldKey else (str(key),)


@lru_cache(maxsize=1024)
def synonyms_in(cls: type) -> Synonyms:
    """Returns all names of each field that has an alias, by each of those names. Covers the model
    and the models in its fields."""
    synonyms: dict[str, frozenset[str]] = {}
    for model in filter(is_model, classes_in_fields([cls])):
        for name, field in getattr(model, "model_fields", {}).items():
            choices = getattr(field.validation_alias, "choices", [field.validation_alias])
            aliases = [getattr(each, "path", [each])[-1] for each in choices]
            names = {name, *(a for a in (*aliases, field.serialization_alias) if type(a) is str)}
            for each in names if len(names) > 1 else ():
                synonyms[each] = synonyms.get(each, frozenset()) | names
    return synonyms


def with_field_keys(shown: Any, synonyms: Synonyms) -> Any:
    """Returns a model's displayed value, with a `FieldKey` for each key that has synonyms."""
    if synonyms and type(shown) is dict:
        return {
            field_key(key, synonyms[key]) if key in synonyms else key: with_field_keys(
                part, synonyms
            )
            for key, part in shown.items()
        }
    if synonyms and type(shown) is list:
        return [with_field_keys(part, synonyms) for part in shown]
    return shown
