"""The side of a connected process: the parts of `SharedEngine`. Start at `calls.py`."""
