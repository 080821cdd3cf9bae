"""The engine, its workers and their handlers without threads: the same code, run step by step on
the thread of the test. The engine can also be "killed", and started again in place."""

from __future__ import annotations

import asyncio
import atexit
from collections.abc import Callable, Coroutine, Iterable
from dataclasses import replace
from inspect import iscoroutine
from typing import TYPE_CHECKING, Any, Final

from ..background.duties import worker_died
from ..client.crew import Crew
from ..client.crew_base import CrewSetup, Slot
from ..client.engine import ManagedWorker
from ..client.job import Job
from ..client.worker_options import Handler
from ..clock import Clock, Ids
from ..config import ManagerConfig
from ..errors import BunqueueError
from ..local_engine import LocalEngine
from ..manager import QueueManager
from ..model.events import Inbox, Mailbox, RawEvent
from ..model.flow_node import FlowNode, FlowPlan
from ..model.rows import CURRENT_JOB
from ..model.schedule import Scheduler
from ..shard.queue_state import QueueState
from ..shard.shard import CLOSED
from ..storage.base import Storage
from ..storage.sqlite.storage import SqliteStorage
from ..stores.workers import WorkerStatus
from ..sync import spawn
from ..types import Duration, JobState
from . import hints
from .clock import SeededIds, VirtualClock

if TYPE_CHECKING:
    from .simulation import Simulation


def run_coroutine(coroutine: Coroutine[Any, Any, Any]) -> Any:
    """Runs the coroutine to its end on a new event loop, and returns or raises what it does. If the
    caller is inside a running loop, the new one runs on another thread."""
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return _run_on_new_loop(coroutine)
    outcome: list[Any] = []

    def run() -> None:
        try:
            outcome.extend((True, _run_on_new_loop(coroutine)))
        except BaseException as error:  # a handler may raise anything
            outcome.extend((False, error))

    spawn("harness-loop", run).join()
    returned, value = outcome
    if not returned:
        raise value
    return value


def _run_on_new_loop(coroutine: Coroutine[Any, Any, Any]) -> Any:
    loop = asyncio.new_event_loop()
    try:
        return loop.run_until_complete(coroutine)
    finally:
        loop.run_until_complete(loop.shutdown_asyncgens())
        loop.close()


IDLE_CHECKS = 10
IDLE_PAUSE_S = 0.02
"""An event loop must be idle at this many checks in a row, this far apart, before its waits count
as endless. So work that another thread hands to it in between is not missed."""


class EndlessWaits:
    """Ends the waits of an event loop in which nothing else happens. The clock stands still, so
    nothing else would ever end them."""

    def __init__(self) -> None:
        self._waits: dict[Any, dict[asyncio.Future[Any], Callable[[], BaseException]]] = {}

    async def wait_for(
        self, wait: Coroutine[Any, Any, Any], why: Callable[[], BaseException] | None
    ) -> Any:
        """Returns or raises what `wait` does, or raises `why()` once nothing can end it. With
        `None` for `why` it just waits: the end is certain."""
        if why is None:
            return await wait
        if len(asyncio.all_tasks()) < 2:
            wait.close()
            raise why()
        loop = asyncio.get_running_loop()
        task = loop.create_task(wait)
        over: asyncio.Future[None] = loop.create_future()
        task.add_done_callback(lambda _: None if over.done() else over.set_result(None))
        waits = self._waits.setdefault(loop, {})
        waits[over] = why
        if len(waits) == 1:
            loop.call_soon(self._check, loop, waits, 0)
        try:
            await over
            return task.result()
        finally:
            task.cancel()
            del waits[over]
            if not waits and self._waits.get(loop) is waits:
                del self._waits[loop]

    def _check(self, loop: Any, waits: dict[Any, Any], idle: int) -> None:
        if not waits:
            return
        idle = idle + 1 if _is_idle(loop) else 0
        if idle < IDLE_CHECKS:
            loop.call_later(IDLE_PAUSE_S, self._check, loop, waits, idle)
            return
        for over, why in list(waits.items()):
            if not over.done():
                over.set_exception(why())
        # again, for waits that begin before these are removed
        loop.call_later(IDLE_PAUSE_S, self._check, loop, waits, 0)


def _is_idle(loop: Any) -> bool:
    """Whether the loop has nothing that is ready, timed, or waits for a file or an executor. A loop
    that does not show this counts as busy."""
    try:
        pending = (*loop._ready, *loop._scheduled)
        if loop._default_executor is not None or len(loop._selector.get_map()) > 1:
            return False
    except AttributeError:
        return False
    return all(handle.cancelled() for handle in pending)


class _Hang:
    def __repr__(self) -> str:
        return "hang()"


HANG: Final = _Hang()


class HandlerHangs(BaseException):
    """Leaves the code that runs a handler if the handler hangs. A real thread would stay in that
    code."""


