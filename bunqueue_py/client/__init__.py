"""What applications call: `QueueManager`, `Queue`, flows, schedulers, events and transactions."""
