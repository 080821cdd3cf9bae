"""What a keeper does: it opens the file, serves until its parent is done, and closes the file."""

from __future__ import annotations

import gc
import logging
import math
import os
import sys
import threading
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from itertools import count
from queue import Empty, SimpleQueue
from typing import IO, Any, cast

from bunqueue_py.core.clock import SystemClock, SystemIds, elapsed
from bunqueue_py.core.config import ManagerConfig
from bunqueue_py.core.engine.interface import Engine
from bunqueue_py.core.engine.job_calls import closed_error
from bunqueue_py.core.memory.ops.restore import save_undelivered_logs
from bunqueue_py.core.model.functions import ByPath
from bunqueue_py.core.model.timing import DEFAULT_BACKOFF
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.core.util.threads import spawn
from bunqueue_py.managers.local_engine import LocalEngine
from bunqueue_py.processes import upkeep
from bunqueue_py.share.keeper import messages
from bunqueue_py.share.sharing import Sharing, SharingManager
from bunqueue_py.sqlite import ownership
from bunqueue_py.sqlite.storage import SqliteStorage

# -- collector -------------------------------------------------------------------------------------
# `Collector` keeps garbage collections short in an owner that is the library's own process.
#
# A full collection stops all threads while it examines every job record, although reference
# counting alone frees those records. `gc.freeze` hides objects from collections. It affects the
# whole process, so an application's process must never use this class.


TICK_S = 0.25
MAX_UNFROZEN = 20_000
"""A collection examines this many objects in a few milliseconds."""
SPARE_JOBS = 20_000
"""Memory per job is computed as if there were this many more jobs of a typical size. Otherwise it
would vary widely while there are few jobs."""
_TYPICAL_BLOCKS = 10


class Collector:
    """Collects new objects while they are few, and freezes the survivors. Create it before the file
    is loaded, so that it can tell the memory of jobs from that of modules.

    A frozen object may become cyclic garbage later, as a `Peer` does when its process exits. To
    bound that garbage, all objects are examined once the memory per job has doubled, unless memory
    is below its peak. The memory per job also rises while a backlog shrinks, without any garbage.
    """

    def __init__(self) -> None:
        self._blocks_at_start = _allocated_blocks()
        #: the lowest memory per job since all objects were last examined, or since the load
        self._lowest: float | None = None
        #: the most allocated blocks in the same period
        self._peak_blocks = 0

    def tick(self, engine: Engine | None) -> None:
        """Collects and freezes the new objects if there are many. Must be called several times a
        second. Python's own trigger is no substitute: it counts allocations minus deallocations,
        and so misses new jobs that replace frozen ones."""
        if not self._blocks_at_start or not isinstance(engine, LocalEngine):
            return
        if self._lowest is None:
            # The file has just been loaded, so a collection would examine all its jobs.
            gc.freeze()
            self._begin_period(engine)
        elif _count_unfrozen() > MAX_UNFROZEN:
            _freeze_survivors()
            per_job = self._blocks_per_job(engine)
            self._lowest = min(self._lowest, per_job)
            blocks = _allocated_blocks()
            is_growing = blocks > self._peak_blocks
            self._peak_blocks = max(self._peak_blocks, blocks)
            if is_growing and per_job > 2 * self._lowest:
                gc.unfreeze()
                _freeze_survivors()
                self._begin_period(engine)

    def _begin_period(self, engine: LocalEngine) -> None:
        self._lowest = self._blocks_per_job(engine)
        self._peak_blocks = _allocated_blocks()

    @contextmanager
    def ticking(self, current_engine: Callable[[], Engine]) -> Iterator[None]:
        """Calls `tick` on a thread until the block ends."""
        has_ended = threading.Event()

        def run() -> None:
            while not has_ended.wait(TICK_S):
                self.tick(current_engine())

        self.tick(current_engine())
        thread = spawn("collector", run)
        try:
            yield
        finally:
            has_ended.set()
            thread.join()

    def _blocks_per_job(self, engine: LocalEngine) -> float:
        blocks = max(0, _allocated_blocks() - self._blocks_at_start)
        return (blocks + SPARE_JOBS * _TYPICAL_BLOCKS) / (len(engine.state.index) + SPARE_JOBS)


