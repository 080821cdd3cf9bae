"""Fixtures for the unit tests of files."""

from pathlib import Path

import pytest

from bunqueue_py.core.writer import Writer


@pytest.fixture
def path(tmp_path: Path) -> Path:
    """A path in a folder that has nothing else in it."""
    inner = tmp_path / "data"
    inner.mkdir()
    return inner / "jobs.db"


@pytest.fixture
def as_if_journaled(monkeypatch: pytest.MonkeyPatch) -> None:
    """Lets a manager without threads go on while its commits fail, as one with a journal does."""
    commit_changes = Writer.commit_changes
    monkeypatch.setattr(Writer, "commit_changes", lambda writer: commit_changes(writer) or True)
    monkeypatch.setattr(Writer, "refuse_unless", lambda writer, is_journaled: None)
