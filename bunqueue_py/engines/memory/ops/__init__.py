"""The verbs: functions that read or change jobs and queues. Their first argument is the `State`.

A verb checks and encodes its arguments, takes the lock of a shard, refuses what it must before its
first change (`sections.changing`), makes its changes, releases the lock, and waits for the storage
if there is one.

- A job's way: `push`, `admit`, `pull`, `run_end`, `finish`; `expiry` if a deadline passes.
- What users do: `change` for single jobs, `control` for queues, `dead_letters`, `flows`,
  `schedule`, `query`, `wait`. What workers report: `workers`.
- Jobs that depend on others: `dependents` notes the end of a job, `dependencies` acts on it.
- Storage: `effects` marks changes, `persist` hands them over and restores them after a restart,
  `archive` finds completed jobs that only the file has.
- Upkeep: `sections` (locks and repairs), `cleanup`, `tally` (counts by the minute).
"""
