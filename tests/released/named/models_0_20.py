"""Pydantic models and dataclasses as arguments and results."""

import enum
from dataclasses import dataclass, field
from datetime import date, datetime, timezone
from decimal import Decimal
from typing import Generic, Literal, TypeVar
from uuid import UUID
from zoneinfo import ZoneInfo

from pydantic import (
    AliasChoices,
    BaseModel,
    ConfigDict,
    Field,
    HttpUrl,
    PrivateAttr,
    RootModel,
    field_validator,
)
from pydantic.alias_generators import to_camel

import bunqueue_py as bq

T = TypeVar("T")


class Status(enum.Enum):
    NEW = "new"
    PAID = "paid"


@dataclass(frozen=True)
class Address:
    city: str
    country: str = "IT"


@dataclass
class Parcel:
    to: Address
    status: Status = Status.NEW
    labels: list[str] = field(default_factory=list)
    dry_run: bool = False


class Line(BaseModel):
    sku: str
    price: Decimal
    quantity: int = 1


class Order(BaseModel):
    id: UUID
    placed_at: datetime
    lines: list[Line]
    status: Status = Status.NEW
    deliver_on: date | None = None
    address: Address | None = None


class Customer(BaseModel):
    model_config = ConfigDict(alias_generator=to_camel, frozen=True)

    full_name: str
    home_page: HttpUrl | None = None

    @field_validator("full_name")
    @classmethod
    def strip(cls, name):
        return name.strip()


class Renamed(BaseModel):
    simulate: bool = Field(False, validation_alias=AliasChoices("simulate", "dry_run"))
    user_id: int = Field(serialization_alias="userId")


class Price(BaseModel):
    """Its validator would change the value again, so the model is stored field by field."""

    cents: int

    @field_validator("cents")
    @classmethod
    def from_euros(cls, euros):
        return euros * 100


class Login(BaseModel):
    user: str
    hint: str = Field("", exclude=True)
    _tries: int = PrivateAttr(0)


class Open(BaseModel):
    model_config = ConfigDict(extra="allow")

    kind: Literal["open"] = "open"


class Page(BaseModel, Generic[T]):
    items: list[T]


class Scores(RootModel[dict[str, float]]):
    pass


@dataclass
class Shipment:
    line: Line
    parcel: Parcel


def login():
    model = Login(user="ali", hint="a cave")
    model._tries = 2
    return model


LINE = Line(sku="tea", price=Decimal("9.50"))
PARCEL = Parcel(Address("Rome"), Status.PAID, ["fragile"], dry_run=True)
VALUES = {
    "dataclass with defaults": Parcel(Address("Rome")),
    "dataclass": PARCEL,
    "model in a dataclass": Shipment(LINE, PARCEL),
    "model": Order(
        id=UUID(int=17),
        placed_at=datetime(2029, 12, 31, tzinfo=timezone.utc),
        lines=[LINE, Line(sku="cup", price=Decimal(4), quantity=2)],
        status=Status.PAID,
        address=Address("Oslo", "NO"),
    ),
    "named zone": Order(
        id=UUID(int=18), placed_at=datetime(2029, 7, 1, tzinfo=ZoneInfo("Europe/Rome")), lines=[]
    ),
    "aliases": Customer(fullName=" Ada ", homePage="https://example.com/ada"),
    "alias choices": Renamed(dry_run=True, user_id=7),
    "validator that converts": Price(cents=3),
    "excluded and private": login(),
    "extra fields": Open(colour="red"),
    "generic": Page[Line](items=[LINE]),
    "root": Scores({"ada": 0.5}),
}
Value = Parcel | Shipment | Order | Customer | Renamed | Price | Login | Open | Page[Line] | Scores

tasks = bq.Tasks(attempts=1)


@tasks.task(queue="models", name="echo")
def echo(value: Value) -> Value:
    return value


def add_jobs(h):
    """Each value is the result of a completed job, and the argument of a waiting one."""
    for name, value in VALUES.items():
        echo.using(custom_id=f"completed: {name}").delay(value)
    with tasks.workers():
        h.run_until_idle()
    for name, value in VALUES.items():
        echo.using(custom_id=f"waiting: {name}").delay(value)


def is_same(found, value):
    def details(each):
        zone = each.placed_at.tzname() if isinstance(each, Order) else None
        return type(each), getattr(each, "model_fields_set", None), zone

    return found == value and details(found) == details(value)


def run_jobs(h):
    """Returns, for each job, whether it ends with the value that it was given."""
    with tasks.workers():
        h.run_until_idle()
    return {
        job.custom_id: is_same(job.result(timeout=0), VALUES[job.custom_id.partition(": ")[2]])
        for job in h.queue("models").iter_jobs()
    }
