"""A pydantic model arrives with the values that the caller had, even if code computed them."""

import re
from contextvars import Context, ContextVar
from datetime import date
from typing import Annotated, Any

import pytest

from bunqueue_py import JsonSerializer

pytest.importorskip("pydantic")

from pydantic import (
    AfterValidator,
    BaseModel,
    Field,
    HttpUrl,
    PrivateAttr,
    RootModel,
    model_validator,
)

tenant = ContextVar("tenant", default="public")
machine = {"host": "web"}


class Excluded(BaseModel):
    host: str = Field(default_factory=lambda: machine["host"], exclude=True)


class Private(BaseModel):
    _host: str = PrivateAttr(default_factory=lambda: machine["host"])


class SetByValidator(BaseModel):
    _host: str = ""

    @model_validator(mode="after")
    def note_host(self):
        self._host = machine["host"]
        return self


class Overwritten(BaseModel):
    tenants: Annotated[list[str], AfterValidator(lambda _: [tenant.get()])]


class Outer(BaseModel):
    inner: list[Excluded]


class Pattern(BaseModel):
    _compiled: Any = PrivateAttr(default_factory=lambda: re.compile("a"))


class Constant(BaseModel):
    note: str = Field("", exclude=True)
    _cache: dict = PrivateAttr(default_factory=dict)


class Row(RootModel[dict[str, Any]]):
    pass


class RowWithHost(Row):
    _host: str = PrivateAttr(default_factory=lambda: machine["host"])


def serializer_for(model):
    serializer = JsonSerializer()
    serializer.register(type(model))
    return serializer


@pytest.mark.parametrize(
    "make",
    [
        Excluded,
        Private,
        SetByValidator,
        lambda: Overwritten(tenants=[]),
        lambda: Outer(inner=[Excluded()]),
        lambda: RowWithHost({}),
    ],
)
def test_a_computed_value_is_that_of_the_caller(make, monkeypatch):
    caller = Context()
    caller.run(tenant.set, "acme")
    model = caller.run(make)
    payload = caller.run(serializer_for(model).dumps, model)
    monkeypatch.setitem(machine, "host", "worker")
    assert serializer_for(model).loads(payload) == model


@pytest.mark.parametrize(("cls", "tag"), [(Pattern, b'"model"'), (Constant, b'"values"')])
def test_only_a_model_with_an_unstorable_private_value_is_stored_as_its_own_json(cls, tag):
    serializer = serializer_for(cls())
    payload = serializer.dumps(cls())
    assert tag in payload
    assert serializer.loads(payload) == cls()


@pytest.mark.parametrize("cls", [Row, RowWithHost])
def test_a_root_model_that_is_stored_by_its_fields_can_be_passed_on(cls):
    row = cls({"due": date(2027, 1, 31)})
    serializer = serializer_for(row)
    copy = serializer.loads(serializer.dumps(row))
    assert vars(copy) == vars(row)
    assert serializer.loads(serializer.dumps(copy)) == row


class Links(BaseModel):
    due: Any
    links: list[tuple[Private, HttpUrl]]


def test_a_url_can_share_a_field_with_a_model_that_has_computed_values():
    model = Links(due=date(2027, 1, 31), links=[(Private(), "https://example.com/")])
    serializer = serializer_for(model)
    assert serializer.loads(serializer.dumps(model)) == model
