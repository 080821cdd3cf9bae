"""Running jobs keep their locks when a shared file gets a new owner."""

from contextlib import suppress

import pytest

from bunqueue_py import LockError, Queue
from bunqueue_py.share.takeover import Takeover
from tests.support.checks import check
from tests.support.fake_workers import FakeStatus, join


def is_held_after(sharers, run, seconds):
    sharers.clock.advance(seconds=seconds)
    sharers.owner.run_pending()
    return sharers.owner.get_state(run.id) == "active"


@pytest.mark.parametrize("is_orderly", [False, True])
@pytest.mark.parametrize(
    ("pulled_for", "extensions", "held_for"),
    [(3, [600], 600), (None, [600], 600), (5, [600, 20], 20), (30, [1], 5)],
)
def test_a_new_owner_keeps_the_last_duration_of_a_lock(
    sharers, is_orderly, pulled_for, extensions, held_for
):
    sharers.joined.push("q")
    run = sharers.joined.pull("q", lock_duration=pulled_for)
    for seconds in extensions:
        assert sharers.joined.extend_lock(run, seconds)
    if is_orderly:
        sharers.close_owner()
    sharers.change_owner()
    assert is_held_after(sharers, run, held_for - 1)
    assert not is_held_after(sharers, run, 2)


def test_the_only_job_of_a_group_continues_after_an_orderly_restart(sharers):
    sharers.joined.push("q", group="acme")
    run = sharers.joined.pull("q")
    sharers.close_owner()
    sharers.change_owner()
    assert Queue("q", sharers.owner).groups["acme"].active() == 1
    assert sharers.joined.ack(run).applied
    check(sharers.owner)


def test_an_extension_with_the_id_of_another_job_extends_no_lock(sharers):
    _, other = sharers.joined.push_batch("q", [("job", 1), ("job", 2)])
    run = sharers.joined.pull("q", lock_duration=10)
    with suppress(LockError):
        sharers.joined.extend_lock(other.id, 600, token=run.token)
    sharers.change_owner()
    assert not is_held_after(sharers, run, 11)


def test_a_worker_that_leaves_during_a_takeover_requeues_no_job_of_its_namesake(
    sharers, monkeypatch
):
    sharers.joined.push("q")
    run = sharers.joined.pull("q", owner=FakeStatus.name)
    join(sharers.second, FakeStatus())
    wait = Takeover.wait

    def leave_and_wait(takeover):
        sharers.second._engine.calls.link.disown()
        wait(takeover)

    monkeypatch.setattr(Takeover, "wait", leave_and_wait)
    sharers.change_owner()
    assert sharers.owner.pull("q") is None
    assert sharers.joined.ack(run).applied
