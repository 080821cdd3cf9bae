"""`job.cancelled` in a connected process."""

import pytest

from bunqueue_py import StorageError


def test_a_second_reader_gets_the_reason_while_the_first_waits_for_the_owner(h, monkeypatch):
    connected = h.join()
    connected.push("q")
    job = connected.pull("q")
    h.manager.cancel(job.id)
    calls, seen = connected.backend.calls, []

    def read_meanwhile(*request):
        monkeypatch.undo()
        seen.append(job.cancelled.reason)
        return calls.repeatable(*request)

    monkeypatch.setattr(calls, "repeatable", read_meanwhile)
    assert [job.cancelled.reason] == seen == ["cancelled"]


def test_a_cancellation_is_seen_although_the_owner_did_not_answer_the_first_read(h, monkeypatch):
    def time_out(request):
        monkeypatch.undo()
        raise StorageError("the owner does not answer")

    connected = h.join()
    connected.push("q")
    job = connected.pull("q")
    monkeypatch.setattr(connected.backend.calls, "repeatable", time_out)
    with pytest.raises(StorageError):
        job.cancelled.is_set()
    h.manager.cancel(job.id)
    assert job.cancelled.reason == "cancelled"
