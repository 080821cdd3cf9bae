"""Two releases of an application, deployed in each order of web process, workers and downtime."""

import sys
from contextlib import contextmanager
from datetime import datetime, timedelta, timezone
from itertools import count, permutations
from types import ModuleType

import pytest

from bunqueue_py import Tasks
from bunqueue_py.testing import Harness

pytest.importorskip("pydantic")

BOTH = """
@tasks.task
def purge(): done("purge")

@tasks.task
def invoices(is_real: bool): done("invoices", is_real)

@tasks.task
def digest(style: str): done("digest", style)

@tasks.task
def ship(order: Order): done("ship", *vars(order).values())

@tasks.task
def clean(request: Cleaning): done("clean", *vars(request).values())

@tasks.task
def export(request: Export): done("export", *vars(request).values())

@tasks.task(unique_by="item", debounce=5, max_wait=60)
def publish(item: str, price: int): done("publish", price)
"""
OLD = f"""
from dataclasses import dataclass
from pydantic import BaseModel

@dataclass
class Order:
    item: str
    fax: str = ""

class Cleaning(BaseModel):
    dry_run: bool = False

class Export(BaseModel):
    zipped: bool = False
{BOTH}
tasks.schedule("purge", purge, cron="0 15 * * *")
tasks.schedule("invoices", invoices, args=[False], cron="0 * * * *")
tasks.schedule("digest", digest, args=["old"], cron="30 15 * * *")

def serve():
    ship.delay(Order("tea"))
    clean.delay(Cleaning(dry_run=True))
    export.delay(Export(zipped=True))
    publish.delay("tea", 3)
"""
NEW = f"""
from dataclasses import dataclass
from pydantic import AliasChoices, BaseModel, Field

@dataclass
class Order:
    item: str
    gift: bool = False

class Cleaning(BaseModel):
    simulate: bool = False

class Export(BaseModel):
    packed: bool = Field(False, validation_alias=AliasChoices("packed", "zipped"))
{BOTH}
@tasks.task
def welcome(): done("welcome")

tasks.schedule("invoices", invoices, args=[True], cron="0 6 1 * *")
tasks.schedule("digest", digest, args=["new"], cron="30 15 * * *")

def serve():
    ship.delay(Order("cake", gift=True))
    welcome.delay()
    publish.delay("tea", 4)
"""
STEPS = ("new web", "new worker", "old worker", "downtime")


class Site:
    """Starts one process after the other on the same storage."""

    def __init__(self, path, monkeypatch):
        self.now = datetime(2030, 1, 14, 13, 5, tzinfo=timezone.utc)
        #: (release, task, *values) of each run
        self.runs = []
        self._path, self._monkeypatch, self._seeds = path, monkeypatch, count()

    @contextmanager
    def process(self, release):
        with Harness(self._path, start=self.now, seed=next(self._seeds), raise_errors=False) as h:
            h.join()  # The storage is shared.
            shop = ModuleType("shop_of_test")
            self._monkeypatch.setitem(sys.modules, shop.__name__, shop)
            shop.tasks = Tasks(h.manager)
            shop.done = lambda *what: self.runs.append((release, *what))
            exec({"old": OLD, "new": NEW}[release], vars(shop))
            yield h, shop
            self.now = h.now + timedelta(seconds=1)

    def take(self, step, minutes=1):
        if step == "downtime":
            self.now += timedelta(hours=3)
            return
        release, role = step.split()
        with self.process(release) as (h, shop):
            if role == "web":
                shop.serve()
                h.advance(seconds=2)
            else:
                with shop.tasks.workers():
                    h.advance(minutes=minutes)

    def runs_of(self, task):
        return [(release, *values) for release, name, *values in self.runs if name == task]


@pytest.mark.not_on("shared", reason="each process opens the storage as its owner")
@pytest.mark.parametrize("order", list(permutations(STEPS)), ids=", ".join)
def test_the_right_jobs_run_with_the_right_data(path, monkeypatch, order):
    site = Site(path, monkeypatch)
    for step in ("old worker", "old web", *order):
        site.take(step)
    site.take("new worker", minutes=7)

    assert ("new",) not in site.runs_of("purge")
    assert not any(is_real for _, is_real in site.runs_of("invoices"))
    assert site.runs_of("digest") in ([("old", "old")], [("new", "new")])
    assert site.runs_of("welcome") == [("new",)]
    tea, cake = sorted(site.runs_of("ship"), key=lambda run: run[1], reverse=True)
    assert (tea[1], cake) == ("tea", ("new", "cake", True))
    assert [packed for _, packed in site.runs_of("export")] == [True]
    assert [price for _, price in site.runs_of("publish")] in ([4], [3, 4])
    with site.process("new") as (h, _):
        left = [(job.name, job.failed_reason) for job in h.queue("default").get_jobs("failed")]
    assert (site.runs_of("clean"), left) in (
        ([("old", True)], []),
        ([], [("clean", "undecodable")]),
    )
