"""Fields with `repr=False` or `exclude=True` are stored, but not shown."""

from dataclasses import dataclass, field

import pytest

from bunqueue_py import JsonSerializer
from bunqueue_py.core.util.display import as_json_value
from bunqueue_py.core.util.json_tags import for_display
from tests.support.dashboard import client, crawl

pydantic = pytest.importorskip("pydantic")
PRIVATE = "private-value"


@dataclass(frozen=True)
class Card:
    holder: str = "ada"
    number: str = field(default=PRIVATE, repr=False)


class Account(pydantic.BaseModel):
    holder: str = "ada"
    pin: str = pydantic.Field(PRIVATE, repr=False, alias="Pin")


class Order(pydantic.BaseModel):
    pin: str = "public"
    accounts: list[Account]
    card: Card


class Noted(pydantic.BaseModel):
    account: Account
    note: str = pydantic.Field(exclude=True)


ADA = {"holder": "ada"}
CASES = {
    "dataclass": (Card(), ADA),
    "model": (Account(), ADA),
    "nested": (
        Order(accounts=[Account()], card=Card()),
        {"pin": "public", "accounts": [ADA], "card": ADA},
    ),
    "by fields": (Noted(account=Account(), note=PRIVATE), {"account": ADA}),
}
cases = pytest.mark.parametrize(("value", "shown"), CASES.values(), ids=CASES)


def register(serializer):
    for cls in (Card, Account, Order, Noted):
        serializer.register(cls)
    return serializer


@cases
def test_private_fields_are_left_out_with_and_without_the_class(value, shown):
    writer = register(JsonSerializer())
    stored = writer.dumps(value)
    assert writer.loads(stored) == value
    for reader in (writer, JsonSerializer()):
        with for_display():
            assert as_json_value(reader.loads(stored)) == shown
    assert as_json_value(value) == shown  # as pickle would return it


@cases
@pytest.mark.parametrize("hide", [(), False])
def test_the_dashboard_neither_shows_nor_finds_private_fields(manager, value, shown, hide):
    register(manager.backend.serializer)
    job = manager.push("q", value)
    manager.ack(manager.pull("q"), value)
    web = client(manager, hide=hide)
    assert PRIVATE not in crawl(web)
    assert job.id in web.get("?page=jobs&text=ada").text
    if hide is not False:
        assert job.id not in web.get(f"?page=jobs&text={PRIVATE}").text
