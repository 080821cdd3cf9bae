"""The version of this library."""

from __future__ import annotations

from functools import cache


@cache
def library_version() -> str:
    from importlib.metadata import PackageNotFoundError, version  # slow to import

    try:
        return version("bunqueue-py")
    except PackageNotFoundError:  # run from a folder without being installed
        return "unknown"
