"""A file's owner warns when the system clock has jumped ahead."""

import time
from datetime import datetime, timedelta, timezone

import pytest

from bunqueue_py import Queue, QueueManager
from bunqueue_py.clock import SystemClock
from bunqueue_py.engines.shared.keeper import to_keeper

PAST = datetime(2020, 1, 1, tzinfo=timezone.utc)
DAY_MS = 86_400_000


def write(manager):
    manager.push("mail", delay=10**7)
    manager.flush()


@pytest.mark.parametrize("background", [True, False])
@pytest.mark.parametrize(
    ("wall_ms", "timeline_ms", "expected"),
    [(70_000, 0, 1), (50_000, 0, 0), (-DAY_MS, 0, 0), (DAY_MS, DAY_MS, 0)],
    ids=["ahead", "a little ahead", "back", "sleep"],
)
def test_only_a_jump_ahead_warns(path, caplog, background, wall_ms, timeline_ms, expected):
    clock, real = SystemClock(), SystemClock()
    has_jumped = False
    clock.wall_ms = lambda: real.wall_ms() + has_jumped * wall_ms
    clock.timeline_ms = lambda: real.timeline_ms() + has_jumped * timeline_ms
    with QueueManager(path, clock=clock, background=background) as manager:
        has_jumped = True
        write(manager)
        write(manager)
    assert caplog.text.count("jumped ahead") == expected


def test_a_virtual_clock_does_not_warn(path, caplog, clock):
    with QueueManager(path, clock=clock, background=False) as manager:
        clock.set_wall_clock(clock.now + timedelta(days=10))
        write(manager)
    assert "jumped ahead" not in caplog.text


def test_a_mocked_clock_does_not_warn(path, caplog, monkeypatch):
    now_ns = SystemClock().wall_ms() * 10**6
    monkeypatch.setattr(time, "time_ns", lambda: now_ns)
    with QueueManager(path) as manager:
        now_ns += DAY_MS * 10**6
        write(manager)
    assert "jumped ahead" not in caplog.text


@pytest.mark.parametrize("module, name", [("freezegun", "freeze_time"), ("time_machine", "travel")])
def test_a_date_that_a_test_sets_does_not_warn(path, caplog, module, name):
    freeze = getattr(pytest.importorskip(module), name)
    with freeze(PAST, tick=True) as date, QueueManager(path, background=False) as manager:
        date.move_to(PAST + timedelta(days=10))
        write(manager)
    with QueueManager(path, background=False) as manager, freeze(PAST.replace(2200), tick=True):
        write(manager)
    assert "jumped ahead" not in caplog.text


KEEPER = """
import os, runpy, time
real = time.time_ns
time.time_ns = lambda: real() + os.path.exists({flag!r}) * 10 * 86_400 * 10**9
runpy.run_path({program!r}, run_name="__main__")
"""


@pytest.mark.slow
def test_the_warnings_of_a_keeper_reach_the_application_once(path, tmp_path, caplog, monkeypatch):
    flag = tmp_path / "jumped"
    program = tmp_path / "keeper.py"
    program.write_text(KEEPER.format(flag=str(flag), program=to_keeper._PROGRAM))
    monkeypatch.syspath_prepend(to_keeper._package_folder())
    monkeypatch.setattr(to_keeper, "_PROGRAM", str(program))
    monkeypatch.setenv("BUNQUEUE_KEEPER", "1")
    with QueueManager(path, share=True) as manager:
        Queue("mail", manager).add("checked by both processes", delay=60, ttl=30)
        flag.touch()
        write(manager)
    assert caplog.text.count("jumped ahead by 10 days") == 1
    assert caplog.text.count("will expire before it is due") == 1
