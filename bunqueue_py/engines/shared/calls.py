"""`OwnerCalls`: the messages of a joined process to the owner of the file, whoever that is now."""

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
    BunqueueError,
    ManagerClosedError,
    StorageError,
    ValidationError,
    WaitTimeoutError,
)
from bunqueue_py.job import Job

_log = logging.getLogger("bunqueue_py.share")

_LOOK_S = 0.02
_NO_RUN = None, None
_NO_OWNER = "its owner has exited, and no other process has opened it with share=True"

Packed = tuple[list[Any], list[bytes]]
"""A message as `Codec.pack` makes it."""


class Link(Protocol):
    """The way to an owner. `told` is what that says of itself."""

    handshake: dict[str, Any]
    has_ended: bool

    def call(self, message: Packed, *, waits: float) -> Packed:
        """Sends a message and returns the reply. Raises `Disconnected` if the owner has ended, and
        `OwnerSilent` if it does not answer in time, beyond the seconds that the call `waits`."""

    def close(self) -> None:
        """Ends it in good order."""

    def disown(self) -> None:
        """Ends it without a word to the owner."""


class _Cancelled(Exception):
    """The caller no longer waits for jobs."""


class KeptCall:
    """A call that changes something, kept until that is on disk. `runs`: those that it ends."""

    __slots__ = ("adds", "commit", "link", "message", "overdue", "reply", "runs")

    def __init__(self, message: Packed, *, adds: bool) -> None:
        self.adds = adds
        #: packed at once: the application may change its objects when the call has returned
        self.message = message
        self.runs: list[Run] = []
        self.reply: tuple[bool, Any] | None = None
        #: to the last owner that it was sent to
        self.link: Link | None = None
        #: that owner's commit that will have it; `None` if it waits for the end of a takeover
        self.commit: float | None = inf
        #: where the reply of an owner that stands still will come
        self.overdue: tuple[Link, Connection] | None = None


