"""An error that background work keeps retrying is in `health()`, and once in the log."""

import pytest

from bunqueue_py import Queue, QueueManager
from bunqueue_py.testing import VirtualClock


def broken(*_):
    raise RuntimeError("lasting")


@pytest.mark.parametrize(
    ("function", "subject"),
    [
        ("registries.schedules.Schedules.due", "'schedules'"),
        ("ops.schedule.plan_firing", "'often'"),
    ],
)
def test_a_persistent_error_is_logged_once_and_cleared_by_the_next_success(
    function, subject, monkeypatch, caplog
):
    def pass_minutes(minutes):
        for _ in range(minutes):
            clock.advance(minutes=1)
            manager.run_pending()

    clock = VirtualClock()
    with QueueManager(clock=clock, background=False) as manager:
        Queue("q", manager).schedulers.upsert("often", every=60)
        with monkeypatch.context() as patch:
            patch.setattr(f"bunqueue_py.core.memory.{function}", broken)
            pass_minutes(4)
        (problem,) = manager.health().problems
        assert subject in problem
        assert "RuntimeError: lasting" in problem
        assert [record.levelname for record in caplog.records] == ["ERROR"]
        pass_minutes(1)
        assert manager.health().ok
        assert manager.counts().waiting == 1
