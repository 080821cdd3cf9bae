"""A worker in a connected process loses a run only when its process is dead, no longer holds the
run, or has been silent for `worker_removed_after`."""

import pytest

from bunqueue_py import JobSpec, ManagerConfig
from bunqueue_py.core.engine.interface import ClaimSpec
from bunqueue_py.core.memory.ops import pull
from bunqueue_py.core.model.cancellation import Holder
from tests.support.checks import check
from tests.support.fake_workers import FakeStatus, join
from tests.support.internals import claim_with_prefetch


class Claimer:
    """Claims jobs as a worker of `manager` does, and holds those that it has received."""

    def __init__(self, manager, lease=30):
        self.engine, self.lease_ms = manager.backend, lease * 1000
        self.tokens, self.ends = set(), []
        self.holder = Holder("w")
        self.holder.held_tokens = lambda: self.tokens
        self.holder.on_end = lambda job_id, token, reason: self.ends.append((job_id, reason))

    def claim(self, limit=1):
        terms = {"lease_ms": self.lease_ms, "holder": self.holder, "timeout_ms": 0}
        jobs = claim_with_prefetch(self.engine, "q", limit, **terms)
        self.tokens |= {job.token for job in jobs}
        return jobs


def run_for(sharers, seconds, *, heard=False):
    """The owner runs for that time. With `heard`, so does the process `joined`."""
    for _ in range(seconds):
        sharers.clock.advance(seconds=1)
        sharers.owner.run_pending()
        if heard:
            sharers.tell()


def states(sharers, jobs):
    check(sharers.owner)
    return [sharers.owner.get_state(job.id) for job in jobs]


def freeze_joined(sharers):
    sharers.survivors, sharers.frozen = [sharers.second], [sharers.joined]


@pytest.mark.parametrize(("lease", "kept_for"), [(30, 1800), (2400, 2400)])
def test_a_silent_process_keeps_its_run_for_half_an_hour_or_its_lease(sharers, lease, kept_for):
    job = sharers.owner.push("q", backoff=60)
    Claimer(sharers.joined, lease).claim()
    run_for(sharers, kept_for - 1)
    assert states(sharers, [job]) == ["active"]
    run_for(sharers, 1)
    assert (job.refresh().stall_count, job.attempts_made) == (1, 1)
    assert f"no heartbeat for {kept_for} s" in job.error


def test_a_heartbeat_restarts_the_count_of_the_silence(sharers):
    sharers.change_owner(ManagerConfig(worker_removed_after=100))
    sharers.owner.push("q")
    (run,) = Claimer(sharers.joined).claim()
    run_for(sharers, 99)
    assert sharers.joined.heartbeat(run)
    run_for(sharers, 99)
    assert states(sharers, [run]) == ["active"]
    run_for(sharers, 1)
    assert run.refresh().stall_count == 1


@pytest.mark.parametrize("lease", [30, 100])
def test_the_time_in_which_the_owner_is_frozen_does_not_count(sharers, lease):
    sharers.change_owner(ManagerConfig(worker_removed_after=60))
    sharers.owner.push("q")
    (run,) = Claimer(sharers.joined, lease).claim()
    for _ in range(10):
        sharers.clock.advance(hours=1)
        sharers.owner.run_pending()
    run_for(sharers, max(lease, 60) - 1)
    assert states(sharers, [run]) == ["active"]
    run_for(sharers, 1)
    assert run.refresh().stall_count == 1


def test_a_timeout_and_the_lease_of_a_pulled_job_end_in_a_silent_process(sharers):
    timed = sharers.owner.push("q", timeout=40, attempts=1)
    pulled = sharers.owner.push("q", attempts=1)
    Claimer(sharers.joined).claim()
    sharers.joined.pull("q")
    run_for(sharers, 30)
    assert states(sharers, [timed, pulled]) == ["active", "failed"]
    run_for(sharers, 10)
    assert timed.refresh().failed_reason == "timeout"


def test_a_removed_worker_keeps_its_run_for_a_longer_lease(sharers):
    sharers.change_owner(ManagerConfig(worker_removed_after=60))
    status = FakeStatus()
    status.active = 1
    join(sharers.joined, status)
    sharers.owner.push("q")
    (run,) = Claimer(sharers.joined, 600).claim()
    sharers.owner.backend.state.workers_due.arm(sharers.clock.timeline_ms())
    run_for(sharers, 200)
    assert (sharers.owner.workers.list(), states(sharers, [run])) == ([], ["active"])


# -- a new owner -----------------------------------------------------------------------------------


@pytest.mark.parametrize("ending", ["kill", "kill after a commit", "close", "two kills"])
def test_a_new_owner_restores_the_runs_of_a_process_that_does_not_reconnect(sharers, ending):
    jobs = sharers.owner.push_batch("q", [JobSpec(name, attempts=1) for name in "abcd"])
    worker = Claimer(sharers.joined)
    claimed = worker.claim(3)
    assert worker.engine.begin(claimed[1].id, claimed[1].token)
    if ending == "close":
        sharers.close_owner()
    freeze_joined(sharers)
    if ending == "kill after a commit":
        sharers.commit()
    elif ending == "two kills":
        sharers.change_owner()
        sharers.commit()
    sharers.change_owner()
    run_for(sharers, 120)
    assert sharers.second.pull_batch("q", 4) == jobs[3:]
    sharers.joined.connect(sharers.owner.backend)
    assert worker.engine.begin(claimed[2].id, claimed[2].token)
    assert all(sharers.joined.ack(run).applied for run in claimed)