class OwnerCalls:
    """Sends calls to the owner. If that ends, they wait for the next one.

    What the owner has accepted may not be on disk when it dies. So calls that change something are
    kept until it says that they are, and are repeated to the next owner. `find` looks for that, on
    a thread of its own, and hands the link to `use`, which also reports the runs of this process.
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
        self._found = threading.Event()
        #: held while a new owner is told of workers and listeners
        self._introducing = threading.Lock()
        self._kept: dict[KeptCall, None] = {}
        #: what `tell` could not send yet, oldest first. A thread sends it while there is any
        self._untold: deque[tuple[Link, tuple[Any, ...]]] = deque()
        #: the latest owner, its last commit, and the one that has the calls that had to wait
        self._owner: str | None = None
        self._committed: float = 0
        self._settled: float = inf
        self._opening: int | None = None
        #: why the latest owner could not be joined, or the file not be opened
        self.problem: str | None = None
        #: by token; what has not begun when the owner ends is the next one's to hand out
        self._runs: dict[str | None, Run] = {}
        #: with the owner that must hear of their start, if it must
        self._unstarted: dict[str | None, tuple[Run, Link | None]] = {}
        self.closed = False
        #: called with each new link, once everything was repeated. What it asks must go there: the
        #: thread that looks for owners cannot wait for another one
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
            self._found.wait(_LOOK_S)
            waited += _LOOK_S

    def _start_finding(self) -> None:
        with self._lock:
            if self._finding or self._link is not None or self.closed:
                return
            self._finding = True
            self._finder = spawn("share-finder", self._look)

    def _look(self) -> None:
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
        """Goes on with that owner: tells it what it cannot know, then lets calls go to it. Raises
        `Disconnected` if it has ended meanwhile."""
        self.codec.max_timeline = link.handshake["max_timeline"]
        with self._lock:
            is_awaited = self._owner is not None
            opening, commit = link.handshake["last_commit"]
            if opening == self._opening:
                # a repeated add would bring back a job that has run and was deleted
                self._committed = commit
                self._drop_if_on_disk(list(self._kept))
            self._opening = link.handshake["opening"]
            self._owner, self._committed, self._settled = link.handshake["id"], 0, inf
            self._unstarted.clear()
            kept = list(self._kept)
            for call in kept:
                call.link, call.commit = link, inf
            runs = [*(run for call in kept for run in call.runs), *self._runs.values()]
        self.ask(link, "adopt", runs)
        for call in kept:
            self._repeat(link, call)
        with self._introducing:
            self.on_new_owner(link)
            # a newcomer must not be taken for one of those that the new owner waits for
            if is_awaited:
                self.ask(link, "reported")
            with self._lock:
                self._link, self.problem = link, None
                self._found.set()
        if self.closed:
            self.close()
        elif link.has_ended:
            self.lost(link)

    def _repeat(self, link: Link, call: KeptCall) -> None:
        """Repeats what the new owner must know before it hands out jobs. A call that stays without
        a reply is sent by its caller after the takeover."""
        (_, *values), blobs = call.message
        if call.reply is not None:
            self._note_reply(link, call, link.call((["redo", *values], blobs), waits=inf))
        elif call.adds or call.runs:
            with suppress(ValidationError):  # too long
                reply = link.call((["repeat", *values], blobs), waits=inf)
                done, _, commit = self.codec.unpack(*reply)
                if done or commit != UNCHANGED:
                    self._note_reply(link, call, reply)

    def lost(self, link: Link | None) -> None:
        """That owner has ended: looks for the next."""
        with self._lock:
            if link is None or self._link is not link:
                return
            self._link, self._ended = None, link
            self._found.clear()
        self._start_finding()

    def flush(self, seconds: float | None, only: KeptCall | None = None) -> None:
        """Waits until all kept calls, or `only` one, are on disk, through a takeover if there is
        one. Raises `StorageError` if they are not in time."""

        def is_done() -> bool:
            return not self._kept if only is None else only not in self._kept

        left = self._timeout_s if seconds is None else seconds
        while not is_done():
            link = self._link
            try:
                if link is not None:
                    commit = self._ask(link, "flush", round(left * 1000))
                    self.committed(link.handshake["id"], commit)
            except Disconnected:
                self.lost(link)
            except OwnerSilent as error:
                self.problem, left = str(error), 0
            if is_done():
                return
            left -= _LOOK_S
            if left <= 0:
                raise StorageError(
                    f"{len(self._kept):,} of the last calls may not be in the shared file: "
                    f"{self.problem or _NO_OWNER}"
                )
            threading.Event().wait(_LOOK_S)

    def close(self) -> None:
        """Ends the link. Later calls raise `ManagerClosedError`."""
        with self._lock:
            self.closed = True
            link, self._link = self._link or self._ended, None
            self._found.set()
        if link is not None:
            link.close()

    def join(self, seconds: float | None) -> bool:
        """Waits until no thread looks for an owner: it may just be opening the file. Returns
        whether it has ended."""
        finder = self._finder
        if finder is None or finder is threading.current_thread():
            return True
        return join_thread(finder, seconds)

    # -- runs --------------------------------------------------------------------------------

    def claim(
        self,
        *values: Any,
        figures: Callable[[], list[Any]],
        runs_of: Callable[[list[Job]], list[Run]],
        begun: bool,
        waits: float,
        cancelled: Callable[[], bool],
    ) -> list[Job]:
        """Claims jobs and remembers their runs for the next owner. Unless all have `begun`, only
        the first has. `figures` returns what the owner is to know of the workers now."""
        while True:
            try:
                link = self._await_link(cancelled)
                jobs, depend, is_heard = self._ask(link, "claim", *values, figures(), waits=waits)
                runs = runs_of(jobs)
                started = runs if begun else runs[:1]
                with self._lock:
                    if self._link is not link:
                        continue  # the next owner has not heard of them, and hands them out
                    for run in started:
                        self._runs[run.token] = run
                    for run in runs[len(started) :]:
                        self._unstarted[run.token] = run, link if is_heard else None
                if not depend or self._await_dependencies(link, started):
                    return list(jobs)
            except _Cancelled:
                return []
            except Disconnected:
                self.lost(link)
            except OwnerSilent as error:
                raise StorageError(str(error)) from None

    def _await_dependencies(self, link: Link, runs: list[Run]) -> bool:
        """Waits until the file says that the dependencies of those runs have ended, or the next
        owner could not adopt them. If this one ends first, gives them back and returns `False`."""
        try:
            with suppress(StorageError):  # jobs run while the disk fails, as in the owner
                self.ask(link, "flush", None)
            return True
        except Disconnected:
            self.lost(link)
        for run in runs:
            with suppress(BunqueueError):  # it was not adopted
                self.keep("do", "release", [run.job_id, run.token, 0], {}, ends=[run.token])
        return False

    def begin(self, job_id: str, token: str | None) -> bool:
        """Returns whether the claimed job still is this process's to run."""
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
        """The owner has ended that run."""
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
                error.connection.end()  # so the owner takes back jobs that it would send
            raise
        return _result(*self.codec.unpack(*reply)[:2])

    def ask(self, link: Link, kind: str, *values: Any) -> Any:
        """Asks just that owner. Raises `Disconnected` if it has ended."""
        return self._ask(link, kind, *values, waits=inf)

    def tell(self, kind: str, *values: Any) -> Any:
        """Calls the present owner. Does not wait for a new one, and does not repeat the call to it.
        Returns the answer, or `None` if there is none. An owner that stands still gets the call
        when it goes on."""
        forks.notice()
        if self.closed:
            return None
        if self._introducing.acquire(timeout=self._timeout_s):
            self._introducing.release()
        link = self._link
        if link is None:
            return None
        if not self._untold:
            was_sent, answer = self._try_to_tell(link, kind, *values)
            if was_sent:
                return answer
        with self._lock, suppress(RuntimeError):  # no thread starts while Python exits
            if not self._untold:
                spawn("share-later", self._tell_later)
            self._untold.append((link, (kind, *values)))
        return None

    def _try_to_tell(self, link: Link, kind: str, *values: Any) -> tuple[bool, Any]:
        """Returns `False` if the call has to be sent again, and the answer."""
        try:
            return True, self._ask(link, kind, *values)
        except OwnerSilent as error:
            return error.connection is not None, None
        except (Disconnected, StorageError, ManagerClosedError):
            return True, None

    def _tell_later(self) -> None:
        while True:
            with self._lock:
                link, call = self._untold[0]
            with suppress(BunqueueError):  # nobody waits for the answer
                while not self._try_to_tell(link, *call)[0]:
                    threading.Event().wait(_LOOK_S)
            with self._lock:
                self._untold.popleft()
                if not self._untold:
                    return

    def read(self, kind: str, *values: Any, waits: float = 0) -> Any:
        """A call that changes nothing, or that may be made twice."""
        while True:
            try:
                link = self._await_link()
                return self._ask(link, kind, *values, waits=waits)
            except Disconnected:
                self.lost(link)
            except OwnerSilent as error:
                raise StorageError(str(error)) from None

    def probe(self, seconds: float, kind: str, *values: Any) -> Any:
        """Like `read`, but raises `StorageError` after that time, or at once if it is known why
        there is no owner."""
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
        """A call that counts or takes what there is, and so may not be made twice. It returns when
        its change is on disk."""
        self.read("ping")  # an owner that had ended before the call leaves no doubt
        try:
            link = self._await_link()
            found, commit = self._ask(link, "once", kind, *values)
        except OwnerSilent as error:
            raise StorageError(f"{error}; the call may still take effect") from None
        except Disconnected:
            self.lost(link)
            raise StorageError(
                "the process that owned the shared file exited during this call, which may have "
                "taken effect: check before you repeat the call"
            ) from None
        self.committed(link.handshake["id"], commit)
        return found

    def keep(
        self, kind: str, *values: Any, ids: Sequence[str] = (), ends: Iterable[str | None] = ()
    ) -> Any:
        """A call that changes something. `ids`: those of the jobs that it adds; `ends`: the tokens
        of the runs that it ends."""
        call = KeptCall(self.codec.pack(("keep", " ".join(ids), kind, *values)), adds=bool(ids))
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
        """Returns the reply to the call. No owner is sent it twice."""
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
        """Goes on with a call for which its caller no longer waits."""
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
        if not call.reply[0]:
            _log.error("a call that had waited for the owner has failed: %s", call.reply[1])

    def _note_reply(self, link: Link, call: KeptCall, reply: Packed) -> None:
        done, found, commit = self.codec.unpack(*reply)
        with self._lock:
            # the first reply is the true one
            call.reply = call.reply or (done, found)
            if call.link is link:
                call.commit = commit
                if commit is None or commit <= self._committed:
                    self._drop_if_on_disk([call])

    def settled(self, owner: str, commit: int) -> None:
        """The calls that had to wait for the end of the takeover are in that commit."""
        with self._lock:
            if owner == self._owner:
                self._settled = commit
                self._drop_if_on_disk(list(self._kept))

    def committed(self, owner: str, commit: int) -> None:
        """Everything up to that commit is on disk: those calls need not be repeated."""
        with self._lock:
            if owner == self._owner:
                self._committed = max(self._committed, commit)
                self._drop_if_on_disk(list(self._kept))

    def _drop_if_on_disk(self, calls: list[KeptCall]) -> None:
        for call in calls:
            if (self._settled if call.commit is None else call.commit) <= self._committed:
                self._kept.pop(call, None)


def _result(done: bool, found: Any) -> Any:
    if done:
        return found
    raise found
