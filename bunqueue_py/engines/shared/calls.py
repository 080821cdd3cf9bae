"""`OwnerCalls`: sends the calls of a connected process to the current owner of the file."""

from __future__ import annotations

import logging
import threading
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from functools import partial
from math import inf
from typing import Any, Protocol

from bunqueue_py._util import forks
from bunqueue_py._util.sync import LEAF, in_daemonic_child, join_thread, make_lock, spawn
from bunqueue_py.engines.shared.channel import Connection, OwnerSilent
from bunqueue_py.engines.shared.codec import Codec
from bunqueue_py.engines.shared.server import UNCHANGED
from bunqueue_py.engines.shared.takeover import Run
from bunqueue_py.engines.shared.transport import Disconnected
from bunqueue_py.errors import (
    BacklogFullError,
    BunqueueError,
    ManagerClosedError,
    StorageError,
    ValidationError,
    WaitTimeoutError,
)
from bunqueue_py.job import Job

_log = logging.getLogger("bunqueue_py.share")

_POLL_S = 0.02
_NO_RUN = None, None
_NO_OWNER = "its owner has exited, and no other process has opened it with share=True"

Packed = tuple[list[Any], list[bytes]]
"""A message as `Codec.pack` makes it."""


class Link(Protocol):
    """A connection to the owner. `handshake` is the owner's first message."""

    handshake: dict[str, Any]
    has_ended: bool

    def call(self, message: Packed, *, waits: float) -> Packed:
        """Sends a message and returns the reply. Raises `Disconnected` if the owner has ended, and
        `OwnerSilent` if it does not answer in time. The timeout is extended by `waits`, the seconds
        for which the call itself may block."""

    def close(self) -> None:
        """Says goodbye to the owner and ends the link."""

    def disown(self) -> None:
        """Ends the link without notifying the owner."""


class _Cancelled(Exception):
    """The caller no longer waits for jobs."""


class KeptCall:
    """A call that changes something. It is kept for a replay until its change is on disk. `runs`
    are the runs that it ends."""

    __slots__ = ("adds", "commit", "link", "message", "overdue", "reply", "runs")

    def __init__(self, message: Packed, *, adds: bool) -> None:
        self.adds = adds
        #: packed at once: the application may change its objects when the call has returned
        self.message = message
        self.runs: list[Run] = []
        self.reply: tuple[bool, Any] | None = None
        #: the link over which it was last sent
        self.link: Link | None = None
        #: the number of the commit that will contain the change; `None` if the owner has deferred
        #: the call until the end of a takeover
        self.commit: float | None = inf
        #: after a timeout: the connection on which the frozen owner will reply
        self.overdue: tuple[Link, Connection] | None = None


