"""The version of this library."""

from __future__ import annotations

# pyproject.toml reads this line. Importing `importlib.metadata` to ask for the installed version
# would add a tenth to the time of a short script.
VERSION = "0.1.0"


def library_version() -> str:
    return VERSION
