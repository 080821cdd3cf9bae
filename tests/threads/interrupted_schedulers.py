"""Calls about schedulers, for test_interrupts.py to interrupt."""

from __future__ import annotations

import os
from collections.abc import Callable
from datetime import timedelta
from functools import partial

from tests.threads.interruption import PACKAGE, SCENARIOS, Scenario, Verb, World

SWEPT = tuple(
    os.path.join(PACKAGE, "core", "memory", *parts)
    for parts in (
        ("schedules.py",),
        ("ops", "schedule.py"),
        ("ops", "marks.py"),
    )
)


def pass_a_minute(world: World) -> None:
    world.clock.advance(seconds=60)
    world.manager.run_pending()


def set_the_clock_back(world: World) -> None:
    world.manager.schedulers.upsert("q", "s0", cron="* * * * *")
    world.clock.set_wall_clock(world.clock.now - timedelta(days=3))
    world.manager.run_pending()


CALLS: dict[str, Callable[[World], object]] = {
    "add": lambda world: world.manager.schedulers.upsert("q", "new", every=60),
    "change": lambda world: world.manager.schedulers.upsert("q", "s0", every=30),
    "change_clock": lambda world: world.manager.schedulers.upsert("q", "s0", cron="* * * * *"),
    "pause": lambda world: world.manager.schedulers.pause("q", "s0"),
    "suspend": lambda world: world.manager.backend.suspend_schedule("q", "s0"),
    "remove": lambda world: world.manager.schedulers.remove("q", "s0"),
    "run_now": lambda world: world.manager.schedulers.run_now("q", "s0"),
    "fire": pass_a_minute,
    "replan": set_the_clock_back,
}


def check_that_schedulers_fire(world: World) -> None:
    """Asserts that each scheduler that is not stopped fires in the second minute from now, and then
    removes the schedulers."""
    schedulers = world.manager.schedulers
    world.take_all()
    pass_a_minute(world)
    world.take_all()
    runs = {each.id: each.runs for each in schedulers.list("q")}
    pass_a_minute(world)
    world.take_all()
    for each in schedulers.list("q"):
        is_stopped = each.paused or each.suspended
        assert is_stopped or each.runs != runs[each.id], f"{each.id} does not fire"
        schedulers.remove("q", each.id)


def prepare(call: Callable[[World], object], schedulers: int, world: World) -> Verb:
    for number in range(schedulers):
        world.manager.schedulers.upsert("q", f"s{number}", every=60)
    world.aftermath = partial(check_that_schedulers_fire, world)
    return partial(call, world)


for name, call in CALLS.items():
    for count in (1, 3):
        SCENARIOS[f"{name}_with_{count}_schedulers"] = Scenario(
            partial(prepare, call, count), SWEPT, every_line=True, options={}
        )
SCENARIOS["fire_on_a_file"] = Scenario(
    partial(prepare, pass_a_minute, 2), SWEPT, every_line=False, options={"on_file": True}
)
