"""Adds jobs in a transaction of the application. Start at `blocks.py`."""