class EndlessWaitError(BunqueueError):
    """A wait that nothing can end while the caller is in it."""


class SteppedClock(VirtualClock):
    """A virtual clock. During a wait it has the simulation do what other threads would do."""

    simulation: Simulation | None = None

    def move_to(self, ms: int) -> None:
        """Moves the timeline forward to that moment, and the wall clock by as much."""
        moments = self._moments
        ahead = ms - moments[0]
        if ahead > 0:
            moments[0] = ms
            moments[1] += ahead

    def wait(self, lock: Any, timeout_ms: int | None) -> bool:
        """Takes the lock if it is free, or if work that is due or ready now frees it. Otherwise
        raises `EndlessWaitError`, or returns False if `timeout_ms` is 0."""
        if lock.acquire(False):
            return True
        if timeout_ms is not None and timeout_ms <= 0:
            return False
        simulation = self.simulation
        if simulation is not None and simulation.run_while_waiting(
            lambda: bool(lock.acquire(False))
        ):
            return True
        raise EndlessWaitError(
            "this wait can never end: the virtual clock stands still and nobody else can act "
            "meanwhile. advance() or run_until_idle() before waiting"
        )


class EventRecorder(Mailbox):
    """Appends every event to a list."""

    def __init__(self, kept: list[RawEvent]) -> None:
        super().__init__("harness", lambda item: None, lambda: 0)
        # instead of the method `Mailbox.offer`: called under a shard's lock
        self.offer = self.keep = kept.append  # type: ignore[method-assign,assignment]

    @property
    def buffer(self) -> Inbox | None:
        """None: it keeps no events for later."""
        return None

    def drain(self) -> int:
        """Nothing to deliver."""
        return 0


class SteppedCrew(Crew):
    """The crew of a worker whose slots run one after the other on the calling thread.

    The code that a slot runs is `Crew`'s own. If a handler hangs, its slot stays taken, as its
    thread would be, and heartbeats go on for its job.
    """

    _engine: SteppedEngine

    def __init__(self, setup: CrewSetup, call: Handler) -> None:
        if setup.options.prefetch is None:
            # handlers take no time here, so "auto" would take more and more jobs at once
            setup = replace(setup, options=replace(setup.options, prefetch=1))
        super().__init__(setup, call)
        self.simulation = self._engine.simulation
        #: how many of its handlers are on the stack now
        self.running = 0
        #: whether its process is simulated as dead: its results are ignored
        self.lost = False
        self._user_handler, self._handler = self._handler, self._call_handler
        # there is no other thread that could hold the lock
        self._contended = lambda: False
        self._hangs = False

    @property
    def queue(self) -> str:
        """The name of its queue."""
        return self._queue

    @property
    def unfinished(self) -> list[Job]:
        """The jobs whose handlers are running or hang."""
        return [slot.current for slot in self.slots if slot.current is not None]

    def start(self) -> None:
        """Starts no thread."""

    def join(self, deadline: int | None) -> list[Slot]:
        """The slots whose handlers hang. There is nothing to wait for."""
        if self.lost or self.running:
            return []
        return [slot for slot in self.slots if slot.current is not None]

    @property
    def runs_caller(self) -> bool:
        """Whether the caller is inside one of its handlers."""
        return self.running > 0

    @property
    def is_busy(self) -> bool:
        """Whether it holds any job."""
        for slot in self.slots:  # noqa: SIM110 - called often; a generator takes three times as long
            if slot.current is not None or slot.queued or slot.held:
                return True
        return False

    def may_run(self) -> bool:
        """Whether `step` would probably find a job."""
        queue = self._engine.queues.get(self._queue)
        if queue is None:
            return False
        timed, ready = _is_timed(queue), queue.ready
        if not (timed or ready.lane.records or ready.heaped or ready.lanes is not None):
            return False
        if queue.paused or self._paused is not None or self.stopping or self._free() is None:
            return False
        if not timed and self._window is None and ready.lanes is None:
            # all entries of the lane may be stale
            return ready.heaped > 0 or len(ready.lane.records) > ready.lane.stale
        clock = self._engine.clock
        now, wall = clock.timeline_ms(), clock.wall_ms()
        if self._window is not None and self._window.room(now) <= 0:
            return False
        with queue.lock:
            if queue.room(now) <= 0:
                return False
            if queue.ready_count:
                return True
            due = queue.next_due(now, wall)
            return due is not None and due <= now

    def next_ms(self, now: int, wall: int) -> int | None:
        """The next moment after `now` at which passing time may give it a job."""
        queue = self._engine.queues.get(self._queue)
        if queue is None or (self._window is None and not _is_timed(queue)):
            return None
        if queue.paused or self.is_paused or self.stopping:
            return None
        with queue.lock:
            due = queue.next_due(now, wall)
            is_due = due is not None and due <= now
            window = self._window
            if window is not None and window.room(now) <= 0 and (is_due or queue.ready_count):
                return window.next_ms()
            if is_due and (queue.limits is not None or queue.groups is not None):
                # a limit holds the due jobs back
                due = queue.opens_ms(now)
        return due if due is not None and due > now else None

    def step(self) -> bool:
        """Runs one round of a free slot, if there is one; returns whether a job ran."""
        slot = self._free()
        if slot is None or self.stopping or self._paused is not None:
            return False
        window = self._window
        if window is not None and window.room(self._engine.clock.timeline_ms()) <= 0:
            return False
        simulation, seen = self.simulation, -1
        before = simulation.runs
        while True:
            try:
                self._round(slot)
            except HandlerHangs:
                pass
            except BaseException:
                slot.current = None
                self._pass_turn(slot)
                raise
            if simulation.runs > before:
                break
            # if many delayed jobs are due, each round moves only some to the ready ones
            last, seen = seen, self._ready()
            if seen <= last:
                break
        if self.stopping and not self.running:
            self._ended()
        return simulation.runs > before

    def lose(self) -> None:
        """Simulates that its process dies."""
        self.lost = self.status.lost = self.stopping = True
        for slot in self.slots:
            slot.queued.clear()
            slot.held.clear()

    def _ready(self) -> int:
        queue = self._engine.queues.get(self._queue)
        return 0 if queue is None else queue.ready_count

    def _free(self) -> Slot | None:
        for slot in self.slots:
            if slot.current is None:
                return slot
        return None

    def _call_handler(self, job: Job) -> Any:
        simulation = self.simulation
        self.running += 1
        simulation.handler_began(job)
        outer = CURRENT_JOB.set(job)
        try:
            if simulation.planned:
                simulation.planned_failure(self._queue)
            result = self._user_handler(job)
            if result is not None and iscoroutine(result):
                result = run_coroutine(result)
        except BaseException as error:
            if not self.lost:
                simulation.handler_raised(job, error)
                raise
        else:
            if result is not HANG and not self.lost:
                return result
        finally:
            CURRENT_JOB.reset(outer)
            self.running -= 1
            # the handler was left
            simulation.handlers_running -= 1
        raise HandlerHangs

    def _handler_failed(self, job: Job, error: BaseException, *, work_done: bool = False) -> None:
        if issubclass(type(error), HandlerHangs):
            self._hangs = True
            return
        if work_done:
            self.simulation.handler_raised(job, error)
        super()._handler_failed(job, error, work_done=work_done)

    def _run(self, slot: Slot, job: Job) -> None:
        super()._run(slot, job)
        if self._hangs:
            self._hangs = False
            slot.current = job
            raise HandlerHangs


