"""`Task.map` and `Task.amap`, and their checkpoints. Start at `mapping.py`."""
