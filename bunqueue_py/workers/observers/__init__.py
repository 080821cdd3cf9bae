"""What watches the runs of a worker: logs, metrics and error trackers. Start at `runs.py`."""
