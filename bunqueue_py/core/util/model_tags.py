"""The tags `shapes` and `values` of `json_tags.py`, with which a pydantic model is stored. Only a
program with models imports this module."""

from __future__ import annotations

import json
from collections.abc import Callable
from contextlib import suppress
from functools import lru_cache
from math import isfinite
from typing import Any

from bunqueue_py.core.util import model_values
from bunqueue_py.core.util.changed_models import (
    Fields,
    Unread,
    converted_model,
    unread_in,
    unread_model,
)
from bunqueue_py.core.util.field_keys import synonyms_in, with_field_keys
from bunqueue_py.core.util.model_shapes import read_shapes, shape_of
from bunqueue_py.core.util.pydantic_models import ModelError, unreadable_model_error
from bunqueue_py.errors import SerializationError


@lru_cache(maxsize=256)
def shapes_text(*models: tuple[str, type]) -> str:
    """Returns the shapes of the classes, which are given with their stored names."""
    table = [[name, *shape_of(cls).parts()] for name, cls in models]
    return json.dumps(table, separators=(",", ":"))


def encode_values(model: Any, encode: Callable[[Any], Any]) -> list[Any] | None:
    """Returns what follows the number of the model's shape in its tag. `encode` encodes one value.
    Returns `None` if only pydantic can store a value, or if the model cannot be stored."""
    if not hasattr(type(model), "__pydantic_decorators__"):
        return None  # The class merely has the methods of a model.
    try:
        unset, defaults, values, further = model_values.take_apart(model)
        items = [_encode_field(model, name, value, encode) for name, value in values.items()]
        for name, value in further.items():
            items += [name, encode(value)]
    except (ModelError, SerializationError):
        return None
    return [unset, defaults, *items]


def _encode_field(model: Any, name: str, value: Any, encode: Callable[[Any], Any]) -> Any:
    if type(value) is list and set(map(type, value)) == {float} and isfinite(sum(value)):
        return ["list", *value]  # An embedding has thousands of these.
    try:
        return encode(value)
    except SerializationError:
        if (as_json := model_values.field_json(model, name)) is None:
            raise
        return ["field json", *as_json]


class ModelReader:
    """Builds the models of one payload, inner ones first. `class_named` finds a model's class."""

    def __init__(self, shapes: str, class_named: Callable[[str], type]) -> None:
        self._shapes = read_shapes(shapes)
        self._class_named = class_named
        self._has_unread = False

    def build(self, node: list[Any], is_inside: bool, omitted: list[Any] | None) -> Any:
        """`is_inside`: the node is a part of another model. `omitted` is that of `for_display`."""
        if node[0] == "field json":
            return model_values.FieldJson(*node[1:])
        name, shape = self._shapes[node[1]]
        stored = model_values.read_model(shape, *node[2:])
        if omitted is not None:
            shown = model_values.shown_model(stored, omitted)
            with suppress(SerializationError):  # A tool may lack the class.
                shown = with_field_keys(shown, synonyms_in(self._class_named(name)))
            return model_values.Shown(shown) if is_inside else shown
        try:
            return self._model(self._class_named(name), stored, node)
        except SerializationError as error:
            if not is_inside:
                raise
            self._has_unread = True
            return unread_model(name, stored, error)

    def _model(self, cls: type, stored: model_values.StoredModel, node: list[Any]) -> Any:
        has_unread = self._has_unread and unread_in(node)
        try:
            if model_values.has_same_shape(cls, stored.shape) and not has_unread:
                return model_values.build_model(cls, stored)
            return converted_model(cls, stored)
        except ModelError as error:
            raise unreadable_model_error(cls, error) from None

    def unread_member(self, name: str, value: Any, error: Exception) -> Unread:
        """Leaves an enum member that cannot be decoded to the model around it."""
        self._has_unread = True
        return Unread(name, value, error)

    def unread_dataclass(
        self, name: str, values: dict[str, Any], defaults: set[str], error: Exception
    ) -> Unread:
        """Leaves a dataclass that cannot be decoded to the model around it."""
        self._has_unread = True
        return Unread(name, Fields(values, values.keys() - defaults), error)

    def shown_dataclass(self, values: dict[str, Any]) -> model_values.Shown:
        return model_values.Shown(model_values.as_shown(values))
