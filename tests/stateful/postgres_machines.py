"""The state machines over PostgreSQL. Each takes the storage of an empty schema.

These are all the differences from memory that they allow:

- One clock. The server's time decides, so there is no wall clock that could be set apart from it.
- Closing a manager changes nothing, since other processes go on. Its runs last until their leases
  end, and tokens, results, totals and the windows of rate limits stay.
- A planned time that is up to 60 s late is still run after a restart, as after a kill on SQLite:
  nothing says whether another process was up.
- `keep_results` applies at clean-up, which saves each ack a deletion. The machines stay below it,
  and below `keep_completed` and `keep_logs_jobs` as they do in memory.
- Dead letters beyond `max_entries` go at the end of a call, so that they are counted once however
  many jobs fail in it. One may be spared because another has left in the same call.
- `ack_batch` judges its items together, in one statement. A finished job that the retention of
  another item deletes is reported as `already_finalized`, not as `gone`.
- Giving the same settings for dead letters again does not plan their retries anew: every process
  may give them when it starts.
- A pass takes jobs by their earliest deadline, since a row stores only that one. Within the same
  millisecond it goes by their last change of state, and a timeout comes before a lease.

Groups join the line of turns at the next claim. The model allows that for every engine.
"""

from __future__ import annotations

from typing import Any

from hypothesis import strategies as st
from hypothesis.stateful import invariant, rule

from bunqueue_py import ANY, PostgresStorage, QueueManager
from bunqueue_py.testing import SeededIds, VirtualClock
from tests.stateful.base import STATISTICS, needs, seldom
from tests.stateful.choices import QUEUE
from tests.stateful.flow_machine import FlowMachine
from tests.stateful.machines import MemoryMachine
from tests.stateful.model import Dlq, Model, ModelJob, ModelQueue
from tests.stateful.model.schedules import LATE
from tests.stateful.schedule_machine import ScheduleMachine
from tests.support.internals import postgres_engine


class PostgresModel(Model):
    """The model of the queues, with the differences above."""

    def push(self, queue: str, job_id: str, data: Any, options: dict[str, Any]) -> ModelJob:
        job = super().push(queue, job_id, data, options)
        job.by_wall_clock = False
        return job

    #: the tokens of the runs that were active when their manager closed
    orphans: frozenset[str | None] = frozenset()

    def end_run(self, job: ModelJob, cause: str, *, by_sweep: bool) -> None:
        """A lost run whose manager has closed keeps its place, and has no back-off."""
        keeps_place, place = by_sweep and job.token in self.orphans, (job.run_at, job.number)
        super().end_run(job, cause, by_sweep=by_sweep)
        if keeps_place:
            job.run_at, job.number = place

    def become_head(self, job: ModelJob) -> None:
        """A job keeps its time of entry if no claim had made its predecessor the head."""
        super().become_head(job)
        job.vague = True

    def configure_dlq(self, queue: str, settings: Dlq) -> None:
        if settings != self.queue(queue).dlq:
            super().configure_dlq(queue, settings)

    def trim_letters(self, queue: ModelQueue) -> None:
        """Does nothing, because `end_call` deletes the excess dead letters."""

    def end_call(self) -> None:
        for queue in self.queues.values():
            super().trim_letters(queue)

    def sweep_in_order(self, ids: list[str]) -> None:
        """`ids` decides among deadlines of the same millisecond."""
        due = sorted(
            (min(job.moments())[0], ids.index(job.id), at, what != "timeout", what, job)
            for job in self.jobs
            for at, _, what in job.moments()
            if at <= self.now
        )
        for *_, what, job in due:
            if any(still == what and at <= self.now for at, _, still in job.moments()):
                getattr(self, f"_judge_{what}")(job)
        self.end_call()


class OnPostgres:
    """What the three machines share."""

    manager: Any

    def __init__(self, database: PostgresStorage) -> None:
        super().__init__()
        self.database = database

    @invariant()
    def no_task_has_failed(self) -> None:
        assert [
            task.error
            for task in postgres_engine(self.manager).context.maintenance_stats.all()
            if task.failures
        ] == []


