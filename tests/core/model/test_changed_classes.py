"""A stored model or dataclass, when it is read with the same class and with a changed one."""

import json
import sys
from datetime import datetime, timezone
from textwrap import dedent
from types import ModuleType

import pytest

from bunqueue_py import JsonSerializer, SerializationError
from bunqueue_py.core.util.display import as_json_value
from bunqueue_py.core.util.json_tags import for_digest, for_display

pytest.importorskip("pydantic")

PRELUDE = """
import enum, re, uuid
from dataclasses import dataclass, field
from datetime import *
from typing import *
from pydantic import *
from typing_extensions import TypedDict

def judge(value):
    assert not IS_WORKER, "a validator has run"
    return value

Judged = Annotated[int, AfterValidator(judge)]
"""


@pytest.fixture
def release(monkeypatch):
    """Returns the module of one release, with a serializer for its class `M`."""

    def load(source, is_worker=False):
        module = ModuleType("shop_of_test")
        monkeypatch.setitem(sys.modules, module.__name__, module)
        module.IS_WORKER = is_worker
        exec(PRELUDE + dedent(source), vars(module))
        module.serializer = JsonSerializer()
        module.serializer.register(module.M)
        module.serializer.register(getattr(module, "Inner", module.M))
        return module

    return load


@pytest.fixture
def read(release):
    """Stores `value` with the old classes. Returns what the new ones read, and their module."""

    def across(old, value, new, as_in_0_20=False):
        producer = release(old)
        value = eval(value, vars(producer))
        if as_in_0_20:
            with for_digest():
                data = producer.serializer.dumps(value)
        else:
            data = producer.serializer.dumps(value)
        worker = release(new, is_worker=True)
        return worker.serializer.loads(data), worker

    return across


def model(*lines, name="M", base="BaseModel"):
    return f"class {name}({base}):\n" + "".join(f"    {line}\n" for line in lines)


def record(*lines, name="M"):
    return "@dataclass\n" + model(*lines, name=name, base="")


INNER = model("n: Judged", name="Inner")
CHECKED = ["@field_validator('n')", "@classmethod", "def check(cls, v): return judge(v)"]
AFTER = ["@model_validator(mode='after')", "def check(self): return judge(self)"]


@pytest.mark.parametrize(
    ("source", "value"),
    [
        (model("n: Judged"), "M(n=1)"),
        (model("n: int", *CHECKED), "M(n=1)"),
        (model("n: int", *AFTER), "M(n=1)"),
        (model("root: list[Judged]", base="RootModel"), "M([1])"),
        (model("n: Judged", "url: HttpUrl"), "M(n=1, url='https://example.org/')"),
        (model("url: Annotated[HttpUrl, AfterValidator(judge)]"), "M(url='https://example.org/')"),
        (INNER + model("parts: list[Inner | None]"), "M(parts=[{'n': 1}, None])"),
        (INNER + model("parts: dict[date, Inner]"), "M(parts={'2030-01-01': {'n': 1}})"),
        (INNER + record("inner: Inner"), "M(Inner(n=1))"),
        (record("n: Judged", name="Inner") + model("inner: Inner"), "M(inner={'n': 1})"),
        (model("n: Judged", "next: Optional['M'] = None"), "M(n=1, next={'n': 2})"),
    ],
)
def test_no_validator_judges_an_unchanged_model_again(read, source, value):
    copy, worker = read(source, value, source)
    worker.IS_WORKER = False
    assert copy == eval(value, vars(worker))


def test_the_add_runs_no_validator_either(release):
    shop = release(model("n: Judged"))
    value = shop.M(n=1)
    shop.IS_WORKER = True
    assert b'"values"' in shop.serializer.dumps(value)


def converter(*lines):
    head = ["@model_validator(mode='before')", "@classmethod", "def convert(cls, data):"]
    return [*head, *(f"    {line}" for line in lines), "    return data"]


PURGE = model("dry_run: bool = False")
RENAMED = model("simulate: bool = False")
IN_LIST = model("parts: list[Inner]")


def as_inner(source):
    return source.replace("class M(", "class Inner(")


