"""The functions that read or change jobs and queues. Their first argument is the `State`.

An operation checks and encodes its arguments, and passes its change to `locking.transact`, which
takes the lock of a shard and saves the change. `Operations` documents the operations.

A job's way leads through `push`, `admit`, `pull` and `start`, then `ack` or `fail`, and `finish`.
What is written to a storage and read back is in `../persistence/`.

These modules use a few terms of their own:

- An *edge* is a job's link to one dependency or child, with its status, such as met or unmet.
- An *effect* is a change of a job that has yet to be applied to the job's dependents.
- A *pinned* result or tombstone is not evicted, because a dependent needs it.
- The *fast lane* is a FIFO of ready jobs that have no priority, are not LIFO, and arrived in
  order, as new jobs do. Other ready jobs are in a heap.
"""
