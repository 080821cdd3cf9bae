"""Models, dataclasses and enums as the arguments and results of tasks."""

from __future__ import annotations

import sys
from dataclasses import dataclass
from datetime import datetime
from enum import Enum
from types import ModuleType
from typing import TYPE_CHECKING, Annotated, Any, Literal, TypedDict
from uuid import UUID, uuid4
from zoneinfo import ZoneInfo

import pytest

from bunqueue_py import JsonSerializer, ManagerConfig, SerializationError, Tasks
from bunqueue_py.testing import Harness

if TYPE_CHECKING:
    from collections.abc import Sequence

try:
    import pydantic
    from pydantic import BaseModel, Field, HttpUrl, PrivateAttr, SecretStr
except ImportError:
    pytest.skip("needs pydantic", allow_module_level=True)


class Size(Enum):
    SMALL = 1


class Color(Enum):
    RED = "red"


@dataclass
class Box:
    size: Size
    inside: list[Box]


class Shelf(TypedDict):
    box: Box


class Line(BaseModel):
    item: str
    count: int = 1


class GiftLine(Line):
    card: str = "Happy birthday"


class Order(BaseModel):
    number: int = Field(alias="orderNumber")
    lines: list[Line] = []
    note: str | None = None


class Account(BaseModel):
    name: str = Field("ada", serialization_alias="userName")
    password: SecretStr | None = None
    anything: Any = None
    _visits: int = PrivateAttr(0)


class Login(BaseModel):
    password: SecretStr

    def __eq__(self, other):
        return True


class Upload(BaseModel):
    user_id: int = Field(validation_alias="userId", serialization_alias="user")
    copy_to: str = None
    picture: bytes = b""
    source: HttpUrl | None = None
    most: float = float("inf")
    parts: list[Part] = []
    _token: str = "private"


class Part(BaseModel):
    size: Size = Field(validation_alias="partSize")


class Visit(BaseModel):
    at: datetime


def upload():
    return Upload(
        userId=1, picture=b"\x89PNG", source="https://example.org/", parts=[{"partSize": 1}]
    )


@pytest.fixture
def tasks(h):
    return Tasks(h.manager)


def run(h, tasks, job):
    with tasks.workers():
        h.run_until_idle()
    return job.refresh()


def test_the_classes_in_the_hints_need_no_registration(h, tasks):
    @tasks.task
    def ship(
        order: Order | None,
        shelves: Sequence[Annotated[Shelf, "exit()"]],
        color: Literal[Color.RED, "exit()"],
    ) -> tuple[Line, Box]:
        assert (type(order), color) == (Order, Color.RED)
        return order.lines[0], shelves[0]["box"]

    box = Box(Size.SMALL, [Box(Size.SMALL, [])])
    job = ship.delay(Order(orderNumber=7, lines=[Line(item="tea")]), [{"box": box}], Color.RED)
    assert run(h, tasks, job).result() == (Line(item="tea"), box)
    assert h.manager.backend.serializer.registered() == []


def test_hints_convert_nothing_and_allow_nothing_else(h, tasks):
    @tasks.task
    def kind_of(order: Order, other=None) -> str:
        return type(order).__name__

    with pytest.raises(SerializationError, match=r"\$\.other.*type hints"):
        kind_of.delay({}, Account())
    assert run(h, tasks, kind_of.delay({"orderNumber": 7})).result() == "dict"


def test_the_worker_knows_which_fields_were_set(h, tasks):
    @tasks.task
    def changes(order: Order) -> dict:
        return order.model_dump(exclude_unset=True)

    order = Order(orderNumber=7, lines=[Line(item="tea"), Line(item="jam", count=1)])
    assert run(h, tasks, changes.delay(order)).result() == order.model_dump(exclude_unset=True)


def with_visits():
    account = Account()
    account._visits = 3
    return account


@pytest.mark.parametrize(
    ("make", "path"),
    [
        (lambda: Account(password="hunter2"), "$.value.password"),
        (lambda: Login(password="hunter2"), "$.value.password"),
        (lambda: Account(anything=[Color.RED]), "$.value.anything[0]"),
        (lambda: Account(anything=object()), "$.value.anything"),
        (lambda: Order.model_construct(note="hunter2"), "$.value.number"),
        (lambda: Order(orderNumber=1, lines=[GiftLine(item="tea")]), "$.value.lines[0]"),
    ],
)
def test_a_model_that_would_change_is_refused_with_its_field(h, tasks, make, path):
    @tasks.task
    def take(value: Account | Order | Login) -> None: ...

    with pytest.raises(SerializationError) as caught:
        take.delay(make())
    assert (caught.value.path, h.manager.counts().total) == (path, 0)
    assert "hunter2" not in str(caught.value)


