"""The *shape* of a pydantic model: the names and types of its fields, and the names of its
validators. A payload has the shape of each of its models, so that a reader knows whether the
class has changed since."""

from __future__ import annotations

import dataclasses
import json
from contextlib import suppress
from functools import lru_cache
from types import UnionType
from typing import Annotated, Any, Literal, NamedTuple, Union, get_args, get_origin, get_type_hints
from zlib import crc32

from bunqueue_py.core.util.private_fields import private_fields
from bunqueue_py.core.util.pydantic_models import is_model


class FieldShape(NamedTuple):
    """One field.

    - `digest`: of its type and its own validators. A model in that type counts only by its name,
      because it has a shape of its own.
    - `alias`: its key in the model's own JSON.
    - `is_private`: whether tools must leave it out.
    """

    digest: int
    alias: str
    is_private: bool


class Shape(NamedTuple):
    """`validators` is a digest of the names of the validators for the whole model, and `attributes`
    has the names of its private attributes."""

    fields: dict[str, FieldShape]
    validators: int
    attributes: list[str]
    is_root: bool

    def parts(self) -> list[Any]:
        """Returns the shape as data for JSON."""
        fields = [[name, *field] for name, field in self.fields.items()]
        return [fields, *self[1:]]


@lru_cache(maxsize=256)
def read_shapes(text: str) -> list[tuple[str, Shape]]:
    """Reads a JSON list of [name of a class, *`Shape.parts()`]."""
    return [
        (cls, Shape({name: FieldShape(*field) for name, *field in fields}, *rest))
        for cls, fields, *rest in json.loads(text)
    ]


@lru_cache(maxsize=1024)
def shape_of(cls: Any) -> Shape:
    cls.model_rebuild(raise_errors=False)  # This resolves forward references.
    private = private_fields(cls)
    fields = {
        name: FieldShape(
            crc32(field_text(cls, name).encode()),
            field.serialization_alias or name,
            name in private,
        )
        for name, field in cls.model_fields.items()
    }
    validators = crc32(" ".join(sorted(_model_validators(cls))).encode())
    is_root = getattr(cls, "__pydantic_root_model__", False)
    return Shape(fields, validators, list(cls.__private_attributes__), is_root)


def field_text(cls: Any, name: str) -> str:
    """Describes a field's type and validators, in the same words in every process."""
    field = cls.model_fields[name]
    decorators = cls.__pydantic_decorators__
    validators = [
        f"validator {function}"
        for function, each in {**decorators.validators, **decorators.field_validators}.items()
        if name in each.info.fields or "*" in each.info.fields
    ]
    parts = [_type_text(field.annotation, ()), *_validators_in(field.metadata), *sorted(validators)]
    return ", ".join(parts)


def _model_validators(cls: Any) -> dict[str, Any]:
    decorators = cls.__pydantic_decorators__
    return {**decorators.root_validators, **decorators.model_validators}


def may_rewrite_input(cls: Any) -> bool:
    """Whether a validator of the model gets the input before the fields do."""
    return any(each.info.mode != "after" for each in _model_validators(cls).values())


def _validators_in(metadata: Any) -> list[str]:
    """The validators among the annotations of a type. Constraints such as `gt` do not count."""
    return [
        f"validator {getattr(each.func, '__name__', '')}"
        for each in metadata
        if type(each).__name__.endswith("Validator") and hasattr(each, "func")
    ]


def _type_text(hint: Any, outer: tuple[Any, ...]) -> str:
    """`outer` has the hints in which this one is nested. Modules are left out, since a class may
    move."""
    if any(hint is each for each in outer):
        return "..."
    outer = (*outer, hint)
    origin, arguments = get_origin(hint), get_args(hint)
    if origin is Annotated:
        return " ".join([_type_text(arguments[0], outer), *_validators_in(arguments[1:])])
    if origin is Literal:
        return f"Literal{sorted(str(getattr(each, 'name', each)) for each in arguments)}"
    if origin is Union or origin is UnionType:
        return " | ".join(sorted(_type_text(each, outer) for each in arguments))
    if origin is not None:
        return f"{_type_text(origin, outer)}{[_type_text(each, outer) for each in arguments]}"
    if not isinstance(hint, type):  # such as a `NewType`, or an alias from a `type` statement
        inner = getattr(hint, "__supertype__", None) or getattr(hint, "__value__", None)
        return getattr(hint, "__name__", "") if inner is None else _type_text(inner, outer)
    members = {}
    if not is_model(hint) and (dataclasses.is_dataclass(hint) or hasattr(hint, "__total__")):
        with suppress(Exception):  # A hint can be any expression.
            hints = get_type_hints(hint, include_extras=True)
            members = {name: _type_text(each, outer) for name, each in sorted(hints.items())}
    return f"{hint.__name__}{members or ''}"


@lru_cache(maxsize=1024)
def has_own_json(cls: Any) -> bool:
    """Whether the model's own JSON cannot be derived from its values without pydantic."""
    decorators = cls.__pydantic_decorators__
    hints = [repr(field.rebuild_annotation()) for field in cls.model_fields.values()]
    return bool(
        decorators.field_serializers
        or decorators.model_serializers
        or any(key.startswith(("ser_json", "json_encoders")) for key in cls.model_config)
        or any("Serializer(" in hint or "timedelta" in hint for hint in hints)
    )
