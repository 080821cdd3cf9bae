"""Reports the events of jobs to other programs over HTTP. Start at `calls.py`."""
