"""The owner of a shared file dies, and another one goes on with the file and its journal."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable
from typing import Any

import pytest

from bunqueue_py import (
    Ack,
    BacklogFullError,
    BulkAddError,
    Deduplication,
    FlowNode,
    FlowProducer,
    JobNotFoundError,
    JobSpec,
    JobState,
    ManagerConfig,
    Queue,
    QueueManager,
    StorageError,
    Tasks,
)
from bunqueue_py.core.engine.interface import ClaimSpec
from bunqueue_py.core.engine.lost_jobs import ISOLATE_AFTER
from bunqueue_py.core.engine.operations import REPLAY, Operations, Replay
from bunqueue_py.core.model.cancellation import Holder
from bunqueue_py.core.model.patience import without_waiting
from bunqueue_py.core.model.queue_settings import DlqSettings, StallSettings
from bunqueue_py.core.writer import Writer
from bunqueue_py.share.channel import OwnerSilent
from bunqueue_py.share.engine import SharedEngine
from bunqueue_py.share.links import MemoryLink
from bunqueue_py.share.protocol import Request
from bunqueue_py.share.takeover import Takeover
from bunqueue_py.share.transport import Disconnected, NotSent
from tests.share.sharers import NextOwner, Sharers
from tests.support.fake_workers import FakeStatus, join
from tests.support.internals import claim_with_prefetch, memory_engine
from tests.support.waiting import until


def test_an_accepted_but_unwritten_job_survives_a_takeover(sharers: Sharers) -> None:
    written = sharers.joined.push("q", "written")
    sharers.commit()
    added = sharers.joined.push("q", "late")
    many = sharers.joined.push_batch("q", [("job", 1), ("job", 2)])
    sharers.change_owner()
    jobs = [written, added, *many]
    assert [sharers.joined.pull("q") for _ in range(5)] == [*jobs, None]


@pytest.mark.parametrize("end", ["return", "death", "lease"])
def test_a_cancelled_handler_keeps_its_place_through_a_takeover(sharers: Sharers, end: str) -> None:
    engine = sharers.joined._engine
    Queue("q", sharers.owner).groups["account"].set_concurrency(1)
    first, second = (sharers.owner.push("q", group="account") for _ in range(2))
    holder = Holder("worker")
    holder.on_end = lambda *_: None
    holder.on_progress = None
    (run,) = claim_with_prefetch(engine, "q", 1, lease_ms=60_000, holder=holder, timeout_ms=0)
    first.cancel()
    sharers.change_owner()
    assert sharers.owner.pull("q") is None
    if end == "return":
        engine.end_overruns("q", [run.token])
        sharers.change_owner()
    elif end == "death":
        sharers.survivors.remove(sharers.joined)
        sharers.change_owner()
    else:
        sharers.clock.advance(seconds=61)
    assert sharers.owner.pull("q") == second


@pytest.mark.parametrize("written", ["nothing", "the job", "the run"])
def test_a_run_continues_and_delivers_its_result(sharers: Sharers, written: str) -> None:
    manager = sharers.joined
    job = manager.push("q", 1)
    if written == "the job":
        sharers.commit()
    run = manager.pull("q")
    assert run is not None
    if written == "the run":
        sharers.commit()
    sharers.change_owner()
    assert manager.pull("q") is None
    assert manager.heartbeat(run)
    assert manager.ack(run, "done").applied
    assert manager.get_result(job) == "done"
    assert job.refresh().attempts_made == 0


@pytest.mark.parametrize("written", ["nothing", "the job", "the run"])
def test_a_job_that_has_ended_does_not_run_again(sharers: Sharers, written: str) -> None:
    manager = sharers.joined
    job = manager.push("q", 1)
    if written == "the job":
        sharers.commit()
    run = manager.pull("q")
    if written == "the run":
        sharers.commit()
    manager.ack(run, "done")
    sharers.change_owner()
    assert manager.pull("q") is None
    assert manager.get_result(job) == "done"


def test_a_run_finished_under_the_old_owner_sees_lock_lost(sharers: Sharers) -> None:
    manager = sharers.joined
    manager.push("q", 1)
    run = manager.pull("q")
    manager.ack(run, "done")
    sharers.commit()
    sharers.change_owner()
    assert run.cancelled.reason == "lock_lost"


@pytest.mark.parametrize("written", ["the run", "its end"])
def test_a_failure_counts_once(sharers: Sharers, written: str) -> None:
    manager = sharers.joined
    job = manager.push("q", 1, attempts=3, backoff=0)
    run = manager.pull("q")
    if written == "the run":
        sharers.commit()
    manager.fail(run, "no")
    if written == "its end":
        sharers.commit()
    sharers.change_owner()
    assert job.refresh().attempts_made == 1
    again = manager.pull("q")
    assert again == job
    manager.ack(again)


def test_a_run_is_lost_if_its_process_died_with_the_owner(sharers: Sharers) -> None:
    job = sharers.owner.push("q", 1)
    sharers.owner.pull("q")
    sharers.commit()
    sharers.change_owner()
    assert sharers.joined.get_state(job) == JobState.WAITING
    assert sharers.joined.get_job(job.id).attempts_made == 1


def test_a_non_idempotent_call_is_not_resent(sharers: Sharers) -> None:
    manager = sharers.joined
    manager.push_batch("q", [("job", 1), ("job", 2)])
    link = manager._engine.calls.link
    answer = link.peer.answer

    def dies_before_the_reply(*message: Any) -> Any:
        reply = answer(*message)
        if sharers.owner.counts("q").waiting:
            return reply
        raise Disconnected

    link.peer.answer = dies_before_the_reply
    with pytest.raises(StorageError, match="may have taken effect"):
        manager.drain("q")


def test_a_flow_and_a_schedule_survive_a_takeover(sharers: Sharers) -> None:
    manager = sharers.joined
    flow = FlowProducer(manager).add(FlowNode("q", "parent", children=[FlowNode("q", "child")]))
    Queue("ticks", manager).schedulers.upsert("tick", every=10)
    sharers.change_owner()
    child = manager.pull("q")
    assert child is not None
    assert child.name == "child"
    manager.ack(child, 5)
    parent = manager.pull("q")
    assert parent == flow.job
    assert list(parent.children_values().values()) == [5]
    manager.ack(parent)
    sharers.clock.advance(seconds=10)
    sharers.owner.run_pending()
    assert manager.counts("ticks").waiting == 1


@pytest.mark.parametrize("ended", [False, True])
def test_a_parent_continues_even_if_the_completion_of_its_child_was_not_written(
    sharers: Sharers, ended: bool
) -> None:
    manager = sharers.joined
    FlowProducer(manager).add(FlowNode("q", "parent", children=[FlowNode("q", "child")]))
    sharers.commit()
    manager.ack(manager.pull("q"), "child")
    parent = manager.pull("q")
    if ended:
        manager.ack(parent, "parent")
    sharers.change_owner()
    assert manager.pull("q") is None
    if not ended:
        manager.ack(parent, "parent")
    assert manager.get_result(parent) == "parent"


def test_an_owner_that_dies_during_the_takeover_loses_nothing(sharers: Sharers) -> None:
    manager = sharers.joined
    job = manager.push("q", 1)
    sharers.change_owner()
    sharers.change_owner()
    assert manager.pull("q") == job


@pytest.mark.parametrize("written", [True, False])
def test_events_continue_after_a_gap_in_their_sequence(sharers: Sharers, written: bool) -> None:
    manager, seen = sharers.joined, []
    manager.events.subscribe(lambda event: seen.append(event.sequence), types="pushed")
    manager.push("q", 1)
    sharers.tell()
    if written:
        sharers.commit()
    sharers.change_owner()
    manager.push("q", 2)
    sharers.tell()
    assert len(seen) == 2
    assert seen[0] + 1 < seen[1]


def test_an_owner_that_dies_while_listeners_are_registered_is_abandoned(sharers: Sharers) -> None:
    """The thread that connects to the next owner must get an error. If it waited for another owner,
    it would wait for itself."""
    calls = sharers.joined._engine.calls
    sharers.joined.events.subscribe(lambda event: None)
    link = MemoryLink(memory_engine(sharers.owner), 1, sharers.joined._engine.take_notice)
    call = link.call

    def ends_at_listen(message: Any, *, waits: float) -> Any:
        if message[0][0] == "listen":
            raise Disconnected
        return call(message, waits=waits)

    link.call = ends_at_listen
    with pytest.raises(Disconnected):
        calls.use(link)
    assert calls.link is not link


def test_a_resent_ack_batch_reports_unknown_tokens_as_not_issued(sharers: Sharers) -> None:
    job, calls = sharers.joined.push("q", 1), sharers.joined._engine.calls
    request = Request(Operations.ack_batch, [(job.id, "of an earlier run", None)])
    outcomes, _ = calls._ask(calls.link, request, mode="resend")
    assert [outcome.reason for outcome in outcomes] == ["not_issued"]


def test_a_resent_add_has_the_original_data(sharers: Sharers) -> None:
    data = {"to": "ann"}
    sharers.die_in_next_call(made=False, meanwhile=lambda: data.update(to="bob"))
    job = sharers.joined.push("q", data)
    assert sharers.owner.get_job(job.id).data == {"to": "ann"}


ADDS: dict[str, Callable[[QueueManager], Any]] = {
    "job": lambda manager: manager.push("q"),
    "batch": lambda manager: manager.push_batch("q", [("job", 1)])[0],
    "flow": lambda manager: FlowProducer(manager).add(FlowNode("q", "job")).job,
}


@pytest.mark.parametrize("made", [False, True])
@pytest.mark.parametrize("add", ADDS)
def test_an_unanswered_add_adds_its_job_once(sharers: Sharers, add: str, made: bool) -> None:
    sharers.die_in_next_call(made=made)
    job = ADDS[add](sharers.joined)
    assert [sharers.owner.pull("q") for _ in range(2)] == [job, None]


@pytest.mark.parametrize("made", [False, True])
def test_an_unanswered_pipeline_is_added_once_and_delay_returns_its_job(
    sharers: Sharers, made: bool
) -> None:
    @Tasks(sharers.joined, queue="q").task
    def add(a: int, b: int) -> int:
        return a + b

    shared = add.result_of(1, 2)
    sharers.die_in_next_call(made=made)
    job = add.delay(add.result_of(shared, 10), add.result_of(shared, 20))
    assert sharers.owner.counts("q").total == job.flow().counts().total == 4
    for _ in range(3):
        sharers.owner.ack(sharers.owner.pull("q"))
    assert sharers.owner.pull("q") == job


@pytest.mark.parametrize("made", [False, True])
@pytest.mark.parametrize("end", ["ack", "ack_batch"])
def test_an_unanswered_ack_completes_its_job(sharers: Sharers, end: str, made: bool) -> None:
    manager = sharers.joined
    job = manager.push("q")
    run = manager.pull("q")
    sharers.die_in_next_call(made=made)
    outcome = manager.ack(run) if end == "ack" else manager.ack_batch([Ack(run, None)])[0]
    assert outcome.applied
    assert (job.refresh().state, job.attempts_made) == (JobState.COMPLETED, 0)


@pytest.mark.parametrize("reverse", [False, True])
@pytest.mark.parametrize("end", ["fail", "release"])
def test_an_unanswered_end_of_a_run_does_not_end_the_next_run(
    sharers: Sharers, end: str, reverse: bool
) -> None:
    manager, runs = sharers.joined, []
    job = manager.push("q", attempts=3, backoff=0)
    first = manager.pull("q")
    if reverse:
        sharers.survivors.reverse()
    sharers.die_in_next_call(made=True, meanwhile=lambda: runs.append(sharers.second.pull("q")))
    assert getattr(manager, end)(first, *(["no"] if end == "fail" else []))
    assert manager.pull("q") is None
    assert sharers.second.ack(runs[0]).applied
    assert job.refresh().attempts_made == (end == "fail")


def test_an_add_may_depend_on_an_unwritten_job_of_another_process(sharers: Sharers) -> None:
    first = sharers.second.push("q", 1)
    sharers.die_in_next_call(made=False)
    job = sharers.joined.push("q", 2, depends_on=[first.id], priority=9)
    run = sharers.owner.pull("q")
    assert (run.id, sharers.owner.pull("q")) == (first.id, None)
    sharers.owner.ack(run)
    assert sharers.owner.pull("q").id == job.id


@pytest.mark.parametrize("add", ADDS)
def test_the_backlog_limit_of_the_next_owner_refuses_no_resent_add(
    sharers: Sharers, add: str
) -> None:
    manager = sharers.joined
    manager.push("q", "first")
    sharers.die_in_next_call(made=False, config=ManagerConfig(max_backlog_bytes=1))
    ADDS[add](manager)
    with pytest.raises(BacklogFullError):
        manager.push("q", "new")
    assert sharers.owner.counts("q").waiting == 2


def test_changes_survive_if_all_processes_die(sharers: Sharers) -> None:
    manager = sharers.joined
    done, running, removed, changed = (manager.push("q", n, backoff=0) for n in range(4))
    manager.ack(manager.pull("q"), "result")
    manager.remove(removed)
    changed.update_data("new")
    manager.push("drained")
    manager.drain("drained")
    manager.pause("paused")
    assert manager.pull("q") == running
    sharers.survivors = []
    sharers.change_owner()
    owner = sharers.owner
    assert owner.get_result(done.id) == "result"
    assert owner.get_job(running.id).attempts_made == 1
    assert owner.get_job(removed.id) is None
    assert owner.get_job(changed.id).data == "new"
    assert owner.counts("drained").waiting == 0
    assert owner.is_paused("paused")


def test_the_backlog_limit_spares_an_add_that_was_accepted_while_the_owner_was_frozen(
    sharers: Sharers,
) -> None:
    sharers.change_owner(ManagerConfig(max_backlog_bytes=1))
    link = sharers.joined._engine.calls.link
    call = link.call

    def times_out_once(message: Any, *, waits: float) -> Any:
        link.call = call
        raise OwnerSilent("the owner does not answer")

    link.call = times_out_once
    with pytest.raises(StorageError) as caught:
        sharers.joined.push("q", "accepted")
    assert caught.value.accepted
    until(lambda: sharers.owner.counts("q").waiting == 1, "the job is added")


def test_the_accepted_part_of_a_refused_batch_survives_a_takeover(sharers: Sharers) -> None:
    with pytest.raises(BulkAddError):
        sharers.joined.push_batch("q", [JobSpec("a"), JobSpec("b", depends_on=["unknown"])])
    sharers.change_owner()
    assert sharers.owner.counts("q").waiting == 1


@pytest.mark.parametrize("first", ["joined", "second", "owner"])
@pytest.mark.parametrize("end", ["fail", "release"])
def test_a_second_run_continues_even_if_the_end_of_the_first_was_not_written(
    sharers: Sharers, first: str, end: str
) -> None:
    manager, other = sharers.joined, getattr(sharers, first)
    job = manager.push("q", 1, attempts=3, backoff=0)
    sharers.commit()
    getattr(other, end)(other.pull("q"), *(["no"] if end == "fail" else []))
    run = manager.pull("q")
    sharers.change_owner()
    assert manager.pull("q") is None
    assert manager.ack(run, "done").applied
    assert manager.get_result(job) == "done"


@pytest.mark.parametrize("end", ["suspend", "release"])
def test_a_signal_is_not_missed_if_the_suspended_run_is_reported_again(
    sharers: Sharers, end: str
) -> None:
    manager = sharers.joined
    job = manager.push("q", 1)
    run = manager.pull("q")
    assert run is not None
    # Suspend the job directly in the owner, as if the reply had been lost. `manager` then still
    # believes that the job runs, and reports the run to the next owner.
    sharers.owner._engine.suspend(job.id, run.token, "signal", "go", 86_400_000)
    sharers.commit()
    sharers.change_owner()
    assert sharers.second.signal(job.id, "go")
    if end == "suspend":
        manager._engine.suspend(job.id, run.token, "signal", "go", 86_400_000)
    else:
        manager.release(run)
    assert manager.pull("q") == job


def test_a_requeued_job_is_waiting_even_if_its_add_was_not_written(sharers: Sharers) -> None:
    job = sharers.second.push("q", 1)
    sharers.joined.release(sharers.joined.pull("q"))
    sharers.change_owner()
    assert sharers.owner.get_state(job.id) == JobState.WAITING


def test_a_drained_job_does_not_return(sharers: Sharers) -> None:
    sharers.joined.push("q", 1)
    sharers.owner.drain("q")
    sharers.change_owner()
    assert sharers.owner.counts("q").waiting == 0


def test_iter_jobs_continues_after_a_takeover(sharers: Sharers) -> None:
    jobs = sharers.joined.push_batch("q", [("job", n) for n in range(150)])
    walk = Queue("q", sharers.joined).iter_jobs()
    first = next(walk)
    sharers.change_owner()
    assert [first, *walk] == jobs


def test_a_newly_connected_process_does_not_count_as_having_reconnected(sharers: Sharers) -> None:
    owner = memory_engine(sharers.owner)
    takeover = Takeover(owner.state, 1)
    new = SharedEngine(None, owner.context.config, owner.clock, lambda _: None, threaded=False)
    new.calls.use(MemoryLink(owner, 3, new.take_notice, takeover))
    assert takeover.expects_processes()


def test_a_call_waits_until_all_processes_have_reconnected(sharers: Sharers) -> None:
    owner, joined = memory_engine(sharers.owner), sharers.joined._engine
    takeover, found = Takeover(owner.state, 2), []
    joined.calls.use(MemoryLink(owner, 1, joined.take_notice, takeover))
    asks = threading.Thread(target=lambda: found.append(sharers.joined.counts("q").waiting))
    asks.start()
    asks.join(0.05)
    sharers.second.push("q", 1)
    takeover.end()
    asks.join()
    assert found == [1]


def test_a_schedule_that_fell_due_after_the_owner_closed_still_fires(sharers: Sharers) -> None:
    Queue("ticks", sharers.owner).schedulers.upsert("tick", every=10)
    sharers.owner.close()
    sharers.clock.advance(seconds=11)
    sharers.owner = NextOwner(sharers._path(1), sharers.clock, [sharers.joined, sharers.second])
    sharers.owner.run_pending()
    assert sharers.joined.counts("ticks").waiting == 1


def test_a_claim_that_is_answered_as_the_owner_dies_uses_no_attempt(sharers: Sharers) -> None:
    calls = sharers.joined._engine.calls
    job, link = sharers.owner.push("q", attempts=1), calls.link
    call = link.call

    def dies_after_the_reply(message: Any, *, waits: float) -> Any:
        reply = call(message, waits=waits)
        # Drop the link, as happens if the notice connection ends before the caller has handled the
        # reply.
        calls._link = None
        return reply

    link.call = dies_after_the_reply
    run = sharers.joined.pull("q")
    sharers.change_owner()
    assert run == job
    assert sharers.joined.ack(run).applied


def begin_second_of_two(sharers: Sharers) -> Any:
    """As a worker with short handlers, which claims several jobs at once."""
    engine = sharers.joined.backend
    sharers.owner.push_batch("q", [JobSpec("job")] * 2)
    _, job = claim_with_prefetch(engine, "q", 2, timeout_ms=0)
    assert engine.begin(job.id, job.token)
    return job


def test_a_job_is_delivered_once_if_the_reply_is_read_after_the_takeover(sharers: Sharers) -> None:
    job = sharers.owner.push("q", attempts=2, backoff=0)
    sharers.die_after_next_reply()
    assert [sharers.joined.pull("q"), sharers.second.pull("q")] == [job, None]


def test_a_job_claimed_with_an_ack_runs_once_if_the_reply_is_read_after_the_takeover(
    sharers: Sharers, monkeypatch: pytest.MonkeyPatch
) -> None:
    first, second = (sharers.owner.push("q", attempts=2, backoff=0) for _ in range(2))
    acks = [(first.id, sharers.joined.pull("q").token, None)]
    calls = sharers.joined._engine.calls
    deliver = calls.deliver

    def dies_after_the_reply(*args: Any) -> Any:
        reply = deliver(*args)
        sharers.change_owner()
        return reply

    monkeypatch.setattr(calls, "deliver", dies_after_the_reply)
    (outcome,), _, jobs = sharers.joined.backend.ack_and_claim(acks, ClaimSpec("q", 1, 30_000, "w"))
    assert (outcome.applied, jobs) == (True, [second])
    assert sharers.second.pull("q") is None
    assert sharers.joined.ack(jobs[0]).applied


def test_an_ack_with_a_claim_completes_its_job_in_a_process_that_has_taken_over(
    sharers: Sharers,
) -> None:
    manager = sharers.joined
    job = manager.push("q")
    acks = [(job.id, manager.pull("q").token, None)]
    is_answered, finish = manager.backend.start_ack_and_claim(acks, ClaimSpec("q", 1, 30_000, "w"))
    assert not is_answered  # The ack could wait for the disk, so the event loop must not make it.
    (outcome,), problem, jobs = finish()
    assert (outcome.applied, problem, jobs) == (True, None, [])
    assert job.refresh().state == JobState.COMPLETED


@pytest.mark.parametrize("made", [False, True])
def test_an_unanswered_release_requeues_its_jobs_and_uses_no_attempt(
    sharers: Sharers, made: bool
) -> None:
    jobs = [sharers.owner.push("q", attempts=1) for _ in range(2)]
    engine = sharers.joined.backend
    claimed = claim_with_prefetch(engine, "q", 2, timeout_ms=0)
    sharers.commit()
    sharers.die_in_next_call(made=made)
    engine.release_unstarted([(job.id, job.token) for job in claimed])
    again = sharers.second.pull_batch("q", 3)
    assert again == jobs
    assert [job.attempts_made for job in again] == [0, 0]


@pytest.mark.parametrize("order", [1, -1])
def test_an_unanswered_release_does_not_requeue_the_next_run(sharers: Sharers, order: int) -> None:
    sharers.survivors = sharers.survivors[::order]
    job = sharers.owner.push("q", attempts=1)
    runs = [sharers.joined.pull("q")]
    sharers.die_in_next_call(made=True, meanwhile=lambda: runs.append(sharers.second.pull("q")))
    sharers.joined.backend.release_unstarted([(job.id, runs[0].token)])
    assert sharers.owner.pull("q") is None
    assert sharers.second.ack(runs[1]).applied


def test_a_prefetched_job_does_not_start_if_the_owner_answers_that_it_is_cancelled(
    sharers: Sharers,
) -> None:
    sharers.owner.events.subscribe(lambda event: None, types="active")  # `begin` asks only then.
    sharers.owner.push_batch("q", [("job", 1), ("job", 2)])
    engine = sharers.joined.backend
    _, job = claim_with_prefetch(engine, "q", 2, timeout_ms=0)
    sharers.owner.cancel(job.id)
    assert not engine.begin(job.id, job.token)


def test_a_prefetched_job_sends_its_active_event(sharers: Sharers) -> None:
    seen: list[Any] = []
    sharers.owner.events.subscribe(seen.append, types="active")
    begin_second_of_two(sharers)
    sharers.owner.run_pending()
    assert len(seen) == 2


def test_a_prefetched_job_is_lost_with_its_process(sharers: Sharers) -> None:
    job = begin_second_of_two(sharers)
    sharers.joined.backend.mark_begun([(job.id, job.token, 0)])
    sharers.joined._engine.calls.link.disown()
    assert sharers.owner.get_job(job.id).attempts_made == 1


def test_a_prefetched_job_that_has_not_started_uses_no_attempt(sharers: Sharers) -> None:
    engine = sharers.joined.backend
    sharers.owner.push_batch("q", [("job", 1), ("job", 2)])
    _, job = claim_with_prefetch(engine, "q", 2, timeout_ms=0)
    sharers.commit()
    sharers.survivors.remove(sharers.joined)
    sharers.change_owner()
    assert sharers.owner.get_state(job.id) == JobState.WAITING
    assert sharers.owner.get_job(job.id).attempts_made == 0


def test_a_completed_and_deleted_job_does_not_return(sharers: Sharers) -> None:
    sharers.joined.push("q", remove_on_complete=True)
    sharers.owner.ack(sharers.owner.pull("q"))
    sharers.change_owner()
    assert sharers.joined.pull("q") is None


# -- timeouts --------------------------------------------------------------------------------------


def pass_time(sharers: Sharers, seconds: float) -> None:
    sharers.clock.advance(seconds=seconds)
    sharers.owner.run_pending()


def assert_times_out_in(sharers: Sharers, job: Any, seconds: float) -> None:
    pass_time(sharers, seconds - 0.5)
    assert sharers.owner.get_job(job.id).state == "active"
    pass_time(sharers, 1)
    assert "timeout" in sharers.owner.get_job(job.id).error


@pytest.mark.parametrize("ending", ["kill", "kill after a commit", "close", "two kills"])
def test_a_timeout_counts_from_the_start_of_the_run(sharers: Sharers, ending: str) -> None:
    sharers.owner.push("q", timeout=60, attempts=1)
    run = sharers.joined.pull("q", lock_duration=3600)
    pass_time(sharers, 20)
    if ending == "kill after a commit":
        sharers.commit()
    elif ending == "close":
        sharers.owner.close()
    elif ending == "two kills":
        sharers.change_owner()
    sharers.change_owner()
    assert_times_out_in(sharers, run, 40)


@pytest.mark.parametrize("timeout, left", [(60, 5), (2, 2)])
def test_a_run_may_report_after_a_long_time_without_an_owner(
    sharers: Sharers, timeout: int, left: int
) -> None:
    sharers.owner.push("q", timeout=timeout, attempts=1)
    run = sharers.joined.pull("q", lock_duration=3600)
    sharers.clock.advance(seconds=100)
    sharers.change_owner()
    assert_times_out_in(sharers, run, left)


def test_a_job_whose_claim_was_not_answered_times_out_in_its_next_run(sharers: Sharers) -> None:
    job = sharers.owner.push("q", timeout=60, attempts=2, backoff=0)
    sharers.die_in_next_call(made=True)
    assert sharers.joined.pull("q", lock_duration=10) is None
    pass_time(sharers, 10)
    assert sharers.joined.pull("q", lock_duration=3600) == job
    assert_times_out_in(sharers, job, 60)


@pytest.mark.parametrize("death", ["while it waits", "before its start", "in its start", "later"])
def test_the_timeout_of_an_isolated_job_begins_with_its_handler(
    sharers: Sharers, death: str
) -> None:
    job = sharers.owner.push("q", timeout=60, attempts=3, backoff=0)
    for _ in range(ISOLATE_AFTER):
        sharers.owner.pull("q", lock_duration=1)
        pass_time(sharers, 2)
    engine = sharers.joined.backend
    holder = Holder("w")
    holder.on_end = lambda *_: None
    holder.on_progress = None
    (run,) = claim_with_prefetch(engine, "q", 1, lease_ms=3_600_000, holder=holder, timeout_ms=0)
    if death == "while it waits":
        sharers.change_owner()
    pass_time(sharers, 100)
    if death in ("before its start", "in its start"):
        sharers.die_in_next_call(made=death == "in its start")
    assert engine.start_isolated(run.id, run.token)
    pass_time(sharers, 20)
    if death == "later":
        sharers.change_owner()
        sharers.commit()
        sharers.change_owner()
    assert_times_out_in(sharers, job, 40)


# -- runs that another call has ended --------------------------------------------------------------


@pytest.mark.parametrize(
    "end, reason",
    [
        ("cancel", "cancelled"),
        ("cancel and retry", "cancelled"),
        ("cancel and remove", "lock_lost"),
        ("time out", "timeout"),
        ("expire", "lock_lost"),
        ("hand out again", "lock_lost"),
    ],
)
def test_the_next_owner_signals_an_end_whose_notice_was_lost(
    sharers: Sharers, end: str, reason: str
) -> None:
    other = sharers.second
    job = other.push("q", timeout=60 if end == "time out" else None)
    run = sharers.joined.pull("q", owner="me", lock_duration=60 if end == "expire" else 3600)
    cancellation = run.cancelled
    if end.startswith("cancel"):
        other.cancel(job)
    sharers.clock.advance(seconds=61)
    sharers.owner.run_pending()
    if end == "cancel and retry":
        job.retry()
    elif end == "cancel and remove":
        job.remove()
    elif end == "hand out again":
        other.release_owner("me")
        other.pull("q")
        sharers.survivors.reverse()
    sharers.commit()
    sharers.change_owner()
    assert cancellation.reason is None
    sharers.tell()
    assert cancellation.reason == reason


@pytest.mark.parametrize("pulled_again", [False, True])
def test_a_cancelled_run_is_not_adopted_after_a_retry(sharers: Sharers, pulled_again: bool) -> None:
    manager = sharers.joined
    job = manager.push("q")
    manager.cancel(manager.pull("q").id)
    job.retry()
    sharers.clock.advance(seconds=1)
    run = sharers.second.pull("q") if pulled_again else None
    sharers.change_owner()
    assert sharers.second.ack(run or sharers.second.pull("q")).applied


def test_a_run_that_was_released_by_its_owners_name_is_not_adopted(sharers: Sharers) -> None:
    job = sharers.joined.push("q")
    sharers.joined.pull("q", owner="me")
    sharers.second.release_owner("me")
    sharers.tell()
    sharers.change_owner()
    assert job.refresh().state == JobState.WAITING


def test_a_parent_does_not_fail_for_the_cancelled_run_of_a_retried_child(sharers: Sharers) -> None:
    manager = sharers.joined
    child = FlowNode("children", "child", attempts=1)
    flow = FlowProducer(manager).add(FlowNode("q", "parent", children=[child]))
    run = manager.pull("children")
    manager.cancel(run.id)
    manager.retry(run.id)
    flow.job.retry()
    sharers.change_owner()
    sharers.commit()
    sharers.survivors = []
    sharers.change_owner()
    assert sharers.owner.get_state(flow.job.id) == JobState.WAITING_CHILDREN


# -- changes whose reply is lost -------------------------------------------------------------------


def prepare_change(name: str, manager: QueueManager) -> Callable[[], object]:
    """Returns a call that returns a true value if it is made once."""
    other = Queue("other", manager)
    job = other.add("job", delay=60, deduplication=Deduplication("key"))
    dependent = other.add("job", depends_on=[job.id])
    other.schedulers.upsert("tick", every=10)
    failed = manager.push("dead")
    failed.discard()
    manager.push("q", attempts=2)
    run = manager.pull("q", lock_duration=None)
    return {
        "cancel_job": lambda: manager.cancel(run.id),
        "remove_job": job.remove,
        "retry_job": failed.retry,
        "promote_job": job.promote,
        "discard_job": job.discard,
        "update_data": lambda: job.update_data("new"),
        "change_priority": lambda: job.change_priority(5),
        "change_delay": lambda: job.change_delay(5),
        "remove_dependency": lambda: dependent.remove_dependency(job),
        "release_key": lambda: other.deduplication.release("key"),
        "remove_schedule": lambda: other.schedulers.remove("tick"),
        "fail": lambda: manager.fail(run.id, "no").applied,
    }[name]


CONDITIONAL = [name for name, replay in REPLAY.items() if replay is Replay.CONDITIONAL]


@pytest.mark.parametrize("name", [*CONDITIONAL, "fail"])
def test_an_unanswered_change_is_not_reported_as_refused(sharers: Sharers, name: str) -> None:
    change = prepare_change(name, sharers.joined)
    sharers.die_in_next_call(made=True)
    with pytest.raises(StorageError, match="may have taken effect"):
        change()


@pytest.mark.parametrize("name", [*CONDITIONAL, "fail"])
def test_the_next_owner_makes_a_change_that_was_not_made(sharers: Sharers, name: str) -> None:
    change = prepare_change(name, sharers.joined)
    sharers.die_in_next_call(made=False)
    assert change()


@pytest.mark.parametrize("name", ["update_data", "change_priority"])
@pytest.mark.parametrize("made", [False, True])
def test_an_unanswered_change_of_a_value_succeeds(sharers: Sharers, name: str, made: bool) -> None:
    change = prepare_change(name, sharers.joined)
    sharers.die_in_next_call(made=made)
    assert change()
    assert not change()


def test_a_handlers_unanswered_update_of_its_data_succeeds(sharers: Sharers) -> None:
    job = sharers.joined.push("q", "old")
    run = sharers.joined.pull("q")
    sharers.die_in_next_call(made=True)
    assert run.update_data("new")
    assert job.refresh().data == "new"


@pytest.mark.parametrize("end", ["ack", "fail"])
def test_the_unanswered_end_of_another_process_run_is_not_reported_as_refused(
    sharers: Sharers, end: str
) -> None:
    sharers.joined.push("q")
    run = sharers.second.pull("q")
    sharers.die_in_next_call(made=True)
    with pytest.raises(StorageError, match="may have taken effect"):
        getattr(sharers.joined, end)(run, "text")


def test_an_unanswered_late_ack_is_not_reported_as_refused(sharers: Sharers) -> None:
    job = sharers.joined.push("q", attempts=2)
    run = sharers.joined.pull("q", lock_duration=5)
    while job.refresh().state == JobState.ACTIVE:
        sharers.clock.advance(seconds=5)
        sharers.owner.run_pending()
    sharers.tell()
    sharers.die_in_next_call(made=True)
    with pytest.raises(StorageError, match="may have taken effect"):
        sharers.joined.ack(run)
    assert job.refresh().state == JobState.COMPLETED


def test_a_call_that_reached_no_owner_gets_its_own_error(sharers: Sharers) -> None:
    def has_died(message: Any, *, waits: float) -> Any:
        sharers.change_owner()
        raise NotSent

    sharers.joined._engine.calls.link.call = has_died
    with pytest.raises(JobNotFoundError):
        sharers.joined.remove("unknown")


SETTINGS: dict[str, tuple[Any, ...]] = {
    "set_paused": ("q", True),
    "set_group_paused": ("q", "group", True),
    "set_concurrency": ("q", None, 2),
    "set_rate": ("q", None, 2, 1000, None),
    "clear_rate": ("q", None),
    "cool_down": ("q", None, 1000),
    "take_failure_calls": ("q:on_failure",),
    "configure_stalls": ("q", StallSettings()),
    "configure_dead_letters": ("q", DlqSettings()),
}


@pytest.mark.parametrize("name", SETTINGS)
def test_an_unanswered_setting_succeeds(sharers: Sharers, name: str) -> None:
    sharers.die_in_next_call(made=True)
    assert getattr(sharers.joined.backend, name)(*SETTINGS[name]) is None


def test_unanswered_changes_of_a_scheduler_succeed(sharers: Sharers) -> None:
    schedulers = Queue("q", sharers.joined).schedulers
    sharers.die_in_next_call(made=True)
    schedulers.upsert("tick", every=10)
    sharers.die_in_next_call(made=True)
    schedulers.pause("tick")
    assert schedulers.get("tick").paused


@pytest.mark.parametrize("attempts", [1, 2])
def test_an_unanswered_fail_gets_its_first_outcome(sharers: Sharers, attempts: int) -> None:
    job = sharers.joined.push("q", attempts=attempts)
    run = sharers.joined.pull("q")
    sharers.die_in_next_call(made=True)
    result = sharers.joined.backend.fail(run.id, run.token, "no", (), "no", unrecoverable=False)
    assert result.outcome.applied
    assert result.will_retry == (attempts == 2)
    assert job.refresh().attempts_made == 1


@pytest.mark.parametrize(
    ("name", "args"),
    [("release", (0,)), ("wait_for_children", ()), ("suspend", ("sleep", "nap", 0))],
)
def test_an_unanswered_end_gets_its_first_outcome_after_the_next_run_has_begun(
    sharers: Sharers, name: str, args: tuple[Any, ...]
) -> None:
    dependency = sharers.joined.push("other")
    sharers.joined.ack(sharers.joined.pull("other"))
    sharers.joined.push("q", depends_on=[dependency.id])
    first = sharers.joined.pull("q")
    runs = []
    sharers.survivors.reverse()
    sharers.die_in_next_call(made=True, meanwhile=lambda: runs.append(sharers.second.pull("q")))
    assert getattr(sharers.joined.backend, name)(first.id, first.token, *args) is True
    assert sharers.second.ack(runs[0]).applied


# -- outcomes that a caller has seen ---------------------------------------------------------------

TOO_LARGE_FOR_THE_JOURNAL = "x" * 1_500_000


def commit_on_request(monkeypatch: pytest.MonkeyPatch) -> None:
    """Lets a caller that needs a commit write it, since the writer of these tests never does."""

    def commit_now(writer: Writer) -> int:
        writer.step()
        return writer.next_commit - 1

    monkeypatch.setattr(Writer, "commit_changes", Writer.step)
    monkeypatch.setattr(Writer, "last_marked_commit", commit_now)


def complete_without_saving(sharers: Sharers) -> None:
    """Completes a job, as a worker has done just before it waits for the commit."""
    run = sharers.owner.pull("q")
    with without_waiting():
        sharers.owner.ack(run, TOO_LARGE_FOR_THE_JOURNAL)


@pytest.mark.parametrize("wait", ["result", "wait_until_empty"])
@pytest.mark.parametrize("process", ["owner", "joined"])
def test_a_large_result_survives_a_kill_once_a_wait_has_returned(
    sharers: Sharers, monkeypatch: pytest.MonkeyPatch, process: str, wait: str
) -> None:
    commit_on_request(monkeypatch)
    manager = getattr(sharers, process)
    job = manager.push("q")
    complete_without_saving(sharers)
    if wait == "result":
        job.result()
    else:
        manager.wait_until_empty("q")
    sharers.change_owner()
    assert sharers.owner.get_state(job.id) == JobState.COMPLETED


@pytest.mark.parametrize("process", ["owner", "joined"])
def test_a_large_result_survives_a_kill_once_a_coroutine_has_it(
    sharers: Sharers, monkeypatch: pytest.MonkeyPatch, process: str
) -> None:
    commit_on_request(monkeypatch)
    manager = getattr(sharers, process)
    job = manager.push("q")
    complete_without_saving(sharers)

    async def wait() -> None:
        result = asyncio.ensure_future(manager.backend.wait_for_result_async(job.id, None))
        while not result.done():
            sharers.tell()
            await asyncio.sleep(0.001)
        assert result.result() == TOO_LARGE_FOR_THE_JOURNAL

    asyncio.run(wait())
    sharers.change_owner()
    assert sharers.owner.get_state(job.id) == JobState.COMPLETED


@pytest.mark.parametrize("is_async", [False, True])
def test_a_job_removed_on_completion_does_not_run_again_once_a_wait_has_returned(
    sharers: Sharers, monkeypatch: pytest.MonkeyPatch, is_async: bool
) -> None:
    commit_on_request(monkeypatch)
    owner = sharers.owner
    owner.push("q")
    job = owner.push("removed", remove_on_complete=True)
    run = owner.pull("removed")
    complete_without_saving(sharers)  # No later change can be journaled before this one.
    with without_waiting():
        owner.ack(run)
    if is_async:
        asyncio.run(owner.wait_for_async(job.id))
    else:
        job.result()
    sharers.change_owner()
    assert sharers.owner.get_job(job.id) is None


def test_a_resent_ack_does_not_complete_the_run_of_another_process(sharers: Sharers) -> None:
    job = sharers.owner.push("q", attempts=2, backoff=0)
    lost = sharers.joined.pull("q", lock_duration=5)
    for _ in range(100):
        sharers.clock.advance(seconds=5)
        sharers.owner.run_pending()
        if run := sharers.second.pull("q"):
            break
    assert run == job
    sharers.die_in_next_call(made=False)
    assert sharers.joined.ack(lost, "late").reason == "lock_lost"
    assert sharers.second.ack(run, "done").applied
    assert sharers.owner.get_result(job) == "done"


def test_an_unanswered_batch_with_a_duplicate_is_added_once_and_reported_as_accepted(
    sharers: Sharers,
) -> None:
    sharers.owner.push("q", custom_id="taken")
    sharers.die_in_next_call(made=True)
    with pytest.raises(StorageError, match="the batch was added") as caught:
        sharers.joined.push_batch("q", [JobSpec("a"), JobSpec("b", custom_id="taken")])
    assert caught.value.accepted
    assert sharers.owner.counts("q").waiting == 2


def test_an_unanswered_flow_with_a_deleted_job_is_added_once(sharers: Sharers) -> None:
    worker = sharers.second
    sharers.die_in_next_call(made=True, meanwhile=lambda: worker.ack(worker.pull("q")))
    nodes = [FlowNode("q", "first", remove_on_complete=True), FlowNode("q", "second")]
    first, second = FlowProducer(sharers.joined).chain(nodes)
    assert (first, second.name) == (None, "second")
    assert worker.get_jobs("q") == [second]


def test_an_unanswered_add_child_returns_the_child_although_a_grandchild_is_deleted(
    sharers: Sharers,
) -> None:
    sharers.owner.push("q")
    parent, worker = sharers.joined.pull("q"), sharers.second
    sharers.die_in_next_call(made=True, meanwhile=lambda: worker.ack(worker.pull("q")))
    grandchild = FlowNode("q", "grandchild", remove_on_complete=True)
    assert parent.add_child(FlowNode("q", "child", children=[grandchild])) == worker.pull("q")


def test_the_job_of_a_connected_worker_whose_threads_have_died_runs_again(sharers: Sharers) -> None:
    status = FakeStatus()
    join(sharers.joined, status)
    job = sharers.owner.push("q", attempts=2, backoff=0)
    sharers.joined.pull("q", owner=status.name)
    sharers.joined.backend.died(status)
    assert sharers.owner.workers.list() == []
    assert sharers.owner.pull("q") == job
