"""The version of this library."""

from __future__ import annotations

# pyproject.toml reads this line. Importing `importlib.metadata` to ask for the installed version
# would add a tenth to the time of a short script.
VERSION = "0.19.0"


def library_version() -> str:
    return VERSION


def describe_version(reported: str) -> str:
    """Names the version that another process has reported. All versions before 0.8 report 0.1.0."""
    return "a version before 0.8" if reported == "0.1.0" else reported