class OwnerCalls:
    """Sends calls to the owner. If the owner exits, calls wait for the next one.

    `repeatable`, `replayed`, `once` and `best_effort` differ in what happens to a call then. A
    change that the owner has accepted may not be on disk when it dies, so `replayed` keeps each
    call until the owner confirms its commit.

    `find` looks for the next owner on a separate thread and passes the link to `use`, which reports
    this process's runs and replays the kept calls.
    """

    def __init__(self, codec: Codec, find: Callable[[], None], timeout_s: float) -> None:
        self.codec = codec
        self._find = find
        self._timeout_s = timeout_s
        self._lock = make_lock("calls to the owner", LEAF)
        self._link: Link | None = None
        self._ended: Link | None = None
        self._finding = False
        self._finder: threading.Thread | None = None
        self._has_link = threading.Event()
        #: held while workers and listeners are registered with a new owner
        self._introducing = threading.Lock()
        self._kept: dict[KeptCall, None] = {}
        #: the `best_effort` calls that could not be sent yet, oldest first. A thread runs until all
        #: are sent
        self._unsent: deque[tuple[Link, tuple[Any, ...]]] = deque()
        #: the latest owner's id, its last commit, and the commit that contains the deferred calls
        self._owner: str | None = None
        self._committed: float = 0
        self._deferred_commit: float = inf
        self._opening: int | None = None
        #: why the last attempt to connect to an owner, or to open the file, failed
        self.problem: str | None = None
        #: the started runs, by token. Only these are reported to the next owner
        self._runs: dict[str | None, Run] = {}
        #: the claimed jobs that have not started, each with the link to its owner if that wants to
        #: be notified of the start
        self._unstarted: dict[str | None, tuple[Run, Link | None]] = {}
        self.closed = False
        #: called with each new link after the replay. It must call over that link only: it runs on
        #: the thread that looks for owners, which cannot wait for itself
        self.on_new_owner: Callable[[Link], None] = lambda link: None

    # -- links -------------------------------------------------------------------------------

    @property
    def link(self) -> Link | None:
        """The link to the owner, if there is one now."""
        return self._link

    def _await_link(self, cancelled: Callable[[], bool] = bool, waited: float = 0) -> Link:
        """Returns the link, or waits until an owner is found. `waited`: how much of the timeout
        counts as used."""
        forks.notice()  # the application may have kept an object that has this engine
        while True:
            link = self._link
            if cancelled():
                raise _Cancelled
            if self.closed:
                raise ManagerClosedError("this manager is closed; open a new QueueManager")
            if link is not None:
                return link
            if waited >= self._timeout_s:
                raise OwnerSilent(
                    self.problem
                    or f"no process owns the shared file: {_NO_OWNER} within {self._timeout_s:g} s"
                )
            self._start_finding()
            self._has_link.wait(_POLL_S)
            waited += _POLL_S

    def _start_finding(self) -> None:
        with self._lock:
            if self._finding or self._link is not None or self.closed:
                return
            self._finding = True
            self._finder = spawn("share-finder", self._find_owner)

    def _find_owner(self) -> None:
        while True:
            ended, self._ended = self._ended, None
            if ended is not None:
                ended.disown()
            self._find()
            with self._lock:
                # the owner that was found may have ended since
                if self._link is not None or self.closed:
                    self._finding = False
                    return

    def use(self, link: Link) -> None:
        """Switches to that owner: reports the runs, replays the kept calls, then lets new calls
        through. Raises `Disconnected` if the owner has exited meanwhile."""
        self.codec.max_timeline = link.handshake["max_timeline"]
        with self._lock:
            is_awaited = self._owner is not None
            opening, commit = link.handshake["last_commit"]
            if opening == self._opening:
                # replaying a committed add would bring back a job that has run and was deleted
                self._committed = commit
                self._drop_if_on_disk(list(self._kept))
            self._opening = link.handshake["opening"]
            self._owner, self._committed, self._deferred_commit = link.handshake["id"], 0, inf
            self._unstarted.clear()
            kept = list(self._kept)
            for call in kept:
                call.link, call.commit = link, inf
            runs = [*(run for call in kept for run in call.runs), *self._runs.values()]
        self.ask(link, "adopt", runs)
        for call in kept:
            self._replay(link, call)
        with self._introducing:
            self.on_new_owner(link)
            # the new owner waits for reports only from processes that were connected before
            if is_awaited:
                self.ask(link, "end_report")
            with self._lock:
                self._link, self.problem = link, None
                self._has_link.set()
        if self.closed:
            self.close()
        elif link.has_ended:
            self.lost(link)

    def _replay(self, link: Link, call: KeptCall) -> None:
        """Replays a call before the new owner hands out jobs. An unanswered call that is skipped or
        refused here is sent again by its caller after the takeover."""
        (_, *values), blobs = call.message
        if call.reply is not None:
            self._note_reply(
                link, call, link.call((["replay_accepted", *values], blobs), waits=inf)
            )
        elif call.adds or call.runs:
            with suppress(ValidationError):  # the message is too long
                reply = link.call((["replay_unanswered", *values], blobs), waits=inf)
                ok, _, commit = self.codec.unpack(*reply)
                if ok or commit != UNCHANGED:
                    self._note_reply(link, call, reply)

    def lost(self, link: Link | None) -> None:
        """Notes that the owner of this link has exited, and starts to look for the next one."""
        with self._lock:
            if link is None or self._link is not link:
                return
            self._link, self._ended = None, link
            self._has_link.clear()
        self._start_finding()

    def flush(self, seconds: float | None, only: KeptCall | None = None) -> None:
        """Waits until all kept calls, or `only` one, are on disk, through a takeover if there is
        one. Raises `StorageError` if they are not in time."""

        def is_done() -> bool:
            return not self._kept if only is None else only not in self._kept

        seconds_left = self._timeout_s if seconds is None else seconds
        while not is_done():
            link = self._link
            try:
                if link is not None:
                    commit = self._ask(link, "flush", round(seconds_left * 1000))
                    self.committed(link.handshake["id"], commit)
            except Disconnected:
                self.lost(link)
            except OwnerSilent as error:
                self.problem, seconds_left = str(error), 0
            if is_done():
                return
            seconds_left -= _POLL_S
            if seconds_left <= 0:
                raise StorageError(
                    f"{len(self._kept):,} of the last calls may not be in the shared file: "
                    f"{self.problem or _NO_OWNER}"
                )
            threading.Event().wait(_POLL_S)

    def close(self) -> None:
        """Ends the link. Later calls raise `ManagerClosedError`."""
        with self._lock:
            self.closed = True
            link, self._link = self._link or self._ended, None
            self._has_link.set()
        if link is not None:
            link.close()

    def join(self, seconds: float | None) -> bool:
        """Waits for the thread that looks for an owner, since it may be opening the file. Returns
        whether the thread has ended."""
        finder = self._finder
        if finder is None or finder is threading.current_thread():
            return True
        return join_thread(finder, seconds)

    # -- runs --------------------------------------------------------------------------------

    def claim(
        self,
        *values: Any,
        statuses: Callable[[], list[Any]],
        runs_of: Callable[[list[Job]], list[Run]],
        begun: bool,
        waits: float,
        cancelled: Callable[[], bool],
    ) -> list[Job]:
        """Claims jobs and remembers their runs for the next owner. Only the first job counts as
        started, unless `begun` is set. `statuses` returns the worker statuses to send along."""
        while True:
            try:
                link = self._await_link(cancelled)
                jobs, has_dependencies, wants_begin = self._ask(
                    link, "claim", *values, statuses(), waits=waits
                )
                runs = runs_of(jobs)
                started = runs if begun else runs[:1]
                with self._lock:
                    if self._link is not link:
                        # the next owner does not know of this claim, and hands the jobs out again
                        continue
                    for run in started:
                        self._runs[run.token] = run
                    for run in runs[len(started) :]:
                        self._unstarted[run.token] = run, link if wants_begin else None
                if not has_dependencies or self._await_dependencies(link, started):
                    return list(jobs)
            except _Cancelled:
                return []
            except Disconnected:
                self.lost(link)
            except OwnerSilent as error:
                raise StorageError(str(error)) from None

    def _await_dependencies(self, link: Link, runs: list[Run]) -> bool:
        """Waits until the outcomes of these runs' dependencies are on disk; otherwise the next
        owner could not adopt the runs. If the owner exits first, releases the jobs and returns
        `False`."""
        try:
            with suppress(StorageError):  # jobs run while the disk fails, as in the owner
                self.ask(link, "flush", None)
            return True
        except Disconnected:
            self.lost(link)
        for run in runs:
            with suppress(BunqueueError):  # it was not adopted
                self.replayed(
                    "operation", "release", [run.job_id, run.token, 0], {}, ends=[run.token]
                )
        return False

    def begin(self, job_id: str, token: str | None) -> bool:
        """Marks a claimed job as started. Returns whether this process still holds it."""
        with self._lock:
            run, link = self._unstarted.pop(token, _NO_RUN)
            if run is None:
                return False
            self._runs[token] = run
        if link is not None:
            with suppress(Disconnected):  # the next owner adopts it
                if not self.ask(link, "begin", job_id, token):
                    self.run_ended(run.token)
                    return False
        return True

    def run_ended(self, token: str) -> None:
        """Forgets a run that the owner has ended."""
        with self._lock:
            self._forget(token)

    def _forget(self, token: str | None) -> Run | None:
        return self._runs.pop(token, None) or self._unstarted.pop(token, _NO_RUN)[0]

    # -- calls -------------------------------------------------------------------------------

    def _ask(self, link: Link, kind: str, *values: Any, waits: float = 0) -> Any:
        try:
            reply = link.call(self.codec.pack([kind, *values]), waits=waits)
        except OwnerSilent as error:
            if error.connection is not None:
                error.connection.end()  # so that the owner requeues any jobs in its reply
            raise
        return _result(*self.codec.unpack(*reply)[:2])

    def ask(self, link: Link, kind: str, *values: Any) -> Any:
        """Calls that owner and no other, without a timeout. Raises `Disconnected` if it has
        exited."""
        return self._ask(link, kind, *values, waits=inf)

    def best_effort(self, kind: str, *values: Any) -> Any:
        """A call that matters only to the current owner: it neither waits for a new owner nor is
        replayed. Returns the result, or `None` if there is no reply. A frozen owner gets the call
        when it resumes."""
        forks.notice()
        if self.closed:
            return None
        if self._introducing.acquire(timeout=self._timeout_s):
            self._introducing.release()
        link = self._link
        if link is None:
            return None
        if not self._unsent:
            was_sent, answer = self._try_to_send(link, kind, *values)
            if was_sent:
                return answer
        with self._lock, suppress(RuntimeError):  # no thread starts while Python exits
            if not self._unsent:
                spawn("share-later", self._send_later)
            self._unsent.append((link, (kind, *values)))
        return None

    def _try_to_send(self, link: Link, kind: str, *values: Any) -> tuple[bool, Any]:
        """Returns whether the call is finished with (`False`: send it again), and its result."""
        try:
            return True, self._ask(link, kind, *values)
        except OwnerSilent as error:
            return error.connection is not None, None
        except (Disconnected, StorageError, ManagerClosedError):
            return True, None

    def _send_later(self) -> None:
        while True:
            with self._lock:
                link, call = self._unsent[0]
            with suppress(BunqueueError):  # nobody waits for the answer
                while not self._try_to_send(link, *call)[0]:
                    threading.Event().wait(_POLL_S)
            with self._lock:
                self._unsent.popleft()
                if not self._unsent:
                    return

    def repeatable(self, kind: str, *values: Any, waits: float = 0) -> Any:
        """A call that changes nothing, or does no harm if it runs twice. It is sent to the next
        owner if the owner exits before it replies."""
        while True:
            try:
                link = self._await_link()
                return self._ask(link, kind, *values, waits=waits)
            except Disconnected:
                self.lost(link)
            except OwnerSilent as error:
                raise StorageError(str(error)) from None

    def probe(self, seconds: float, kind: str, *values: Any) -> Any:
        """Like `repeatable`, but raises `StorageError` after `seconds`, or at once if it is known
        why there is no owner."""
        unused = max(0, self._timeout_s - seconds)
        while True:
            link = None
            try:
                link = self._await_link(lambda: bool(self.problem and not self._link), unused)
                return self._ask(link, kind, *values, waits=-unused)
            except Disconnected:
                self.lost(link)
            except (OwnerSilent, _Cancelled) as error:
                if link is None:
                    text = self.problem or f"no process owns the shared file: {_NO_OWNER}"
                else:
                    pid = link.handshake["pid"]
                    text = f"process {pid}, which owns the shared file, does not answer"
                raise StorageError(text) from error

    def once(self, kind: str, *values: Any) -> Any:
        """A call that is not idempotent, and so is never repeated. Returns when its change is on
        disk."""
        self.repeatable(
            "ping"
        )  # finds an owner that is dead already, while it is still safe to retry
        try:
            link = self._await_link()
            result, commit = self._ask(link, "once", kind, *values)
        except OwnerSilent as error:
            raise StorageError(f"{error}; the call may still take effect") from None
        except Disconnected:
            self.lost(link)
            raise StorageError(
                "the process that owned the shared file exited during this call, which may have "
                "taken effect: check before you repeat the call"
            ) from None
        self.committed(link.handshake["id"], commit)
        return result

    def replayed(
        self, kind: str, *values: Any, ids: Sequence[str] = (), ends: Iterable[str | None] = ()
    ) -> Any:
        """A call that changes something. It is kept until its change is on disk, and replayed if
        the owner exits before that. `ids`: the ids of the jobs that it adds. `ends`: the tokens of
        the runs that it ends."""
        call = KeptCall(
            self.codec.pack(("replayable", " ".join(ids), kind, *values)), adds=bool(ids)
        )
        try:
            with self._lock:
                if ends:
                    call.runs += filter(None, map(self._forget, ends))
                self._kept[call] = None
            reply = self._deliver(call)
        except OwnerSilent as error:
            spawn("share-later", partial(self._deliver_later, call))
            raise StorageError(
                f"{error}; the call is made as soon as an owner answers", accepted=True
            ) from None
        except BaseException:
            with self._lock:
                self._kept.pop(call, None)
            raise
        if ids and in_daemonic_child():
            # the owner may be terminated together with this process
            try:
                self.flush(None, call)
            except (StorageError, WaitTimeoutError) as error:
                raise StorageError(str(error), accepted=True) from error
        return _result(*reply)

    def _deliver(self, call: KeptCall) -> tuple[bool, Any]:
        """Sends the call, at most once to each owner, and returns the reply."""
        while True:
            link = self._link or self._await_link()
            with self._lock:
                if call.reply is not None:
                    return call.reply
                if self._link is not link:
                    continue
                call.link = link
            try:
                self._note_reply(link, call, link.call(call.message, waits=0))
            except Disconnected:
                self.lost(link)
            except OwnerSilent as error:
                call.overdue = None if error.connection is None else (link, error.connection)
                raise
            else:
                assert call.reply is not None
                return call.reply

    def _deliver_later(self, call: KeptCall) -> None:
        """Keeps delivering a call after its caller has timed out."""
        while call.reply is None or call.overdue is not None:
            try:
                if call.overdue is None:
                    self._deliver(call)
                    break
                link, connection = call.overdue
                try:
                    self._note_reply(link, call, connection.receive())
                except Disconnected:
                    self.lost(link)
                connection.end()
                call.overdue = None
            except OwnerSilent:
                pass
            except BunqueueError as error:  # closed, or too long
                with self._lock:
                    self._kept.pop(call, None)
                call.reply = call.reply or (False, error)
                break
        assert call.reply is not None
        if isinstance(call.reply[1], BacklogFullError):
            # the caller was told that its jobs are accepted, and the limit spares a replay
            (_, *values), blobs = call.message
            replay = KeptCall((["replay_unanswered", *values], blobs), adds=True)
            with self._lock:
                self._kept[replay] = None
            self._deliver_later(replay)
        elif not call.reply[0]:
            _log.error("a call that had waited for the owner has failed: %s", call.reply[1])

    def _note_reply(self, link: Link, call: KeptCall, reply: Packed) -> None:
        ok, result, commit = self.codec.unpack(*reply)
        with self._lock:
            # a replay may get a different reply; the first one counts
            call.reply = call.reply or (ok, result)
            if call.link is link:
                call.commit = commit
                if commit is None or commit <= self._committed:
                    self._drop_if_on_disk([call])

    def deferred_commit(self, owner: str, commit: int) -> None:
        """Notes which commit contains the calls that were deferred during the takeover."""
        with self._lock:
            if owner == self._owner:
                self._deferred_commit = commit
                self._drop_if_on_disk(list(self._kept))

    def committed(self, owner: str, commit: int) -> None:
        """Notes that everything up to that commit is on disk, and drops those kept calls."""
        with self._lock:
            if owner == self._owner:
                self._committed = max(self._committed, commit)
                self._drop_if_on_disk(list(self._kept))

    def _drop_if_on_disk(self, calls: list[KeptCall]) -> None:
        for call in calls:
            if (self._deferred_commit if call.commit is None else call.commit) <= self._committed:
                self._kept.pop(call, None)


def _result(ok: bool, result: Any) -> Any:
    if ok:
        return result
    raise result
