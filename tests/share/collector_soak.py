"""A soak of an owner whose objects are frozen, to be run in an empty folder:

    python -m tests.share.collector_soak ROUNDS

Each round has a new connection and a new queue, whose jobs end in various ways. All of these are
frozen while they are in use, which is the worst case. Prints its measurements as JSON.
"""

import gc
import json
import logging
import sys
from contextlib import suppress

from bunqueue_py import BunqueueError, JobSpec, ManagerConfig, Queue, QueueManager
from bunqueue_py.core.memory.maintenance import Cleanup
from bunqueue_py.core.memory.ops import cleanup, minute_counts
from bunqueue_py.share.keeper import garbage_collection
from tests.support.internals import memory_engine


def use_queue(manager, name, tick):
    queue = Queue(name, manager)
    first = queue.add("plain", ttl=600, timeout=60)
    queue.add("dependent", depends_on=[first.id])
    queue.add("delayed", delay=600, custom_id="later")
    queue.add("retried", attempts=2, group="a")
    queue.add("dead", attempts=1, group="b")
    completed, *failed = (manager.pull(name) for _ in range(3))
    tick()
    manager.ack(completed.id, token=completed.token, result=1)
    for job in failed:
        manager.fail(job.id, token=job.token, error=ValueError("no"))
    with suppress(BunqueueError):
        manager.backend.why_waiting("missing")
    tick()
    queue.obliterate(force=True)


def delete_empty_queues(owner):
    """A shared file needs the real clock, so this backdates the queues instead of waiting."""
    owner.flush()
    for queue in list(memory_engine(owner).state.queues.values()):
        queue.empty_since_ms = 1
    Cleanup(memory_engine(owner).state).tick()


def soak(rounds):
    logging.disable()
    garbage_collection.MAX_UNFROZEN = 0
    garbage_collection.SPARE_JOBS = 500
    # The counters of deleted queues would otherwise take thousands of rounds to reach their limit.
    minute_counts.MAX_DELETED_COUNTERS = 10
    # Stale entries in a shard's heaps would keep deleted queues alive, and hide their cycles.
    cleanup.SWEEP_AT = 0
    tested = garbage_collection.Collector()
    config = ManagerConfig(completed_metrics_days=0)
    blocks = []
    with QueueManager("jobs.db", share=True, config=config) as owner:
        Queue("backlog", owner).add_bulk([JobSpec("job", n) for n in range(500)])
        for n in range(rounds):
            with QueueManager("jobs.db", share="join", config=config) as manager:
                use_queue(manager, f"queue-{n}", lambda: tested.tick(owner.backend))
            assert owner.pull(f"queue-{n}") is None
            delete_empty_queues(owner)
            blocks.append(sys.getallocatedblocks())
        gc.unfreeze()
        gc.set_debug(gc.DEBUG_SAVEALL)
        gc.collect()
        gc.set_debug(0)
        garbage = sorted({type(each).__name__ for each in gc.garbage})
        queues = len(owner.stats().queues)
    return {"blocks": [n - blocks[0] for n in blocks], "garbage": garbage, "queues": queues}


if __name__ == "__main__":
    print(json.dumps(soak(int(sys.argv[1]))))
