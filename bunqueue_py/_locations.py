"""The former home of `managers/file_paths.py`."""

from bunqueue_py.managers.file_paths import MAX_PATH_BYTES, absolute, check_length

__all__ = ["MAX_PATH_BYTES", "absolute", "check_length"]
