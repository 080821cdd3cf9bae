"""The side of the process that owns the file, and answers the others. Start at `server.py`."""
