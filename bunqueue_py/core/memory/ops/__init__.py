"""The functions that read or change jobs and queues. Their first argument is the `State`.

An operation checks and encodes its arguments, and passes its change to `locking.transact`, which
takes the lock of a shard and saves the change. `Operations` documents the operations.

- A job's life cycle: `admit`, `pull`, `start`, `outcomes` and `finish`. `expiry` acts if a deadline
  passes or a run falls silent.
- Changes on request: `by_id`, `steps`, `workers`. Work in parts: `flows`, `dependencies`.
- Reads: `look_up`, `query`, `selection`, `wait`. Schedulers: `schedule`.
- The storage: `marks`, `persist`, `restore`, `stored_runs`, `payloads`, `leaving`, `left_in_file`.
- Support: `locking`, `rebuild` (repairs a shard), `cleanup`.

These modules use a few terms of their own:

- An *edge* is a job's link to one dependency or child, with its status, such as met or unmet.
- An *effect* is a change of a job that has yet to be applied to the job's dependents.
- A *pinned* result or tombstone is not evicted, because a dependent needs it.
- The *fast lane* is a FIFO of ready jobs that have no priority, are not LIFO, and arrived in
  order, as new jobs do. Other ready jobs are in a heap.
"""