def test_the_runs_of_a_process_that_dies_before_it_reconnects_end_within_a_second(sharers):
    jobs = sharers.owner.push_batch("q", [JobSpec(name) for name in "ab"])
    Claimer(sharers.joined, 600).claim(2)
    freeze_joined(sharers)
    sharers.change_owner()
    run_for(sharers, 5)
    sharers.frozen.clear()
    run_for(sharers, 1)
    again = sharers.second.pull_batch("q", 2)
    assert (again, [job.attempts_made for job in again]) == (jobs, [1, 0])


@pytest.mark.parametrize("end", ["release", "fail"])
def test_a_prefetched_job_that_was_requeued_is_not_restored(sharers, end):
    sharers.owner.push_batch("q", [JobSpec(name, backoff=0) for name in "ab"])
    _, second = Claimer(sharers.joined).claim(2)
    getattr(sharers.joined, end)(second, *["no"] * (end == "fail"))
    sharers.change_owner()
    assert sharers.second.pull("q") == second


def test_a_worker_hears_of_a_restored_run_that_ends(sharers):
    jobs = sharers.owner.push_batch("q", [JobSpec(name) for name in "abc"])
    worker = Claimer(sharers.joined)
    worker.claim(3)
    freeze_joined(sharers)
    sharers.change_owner()
    sharers.owner.cancel(jobs[0].id)
    sharers.joined.connect(sharers.owner.backend)
    sharers.owner.cancel(jobs[1].id)
    sharers.tell()
    assert worker.ends == [(jobs[0].id, "cancelled"), (jobs[1].id, "cancelled")]


def test_a_worker_that_leaves_requeues_no_job_of_its_namesake_in_a_frozen_process(sharers):
    sharers.owner.push("q")
    (run,) = Claimer(sharers.joined).claim()
    freeze_joined(sharers)
    sharers.change_owner()
    namesake = FakeStatus()
    join(sharers.second, namesake)
    sharers.second.backend.detach(namesake)
    assert states(sharers, [run]) == ["active"]


def test_the_late_ack_of_a_lost_run_counts_under_the_next_owner(sharers):
    sharers.owner.push("q", backoff=600)
    run = sharers.joined.pull("q", lock_duration=5)
    run_for(sharers, 6, heard=True)
    sharers.change_owner()
    assert sharers.joined.ack(run).applied


# -- runs that the heartbeats leave out ------------------------------------------------------------


@pytest.mark.parametrize("with_ack", [False, True])
def test_a_claim_whose_reply_was_lost_is_requeued_without_an_attempt(sharers, with_ack):
    """The owner dies between the journal and the reply."""
    kept, *lost = sharers.owner.push_batch("q", [JobSpec(name, attempts=1) for name in "abc"])
    worker = Claimer(sharers.joined)
    worker.claim()
    sharers.die_in_next_call(made=True)
    if with_ack:
        claim = ClaimSpec("q", 2, worker.lease_ms, worker.holder, prefetch=True)
        assert worker.engine.ack_and_claim([], claim)[2] == []
    else:
        assert worker.claim(2) == []
    run_for(sharers, 19, heard=True)  # One heartbeat proves nothing, but a second one does.
    assert states(sharers, lost) == ["active", "active"]
    run_for(sharers, 1, heard=True)
    again = sharers.second.pull_batch("q", 3)
    assert (again, [job.attempts_made for job in again]) == (lost, [0, 0])
    assert states(sharers, [kept]) == ["active"]


def test_a_run_that_is_listed_between_two_omissions_continues(sharers):
    sharers.owner.push("q")
    worker = Claimer(sharers.joined)
    (run,) = worker.claim()
    for tokens in [set(), {run.token}] * 3:
        worker.tokens = tokens
        run_for(sharers, 25, heard=True)
    assert (states(sharers, [run]), worker.ends) == (["active"], [])


def test_the_time_in_which_a_process_is_frozen_does_not_separate_two_omissions(sharers):
    sharers.owner.push("q")
    worker = Claimer(sharers.joined)
    (run,) = worker.claim()
    worker.tokens = set()  # The claim's reply has not reached the worker yet.
    run_for(sharers, 10, heard=True)
    run_for(sharers, 60)
    sharers.tell()
    assert states(sharers, [run]) == ["active"]


def test_a_reply_that_the_disk_has_delayed_has_no_job_that_was_requeued(sharers, monkeypatch):
    job = sharers.owner.push("q")
    prepare_to_run = pull.prepare_to_run

    def hang_once(*arguments):
        monkeypatch.setattr(pull, "prepare_to_run", prepare_to_run)
        run_for(sharers, 40, heard=True)
        prepare_to_run(*arguments)

    monkeypatch.setattr(pull, "prepare_to_run", hang_once)
    assert Claimer(sharers.joined).claim() == []
    assert sharers.second.pull("q") == job


def test_a_closing_process_requeues_its_workers_runs_but_not_its_pulled_jobs(sharers):
    jobs = sharers.owner.push_batch("q", [JobSpec(name, attempts=1) for name in "ab"])
    Claimer(sharers.joined).claim()
    sharers.joined.pull("q")
    sharers.joined.backend.calls.link.close()
    assert states(sharers, jobs) == ["waiting", "active"]
    sharers.joined.connect(sharers.owner.backend)
