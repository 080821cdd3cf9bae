"""Typical pydantic models as arguments, results, values of steps and signals."""

import enum
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal
from typing import Annotated, Generic, Literal, TypeVar
from uuid import UUID

from pydantic import BaseModel, ConfigDict, Field, HttpUrl, RootModel, field_validator
from pydantic.alias_generators import to_camel

import bunqueue_py as bq
from bunqueue_py import steps

T = TypeVar("T")


class Shown:
    def __repr__(self):
        """The same text with every version of pydantic."""
        return f"{type(self).__name__} with {sorted(self.model_fields_set)}"


class Status(str, enum.Enum):
    NEW = "new"
    PAID = "paid"


class Line(Shown, BaseModel):
    sku: str
    price: Decimal
    quantity: int = 1


class Order(Shown, BaseModel):
    id: UUID
    placed_at: datetime
    lines: list[Line]
    status: Status = Status.NEW
    deliver_on: date | None = None
    labels: dict[str, int] = Field(default_factory=dict)


class Customer(Shown, BaseModel):
    model_config = ConfigDict(alias_generator=to_camel, frozen=True)

    full_name: str
    home_page: HttpUrl | None = None

    @field_validator("full_name")
    @classmethod
    def strip(cls, name):
        return name.strip()


class Renamed(Shown, BaseModel):
    user_id: int = Field(serialization_alias="userId")


class Card(Shown, BaseModel):
    kind: Literal["card"] = "card"
    last_digits: str


class Transfer(Shown, BaseModel):
    kind: Literal["transfer"] = "transfer"
    within: timedelta


class Payment(Shown, BaseModel):
    method: Annotated[Card | Transfer, Field(discriminator="kind")]


class Event(Shown, BaseModel):
    model_config = ConfigDict(extra="allow")

    type: str
    body: bytes = b""
    position: tuple[float, float] = (0, 0)


class Category(Shown, BaseModel):
    name: str
    children: list["Category"] = []


class Page(Shown, BaseModel, Generic[T]):
    items: list[T]


class Ids(Shown, RootModel[list[int]]):
    pass


ORDER = Order(
    id=UUID(int=7),
    placed_at=datetime(2029, 12, 31, 23, 59, 1, 5, tzinfo=timezone(timedelta(hours=2))),
    lines=[Line(sku="naïve \U0001f600", price="1.10"), Line(sku="b", price=20, quantity=3)],
    status=Status.PAID,
)
PAYMENT = Payment(method=Transfer(within=timedelta(days=2)))
MODELS = {
    "nested": ORDER,
    "aliases": Customer(fullName=" Ada ", homePage="https://example.com/ada"),
    "output alias": Renamed(user_id=3),
    "union": PAYMENT,
    "extra fields": Event(type="click", body=b"text", position=(1.5, 2), source={"ids": [1]}),
    "recursive": Category(name="all", children=[Category(name="books")]),
    "generic": Page[Line](items=ORDER.lines),
    "root": Ids([1, 2]),
    "list": ORDER.lines,
}
Model = Order | Customer | Renamed | Payment | Event | Category | Page[Line] | Ids | list[Line]

tasks = bq.Tasks(attempts=1)


def check(found, expected):
    assert (type(found), found) == (type(expected), expected)
    if isinstance(found, BaseModel):
        assert found.model_dump(exclude_unset=True) == expected.model_dump(exclude_unset=True)
    return found


@tasks.task(queue="models")
def echo(name: str, model: Model) -> Model:
    return check(model, MODELS[name])


@tasks.task(queue="models")
def fulfil(order: Order, waits_for: str) -> Order:
    check(steps.run("pay", lambda: PAYMENT), PAYMENT)
    if waits_for == "time":
        steps.sleep("in transit", timedelta(hours=5))
    elif waits_for == "signal":
        check(steps.wait("approval", timedelta(days=3)), PAYMENT)
    else:
        child = steps.start("copy", echo.using(delay=timedelta(hours=4)).node("nested", order))
        check(child.result(), ORDER)
    return check(order, ORDER)


def run_jobs(h):
    with tasks.on(h.manager), tasks.workers():
        assert h.queue("models").get_job(custom_id="model signal").signal("approval", PAYMENT)
        h.advance(hours=12)
        for job in h.manager.iter_jobs("models"):
            check(job.result(timeout=0), MODELS[job.data.get("name", "nested")])
        return h.manager.counts("models").completed
