"""What all engines share. Start reading at `operations.py` and `interface.py`."""
