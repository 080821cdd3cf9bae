"""After Ctrl-C at any line of the code for schedulers, every listed scheduler still fires."""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import suppress
from itertools import count

import pytest

from tests.threads.interruption import PACKAGE, Trap, World

SWEPT = tuple(
    os.path.join(PACKAGE, "engines", "memory", *parts)
    for parts in (
        ("registries", "schedules.py"),
        ("ops", "schedule.py"),
        ("ops", "persistence", "marks.py"),
    )
)


def pass_a_minute(world: World) -> None:
    world.clock.advance(seconds=60)
    world.manager.run_pending()


CALLS: dict[str, Callable[[World], object]] = {
    "add": lambda world: world.manager.schedulers.upsert("q", "new", every=60),
    "change": lambda world: world.manager.schedulers.upsert("q", "s0", every=30),
    "change_clock": lambda world: world.manager.schedulers.upsert("q", "s0", cron="* * * * *"),
    "pause": lambda world: world.manager.schedulers.pause("q", "s0"),
    "remove": lambda world: world.manager.schedulers.remove("q", "s0"),
    "fire": pass_a_minute,
}


def silent_schedulers(world: World) -> list[str]:
    """The schedulers that are not paused and yet do not fire in the second minute from now."""
    world.take_all()
    pass_a_minute(world)
    world.take_all()
    runs = {each.id: each.runs for each in world.manager.schedulers.list("q")}
    pass_a_minute(world)
    world.take_all()
    after = world.manager.schedulers.list("q")
    return [each.id for each in after if not each.paused and each.runs == runs[each.id]]


@pytest.mark.slow
@pytest.mark.parametrize("schedulers", [1, 3])
@pytest.mark.parametrize("name", CALLS)
def test_ctrl_c_at_any_line_stops_no_scheduler(name: str, schedulers: int) -> None:
    for line in count(1):
        world = World()
        with world.manager:
            for number in range(schedulers):
                world.manager.schedulers.upsert("q", f"s{number}", every=60)
            with suppress(KeyboardInterrupt), Trap(line, KeyboardInterrupt, SWEPT) as trap:
                CALLS[name](world)
            assert not silent_schedulers(world), f"after Ctrl-C at {trap.hit}"
        if trap.hit is None:
            break
    assert line > 5, "the sweep saw no lines"
