"""The SQL files of this release, and the version and revision that they add up to."""

from __future__ import annotations

import re
from importlib.resources import files
from typing import NamedTuple


class Level(NamedTuple):
    """How far a schema is upgraded. A new `version` locks out the processes of older releases, and
    a new `revision` does not. A missing schema has version 0."""

    version: int
    revision: int

    def __str__(self) -> str:
        return f"version {self.version}, revision {self.revision}"


CURRENT = Level(version=8, revision=0)
"""The level of the last file in `sql/migrations`."""


def _read_files(folder: str) -> dict[str, str]:
    """Returns the text of each file in that folder of `sql` by its name, in the order of names."""
    paths = sorted((files(__package__) / "sql" / folder).iterdir(), key=str)
    return {path.name: path.read_text("utf-8") for path in paths if path.name.endswith(".sql")}


def migrations() -> dict[Level, str]:
    """Returns the script that leads to each level, oldest first. A file's name begins with its
    version and its revision."""
    return {
        Level(*map(int, name.split("_")[:2])): text
        for name, text in _read_files("migrations").items()
    }


def functions() -> list[str]:
    """Returns the scripts that create or replace all functions and views."""
    return list(_read_files("functions").values())


def function_names() -> list[str]:
    """The names of our functions. An administrator or an extension may have added others."""
    return re.findall(r"replace function (\w+)", "".join(functions()))