def test_a_model_that_its_own_json_would_change_arrives_unchanged(h, tasks):
    @tasks.task
    def echo(account: Account) -> Account:
        return account

    for account in (with_visits(), Account(anything=(1, b"\x89PNG"))):
        assert run(h, tasks, echo.delay(account)).result() == account


def test_a_model_with_input_aliases_binary_data_and_loose_defaults_arrives(h, tasks):
    @tasks.task
    def echo(value: Upload) -> Upload:
        return value

    result = run(h, tasks, echo.delay(upload())).result()
    assert (result, result.model_fields_set) == (upload(), upload().model_fields_set)


def serializer_of(*classes):
    serializer = JsonSerializer()
    for cls in classes:
        serializer.register(cls)
    return serializer


@pytest.mark.engine_independent
def test_only_allowed_models_and_the_classes_of_their_fields_are_built():
    stored = serializer_of(Upload).dumps(upload())
    assert serializer_of(Upload).loads(stored) == upload()
    with pytest.raises(SerializationError, match="Upload, which is not registered"):
        serializer_of(Part).loads(stored)
    with pytest.raises(SerializationError, match="Line, which is not registered"):
        serializer_of(Upload).loads(stored.replace(b".Part", b".Line"))


@pytest.mark.engine_independent
def test_a_time_in_the_repeated_hour_keeps_its_instant():
    serializer = serializer_of(Visit)
    for fold in (0, 1):
        at = datetime(2026, 10, 25, 2, 30, fold=fold, tzinfo=ZoneInfo("Europe/Berlin"))
        assert serializer.loads(serializer.dumps(Visit(at=at))).at.timestamp() == at.timestamp()


@pytest.mark.engine_independent
def test_a_model_that_contains_itself_twice_is_refused():
    account = Account()
    account.anything = [account, account]
    with pytest.raises(SerializationError, match=r"\$\.anything\[0\]: it is a cycle"):
        serializer_of(Account).dumps(account)


@pytest.mark.slow
def test_a_sqlmodel_row_arrives_unless_a_commit_has_expired_it(h, tasks):
    sqlmodel = pytest.importorskip("sqlmodel")

    class Base(sqlmodel.SQLModel, registry=sqlmodel.main.registry()): ...

    class Customer(Base, table=True):
        id: UUID = sqlmodel.Field(default_factory=uuid4, primary_key=True)
        name: str | None = None

    @tasks.task
    def rename(customer):
        customer.name += "!"
        return customer.id.hex, customer.name

    h.manager.backend.serializer.register(Customer)
    engine = sqlmodel.create_engine("sqlite://")
    Base.metadata.create_all(engine)
    with sqlmodel.Session(engine) as session:
        session.add(customer := Customer(name="Ada"))
        session.commit()
        with pytest.raises(SerializationError, match=r"customer\.id: .*refresh the row"):
            rename.delay(customer)
        session.refresh(customer)
        assert run(h, tasks, rename.delay(customer)).result() == (customer.id.hex, "Ada!")
    engine.dispose()


@pytest.mark.engine_independent
def test_a_field_that_a_pydantic_dataclass_has_gained_gets_its_default():
    @pydantic.dataclasses.dataclass
    class Mail:
        to: str

    stored = serializer_of(Mail).dumps(Mail("ada"))

    @pydantic.dataclasses.dataclass
    class Mail:
        to: str
        is_urgent: bool = Field(default=False)
        copies: list[str] = Field(default_factory=list)

    assert serializer_of(Mail).loads(stored) == Mail("ada")

    @pydantic.dataclasses.dataclass
    class Mail:
        to: str
        subject: str = Field(min_length=1)

    with pytest.raises(SerializationError, match=r"without a value or default: \['subject'\]"):
        serializer_of(Mail).loads(stored)


