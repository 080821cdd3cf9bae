"""If the engine refuses a shared message, an ack that then blocks holds up no other."""

import threading
from types import SimpleNamespace

import pytest

from bunqueue_py.core.engine.interface import ClaimSpec, SendAcksApart
from bunqueue_py.core.workers.claim_lock import ClaimLock
from bunqueue_py.core.workers.executor import Slot
from bunqueue_py.core.workers.pending_acks import PendingAcks
from bunqueue_py.core.workers.shared_messages import SharedMessages
from tests.support.waiting import TIMEOUT

pytestmark = pytest.mark.threads


@pytest.mark.parametrize("claim_comes_first", [False, True])
def test_a_refused_ack_is_sent_while_a_claim_waits_for_jobs(claim_comes_first):
    is_claiming, is_sending, refuses, is_sent, end = (threading.Event() for _ in range(5))

    def ack(batch):
        end.wait(2 * TIMEOUT) if batch == ["locked"] else is_sent.set()
        return [], None

    def ack_and_claim(batch, claim):
        is_sending.set()
        refuses.wait(TIMEOUT)
        raise SendAcksApart("these acks cannot be sent in one call")

    def wait_for_jobs(claim, handle):
        is_claiming.set()
        end.wait(2 * TIMEOUT)
        return []

    def serve(slot):
        while not end.is_set():
            messages.take_job_or_claim_lock(slot)
            messages.claim(slot, ClaimSpec("q", 1, 1, "w"), SimpleNamespace(claim=wait_for_jobs))
            claim_lock.release(slot)

    def start(target, slot):
        threads.append(threading.Thread(target=target, args=[slot]))
        threads[-1].start()

    claim_lock, threads = ClaimLock(), []
    acks = PendingAcks(ack, lambda *sent: None, lambda: None)
    messages = SharedMessages(claim_lock, acks, ack_and_claim, list)
    claimer, sender, other = slots = [Slot(None) for _ in range(3)]
    for slot in slots:
        acks.add_slot(slot)
    try:
        if claim_comes_first:
            start(serve, claimer)
            assert is_claiming.wait(TIMEOUT)
        messages.add_acks(sender, "locked")
        messages.add_acks(other, "free")
        start(messages.settle, sender)
        assert is_sending.wait(TIMEOUT)
        start(serve, other)
        end.wait(0.05)  # Lets that thread go to sleep.
        refuses.set()
        assert is_sent.wait(TIMEOUT)
    finally:
        end.set()
        for thread in threads:
            thread.join(TIMEOUT)