@pytest.mark.parametrize("as_in_0_20", [False, True])
@pytest.mark.parametrize(
    ("old", "value", "new"),
    [
        (PURGE, "M(dry_run=True)", RENAMED),
        (PURGE, "M(dry_run=False)", model("simulate: bool = True")),
        (PURGE, "M(dry_run=True)", model("pass")),
        (
            PURGE,
            "M(dry_run=True)",
            RENAMED + "    id: uuid.UUID = Field(default_factory=uuid.uuid4)",
        ),
        (PURGE, "M(dry_run=True)", model("simulate: bool = False", *converter("data['n'] = 1"))),
        (PURGE, "M(dry_run=True)", model("dry_run: list[str] = []")),
        (model("model_config = ConfigDict(extra='allow')"), "M(dry_run=True)", RENAMED),
        (
            as_inner(PURGE) + IN_LIST,
            "M(parts=[{}, {'dry_run': True}])",
            as_inner(RENAMED) + IN_LIST,
        ),
        (
            as_inner(PURGE) + IN_LIST,
            "M(parts=[{'dry_run': True}])",
            as_inner(RENAMED) + model("items: list[Inner] = Field(alias='parts')"),
        ),
        (record("dry_run: bool = False"), "M(True)", record("simulate: bool = False")),
        (model("parts: list[dict]"), "M(parts=[{'dry_run': True}])", as_inner(RENAMED) + IN_LIST),
        (
            model("dry_run: bool", name="Keys", base="TypedDict") + model("keys: Keys"),
            "M(keys={'dry_run': True})",
            model("simulate: bool", name="Keys", base="TypedDict, total=False")
            + model("keys: Keys"),
        ),
        (
            record("dry_run: bool = True", name="Inner") + IN_LIST,
            "M(parts=[{'dry_run': True}])",
            record("simulate: bool = False", name="Inner") + IN_LIST,
        ),
        (record("dry_run: bool = True"), "M(dry_run=True)", record("simulate: bool = False")),
        (
            record("dry_run: bool = False", name="Inner") + IN_LIST,
            "M(parts=[{'dry_run': True}])",
            record("simulate: bool = False", name="Inner") + IN_LIST,
        ),
    ],
)
def test_a_value_that_was_set_is_never_dropped(read, old, value, new, as_in_0_20):
    with pytest.raises(SerializationError, match="dry_run"):
        read(old, value, new, as_in_0_20)


def test_a_renamed_field_does_not_become_an_extra_value(read):
    allows = "    model_config = ConfigDict(extra='allow')"
    with pytest.raises(SerializationError, match="dry_run"):
        read(PURGE + allows, "M(dry_run=True)", RENAMED + allows)
    assert read(PURGE + allows, "M(dry_run=True)", model("pass") + allows)[0].dry_run


def test_a_list_that_was_filled_in_place_counts_as_set(release):
    old = release(model("tags: list[str] = Field(default_factory=list)"))
    value = old.M()
    value.tags.append("keep")
    data = old.serializer.dumps(value)
    with pytest.raises(SerializationError, match="tags"):
        release(model("pass")).serializer.loads(data)


CHOICES = "simulate: bool = Field(False, validation_alias=AliasChoices('simulate', 'dry_run'))"
FOR_OUTPUT = model("n: int = Field(1, serialization_alias='number')")
MODE = "class Mode(enum.Enum):\n    {} = 'dry'\n"


@pytest.mark.parametrize("as_in_0_20", [False, True])
@pytest.mark.parametrize(
    ("old", "value", "new", "expected"),
    [
        (PURGE + "    n: int", "M(n=1)", model("n: int"), "M(n=1)"),
        (PURGE, "M(dry_run=True)", PURGE + "    n: int = 5", "M(dry_run=True)"),
        (PURGE, "M(dry_run=True)", model(CHOICES), "M(simulate=True)"),
        (PURGE, "M(dry_run=True)", model("s: bool = Field(alias='dry_run')"), "M(dry_run=True)"),
        (
            PURGE,
            "M(dry_run=True)",
            model("real: bool = True", *converter("data['real'] = not data.get('dry_run', 0)")),
            "M(dry_run=True)",
        ),
        (
            PURGE,
            "M(dry_run=True)",
            model("n: int = 0", *converter("data.pop('dry_run', None)")),
            "M()",
        ),
        (model("n: str"), "M(n='7')", model("n: int"), "M(n=7)"),
        (model("n: dict"), "M(n={'7': 1})", model("n: dict[int, float]"), "M(n={7: 1})"),
        (FOR_OUTPUT, "M()", FOR_OUTPUT, "M()"),
        (FOR_OUTPUT, "M()", FOR_OUTPUT + "    m: int = 2", "M()"),
        (
            model("n: int", *converter("pass")),
            "M(n=3)",
            model("n: int", "v: int = 2", *converter("if 'v' not in data: data['n'] *= 100")),
            "M(n=300, v=2)",
        ),
        (model("n: date"), "M(n='2030-01-01')", model("n: str"), "M(n='2030-01-01')"),
        (
            as_inner(PURGE) + IN_LIST,
            "M(parts=[{'dry_run': True}])",
            as_inner(model(CHOICES)) + IN_LIST,
            "M(parts=[{'simulate': True}])",
        ),
        (
            as_inner(PURGE) + IN_LIST,
            "M(parts=[{'dry_run': True}])",
            model("dry_run: bool", name="Other") + model("parts: list[Other]"),
            "M(parts=[{'dry_run': True}])",
        ),
        (
            MODE.format("DRY") + model("mode: Mode"),
            "M(mode='dry')",
            MODE.format("TRIAL") + model("mode: Mode"),
            "M(mode='dry')",
        ),
    ],
)
def test_a_changed_model_converts_the_old_shape(read, old, value, new, expected, as_in_0_20):
    copy, worker = read(old, value, new, as_in_0_20)
    assert copy == eval(expected, vars(worker))