@pytest.mark.engine_independent
def test_a_model_stored_by_its_fields_gains_defaults_and_loses_no_field():
    class Mail(BaseModel):
        body: bytes

    stored = serializer_of(Mail).dumps(Mail(body=b"\xff"))

    class Mail(BaseModel):
        body: bytes
        copies: list[str] = []
        _tries: int = 0

    mail = serializer_of(Mail).loads(stored)
    assert (mail, mail.model_fields_set) == (Mail(body=b"\xff"), {"body"})

    class Mail(BaseModel):
        text: str = ""

    with pytest.raises(SerializationError, match="no field takes the value of body"):
        serializer_of(Mail).loads(stored)


def test_a_field_with_an_alias_for_output_survives(tasks):
    @tasks.task
    def take(account: Account) -> None: ...

    assert take.delay(Account(name="eve")).refresh().data == {"account": Account(name="eve")}


SHOP = """
from pydantic import BaseModel, field_validator
class Item(BaseModel):
    count: int

    @field_validator("count")
    @classmethod
    def at_most_{most}(cls, count):
        assert count <= {most}, "too many"
        return count
@tasks.task
def take(item: Item) -> int:
    assert type(item) is Item
    return item.count
"""


def load(monkeypatch, name, tasks, most):
    """Imports `SHOP` under that name, or reloads it."""
    monkeypatch.setitem(sys.modules, name, sys.modules.get(name) or ModuleType(name))
    module = sys.modules[name]
    module.tasks = tasks
    exec(compile(SHOP.format(most=most), name, "exec", dont_inherit=True), vars(module))
    return module


def test_a_model_that_no_longer_validates_is_a_dead_letter_until_it_does(
    h, tasks, monkeypatch, engine
):
    shop = load(monkeypatch, "shop_of_test", tasks, most=9)
    job = shop.take.delay(shop.Item(count=5))
    with tasks.workers():
        load(monkeypatch, "shop_of_test", tasks, most=3)
        h.run_until_idle(raise_errors=False)
        if engine == "shared":  # The owner's process may be of another release.
            assert job.refresh().state == "delayed"
            h.advance(minutes=6, raise_errors=False)
        assert (job.refresh().state, job.failed_reason) == ("failed", "undecodable")
        assert "count: Assertion failed, too many" in job.error
        load(monkeypatch, "shop_of_test", tasks, most=9)
        job.retry()
        h.run_until_idle()
    assert job.result() == 5


@pytest.mark.engine_independent
def test_a_class_is_found_in_another_module_once_it_has_left_its_own(monkeypatch):
    with Harness() as h:
        old = load(monkeypatch, "old_of_test", Tasks(h.manager), most=9)
        old.take.spec(None)
        stored = h.manager.backend.serializer.dumps(old.Item(count=5))
    serializer = JsonSerializer()
    new = serializer.register(load(monkeypatch, "new_of_test", Tasks(), most=9).Item)
    with pytest.raises(SerializationError, match="not registered"):
        serializer.loads(stored)
    del old.Item
    assert serializer.loads(stored) == new(count=5)
    assert b"old_of_test.Item" in stored


def test_the_harness_gets_the_registered_classes_of_the_tasks(h, tmp_path):
    serializer = JsonSerializer()
    serializer.register(Line)
    tasks = Tasks(tmp_path / "unused.db", config=ManagerConfig(serializer=serializer))

    @tasks.task
    def item_of(line):
        return line.item

    with tasks.on(h.manager):
        assert run(h, tasks, item_of.delay(Line(item="tea"))).result() == "tea"
    assert not (tmp_path / "unused.db").exists()


def test_the_harness_takes_a_config_and_shares_no_classes_with_another():
    with Harness(config=ManagerConfig(max_data_bytes=2_000)) as h:
        h.manager.backend.serializer.register(Size)
        with pytest.raises(SerializationError, match="max_data_bytes is 2,000"):
            h.queue("q").add("n", "x" * 3_000)
    with Harness() as h, pytest.raises(SerializationError):
        h.queue("q").add("n", Size.SMALL)


def test_a_model_is_the_next_tasks_argument(h, tasks):
    @tasks.task
    def load(number: int) -> Order:
        return Order(orderNumber=number, lines=[Line(item="tea")])

    @tasks.task
    def items(orders: list[Order]) -> list[str]:
        return [f"{order.number}: {order.lines[0].item}" for order in orders]

    job = items.delay([load.result_of(1), load.result_of(2)])
    assert run(h, tasks, job).result() == ["1: tea", "2: tea"]
