"""A collection that is read without a lock must be copied atomically; see locking.md.

Each case returns two functions: one reads a collection, and the other changes it meanwhile.
"""

import sys
import threading
import time
from collections import deque
from types import SimpleNamespace
from unittest.mock import Mock, patch

import pytest

from bunqueue_py.core.memory.ops import finish, locking, query
from bunqueue_py.core.memory.registries.dependencies import Dependencies
from bunqueue_py.core.workers.async_calls import RunningCalls
from bunqueue_py.core.workers.pending_acks import PendingAcks
from bunqueue_py.core.workers.prefetch import Prefetch
from bunqueue_py.core.workers.threads import ThreadExecutor

pytestmark = pytest.mark.skipif(
    getattr(sys, "_is_gil_enabled", lambda: True)(), reason="the GIL makes most copies atomic"
)

SIZE = 2000
SECONDS = 0.5


def changing_deque(items):
    items.extend([(None, None)] * SIZE)
    return lambda: items.append(items.popleft())


def changing_dict(items, value=None, size=SIZE):
    items.update(dict.fromkeys(map(str, range(size)), value))
    return lambda: items.pop("new") if "new" in items else items.update(new=value)


def new_acks(*slots):
    acks = PendingAcks(ack=None, after_ack=None, schedule_retry=None)
    for slot in slots:
        acks.add_slot(slot)
    return acks


def record_with(edges):
    return SimpleNamespace(id="job", extras=SimpleNamespace(links=SimpleNamespace(edges=edges)))


def prefetched_jobs():
    jobs = deque()
    prefetch = SimpleNamespace(_rounds={"slot": SimpleNamespace(jobs=jobs)})
    return lambda: Prefetch.jobs(prefetch), changing_deque(jobs)


def jobs_for_idle_slots():
    jobs = deque()
    executor = SimpleNamespace(
        _messages=SimpleNamespace(jobs=jobs), _prefetch=SimpleNamespace(jobs=list)
    )
    return lambda: ThreadExecutor._unstarted_jobs(executor), changing_deque(jobs)


def acks_on_their_way():
    acks = new_acks()
    return acks.jobs, changing_dict(acks.taken, [])


def acks_of_all_slots():
    acks = new_acks("slot")
    return acks.jobs, changing_deque(acks.held["slot"])


def acks_of_one_slot():
    acks = new_acks("slot")
    return lambda: acks.jobs_of("slot"), changing_deque(acks.held["slot"])


def unfinished_jobs_of_a_call():
    call = Mock(unfinished={})
    return lambda: RunningCalls().add(call), changing_dict(call.unfinished)


def shards_that_the_journal_lacks():
    behind = set(range(SIZE))
    state = SimpleNamespace(shards=SimpleNamespace(stored=[None] * (SIZE + 1)))

    def read():
        with patch.object(locking, "hold_all", lambda *_: True):
            locking.try_to_journal(state, SimpleNamespace(behind=behind))

    return read, lambda: behind.remove(SIZE) if SIZE in behind else behind.add(SIZE)


def dependents_of_a_job():
    registry = Dependencies()
    ids = registry.dependents["job"] = {}
    return lambda: registry.waiting_for("job"), changing_dict(ids)


def dependents_in_a_shard():
    state, ids = SimpleNamespace(index={}), {}
    # The function does not read a larger collection, so the test would check nothing.
    change = changing_dict(ids, size=finish._MOST_AT_ONCE - 1)
    return lambda: finish._few_dependents_in_shard(state, None, ids), change


def edges_below_a_job():
    edges = {}
    state = SimpleNamespace(index={"job": record_with(edges)})
    return lambda: query.ids_below(state, "job"), changing_dict(edges)


@pytest.mark.parametrize(
    "case",
    [
        prefetched_jobs,
        jobs_for_idle_slots,
        acks_on_their_way,
        acks_of_all_slots,
        acks_of_one_slot,
        unfinished_jobs_of_a_call,
        shards_that_the_journal_lacks,
        dependents_of_a_job,
        dependents_in_a_shard,
        edges_below_a_job,
    ],
)
def test_a_collection_can_be_read_while_another_thread_changes_it(case):
    read, change = case()
    done = threading.Event()

    def keep_changing():
        while not done.is_set():
            change()

    thread = threading.Thread(target=keep_changing)
    thread.start()
    try:
        deadline = time.monotonic() + SECONDS
        while time.monotonic() < deadline:
            read()
    finally:
        done.set()
        thread.join()