def _allocated_blocks() -> int:
    """Returns the number of allocated memory blocks, or 0 if this interpreter should freeze
    nothing. With another allocator, Python counts no blocks, so frozen garbage would go unnoticed.
    Without the GIL, each tick would walk the whole heap."""
    if sys.implementation.name != "cpython" or "free-threading" in sys.version:
        return 0
    return sys.getallocatedblocks()


def _count_unfrozen() -> int:
    # This is `len(gc.get_objects())`, written with `map` so that no other thread runs while the
    # list exists. The list may refer to a tuple that such a thread is still building, and resizing
    # that tuple would raise `SystemError`.
    return sum(map(len, map(gc.get_objects, [None])))


def _freeze_survivors() -> None:
    gc.collect()
    gc.freeze()


# -- to parent -------------------------------------------------------------------------------------
# `Parent`: the parent as its keeper sees it, and the stand-ins for the application's code.


BACKOFF_S = 1.0
"""If the parent is silent for this long, the default back-off replaces a custom one. The keeper's
maintenance tasks wait meanwhile."""
BACKOFF_LIMIT_S = 5.0
"""How long the keeper waits for a back-off from a parent that is not silent. The answer may need a
module whose import is waiting for this keeper to open the file."""
MAX_UNSENT = 10_000
"""How many log records may wait for a frozen parent. Later ones are dropped."""
_POLL_S = 0.05
_PLAIN = (str, int, float, bool, type(None))


