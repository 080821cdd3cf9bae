"""Rules of the state machine: time passes, the wall clock jumps, maintenance tasks run, and
`health()` is read."""

from __future__ import annotations

from datetime import timedelta
from functools import partial

from hypothesis import strategies as st
from hypothesis.stateful import rule

from tests.stateful.base import STATISTICS, Base, needs, seldom
from tests.stateful.choices import DIE
from tests.stateful.model.times import datetime_to_ms
from tests.support.checks import sweep_deadlines
from tests.support.internals import memory_engine
from tests.support.storage_check import store_anew

MOMENTS = 60
"""The number of due times that are stepped through one by one; later ones are due at the end."""


class TimeRules(Base):
    def sweep_both(self) -> None:
        self.manager.run_pending()
        self.model.sweep()
        self.model.mind_groups()

    @needs(1)
    @rule(die=DIE)
    @seldom
    def sweep(self, die: float) -> None:
        self.tick()
        self.model.die = die
        STATISTICS["run_pending"] += 1
        self.sweep_both()

    @needs(1)
    @rule(seconds=st.sampled_from([1, 4, 12, 35]), die=DIE)
    def pass_time(self, seconds: int, die: float) -> None:
        self._pass_time(seconds, die)

    def _pass_time(self, seconds: int, die: float) -> None:
        """Advances the clock, with a sweep at each deadline of the engine or the model."""
        self.tick()
        STATISTICS["time passes"] += 1
        self.model.die = die
        end = self.model.now + seconds * 1000
        self.sweep_both()
        for _ in range(MOMENTS):
            ahead = self.manager.next_due()
            moments = [self.model.next_due(), ahead and datetime_to_ms(ahead, "ahead")]
            due = min((m for m in moments if m and m > self.model.now), default=end + 1)
            if due > end:
                break
            self.tick(due - self.model.now)
            self.sweep_both()
        self.tick(max(0, end - self.model.now))
        self.sweep_both()

    @needs(1, "active")
    @rule(seconds=st.sampled_from([2, 20]), die=DIE)
    def live_on(self, seconds: int, die: float) -> None:
        """Sends two rounds of heartbeats for all active jobs."""
        for _ in range(2):
            self.tick()
            for job in [job for job in self.model.jobs if job.state == "active"]:
                self.both(
                    "heartbeat",
                    partial(self.manager.heartbeat, job.id, token=job.token),
                    partial(self.model.heartbeat, job.id, job.token),
                )
            self._pass_time(seconds, die)

    @needs(1)
    @rule(seconds=st.sampled_from([3, 3, 31, 31, 200, 100_000]), die=DIE, sweeps=st.booleans())
    @seldom
    def leap(self, seconds: int, die: float, sweeps: bool) -> None:
        """Jumps ahead, so that one sweep, now or in a later step, handles all deadlines that have
        passed."""
        self.tick(seconds * 1000)
        STATISTICS["a leap in time"] += 1
        self.model.die = die
        if sweeps:
            self.sweep_both()

    @needs(1)
    @rule(seconds=st.sampled_from([-86_400, -4, 0, 0, 5, 3_600]))
    @seldom
    def set_wall_clock(self, seconds: int) -> None:
        """Sets the wall clock to an offset of `seconds` from the timeline."""
        offset_ms = self.clock.wall_ms() - self.clock.timeline_ms()
        if self.on_disk and self.model.ends and round(offset_ms / 3.6e6) != round(seconds / 3_600):
            return  # A file would have the counts of the current hour under both dates.
        STATISTICS["set_wall_clock"] += 1
        self.clock.set_wall_clock(self.clock.now + timedelta(seconds=seconds))
        store_anew(self.manager)


ROUNDS = 12


class WatchRules(Base):
    """The maintenance tasks."""

    @needs(1)
    @rule(sweep=st.booleans())
    @seldom
    def clean_up(self, sweep: bool) -> None:
        """Runs a complete clean-up. With `sweep`, stale deadlines are deleted even if there are
        few."""
        self.tick()
        STATISTICS["clean-up"] += 1
        state = memory_engine(self.manager).state
        before = sorted(state.index)
        task = next(
            task for task in memory_engine(self.manager).loop.tasks if task.name == "clean-up"
        )
        state.cleanup_due.arm(self.model.now)
        for _ in range(ROUNDS):
            task.run(self.clock, catch_all=False)
            if state.cleanup_due.due_ms > self.model.now:
                break
        else:
            raise AssertionError("the clean-up does not come to an end")
        if sweep:
            sweep_deadlines(self.manager)
        assert sorted(state.index) == before, "the clean-up lost a job"

    @needs(1)
    @rule()
    @seldom
    def ask_how_it_is(self) -> None:
        report = self.manager.health()
        STATISTICS["health"] += 1
        # Ignore the report that no job has started. In these tests, minutes can pass without a
        # pull.
        wrong = {text for text in report.problems if "none has started since" not in text}
        held = {f.subject: f.message for f in report.findings if f.reason == "sequence_held"}
        assert wrong == set(held.values())
        assert set(held) == {job.queue.name for job in self.model.jobs if job.holds_sequence()}
        assert report.ok is not bool(report.problems)
        assert all(not task.failures for task in report.tasks), report.tasks
