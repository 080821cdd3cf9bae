from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from bunqueue_py.core.memory.engine import MemoryEngine
from bunqueue_py.core.writer import Writer
from tests.share.sharers import Sharers


@pytest.fixture
def sharers(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Sharers]:
    start_writing, start = MemoryEngine.start_writing, Writer.start

    def start_with_journal(engine: MemoryEngine) -> None:
        with monkeypatch.context() as patch:
            patch.setattr(engine, "runs_threads", True)
            patch.setattr(Writer, "start", lambda *a, **k: start(*a, **{**k, "threaded": False}))
            start_writing(engine)

    # Give the owners a journal although they have no threads. Without a journal, they would commit
    # every change at once.
    monkeypatch.setattr(MemoryEngine, "start_writing", start_with_journal)
    monkeypatch.setattr(Writer, "_throttle", lambda *_: None)
    made = Sharers(tmp_path)
    yield made
    made.joined.close()
    made.second.close()
    made.owner.close()