def _is_timed(queue: QueueState) -> bool:
    """Whether passing time may give the queue a job. For most queues it cannot."""
    if queue.delayed.members or queue.anchored.members:
        return True
    return queue.groups is not None or queue.limits is not None


class SteppedEngine(LocalEngine):
    """The engine of a `SteppedManager`. Taking jobs never waits, and the simulation knows the
    workers."""

    crew_class = SteppedCrew
    #: the same in every process, since events carry the ids of workers
    worker_id_prefix = "harness"

    def __init__(self, simulation: Simulation, *of_a_manager: Any) -> None:
        super().__init__(*of_a_manager, threaded=False)
        self.simulation = simulation
        self.queues = self.state.queues

    def _warn_of_lost_jobs(self) -> None:
        """No warning: a test may end with unfinished jobs."""

    def claim(self, *args: Any, **options: Any) -> list[Job]:
        """Takes the jobs that are ready now."""
        return super().claim(*args, **{**options, "timeout_ms": 0})

    def attach(
        self,
        worker: ManagedWorker,
        tick: Callable[[], tuple[int, int | None]],
        queue: str,
        status: WorkerStatus,
    ) -> None:
        """Also adds the worker to the simulation."""
        super().attach(worker, tick, queue, status)
        self.simulation.worker_joined(worker)

    def detach(self, worker: ManagedWorker) -> None:
        """Also removes the worker from the simulation."""
        super().detach(worker)
        self.simulation.worker_left(worker)

    def lose(self, worker: ManagedWorker) -> None:
        """Simulates that the worker's process dies: its jobs are not given back."""
        attached = self._attached.pop(id(worker), None)
        if attached is not None:
            _, task, entry = attached
            self.beats.remove(task)
            worker_died(self.state, entry)
        self.simulation.worker_left(worker)


CONFIG = ManagerConfig(shards=1)
"""One shard, so that the order of things does not depend on the machine's number of CPUs."""

_ENDED = (JobState.COMPLETED, JobState.FAILED, JobState.UNKNOWN)


