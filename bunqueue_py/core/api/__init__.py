"""What applications call: the manager, `Queue`, flows, schedulers and events.

Start at `manager.py`, which closes a manager, and `base_manager.py`, which has `push`,
`pull`, `ack` and its other calls.
"""