class PostgresMachine(OnPostgres, MemoryMachine):
    """Queues."""

    model: PostgresModel
    #: the ids of the jobs that have failed since the last tick, in order
    failed: tuple[str, ...] = ()
    set_wall_clock = None

    def new_model(self) -> Model:
        return PostgresModel(self.clock, keep_results=10_000)

    def storage(self) -> Any:
        return self.database

    def open(self) -> None:
        super().open()
        db = postgres_engine(self.manager).db
        take_notes = db.on_notes

        def note_failures(notes: Any) -> None:
            self.failed += tuple(subject[2] for kind, subject in notes if kind == "failure")
            take_notes(notes)

        db.on_notes = note_failures

    def tick(self, milliseconds: int = 1) -> None:
        super().tick(milliseconds)
        self.failed = ()

    def both(self, *calls: Any) -> Any:
        answer = super().both(*calls)
        self.model.end_call()
        return answer

    def sweep_both(self) -> None:
        db = postgres_engine(self.manager).db
        self.model.sweep_in_order(db.value("array(select id from $.job order by arrival)"))
        self.manager.run_pending()
        self.model.mind_groups()

    def learn_expired(self, queue: str) -> None:
        """Fails expired jobs in the same order as the claim did, since retention keeps the last
        ones."""
        for job in map(self.model.find, self.failed):
            if job is not None and job.is_expired(self.model.now):
                self.model.finalize(job, "ttl_expired")
        self.model.end_call()

    def _ack_batch(self, items: list[tuple[str, str | None, Any]]) -> None:
        """Acks finished jobs first, so that the model sees them before retention deletes them, as
        PostgreSQL does."""
        finished = {
            job.id for job in self.model.jobs if job.state in ("completed", "failed", "cancelled")
        }
        super()._ack_batch(sorted(items, key=lambda item: item[0] not in finished))

    @needs(2, "pending")
    @rule(queue=QUEUE, seconds=st.sampled_from([3, 46]), n=st.sampled_from([1, 2, 4, 6]))
    def pull_late(self, queue: str, seconds: int, n: int) -> None:
        """Lets a claim be the first to find due or expired jobs. In other rules, a listing or a
        maintenance pass nearly always finds them first."""
        self.tick(seconds * 1000)
        self.pull_batch(queue, n, 30, None, ANY)

    @needs(1)
    @rule()
    @seldom
    def clean_up(self) -> None:
        """Runs only the clean-up. `run_pending` would apply the due deadlines first."""
        self.tick()
        STATISTICS["clean-up"] += 1
        postgres_engine(self.manager).maintenance._clean_up()

    @needs(1)
    @rule()
    @seldom
    def close_and_open(self) -> None:
        self.tick()
        STATISTICS["close"] += 1
        self.model.orphans |= {job.token for job in self.model.jobs if job.state == "active"}
        self.manager.close()
        of_deleted_queues = self.gone, self.counted_before
        self.open()
        self.gone, self.counted_before = of_deleted_queues
        self.ended_at_opening = self.ended_before

    @invariant()
    def agrees(self) -> None:
        self.model.end_call()
        super().agrees()

    @invariant()
    def logs_agree(self) -> None:
        for job_id in self.model.logs:
            page = self.manager.job_logs(job_id, limit=1000)
            found = [entry.text for entry in page.entries], page.total
            assert found == self.model.log_of(job_id), f"the log of {job_id}"


class PostgresFlowMachine(OnPostgres, FlowMachine):
    """Dependencies."""

    crash = None

    def __init__(self, database: PostgresStorage) -> None:
        super().__init__(database)
        self.clock, self.ids = VirtualClock(), SeededIds()

    def open(self) -> None:
        self.manager = QueueManager(
            self.database, clock=self.clock, background=False, _ids=self.ids
        )

    def teardown(self) -> None:
        if hasattr(self, "manager"):
            self.manager.close()

    @rule()
    def close_and_open(self) -> None:
        self.manager.close()
        self.open()
        self.manager.run_pending()


class PostgresScheduleMachine(OnPostgres, ScheduleMachine):
    """Schedulers and repeating jobs. To the database, a kill is the same as a restart."""

    on_disk = True
    set_the_wall_clock = kill = None

    def new_storage(self) -> Any:
        return self.database

    def simulate_worker(self, backend: Any) -> None:
        backend.signals.is_awaited = lambda signal: self.model.has_worker

    def come_back(self, ms: int, grace: int | None, *edits: Any) -> None:
        super().come_back(ms, LATE, *edits)
