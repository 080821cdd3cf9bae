"""What the owner does for a message with acks and a claim."""

import pytest

from bunqueue_py import JobSpec
from bunqueue_py.core.engine.interface import ClaimSpec


def ack_and_claim(sharers, **options):
    """Returns three running jobs, and a function that acks them and claims three more."""
    sharers.joined.push_batch("q", [JobSpec("job", **options)] * 6)
    engine, claim = sharers.second.backend, ClaimSpec("q", 3, 30_000, "w")
    first = engine.claim(claim, engine.wait_handle(), 0)
    return first, lambda: engine.ack_and_claim([(job.id, job.token, None) for job in first], claim)


def test_the_acks_and_the_claim_share_one_record_in_the_journal(sharers, monkeypatch):
    _, send = ack_and_claim(sharers)
    journal, records = sharers.owner.backend.state.shards.shards[0].journal, []
    write = type(journal).write
    monkeypatch.setattr(type(journal), "write", lambda *each: records.append(1) or write(*each))
    assert len(send()[2]) == 3
    assert len(records) == 1


@pytest.mark.parametrize("durable", [False, True])
def test_the_acks_and_the_claim_survive_the_owner(sharers, durable):
    acked, send = ack_and_claim(sharers, durable=durable)
    claimed = send()[2]
    sharers.change_owner()
    states = [sharers.joined.get_job(job.id).state for job in acked + claimed]
    assert states == ["completed"] * 3 + ["active"] * 3
