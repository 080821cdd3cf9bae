"""How a value appears in an error message. Nearly every module needs this, so it imports nothing of
the package."""

import os

_MAX_PATH = 512
"""The longest path that SQLite opens."""


def shown(value: object) -> str:
    """A `repr` for error messages: never raises, is cut at 120 characters, and leaves out the
    password of a URL. An absolute path is not cut, since the file's name is at its end."""
    try:
        text = repr(value)
    # The application's `__repr__` may raise anything, but building an error message must not.
    except Exception as error:
        text = f"<{type(value).__name__} whose repr raised {type(error).__name__}>"
    before, mark, address = text.partition("://")
    if "@" in address:
        text = f"{before}{mark}...{address[address.rfind('@') :]}"
    is_path = type(value) is str and len(value) <= _MAX_PATH and os.path.isabs(value)
    if len(text) > 120 and not is_path:
        text = text[:117] + "..."
    return text.encode("utf-8", "backslashreplace").decode()
