"""Pydantic models that are generated from a seed.

As a program, it lets whichever release of the package is on the path store the models, and read the
payloads on the standard input."""

import random
from datetime import datetime, timedelta, timezone
from decimal import Decimal
from enum import Enum
from pathlib import Path
from typing import Annotated, Any
from zoneinfo import ZoneInfo

from pydantic import (
    AfterValidator,
    AliasChoices,
    BaseModel,
    BeforeValidator,
    ConfigDict,
    Field,
    HttpUrl,
    SecretStr,
    create_model,
)

from bunqueue_py import JsonSerializer


class Plan(str, Enum):
    __module__ = "generated"
    FREE = "free"


class Plain(BaseModel):
    pass


class AlwaysEqual(BaseModel):
    def __eq__(self, other):
        return True


class Open(BaseModel):
    model_config = ConfigDict(extra="allow", frozen=True)


class Strict(BaseModel):
    model_config = ConfigDict(use_enum_values=True, extra="forbid", validate_assignment=True)


AUTUMN = datetime(2026, 10, 25, 2, 30)
BERLIN = ZoneInfo("Europe/Berlin")
# Each kind of field has a type, inputs, and a default that pydantic does not validate.
KINDS = [
    (int, [0, "7", 2**70], None),
    (str, ["", "naïve \U0001f600"], None),
    (float, [1.5, float("inf"), float("nan")], float("-inf")),
    (bytes, [b"text", b"\x89PNG"], b""),
    (Decimal, ["1.10"], Decimal(0)),
    (datetime, [AUTUMN, AUTUMN.replace(fold=1), AUTUMN.replace(tzinfo=timezone.utc)], None),
    (datetime, [AUTUMN.replace(tzinfo=BERLIN, fold=fold) for fold in (0, 1)], AUTUMN),
    (timedelta, [90, timedelta(days=-1, microseconds=1)], timedelta(0)),
    (HttpUrl, ["https://example.org/a"], "https://example.org/default"),
    (Path, ["out/a"], "out"),
    (Plan, ["free"], Plan.FREE),
    (Plan | str, ["free", Plan.FREE], "free"),
    (set[int], [[1]], {2}),
    (dict[int, tuple[str, ...]], [{1: ["a"]}], {}),
    (Any, [{"a": [1, None]}, (1, 2), Plan.FREE, {"at": AUTUMN}, b"text"], None),
    (Annotated[list[str], BeforeValidator(lambda text: text.split(","))], ["a,b"], []),
    (Annotated[int, AfterValidator(lambda cents: cents * 100)], [0, 3], 1),
    (SecretStr, ["hunter2"], None),
]


def _model(rng, name, depth):
    fields, inputs = {}, {}
    for index in range(rng.randint(1, 3)):
        hint, values, default = rng.choice(KINDS)
        if depth < 2 and rng.random() < 0.2:
            inner = _model(rng, f"{name}_{index}", depth + 1)
            cls = type(inner)
            hint, value = rng.choice(
                [(cls, inner), (list[cls], [inner, inner]), (dict[str, cls], {"key": inner})]
            )
            values, default = [value], None
        field, alias = f"field_{index}", f"alias{index}"
        options, key = rng.choice(
            [({}, field)] * 6
            + [
                ({"alias": alias}, alias),
                ({"serialization_alias": alias}, field),
                ({"validation_alias": alias}, alias),
                ({"validation_alias": AliasChoices("other", alias)}, alias),
                ({"exclude": True}, field),
            ]
        )
        fields[field] = hint, Field(default, **options)
        if rng.random() < 0.8:
            inputs[key] = rng.choice(values)
    base = rng.choice([Plain, Plain, AlwaysEqual, Open, Strict])
    if base is Open:
        inputs["more"] = rng.choice([1, (1, 2)])
    return create_model(name, __base__=base, __module__="generated", **fields)(**inputs)


def generate(seed):
    return _model(random.Random(seed), f"Model{seed}", 0)


def serializer_for(model):
    serializer = JsonSerializer()
    serializer.register(type(model))
    serializer.register(Plan)
    return serializer


def described(value):
    """All types and values, without any help from `==`."""
    if isinstance(value, BaseModel):
        values = {name: getattr(value, name) for name in type(value).model_fields}
        parts = sorted(value.model_fields_set), values, value.model_extra
        return [type(value).__name__, *map(described, parts)]
    if isinstance(value, dict):
        return ["dict", *map(described, value.items())]
    if isinstance(value, (list, tuple)):
        return [type(value).__name__, *map(described, value)]
    if isinstance(value, datetime):
        return value.isoformat() if value.tzinfo else repr(value)
    return f"SecretStr({value.get_secret_value()})" if isinstance(value, SecretStr) else repr(value)
