"""The functions that read or change jobs and queues. Their first argument is the `State`.

An operation checks and encodes its arguments, takes the lock of a shard, raises any error before
its first change (`locking.changing`), makes its changes, releases the lock, and waits for the
storage if there is one. The operations are documented in `engines.operations`.

- A job's life cycle: `push`, `admit`, `pull`, `start`; then `ack`, `fail` or `requeue`; then
  `finish`. `expiry` acts if a deadline passes, and `stall_detection` if a run falls silent.
- Calls from users: `change` for single jobs, `control` for queues, `dead_letters`, `flows`,
  `schedule`, `query`, `search`, `wait`, `outbox`.
- Calls from workers: `workers`, `job_locks`, `job_logs`.
- Dependencies: `dependents` records the end of a job, `dependencies` updates its dependents, and
  `dependency_timeout` ends long waits.
- Storage: `marks` marks changes to be written, `persist` passes them to the writer, and `restore`
  reads them after a restart. `archive` and `payloads` read what is only in the file.
- Support: `queues`, `locking`, `rebuild` (repairs a shard), `notify` (events), `cleanup`,
  `counters`.
"""
