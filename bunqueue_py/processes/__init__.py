"""Both sides of `executor="process"`: `parent.py`, `child.py`, and the messages between them."""
