"""Every operation that changes the file has logged its changes when it returns."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from pathlib import Path
from unittest.mock import patch

import pytest

from bunqueue_py import (
    Ack,
    Deduplication,
    FlowNode,
    FlowProducer,
    ManagerConfig,
    Queue,
    QueueManager,
)
from bunqueue_py.core.engine.operations import REPLAY, Operations, OutboxOperations, Queries
from bunqueue_py.core.model.failure import DISCARDED
from bunqueue_py.core.model.search import ALL_JOBS
from bunqueue_py.core.model.selection import Scope
from bunqueue_py.core.model.states import READY
from bunqueue_py.webhooks.calls import Webhooks
from tests.support.journal import never_committing, rows_after_kill
from tests.support.waiting import until
from tests.support.webhook_server import ANSWERS, HookServer

NOTHING_TO_STORE = {
    # These operations only read or wait.
    *("dependency_results", "failed_dependencies", "ignored_failures", "unprocessed_children"),
    *("names_of_deleted", "pending_failure_calls"),
    *("key_owner", "limits_of", "group_of", "group_names", "get_stall_settings", "id_in_queue"),
    *("get_dlq_settings", "manager_stats", "read_metrics", "worker_infos", "webhooks.list"),
    *("wait_for_result", "wait_for_result_async", "wait_until_empty", "flush", "hung_runs"),
    *("schedules_with_prefix", "has_due_scheduler", "now_ms", "announce_removal"),
    # These operations change only state that ends with the process.
    *("renew", "renew_batch", "announce_closing", "set_worker_group_concurrency"),
    *("watch_outbox", "webhooks.test", "end_overruns"),
}


class World:
    """A file with a job in every state."""

    def __init__(self, manager: QueueManager, folder: Path, url: str) -> None:
        self.url = url
        self.m, self.engine = manager, manager._engine
        self.q = q = Queue("q", manager)
        self.database = folder / "app.db"
        self.database.touch()
        q.add("done")
        self.done = manager.pull(q)
        manager.ack(self.done, "result")
        q.add("dead")
        self.dead = manager.pull(q)
        manager.fail(self.dead, "no", unrecoverable=True)
        q.add("active")
        self.active = manager.pull(q, owner="me")
        self.waiting = q.add("waiting", deduplication=Deduplication("key"))
        self.delayed = q.add("delayed", delay=3600)
        flow = FlowProducer(manager).add(FlowNode("parent", "f", children=[FlowNode("child", "f")]))
        self.parent, self.child = flow.job, flow.children[0].job
        q.schedulers.upsert("hourly", every=3600)
        Queue("limited", manager).limits.set_rate_limit(5, 60)
        self.hook = manager.webhooks.add(self.url, "job.completed", queue="unused")

    def add_dead_delivery(self) -> None:
        """Also disables the webhook, so that no sender changes the delivery after its retry."""
        gone = patch.dict(ANSWERS, {"/ok": b"HTTP/1.1 410 Gone\r\n\r\n"})
        with gone, patch("bunqueue_py.webhooks.deliveries.GIVE_UP_MS", -1):
            self.m.push("unused")
            self.m.ack(self.m.pull("unused"))
            until(lambda: self.m.webhooks.list()[0].dead, "the delivery is dead")


ALIKE = [("a", None), ("a", None), ("a", "1"), ("a", None), ("b", None), ("a", None)]

Step = Callable[[World], object]

CHANGES: dict[str, Step] = {
    "push": lambda w: w.q.add("new", "x"),
    "push, alike": lambda w: [w.q.add(name, custom_id=key) for name, key in ALIKE],
    "push, long": lambda w: w.q.add("new", "x" * 5000, custom_id="long"),
    "push, not ASCII": lambda w: w.q.add('é"\\', "é\n", custom_id='é"', tags=["é"]),
    "push, dependent": lambda w: w.q.add("new", depends_on=[w.delayed, w.done]),
    "push_batch": lambda w: w.q.add_bulk([("a", 1), ("b", 2)]),
    "add_flows": lambda w: FlowProducer(w.m).chain([FlowNode("a", "q"), FlowNode("b", "other")]),
    "pull": lambda w: w.m.pull(w.q),
    "pull, async": lambda w: asyncio.run(w.m.aio.pull(w.q)),
    "ack": lambda w: w.m.ack(w.active, "result"),
    "ack, long": lambda w: w.m.ack(w.active, "x" * 5000),
    "ack_batch": lambda w: w.m.ack_batch([Ack(w.active, 1)]),
    "fail": lambda w: w.m.fail(w.active, "no"),
    "fail, not Unicode": lambda w: w.m.fail(w.active, "\udc80"),
    "wait_for_children": lambda w: w.engine.wait_for_children(w.active.id, w.active.token),
    "release": lambda w: w.m.release(w.active),
    "release_rate_limited": lambda w: w.engine.release_rate_limited(w.active.id, w.active.token, 1),
    "give_up": lambda w: w.engine.give_up(w.active.id, w.active.token),
    "refuse_job": lambda w: w.engine.refuse_job(w.active.id, w.active.token, 1_000, True),
    "release_unstarted": lambda w: w.engine.release_unstarted([(w.active.id, w.active.token)]),
    "release_owner": lambda w: w.m.release_owner("me"),
    "update_progress": lambda w: w.m.update_progress(w.active, 50),
    "add_log": lambda w: w.m.add_log(w.active, "line"),
    "cancel_job": lambda w: w.m.cancel(w.active),
    "save_step": lambda w: w.engine.save_step(
        w.active.id, w.active.token, "run", "step", "done", b"1"
    ),
    "suspend": lambda w: w.engine.suspend(w.active.id, w.active.token, "sleep", "nap", 60_000),
    "signal": lambda w: w.q.signal(w.waiting, "go"),
    "remove_job": lambda w: w.q.remove(w.waiting),
    "remove_unstarted": lambda w: w.engine.remove_unstarted([w.waiting.id]),
    "retry_job": lambda w: w.q.retry(w.done),
    "promote_job": lambda w: w.q.promote(w.delayed),
    "discard_job": lambda w: w.q.discard(w.waiting),
    "update_data": lambda w: w.q.update_data(w.waiting, "new"),
    "change_priority": lambda w: w.q.change_priority(w.waiting, 5),
    "change_delay": lambda w: w.q.change_delay(w.waiting, 60),
    "retry_completed": lambda w: w.q.retry_all("completed"),
    "promote_all": lambda w: w.q.promote_all(),
    "retry_dead_letters, without cancelled jobs": lambda w: w.q.retry_all(skip_cancelled=True),
    "remove_jobs": lambda w: w.engine.remove_jobs([w.waiting.id], Scope("q", READY)),
    "cancel_jobs": lambda w: w.engine.cancel_jobs([w.waiting.id], Scope("q", READY), DISCARDED),
    "promote_jobs": lambda w: w.engine.promote_jobs([w.delayed.id], Scope("q", ["delayed"])),
    "retry_jobs": lambda w: w.m.get_job(w.dead).flow().retry(include_cancelled=True),
    "retry_jobs, announcing skips": lambda w: w.engine.retry_jobs(
        [w.dead.id], Scope("q", ["failed"]), announces_skips=True
    ),
    "drain": lambda w: w.q.drain(),
    "obliterate": lambda w: w.q.obliterate(force=True),
    "clean": lambda w: w.q.clean(0, state="completed"),
    "remove_dependency": lambda w: w.m.remove_dependency(w.parent, w.child),
    "remove_unprocessed_children": lambda w: w.m.remove_unprocessed_children(w.parent),
    "release_key": lambda w: w.q.deduplication.release("key"),
    "set_paused": lambda w: w.q.pause(),
    "set_group_paused": lambda w: w.q.groups["g"].pause(),
    "set_concurrency": lambda w: w.q.limits.set_concurrency(3),
    "set_rate": lambda w: w.q.limits.set_rate_limit(5, 60),
    "clear_rate": lambda w: Queue("limited", w.m).limits.clear_rate_limit(),
    "cool_down": lambda w: w.q.limits.cool_down(60),
    "take_failure_calls": lambda w: w.engine.take_failure_calls("q:on_failure"),
    "cancel_matching": lambda w: w.engine.cancel_matching("q", ALL_JOBS, None),
    "configure_stalls": lambda w: w.q.stalls.configure(max_stalls=7),
    "configure_dead_letters": lambda w: w.q.dlq.configure(max_entries=7),
    "retry_job, dead": lambda w: w.q.dlq.retry(w.dead),
    "retry_dead_letters": lambda w: w.q.dlq.retry_all(),
    "remove_job, dead": lambda w: w.q.dlq.remove(w.dead),
    "purge_dead_letters": lambda w: w.q.dlq.purge(),
    "upsert_schedule": lambda w: w.q.schedulers.upsert("daily", every=86_400),
    "remove_schedule": lambda w: w.q.schedulers.remove("hourly"),
    "set_schedule_paused": lambda w: w.q.schedulers.pause("hourly"),
    "suspend_schedule": lambda w: w.engine.suspend_schedule(w.q.name, "hourly"),
    "run_schedule_now": lambda w: w.q.schedulers.run_now("hourly"),
    "register_outbox": lambda w: w.engine.register_outbox(str(w.database)),
    "leave_deletion_to_adds": lambda w: w.engine.leave_deletion_to_adds(str(w.database)),
    "webhooks.add": lambda w: w.m.webhooks.add(w.url, "job.failed", queue="unused"),
    "webhooks.retry": lambda w: w.m.webhooks.retry(w.hook),
    "webhooks.remove": lambda w: w.m.webhooks.remove(w.hook),
    "webhooks.disable": lambda w: w.m.webhooks.disable(w.hook),
    "webhooks.enable": lambda w: w.m.webhooks.enable(w.hook),
}

PREPARATIONS: dict[str, Step] = {
    "webhooks.enable": CHANGES["webhooks.disable"],
    "webhooks.retry": World.add_dead_delivery,
}


def test_every_operation_is_tested_here_or_stores_nothing() -> None:
    operations = (
        Operations.__abstractmethods__ | OutboxOperations.__abstractmethods__ | REPLAY.keys()
    )
    operations -= Queries.__abstractmethods__
    operations |= {f"webhooks.{name}" for name in vars(Webhooks) if not name.startswith("_")}
    assert {name.partition(",")[0] for name in CHANGES} == operations - NOTHING_TO_STORE
    assert operations >= NOTHING_TO_STORE


@pytest.fixture
def world(path: Path) -> Iterator[World]:
    config = ManagerConfig(allow_private_webhooks=True)
    with HookServer() as server, never_committing(path, config=config) as manager:
        yield World(manager, path.parent, server.url("/ok"))


@pytest.mark.parametrize("name", CHANGES)
def test_a_kill_after_the_call_leaves_what_a_commit_would(
    world: World, path: Path, name: str
) -> None:
    if name in PREPARATIONS:
        PREPARATIONS[name](world)
    world.m.flush()
    before = rows_after_kill(path)
    CHANGES[name](world)
    after_kill = rows_after_kill(path)
    assert after_kill != before
    world.m.flush()
    assert after_kill == rows_after_kill(path)
