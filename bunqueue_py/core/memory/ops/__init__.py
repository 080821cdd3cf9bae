"""The functions that read or change jobs and queues. Their first argument is the `State`.

An operation checks and encodes its arguments, and passes its change to `locking.transact`, which
takes the lock of a shard and saves the change. `engines.operations` documents the operations.

- A job's life cycle: `push`, `admit`, `pull`, `start`; then `ack`, `fail` or `requeue`; then
  `finish`. `expiry` acts if a deadline passes, and `stall_detection` if a run falls silent.
- Calls from workers: `workers`, `job_locks`, `job_logs`.
- Schedulers: `schedule`.
- Support: `queues`, `locking`, `rebuild` (repairs a shard), `notify` (events), `cleanup`,
  `counters`.
- The folders have the rest: `control/`, `queries/`, `workflows/` and `persistence/`.

These modules use a few terms of their own:

- An *edge* is a job's link to one dependency or child, with its status, such as met or unmet.
- An *effect* is a change of a job that has yet to be applied to the job's dependents.
- A *pinned* result or tombstone is not evicted, because a dependent needs it.
- The *fast lane* is a FIFO of ready jobs that have no priority, are not LIFO, and arrived in
  order, as new jobs do. Other ready jobs are in a heap.
"""
