"""For a process that goes on although the file's owner was killed during one of its calls."""

from contextlib import contextmanager

from bunqueue_py import StorageError


@contextmanager
def noting_doubt(write):
    """Writes a line to the ledger if a call's outcome is unknown. Other errors end the process."""
    try:
        yield
    except StorageError as error:
        if "may have taken effect" not in str(error):
            raise
        write("doubt")
