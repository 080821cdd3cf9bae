"""What applications call: `QueueManager`, `Queue`, flows, schedulers, events and transactions.

Start at `manager.py`, which opens and closes a manager, and `base_manager.py`, which has `push`,
`pull`, `ack` and its other calls.
"""