class Parent:
    """Reads the parent's messages, and sends it the keeper's. Neither ever blocks the caller."""

    def __init__(self, incoming: Iterator[Any], pipe: IO[bytes]) -> None:
        self.heard_at: float = elapsed.monotonic()
        #: set when the parent has asked the keeper to close, or has died
        self.is_done = threading.Event()
        self.close_timeout_s: float | None = None
        self._is_dead = False
        #: whether the parent has answered nothing since a question reached its time limit
        self._is_stuck = False
        self._parent_id = os.getppid()
        self._pipe = pipe
        self._unsent: SimpleQueue[object] = SimpleQueue()
        #: the attributes of the log records that the parent has not confirmed, oldest first
        self._unhandled: deque[dict[str, Any]] = deque()
        self._numbers = count()
        self._answers: dict[int, SimpleQueue[Any]] = {}
        spawn("from-parent", lambda: self._read(incoming))
        self._sender = spawn("to-parent", self._send)

    def has_died(self) -> bool:
        # A child that was forked without Python's hooks keeps the pipes open, so the end of the
        # pipe is not the only sign. On Windows the id never changes, and nothing forks.
        if os.getppid() != self._parent_id:
            self._note_death()
        return self._is_dead

    def _note_death(self) -> None:
        self._is_dead = True
        self.is_done.set()

    def send(self, message: object) -> None:
        self._unsent.put(message)

    def send_record(self, attributes: dict[str, Any]) -> None:
        """Sends a log record. The lock of the log handler keeps these calls in order."""
        if len(self._unhandled) < MAX_UNSENT:
            self._unhandled.append(attributes)
            self.send(messages.Logged(attributes))

    def unhandled_warnings(self) -> list[dict[str, Any]]:
        """The warnings and errors that the parent has not logged. Records that were replayed from
        an earlier keeper are left out. Otherwise a log handler that ends the process on an error
        would do so after every restart."""
        return [
            record
            for record in self._unhandled.copy()
            if record["levelno"] >= logging.WARNING and not record.get("is_replayed")
        ]

    def flush(self) -> None:
        """Waits until all messages are sent. Nothing can be sent afterwards."""
        self._unsent.put(None)
        self._sender.join()

    def ask(
        self,
        subject: messages.DecodeResult | messages.CallBackoff,
        default: Any,
        *,
        silence_s: float = math.inf,
        limit_s: float = math.inf,
    ) -> Any:
        """Returns the answer, or `default` if the parent is dead, has been silent for `silence_s`,
        or has not answered within `limit_s`."""
        until = elapsed.monotonic() + limit_s
        number = next(self._numbers)
        answers = self._answers[number] = SimpleQueue[Any]()
        self.send(messages.Question(number, subject))
        try:
            while not self.has_died() and elapsed.monotonic() - self.heard_at < silence_s:
                with suppress(Empty):
                    return answers.get(timeout=_POLL_S)
                if elapsed.monotonic() >= until:
                    self._is_stuck = True
                    break
            return default
        finally:
            del self._answers[number]

    def call_backoff(self, path: str, retry: int, error: BaseException | str) -> Any:
        """Asks the parent to call the custom back-off at `path`, and returns the wait in seconds.
        Without an answer, the default back-off applies. This method serves as
        `ByPath.call_elsewhere`, since a back-off is the only function that an owner calls by
        path."""
        default = DEFAULT_BACKOFF.wait_ms(retry, error, SystemIds().random) / 1000
        if self._is_stuck:  # Otherwise each of many lost jobs would wait for the whole limit.
            return default
        subject = messages.CallBackoff(path, retry, str(error))
        return self.ask(subject, default, silence_s=BACKOFF_S, limit_s=BACKOFF_LIMIT_S)

    def _read(self, incoming: Iterator[Any]) -> None:
        for message in incoming:
            self.heard_at = elapsed.monotonic()
            match message:
                case messages.Answer():
                    self._is_stuck = False
                    if answers := self._answers.get(message.number):
                        answers.put(message.value)
                case messages.Handled():
                    self._unhandled.popleft()
                case messages.Close():
                    self.close_timeout_s = message.timeout_s
                    self.is_done.set()
        self._note_death()

    def _send(self) -> None:
        while (message := self._unsent.get()) is not None:
            if not self.has_died():
                with suppress(OSError):
                    messages.send(self._pipe, message)
                    continue
            if isinstance(message, messages.Logged):
                _print_warning(logging.makeLogRecord(message.attributes))


def _print_warning(record: logging.LogRecord) -> None:
    if record.levelno >= logging.WARNING and sys.stderr is not None:
        with suppress(OSError):
            print(upkeep.Formatter().format(record), file=sys.stderr, flush=True)


class ParentsLog(logging.Handler):
    """Sends the keeper's log records to the parent, where the application's handlers get them."""

    def __init__(self, parent: Parent) -> None:
        super().__init__()
        self._parent = parent

    def emit(self, record: logging.LogRecord) -> None:
        attributes = {name: value for name, value in vars(record).items() if type(value) in _PLAIN}
        attributes["msg"] = record.getMessage()
        # Sentry groups records by their template, so keep the template if possible.
        if isinstance(record.args, tuple) and all(type(each) in _PLAIN for each in record.args):
            attributes.update(msg=str(record.msg), args=record.args)
        if record.exc_info:
            attributes["exc_text"] = logging.Formatter().formatException(record.exc_info)
        self._parent.send_record(attributes)


class ParentsSerializer:
    """Stands in for the application's serializer. Connected processes encode and decode their own
    values, so the keeper needs only the name, and a job's result for a webhook."""

    def __init__(self, parent: Parent, name: str) -> None:
        self._parent = parent
        self.name = name

    def loads(self, data: bytes) -> Any:
        value = self._parent.ask(messages.DecodeResult(data), None)
        if self._parent.has_died():
            raise closed_error()  # This leaves the delivery to the file's next owner.
        return value

    def dumps(self, value: Any) -> bytes:
        raise NotImplementedError("a keeper encodes no values")


# -- service ---------------------------------------------------------------------------------------


