"""The suite of the engine over a joined manager: each one has joined another of the same process.
Every test runs twice: with messages that cross in memory, and, marked slow, over a socket (on
Windows, a named pipe).
"""

from __future__ import annotations

import os
import tempfile
import threading
from pathlib import Path
from typing import Any

import pytest

from bunqueue_py import QueueManager
from bunqueue_py.engines.memory.engine import MemoryEngine
from bunqueue_py.engines.shared.engine import SharedEngine
from bunqueue_py.engines.shared.links import MemoryLink, SocketLink
from bunqueue_py.engines.shared.server import PROTOCOL, Greeting, Server
from bunqueue_py.engines.shared.takeover import Takeover
from tests.threads.waiting import TIMEOUT
from tests.unit_suite import thin_out

HERE = Path(__file__).parent
IN_EVERY_RUN = {
    "test_push_pull_joined.py",
    "test_queue_control_joined.py",
    "test_dependencies_joined.py",
    "test_schedulers_joined.py",
}
"""The others are marked slow."""

SLOW = os.environ.get("BUNQUEUE_SLOW")
collect_ignore = ["test_wait_joined.py"] if SLOW == "short" else []

ITS_FUNCTION = "its back-off is a function within the test, which no other process can import"
ITS_STATUS = "it plays a worker by what the owner reads of it, and here the worker's process tells"
ITS_HINT = "the owner cannot see which handler or event loop of another process waits"
ITS_MEMORY = "it is about the memory of the owner, and takes long"
LEFT_OUT = {
    "test_an_interrupted_retry_all_continues_where_it_was": "Ctrl-C does not reach the owner",
    "test_a_handler_that_blocks_the_job_it_waits_for_gets_an_error_at_once": ITS_HINT,
    "test_a_wait_that_blocks_the_loop_of_the_worker_raises_at_once": ITS_HINT,
    "test_a_coroutine_handler_that_waits_for_its_own_slot_gets_an_error_at_once": ITS_HINT,
    "test_a_loop_closed_during_an_await_does_not_disturb_the_ack": "the wait begins a step later",
    "test_a_hundred_thousand_changes_leave_no_memory_behind": ITS_MEMORY,
    "test_10_000_groups_used_once_leave_no_memory_behind": ITS_MEMORY,
    "test_ten_thousand_dead_letters_that_come_and_go_leave_no_memory_behind": ITS_MEMORY,
    "test_a_custom_back_off_gets_the_number_of_the_failed_attempt_and_its_error": ITS_FUNCTION,
    "test_a_custom_back_off_that_raises_loses_no_job": ITS_FUNCTION,
    "test_a_custom_back_off_may_use_the_manager": ITS_FUNCTION,
    "test_a_run_of_a_scheduler_takes_few_function_calls": "messages have calls of their own",
    "test_a_listener_may_use_the_manager_and_gets_the_events_it_causes": "they come a step later",
    "test_a_worker_that_is_fully_busy_for_a_minute_is_saturated": ITS_STATUS,
    "test_a_worker_that_leaves_before_it_was_reported_is_never_reported": ITS_STATUS,
    "test_an_idle_worker_never_becomes_stale": ITS_STATUS,
    "test_a_busy_worker_without_heartbeats_is_stale_after_30_s_and_removed_after_90_s": ITS_STATUS,
    "test_a_stale_worker_that_sends_a_heartbeat_is_active_again": ITS_STATUS,
    "test_a_freeze_of_the_process_removes_no_worker": ITS_STATUS,
    "test_the_times_until_stale_and_removed_can_be_configured": ITS_STATUS,
    "test_closing_a_worker_does_not_release_jobs_of_another_with_its_name": ITS_STATUS,
}


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Leaves out what is said above."""
    thin_out(config, items, HERE, IN_EVERY_RUN, LEFT_OUT)
    for item in items:
        if HERE in item.path.parents and item.callspec.params["joined"] == "socket":
            item.add_marker(pytest.mark.slow)


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    """The short form of the slow suite has time for a part of the tests over a socket."""
    ways: list[Any] = ["memory"]
    if SLOW != "short" or metafunc.definition.path.name in IN_EVERY_RUN:
        ways.append("socket")
    metafunc.parametrize("joined", ways, indirect=True)


class JoinedForTests(SharedEngine):
    """A joined engine that steps its owner."""

    def __init__(self, manager: Any, owner: MemoryEngine) -> None:
        self.owner = owner
        threaded = owner.runs_threads
        super().__init__(
            manager, owner.context.config, owner.clock, lambda _: None, threaded=threaded
        )
        self.connect()

    def connect(self) -> None:
        link = MemoryLink(self.owner, self.take_notice)
        self.peer = link.peer
        self.calls.use(link)

    def take_notices(self) -> None:
        if not self.runs_threads:
            self.peer.step()

    def open(self) -> None:
        self.owner.open()

    def abort_open(self) -> None:
        self.owner.abort_open()

    def run_pending(self) -> int:
        done = self.owner.run_pending()
        self.take_notices()
        return done + super().run_pending()

    def deliver_events(self) -> int:
        self.take_notices()
        return super().deliver_events()

    def close(self, deadline: Any) -> Any:
        self.take_notices()
        ended = super().close(deadline)
        found = self.owner.close(deadline)
        return ended[0] and found[0], ended[1] or found[1]


class JoinedBySocket(JoinedForTests):
    def connect(self) -> None:
        self.folder = tempfile.TemporaryDirectory()
        path = Path(self.folder.name) / "jobs.db"
        path.touch()
        takeover = Takeover(self.owner.state, [], 0)
        takeover.end()
        self.server = Server(self.owner, str(path), "", 0, takeover)
        self.server.start()
        greeting = Greeting(PROTOCOL, "", 0, self.serializer.name, os.getpid(), 0)
        self.calls.use(SocketLink(str(path), greeting, self.take_notice, id, TIMEOUT))
        (self.peer,) = self.server._peers.values()

    def take_notices(self) -> None:
        if not self.runs_threads and not self.calls.closed and self.peer.step():
            came = threading.Event()
            self._outcomes[0] = None, lambda *_: came.set()
            self.peer.echo(0)
            self.peer.step()
            assert came.wait(TIMEOUT)

    def disconnect(self) -> None:
        self.server.close()
        self.calls.close()
        self.folder.cleanup()


@pytest.fixture(autouse=True)
def joined(
    request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch, no_leaked_threads: None
) -> None:
    make, local = QueueManager._make_engine, QueueManager._local.fget

    def engine(self: Any, *args: Any, threaded: bool) -> Any:
        owner = make(self, *args, threaded=threaded)
        if threaded and request.path.name != "test_wait_joined.py":
            return owner
        if request.param == "memory":
            return JoinedForTests(self, owner)
        made = JoinedBySocket(self, owner)
        request.addfinalizer(made.disconnect)
        return made

    def inside(self: Any) -> Any:
        return getattr(self._engine, "owner", None) or local(self)

    monkeypatch.setattr(QueueManager, "_make_engine", engine)
    monkeypatch.setattr(QueueManager, "_local", property(inside))
