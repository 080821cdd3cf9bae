"""Rules of the state machine on a file: the process closes or is killed, and starts again."""

from __future__ import annotations

from collections import Counter
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from hypothesis.stateful import rule

from bunqueue_py import QueueManager, SqliteStorage
from bunqueue_py.core.api.queue import queue_without_creating
from tests.stateful.base import STATISTICS, Base, needs, seldom
from tests.stateful.choices import DIE, QUEUES
from tests.support.internals import memory_engine
from tests.support.sqlite_files import crash_copy
from tests.support.storage_check import check_storage


class StorageRules(Base):
    """Without threads, every operation commits before it returns, except those that only change a
    setting. `tests/crashes` covers processes that die with unwritten changes."""

    on_disk = True
    ended_before: Counter[tuple[str, str]]
    ended_at_opening: Counter[tuple[str, str]]

    def storage(self) -> Any:
        if not hasattr(self, "folder"):
            self.folder = TemporaryDirectory()
            self.files = 0
            self.path = Path(self.folder.name) / "jobs0.db"
        return SqliteStorage(self.path)

    def open(self) -> None:
        super().open()
        storage: Any = memory_engine(self.manager).state.storage
        # These tests do not simulate power cuts, and syncing would take most of their time.
        storage._session._committer.connection.execute("PRAGMA synchronous = OFF").fetchall()

    def teardown(self) -> None:
        try:
            if hasattr(self, "manager"):
                self.agrees_with_the_disk()
            super().teardown()
        finally:
            if hasattr(self, "folder"):
                self.folder.cleanup()

    @needs(1)
    @rule()
    @seldom
    def agrees_with_the_disk(self) -> None:
        """Flushes."""
        STATISTICS["flush"] += 1
        check_storage(self.manager, str(self.path))

    @needs(1)
    @rule()
    @seldom
    def back_up(self) -> None:
        """The file must pass `verify`, and its backup must have the same jobs."""
        STATISTICS["backup, verify"] += 1
        assert self.manager.verify().ok
        self.files += 1
        copy = Path(self.folder.name) / f"copy{self.files}.db"
        self.manager.backup(copy)
        with QueueManager.open_readonly(copy, clock=self.clock) as view:
            for queue in self.model.queues:
                here = self.manager.get_jobs(queue, limit=1000)
                there = view.get_jobs(queue, limit=1000)
                assert sorted(job.id for job in there) == sorted(job.id for job in here)

    @needs(1)
    @rule(die=DIE)
    @seldom
    def close_and_open(self, die: float) -> None:
        self.tick()
        self.model.die = die
        STATISTICS["close"] += 1
        self.manager.close()
        self.come_back(clean=True)

    @needs(1)
    @rule(die=DIE)
    @seldom
    def crash(self, die: float) -> None:
        """Simulates a kill by continuing with a copy of the file and its write-ahead log."""
        self.tick()
        STATISTICS["crash"] += 1
        self.files += 1
        self.model.die = die
        died = self.manager
        died.flush()
        self.path = crash_copy(self.path, Path(self.folder.name) / f"jobs{self.files}.db")
        died.close()
        self.come_back(clean=False)
        self.count_what_a_kill_left()

    def count_what_a_kill_left(self) -> None:
        """A kill may lose the latest counts of finished jobs, but must never increase a count."""
        for queue in QUEUES:
            for kind in ("completed", "failed"):
                points = queue_without_creating(queue, self.manager).metrics(kind)
                lost = self.model.counted(queue, kind) - sum(point.count for point in points)
                assert lost >= 0
                if lost:
                    STATISTICS["count lost in a crash"] += 1
                    self.model.forget_ends(queue, kind, lost)
                    self.ended_before[queue, kind] -= lost

    def come_back(self, *, clean: bool) -> None:
        before = Counter(end[:2] for end in self.model.ends)
        self.model.restart(clean=clean)
        self.open()
        # Recovery may permanently fail jobs that were running at the crash.
        self.ended_at_opening = self.ended_before - before