_log = get_logger("bunqueue_py.share")

EXIT_S = 4.0
"""How long a keeper that is no longer needed may take to exit. After that it exits without closing
the file, which is as safe as a kill."""
DISCONNECT_S = 1.0
"""How long a closing keeper waits for the end of its parent's connections."""
ORPHAN_CLOSE_S = 2.0
"""The timeout of the close after the parent's death."""


def serve(from_parent: IO[bytes], to_parent: IO[bytes]) -> None:
    """Returns when the keeper should exit."""
    try:
        messages.write_all(to_parent, messages.FIRST_LINE)
    except OSError:  # The parent has ended already.
        return
    incoming = messages.received(from_parent)
    order = next(incoming, None)
    if order is None:
        return
    parent = Parent(incoming, to_parent)
    logging.basicConfig(level=logging.DEBUG, handlers=[ParentsLog(parent)])
    ownership.is_keeper = True
    ByPath.call_elsewhere = parent.call_backoff
    service = Service(parent, order)
    # The work has its own thread, so that this one can give up on a large file or a hanging disk.
    work = spawn("keeper", service.run)
    while work.is_alive():
        work.join(messages.PULSE_S)
        if parent.has_died() or (parent.is_done.is_set() and not service.is_open):
            work.join(EXIT_S - messages.PULSE_S)
            if parent.has_died() or not service.is_open:
                return


class Service:
    """Takes the place of a `QueueManager` in the keeper. It has no workers and no listeners."""

    def __init__(self, parent: Parent, order: messages.Open) -> None:
        self._parent = parent
        self._order = order
        self._clock = SystemClock()
        self._owned: LocalEngine | None = None
        self._collector = Collector()
        self.is_open = False

    def run(self) -> None:
        try:
            sharing = self._open()
        except Exception as error:  # The parent then opens the file, and so gets the real error.
            self._parent.send(messages.CannotOpen(str(error)))
        else:
            self.is_open = True
            self._parent.send(messages.Opened())
            while not self._parent.is_done.wait(messages.PULSE_S):
                self._collector.tick(self._owned)
            self._close(sharing)
        self._parent.flush()

    def _open(self) -> Sharing:
        order = self._order
        serializer = ParentsSerializer(self._parent, order.serializer_name)
        config = ManagerConfig(serializer=serializer, **order.config)
        storage = SqliteStorage(order.path, secure_delete=order.secure_delete)
        storage._settings = order.settings
        sharing = Sharing(
            cast(SharingManager, self),
            storage,
            True,
            config,
            self._clock,
            partial(self._open_file, storage),
            parent=order.parent,
        )
        sharing.find_engine(creates=order.settings.creates).open()
        sharing.opened()
        return sharing

    def _open_file(self, storage: SqliteStorage, config: ManagerConfig) -> LocalEngine:
        self._owned = LocalEngine(None, config, self._clock, SystemIds(), storage)
        self._parent.send(messages.Owns())
        return self._owned

    def _close(self, sharing: Sharing) -> None:
        # The runs of a dead parent must count as lost before the close, which uses no attempt.
        # The next owner would also wait for a parent that is still connected.
        until = elapsed.monotonic() + DISCONNECT_S
        for peer in sharing.peers_of_parent():
            peer.has_exited.wait(until - elapsed.monotonic())
        has_died = self._parent.has_died()
        if has_died and self._owned is not None:
            self._owned.state.failures.sum_up()
            save_undelivered_logs(self._owned.state, self._parent.unhandled_warnings())
        timeout_s = ORPHAN_CLOSE_S if has_died else self._parent.close_timeout_s
        deadline = None
        if timeout_s is not None:
            deadline = self._clock.timeline_ms() + round(timeout_s * 1000)
        sharing.begin_to_close()
        in_time, problem = sharing.close(deadline)
        if problem is not None and self._parent.has_died():
            _log.error("%s", problem)
        self._parent.send(messages.Closed(in_time, problem))