FORBIDS = "model_config = ConfigDict(extra='forbid')"
CENTS = "n: Annotated[int, AfterValidator(lambda euros: euros * 100)]"
TO_CENTS = converter("data['n'] *= 100")


@pytest.mark.parametrize(
    ("old", "value", "new", "expected"),
    [
        (PURGE, "M(dry_run=False)", model(FORBIDS), {}),
        (model("id: uuid.UUID = Field(default_factory=uuid.uuid4)"), "M()", model("pass"), {}),
        (
            PURGE,
            "M(dry_run=True)",
            model("dry_run: bool = Field(False, alias='d')"),
            {"dry_run": True},
        ),
        (PURGE, "M()", model("dry_run: bool = True", "n: int = 1"), {"dry_run": False, "n": 1}),
        (model("n: Judged"), "M(n=1)", model("n: Judged", "m: int = 2"), {"n": 1, "m": 2}),
        (model(CENTS), "M(n=3)", model(CENTS, "m: int = 2"), {"n": 300, "m": 2}),
        (
            model("n: int", *TO_CENTS),
            "M(n=3)",
            model("n: int", "m: int = 2", *TO_CENTS),
            {"n": 300, "m": 2},
        ),
        (
            record("n: int", "a: int = 1", "b: list = field(default_factory=list)"),
            "M(5)",
            record("n: int"),
            {"n": 5},
        ),
        (record("n: int = 1"), "M()", record("n: int = 2"), {"n": 1}),
    ],
)
def test_adding_or_deleting_a_default_keeps_the_other_values(read, old, value, new, expected):
    assert vars(read(old, value, new)[0]) == expected


def test_a_new_validator_judges_the_old_values(read):
    with pytest.raises(SerializationError, match="no longer valid: n"):
        read(model("n: int"), "M(n=1)", model("n: int", *CHECKED))


def test_a_model_that_only_pydantic_can_store_drops_no_value_either(read):
    pattern = "    _pattern: Any = PrivateAttr(default_factory=lambda: re.compile('a'))"
    assert read(PURGE + pattern, "M(dry_run=True)", PURGE + pattern)[0].dry_run
    with pytest.raises(SerializationError, match="dry_run"):
        read(PURGE + pattern, "M(dry_run=True)", RENAMED + pattern)


@pytest.mark.parametrize(
    ("source", "value"),
    [
        (model("at: datetime", "text: bytes"), "M(at='2030-01-01T00:00:00Z', text=b'a')"),
        (model("span: timedelta", "url: HttpUrl"), "M(span=90, url='https://example.org/')"),
        (MODE.format("DRY") + model("by: dict[Mode, Mode]"), "M(by={'dry': 'dry'})"),
        (model("n: Annotated[int, PlainSerializer(hex)] = Field(alias='number')"), "M(number=9)"),
        (model("root: list[int]", base="RootModel"), "M([1])"),
        (
            model("n: int", "model_config = ConfigDict(frozen=True)", name="I")
            + model("s: set[I]"),
            "M(s=[{'n': 1}])",
        ),
    ],
)
def test_tools_and_webhooks_show_a_model_as_its_own_json(release, source, value):
    shop = release(source)
    value = eval(value, vars(shop))
    with for_display():
        shown = as_json_value(JsonSerializer().loads(shop.serializer.dumps(value)))
    assert shown == value.model_dump(mode="json", by_alias=True)


def test_many_models_share_one_shape(release):
    shop = release(model("customer_number: int", "created_at: datetime"))
    values = [shop.M(customer_number=1, created_at=datetime.now(timezone.utc))] * 50
    assert shop.serializer.dumps(values).count(b"customer_number") == 2


def test_a_changed_strict_model_reads_the_old_values_as_json(read):
    old = model("at: str", "stock: dict[int, list[int]]")
    strict = "model_config = ConfigDict(strict=True)"
    new = model(strict, "at: date", "stock: dict[int, tuple[int, ...]]")
    value, _ = read(old, "M(at='2030-01-02', stock={7: [1, 2]})", new)
    assert (value.at.isoformat(), value.stock) == ("2030-01-02", {7: (1, 2)})


def test_tools_learn_the_private_fields_of_a_model_that_0_20_has_stored():
    whole, public = '{"cards":[{"n":1,"pin":"8642"}]}', '{"cards":[{"n":1}]}'
    # The leading space marks a payload that has tags.
    stored = b" " + json.dumps(["model", "shop.M", whole, {}, public]).encode()
    with for_display() as private:
        shown = JsonSerializer().loads(stored)
    assert (shown, private) == ({"cards": [{"n": 1}]}, [{"pin": "8642"}])
