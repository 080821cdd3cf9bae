"""An add-on may be used for the first time at any point, such as during a close or a fork."""

import sqlite3
import threading
from contextlib import closing
from unittest import mock

import pytest

import bunqueue_py
from bunqueue_py import QueueManager
from bunqueue_py.core.memory.ops.locking import transact
from bunqueue_py.testing import Harness
from tests.support.waiting import TIMEOUT


def test_a_relay_that_starts_during_the_close_ends_with_it(tmp_path):
    manager = QueueManager()
    engine = manager._engine
    with closing(sqlite3.connect(tmp_path / "shop.db")) as shop:

        def add_in_a_transaction(deadline):
            with manager.joining(shop):
                manager.push("q")

        engine.finish_webhooks = add_in_a_transaction
        manager.close()
        engine.relay._thread.join(TIMEOUT)
        assert not engine.relay._thread.is_alive()


def test_repairing_the_unused_shard_of_deliveries_imports_nothing_under_its_lock():
    def interrupted(now):
        raise KeyboardInterrupt

    with QueueManager() as manager:
        state = manager._engine.state
        with pytest.raises(KeyboardInterrupt):
            transact(state, state.shards.deliveries, interrupted)
        transact(state, state.shards.deliveries, lambda now: None)
        assert state.reserved.tenant is None


def test_the_first_use_of_metrics_holds_no_lock_that_a_fork_could_inherit(monkeypatch):
    entered, released = threading.Event(), threading.Event()

    def slow_metrics(*arguments):
        if not entered.is_set():
            entered.set()
            return released.wait(TIMEOUT)
        return released.set()

    monkeypatch.setattr(bunqueue_py, "Metrics", slow_metrics)
    with QueueManager() as first, QueueManager() as second:
        thread = threading.Thread(target=lambda: first.metrics)
        thread.start()
        entered.wait(TIMEOUT)
        assert second.metrics is None
        thread.join()
        assert first.metrics is True


def test_a_test_can_patch_the_metrics_before_and_after_their_first_use():
    with QueueManager() as manager:
        for _ in range(2):
            with mock.patch.object(manager, "metrics") as patched:
                assert manager.metrics is patched
            assert isinstance(manager.metrics, bunqueue_py.Metrics)
            assert manager.metrics is manager.metrics


def test_the_metrics_count_the_runs_after_a_simulated_crash():
    with Harness() as harness:
        assert "task_runs_total{" not in harness.manager.metrics.render_prometheus()
        harness.crash_and_restart()
        harness.worker("q", lambda job: None)
        harness.queue("q").add("send")
        harness.run_until_idle()
        assert "task_runs_total{" in harness.manager.metrics.render_prometheus()