class SteppedManager(QueueManager):
    """A manager without threads. After `crash`, queues and jobs made before go on with what the
    storage has kept."""

    _engine: SteppedEngine
    _handler_package = __package__

    def __init__(
        self, simulation: Simulation, storage: Any, clock: VirtualClock, ids: SeededIds
    ) -> None:
        self._simulation = simulation
        self._clock, self._ids = clock, ids
        self._endless_waits = EndlessWaits()
        self._boot(storage)
        if isinstance(self.storage, SqliteStorage) and self.storage._opening > 1:
            # the ids of an earlier harness on the same file must not come again
            ids.start_at(self.storage._opening)

    def _boot(self, storage: Any) -> None:
        QueueManager.__init__(
            self, storage, config=CONFIG, clock=self._clock, background=False, _ids=self._ids
        )
        if isinstance(self.storage, SqliteStorage):
            self.storage._skip_syncing()
        self._state.alarm.sleeps = self._state.beat.sleeps = False
        self._state.events.add(EventRecorder(self._simulation.history.recent), None, None)

    def _make_engine(
        self,
        config: ManagerConfig,
        clock: Clock,
        ids: Ids,
        storage: Storage | None,
        *,
        threaded: bool,
        **options: Any,
    ) -> SteppedEngine:
        return SteppedEngine(self._simulation, self, config, clock, ids, storage)

    @property
    def storage(self) -> Storage | None:
        """The storage; `None` for memory."""
        return self._state.storage

    def crash(self) -> None:
        """Simulates that the process dies and is started again: drops the memory, and opens the
        storage again."""
        storage = self._state.storage
        atexit.unregister(self._at_exit)
        if storage is not None:
            # every call that has returned is committed
            storage.step()
        for shard in self._state.shards.shards:
            shard.gate = CLOSED
        if storage is not None:
            storage._abandon()  # type: ignore[attr-defined]
        self._boot(storage)

    # -- calls that wait or add jobs ---------------------------------------------------------

    def push(self, queue: Any, data: Any = None, **options: Any) -> Job:
        job = super().push(queue, data, **options)
        self._simulation.jobs_added([job])
        return job

    def push_batch(self, queue: Any, specs: Iterable[Any]) -> list[Job]:
        try:
            jobs = super().push_batch(queue, specs)
        except BunqueueError as error:
            self._simulation.jobs_added(getattr(error, "accepted", ()))
            raise
        self._simulation.jobs_added(jobs)
        return jobs

    def add_flows(self, plan: FlowPlan, *, chain: bool = False) -> list[Job]:
        jobs = super().add_flows(plan, chain=chain)
        self._simulation.jobs_added(jobs)
        return jobs

    def add_child(self, job: Job | str, node: FlowNode) -> Job:
        child = super().add_child(job, node)
        self._simulation.jobs_added([child])
        return child

    def scheduler_upsert(self, queue: Any, schedule_id: str, **options: Any) -> Scheduler:
        super().scheduler_upsert(queue, schedule_id, **options)
        # a scheduler may add a job at once
        self._simulation.jobs_added(())
        found = self.scheduler_get(queue, schedule_id)
        assert found is not None
        return found

    def pull(self, queue: Any, timeout: Duration | None = 0, **options: Any) -> Job | None:
        try:
            return super().pull(queue, timeout, **options)
        except EndlessWaitError:
            raise hints.no_job_error(self._simulation, getattr(queue, "name", queue)) from None

    def pull_batch(
        self, queue: Any, max_jobs: int, timeout: Duration | None = 0, **options: Any
    ) -> list[Job]:
        try:
            return super().pull_batch(queue, max_jobs, timeout, **options)
        except EndlessWaitError:
            raise hints.no_job_error(self._simulation, getattr(queue, "name", queue)) from None

    def wait_for(self, job_id: Job | str, timeout: Duration | None = None) -> Any:
        try:
            return super().wait_for(job_id, timeout)
        except EndlessWaitError:
            raise hints.no_result_error(self._simulation, job_id) from None

    async def wait_for_async(self, job_id: Job | str, timeout: Duration | None = None) -> Any:
        """See `QueueManager.wait_for_async`. If a handler calls it, other workers with a free slot
        run jobs meanwhile. Raises if no other task of the event loop could ever run the job."""

        def ended() -> bool:
            return self.get_state(job_id) in _ENDED

        if not ended():
            self._simulation.run_while_waiting(ended)
        waits = super().wait_for_async(job_id, timeout)
        return await self._endless_waits.wait_for(
            waits,
            None if ended() else lambda: hints.no_result_error(self._simulation, job_id),
        )

    def wait_until_empty(self, queue: Any, timeout: Duration | None = None) -> None:
        try:
            super().wait_until_empty(queue, timeout)
        except EndlessWaitError:
            raise hints.not_empty_error(self._simulation, getattr(queue, "name", queue)) from None
