"""The requests and notices between processes: their types, their names, and unknown operations."""

from enum import Enum

import pytest

from bunqueue_py import QueueManager, StorageError
from bunqueue_py.share import peer, protocol
from bunqueue_py.share.protocol import Request
from bunqueue_py.webhooks.calls import Webhooks
from tests.support.type_errors import run_mypy

PROGRAM = """
from bunqueue_py.core.engine.operations import Operations
from bunqueue_py.share.calls import OwnerCalls
from bunqueue_py.share.peer_handlers import PeerWorkers
from bunqueue_py.share.peer_runs import PeerRuns
from bunqueue_py.share.protocol import Claim, Notice, Request, RunRevoked, message


def send(calls: OwnerCalls, claim: Claim) -> None:
    calls.repeatable(Request(PeerRuns.claim, claim, []))[0].reverse()
    Request(PeerRuns.begin, "job", 1)  # error
    Request(PeerRuns.begin, "job")  # error
    Request(PeerWorkers.detach, 1, dead=True)  # error
    Request(Operations.flush, "soon")  # error
    calls.repeatable(Request(PeerRuns.claim, claim, []))[0].job  # error
    calls.resent(Request(Operations.ack_batch, [])).applied  # error
    calls.once(Request(Operations.obliterate, "q", force=True)).upper()  # error
    calls.best_effort(Request(Operations.queue_names)).sort()  # error
    RunRevoked("holder", "job", "token", "timeout")  # error


class Receiver:
    @message
    def claim(self, claim: Claim) -> tuple[list[str], bool]:
        claim.limit.upper()  # error
        return [], None  # error

    @message
    def begin(self, job_id: int) -> None: ...

    def take(self, notice: Notice) -> None:
        if isinstance(notice, RunRevoked):
            notice.number  # error


Request(Receiver.begin, "job")  # error
"""


@pytest.mark.slow
def test_mypy_checks_the_sender_the_receiver_and_the_use_of_the_reply(tmp_path):
    found, marked, output = run_mypy(PROGRAM, tmp_path)
    assert set(found) == set(marked), output


def test_no_two_requests_have_the_same_name():
    names = [handler.__name__ for handler in protocol.MESSAGES]
    names += [*peer.OPERATIONS, *peer.ENGINE_CALLS, *Webhooks.__abstractmethods__]
    assert sorted(names) == sorted(set(names))


@pytest.mark.parametrize("policy", ["repeatable", "resent", "once"])
def test_an_older_owner_refuses_a_new_operation_and_keeps_the_connection(
    tmp_path, policy, monkeypatch
):
    def rename(engine, job_id, name):
        """An operation of a later version."""

    path = tmp_path / "jobs.db"
    with QueueManager(path, share=True), QueueManager(path, share="join") as connected:
        connected.push("q")
        job, calls = connected.pull("q"), connected.backend.calls
        link, connections = calls.link, list(calls.link._free)
        refusal = "does not have the operation 'rename': restart that process"
        with pytest.raises(StorageError, match=refusal) as caught:
            getattr(calls, policy)(Request(rename, job.id, "new"))
        assert not caught.value.accepted
        assert connected.ack(job).applied
        assert (calls.link, list(link._free)) == (link, connections)


def test_the_refusal_names_the_operation_although_its_argument_has_an_unknown_class(h):
    calls = h.join().backend.calls
    request = ["rename", "call", "", None, ["n", "NewName", "new"], 0], []
    ok, error = calls.codec.unpack(*calls.link.call(request, waits=0))
    assert not ok
    assert "does not have the operation 'rename'" in str(error)


def test_options_that_json_would_change_have_the_same_effect_as_in_the_owner(h):
    def member(value):
        return Enum("Choice", {"ONE": value}, type=type(value)).ONE

    options = {"tags": [member("mail")], "priority": member(3), "delay": member(1.5)}
    sent, local = (manager.push("q", **options) for manager in (h.join(), h.manager))
    assert (sent.tags, sent.priority, sent.run_at) == (local.tags, 3, local.run_at)
