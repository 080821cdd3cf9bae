"""What applications call: the manager, `Queue`, flows, schedulers and events.

Start at `Manager`, which has `push`, `pull` and `ack`. `Queue` and `Job` call it, or its engine.
"""
