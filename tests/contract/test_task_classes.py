"""Models, dataclasses and enums as the arguments and results of tasks."""

from __future__ import annotations

import json
import sys
from dataclasses import dataclass
from enum import Enum
from types import ModuleType
from typing import TYPE_CHECKING, Annotated, Any, Literal, TypedDict

import pytest

from bunqueue_py import JsonSerializer, ManagerConfig, SerializationError, Tasks
from bunqueue_py.testing import Harness

if TYPE_CHECKING:
    from collections.abc import Sequence

try:
    from pydantic import BaseModel, Field, PrivateAttr, SecretStr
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
        (lambda: Account(anything=(1, 2)), "$.value.anything"),
        (lambda: Account(anything=object()), "$.value"),
        (with_visits, "$.value._visits"),
        (lambda: Order.model_construct(orderNumber="hunter2"), "$.value.orderNumber"),
        (lambda: Order(orderNumber=1, lines=[GiftLine(item="tea")]), "$.value.lines[0]"),
    ],
)
def test_a_model_that_would_change_is_refused_with_its_field(h, tasks, make, path):
    @tasks.task
    def take(value: Account | Order) -> None: ...

    with pytest.raises(SerializationError) as caught:
        take.delay(make())
    assert (caught.value.path, h.manager.counts().total) == (path, 0)
    assert "hunter2" not in str(caught.value)


def test_a_field_with_an_alias_for_output_survives(tasks):
    @tasks.task
    def take(account: Account) -> None: ...

    assert take.delay(Account(name="eve")).refresh().data == {"account": Account(name="eve")}


SHOP = """
from pydantic import BaseModel, Field
class Item(BaseModel):
    count: int = Field(le={most})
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


def test_a_model_that_no_longer_validates_is_a_dead_letter_until_it_does(h, tasks, monkeypatch):
    shop = load(monkeypatch, "shop_of_test", tasks, most=9)
    job = shop.take.delay(shop.Item(count=5))
    with tasks.workers():
        load(monkeypatch, "shop_of_test", tasks, most=3)
        h.run_until_idle()
        assert (job.refresh().state, job.failed_reason) == ("failed", "undecodable")
        assert "count: Input should be less than or equal to 3" in job.error
        load(monkeypatch, "shop_of_test", tasks, most=9)
        job.retry()
        h.run_until_idle()
    assert job.result() == 5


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
    assert json.loads(stored)[:2] == ["model", "old_of_test.Item"]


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
