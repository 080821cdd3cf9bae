"""`OwnerCalls`: sends the calls of a connected process to the current owner of the file."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from functools import partial
from math import inf
from typing import Any, Protocol, TypeVar, cast

from bunqueue_py.core.engine.error_texts import closed_error
from bunqueue_py.core.engine.interface import FinishAckAndClaim
from bunqueue_py.core.engine.operation_values import FailResult
from bunqueue_py.core.engine.operations import Operations, Replay
from bunqueue_py.core.job import Job
from bunqueue_py.core.util import forks
from bunqueue_py.core.util.locks import LEAF, make_lock, unranked_lock
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.core.util.threads import join_thread, spawn
from bunqueue_py.errors import (
    BacklogFullError,
    BunqueueError,
    JobNotFoundError,
    JobStateError,
    LockError,
    ManagerClosedError,
    StorageError,
    ValidationError,
)
from bunqueue_py.share.channel import PROMPTLY, Connection, OwnerSilent
from bunqueue_py.share.codec import Codec
from bunqueue_py.share.peer_handlers import PeerChanges
from bunqueue_py.share.peer_runs import PeerRuns
from bunqueue_py.share.protocol import (
    AckedAndClaimed,
    Claim,
    Handshake,
    Mode,
    Packed,
    Request,
    Run,
    WorkerReport,
    as_resent,
)
from bunqueue_py.share.transport import Disconnected, NotSent
from bunqueue_py.types import Outcome

_log = get_logger("bunqueue_py.share")

_POLL_S = 0.02
_NO_RUN = None, False
_NO_OWNER = "its owner has exited, and no process with share=True has finished loading it"
_IN_DOUBT = (
    "the process that owned the shared file exited during this call, which may have taken effect: "
    "check before you repeat the call"
)

R = TypeVar("R")


class Link(Protocol):
    """Carries this process's messages to one owner. A new owner needs a new link."""

    handshake: Handshake
    has_ended: bool

    def call(self, message: Packed, *, waits: float) -> Packed:
        """Sends a message and returns the reply. Raises `Disconnected` if the owner has ended, and
        `OwnerSilent` if it does not answer in time. The timeout is extended by `waits`, the seconds
        for which the call itself may block."""

    def reply_on(self, connection: Connection) -> Packed:
        """Continues a `call` that has raised `OwnerSilent` with this connection."""

    def close(self) -> None:
        """Tells the owner that this process exits cleanly, and ends the link."""

    def disown(self) -> None:
        """Ends the link without notifying the owner."""


class _Cancelled(Exception):
    """The caller no longer waits for jobs."""


Reply = tuple[bool, Any]
"""Whether a request has succeeded, and its result or its error."""


class PendingCall:
    """A change that is kept for resending until an owner has answered it. `adds` says whether the
    call adds jobs."""

    __slots__ = (
        "adds",
        "claims",
        "ends_run",
        "is_in_doubt",
        "message",
        "overdue",
        "reply",
        "started",
    )

    def __init__(self, message: Packed, *, adds: bool) -> None:
        self.adds = adds
        #: whether the call is an `ack_and_claim`
        self.claims = False
        #: The message is packed at once, since the caller may change its objects after a timeout.
        self.message = message
        #: whether the call ends a run that this process held
        self.ends_run = False
        #: the tokens of the started runs that the call ends
        self.started: list[str] = []
        self.reply: Reply | None = None
        #: whether an owner may have made the change, and has exited without a reply
        self.is_in_doubt = False
        #: after a timeout: the connection on which the frozen owner will reply
        self.overdue: tuple[Link, Connection] | None = None


class OwnerCalls:
    """Sends calls to the owner. If the owner exits, calls wait for the next one.

    The owner writes a change to the journal or the file before it replies. So when the
    owner exits, only the unanswered calls are in doubt. `repeatable`, `resent`, `once` and
    `best_effort` differ in what happens to such a call.

    `find` looks for the next owner on a separate thread and passes the link to `use`, which resends
    the unanswered calls.
    """

    def __init__(self, codec: Codec, find: Callable[[], None], timeout_s: float) -> None:
        self.codec = codec
        self._find = find
        self._timeout_s = timeout_s
        self._lock = make_lock("calls to the owner", LEAF)
        self._link: Link | None = None
        #: the link to an owner that has exited; `_find_owner` ends this link before it searches
        self._ended: Link | None = None
        self._finding = False
        self._finder: threading.Thread | None = None
        self._has_link = threading.Event()
        #: held while workers and listeners are registered with a new owner
        self._introducing = unranked_lock()
        self._pending: dict[PendingCall, None] = {}
        #: The calls that ended runs in the owner's memory, but that the owner could not journal.
        #: They are resent to the next owner, unless a later reply shows that they have been
        #: journaled.
        self._unjournaled: tuple[PendingCall, ...] = ()
        self._has_changed = False
        #: The `best_effort` calls that a frozen owner has not taken yet, oldest first. While there
        #: are any, a thread keeps trying to send them.
        self._unsent: deque[tuple[Link, Request[Any]]] = deque()
        self.had_owner = False
        #: why the last attempt to connect to an owner, or to open the file, failed
        self.problem: str | None = None
        #: The started runs, by token. See `PeerRuns.resume_runs` for why they are remembered.
        self._runs: dict[str | None, Run] = {}
        #: by token, the claimed jobs that have not started. The flag says whether `begin`
        #: must notify the owner, because the `active` event has a listener
        self._unstarted: dict[str | None, tuple[Run, bool]] = {}
        self.closed = False
        #: whether new changes are refused, because the manager closes
        self.is_sealed = False
        #: `use` calls this function with each new link. The function may send only with `ask`: any
        #: other call would wait for `use` to finish, which runs on the same thread.
        self.on_new_owner: Callable[[Link], None] = lambda link: None

    # -- links -------------------------------------------------------------------------------

    @property
    def link(self) -> Link | None:
        """The link to the owner, if there is one now."""
        return self._link

    def _await_link(self, cancelled: Callable[[], bool] = bool, waited: float = 0) -> Link:
        """Returns the link, or waits until an owner is found. `waited` shortens the timeout by
        that many seconds."""
        forks.notice()  # A forked child may reach this engine through an object of its parent.
        while True:
            link = self._link
            if cancelled():
                raise _Cancelled
            if self.closed:
                raise closed_error()
            if link is not None:
                return link
            if waited >= self._timeout_s:
                raise OwnerSilent(
                    self.problem
                    or f"the shared file is unavailable: {_NO_OWNER} within {self._timeout_s:g} s"
                )
            self._start_finding()
            self._has_link.wait(_POLL_S)
            waited += _POLL_S

    def _start_finding(self) -> None:
        with self._lock:
            if self._finding or self._link is not None or self.closed:
                return
            self._finding = True
            try:
                self._finder = spawn("share-finder", self._find_owner)
            except RuntimeError:  # The system refuses the thread. A waiting call tries again.
                self._finding = False

    def _find_owner(self) -> None:
        while True:
            ended, self._ended = self._ended, None
            if ended is not None:
                ended.disown()
            self._find()
            with self._lock:
                # If the owner that was found has exited already, the search goes on.
                if self._link is not None or self.closed:
                    self._finding = False
                    return

    def use(self, link: Link) -> None:
        """Switches to that owner: resends the unanswered calls, and then lets new calls
        through. Raises `Disconnected` if the owner has exited meanwhile."""
        with self._lock:
            is_awaited, self.had_owner = self.had_owner, True
            runs = [*self._runs.values(), *(run for run, _ in self._unstarted.values())]
            started = [run.token for run in self._runs.values()]
            # Resend the calls that add jobs or end runs before the owner hands out jobs. Otherwise
            # a job that the old owner added could run and be deleted, and the resent call would add
            # it again. Other calls are not urgent, so their callers resend them.
            unsettled = (*self._unjournaled, *self._pending)
            calls = list(call for call in unsettled if call.adds or call.ends_run)
        started += [token for call in calls for token in call.started]
        self.ask(link, Request(PeerRuns.resume_runs, runs, started))
        for call in calls:
            with suppress(ValidationError):  # The message is too long. Its caller gets that error.
                self._note_reply(call, link.call(as_resent(call.message), waits=inf))
        with self._introducing:
            self.on_new_owner(link)
            # The new owner waits only for the processes that had an earlier owner.
            if is_awaited:
                self.ask(link, Request(PeerRuns.note_reconnected))
            with self._lock:
                self._link = link
                self.problem = None
                self._has_link.set()
        if self.closed:
            self.close()
        elif link.has_ended:
            self.lost(link)

    def lost(self, link: Link | None) -> None:
        """Notes that the owner of this link has exited, and starts to look for the next one."""
        with self._lock:
            if link is None or self._link is not link:
                return
            self._link = None
            self._ended = link
            self._has_link.clear()
        self._start_finding()

    def flush(self, seconds: float | None) -> None:
        """Waits until this owner or the next has answered the calls so far, and until their changes
        are on disk. Raises `StorageError` or `WaitTimeoutError` after a timeout."""
        seconds_left = self._timeout_s if seconds is None else seconds
        # Ignore later calls. Beside threads that keep adding jobs, the wait would never end.
        pending = list(self._pending.copy())
        while True:
            link = self._link
            pending = [call for call in pending if call in self._pending]
            if link is not None and not pending and self._has_changed:
                try:
                    self._ask(link, Request(Operations.flush, round(seconds_left * 1000)))
                    return
                except (Disconnected, ManagerClosedError):
                    self.lost(link)
                except OwnerSilent as error:
                    raise StorageError(
                        f"the last changes may not be on disk: {error}", accepted=True
                    ) from None
            # An owner that has exited has left the answered calls in the file or its journal.
            unsaved = len(pending) + len(self._unjournaled)
            if not unsaved and (self._link is None or not self._has_changed):
                return
            seconds_left -= _POLL_S
            if seconds_left <= 0:
                reason = self.problem or (_NO_OWNER if link is None else "its owner is silent")
                raise StorageError(
                    f"{unsaved:,} of the last calls may not be in the shared file: {reason}"
                )
            threading.Event().wait(_POLL_S)

    def seal(self, seconds: float | None) -> None:
        """Refuses new changes, and waits like `flush` for those that are under way. If there is no
        owner, it does not wait for the next one: the close then makes these calls raise."""
        with self._lock:
            self.is_sealed = True
        if self._pending and self._link is not None:
            self.flush(seconds)

    def flush_at_exit(self, seconds: float) -> None:
        """Waits until the changes are on disk, unless the manager is closed. Unlike `flush`, it
        asks the current owner to write even if only other processes have made changes."""
        if not self.closed:
            self._has_changed = True
            self.flush(seconds)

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
        claim: Claim,
        *,
        reports: Callable[[], list[WorkerReport]],
        waits: float,
        cancelled: Callable[[], bool],
    ) -> list[Job]:
        """Claims jobs and remembers their runs. Only the first job counts as
        started, unless `claim.start_all` is set. `reports` is called for each attempt."""
        while True:
            try:
                link = self._await_link(cancelled)
                unjournaled = self._unjournaled
                request = Request(PeerRuns.claim, claim, reports())
                jobs, wants_begin = self._ask(link, request, waits=waits)
                if unjournaled:
                    self._note_journaled(unjournaled)
                self._remember_runs(claim, jobs, wants_begin)
                return jobs
            except _Cancelled:
                return []
            except Disconnected:
                self.lost(link)
            except OwnerSilent as error:
                raise StorageError(str(error)) from None

    def start_ack_and_claim(
        self,
        items: list[tuple[str, str | None, bytes | None]],
        claim: Claim,
        reports: list[WorkerReport],
        *,
        on_loop: bool,
    ) -> tuple[bool, FinishAckAndClaim]:
        """Begins a request that completes jobs and claims the next ones, without waiting for any to
        become ready. If the owner exits before it replies, the acks are resent to the next owner.

        Returns whether the reply has arrived, and a function that the caller must call to get the
        result. That function may block unless the reply has arrived."""
        request = Request(PeerRuns.ack_and_claim, items, claim, reports)
        # The mode is not "change", because `PeerRuns.ack_and_claim` journals the acks itself.
        call = PendingCall(self.codec.pack(request.values("call")), adds=False)
        call.claims = True
        ends = [token for _, token, _ in items]

        def finish() -> tuple[list[Outcome], StorageError | None, list[Job]]:
            reply = call.reply if is_answered else None
            outcomes, problem, jobs, wants_begin = _result(
                request, *(reply or self.deliver(call, ends))
            )
            if jobs:
                self._remember_runs(claim, jobs, wants_begin)
            return outcomes, problem, jobs

        is_answered = on_loop and self._deliver_promptly(call, ends)
        return is_answered, finish

    def _remember_runs(self, claim: Claim, jobs: list[Job], wants_begin: bool) -> None:
        is_started = True
        with self._lock:
            for job in jobs:
                # This takes half the time of calling `Run`.
                run = tuple.__new__(Run, (job._id, job.token, claim.holder_number))
                if is_started:
                    self._runs[job.token] = run
                else:
                    self._unstarted[job.token] = run, wants_begin
                is_started = claim.start_all

    def begin(self, job_id: str, token: str | None) -> bool:
        """Marks a claimed job as started. Returns whether this process still holds it."""
        with self._lock:
            run, wants_begin = self._unstarted.pop(token, _NO_RUN)
            if run is None:
                return False
            self._runs[token] = run
        if wants_begin and (link := self._link) is not None:
            with suppress(Disconnected):  # `use` tells the next owner of the start.
                if not self.ask(link, Request(PeerRuns.begin, job_id, run.token)):
                    self.run_ended(run.token)
                    return False
        return True

    def run_ended(self, token: str) -> None:
        """Forgets a run that the owner has ended."""
        with self._lock:
            self._runs.pop(token, None)
            self._unstarted.pop(token, None)

    # -- calls -------------------------------------------------------------------------------

    def _ask(self, link: Link, request: Request[R], *, waits: float = 0, mode: Mode = "call") -> R:
        try:
            reply = link.call(self.codec.pack(request.values(mode)), waits=waits)
        except OwnerSilent as error:
            if error.connection is not None:
                error.connection.end()  # The owner then requeues any jobs that were in its reply.
            raise
        return _result(request, *self.codec.unpack(*reply))

    def ask(self, link: Link, request: Request[R]) -> R:
        """Calls the owner of `link`, without a timeout. Raises `Disconnected` if it has exited."""
        return self._ask(link, request, waits=inf)

    def best_effort(self, request: Request[R], *, later: bool = False) -> R | None:
        """A call that matters only to the current owner: it neither waits for a new owner nor is
        resent. Returns the result, or `None` if there is no reply. A frozen owner gets the call
        when it resumes. With `later`, another thread sends the call."""
        forks.notice()
        if self.closed:
            return None
        # Wait while `use` registers workers and listeners with a new owner. `use` may have missed
        # the change that this call announces, so the new owner must get the call.
        if self._introducing.acquire(timeout=self._timeout_s):
            self._introducing.release()
        link = self._link
        if link is None:
            return None
        if not self._unsent and not later:
            was_sent, answer = self._try_to_send(link, request)
            if was_sent:
                return answer
        with self._lock, suppress(RuntimeError):  # No thread can start while Python exits.
            if not self._unsent:
                spawn("share-later", self._send_later)
            self._unsent.append((link, request))
        return None

    def _try_to_send(self, link: Link, request: Request[R]) -> tuple[bool, R | None]:
        """Makes one attempt at a `best_effort` call. Returns `(False, None)` if the call must be
        sent again. Otherwise returns True and the result, which is `None` if there is none."""
        try:
            return True, self._ask(link, request)
        except OwnerSilent as error:
            return error.connection is not None, None
        except (Disconnected, StorageError, ManagerClosedError):
            return True, None

    def _send_later(self) -> None:
        while True:
            with self._lock:
                link, request = self._unsent[0]
            with suppress(BunqueueError):  # No caller is left to get the error.
                while not self._try_to_send(link, request)[0]:
                    threading.Event().wait(_POLL_S)
            with self._lock:
                self._unsent.popleft()
                if not self._unsent:
                    return

    def repeatable(self, request: Request[R], *, waits: float = 0) -> R:
        """A call that changes nothing, or does no harm if it runs twice. It is sent to the next
        owner if the owner exits before it replies."""
        while True:
            try:
                link = self._await_link()
                return self._ask(link, request, waits=waits)
            except Disconnected:
                self.lost(link)
            except OwnerSilent as error:
                raise StorageError(str(error)) from None

    def probe(self, seconds: float, request: Request[R]) -> R:
        """Makes a call that is safe to repeat, with a short timeout. Raises `StorageError` after
        `seconds`, or at once if the search for an owner has already met an error (`problem`)."""
        shortened_by = max(0, self._timeout_s - seconds)
        while True:
            link = None
            try:
                link = self._await_link(lambda: bool(self.problem and not self._link), shortened_by)
                return self._ask(link, request, waits=-shortened_by)
            except Disconnected:
                self.lost(link)
            except (OwnerSilent, _Cancelled) as error:
                if link is None:
                    text = self.problem or f"the shared file is unavailable: {_NO_OWNER}"
                else:
                    pid = link.handshake.pid
                    text = f"process {pid}, which owns the shared file, does not answer"
                raise StorageError(text) from error

    def once(self, request: Request[R]) -> R:
        """Sends a change that is not idempotent, and so is never resent."""
        # If the owner has exited unnoticed, the change would fail. A ping waits for the next owner.
        self.repeatable(Request(PeerChanges.ping))
        self._has_changed = True
        try:
            link = self._await_link()
            return self._ask(link, request, mode="change")
        except OwnerSilent as error:
            raise StorageError(f"{error}; the call may still take effect") from None
        except Disconnected:
            self.lost(link)
            raise StorageError(_IN_DOUBT) from None

    def resent(
        self,
        request: Request[R],
        *,
        ids: Sequence[str] = (),
        ends: Iterable[str | None] = (),
        replay: Replay = Replay.RESENT,
    ) -> R:
        """A change that is resent to the next owner if the owner exits before it replies. `ids`:
        the ids of the jobs that it adds. `ends`: the tokens of the runs that it ends."""
        call = PendingCall(self.codec.pack(request.values("change", ids)), adds=bool(ids))
        reply = self.deliver(call, ends)
        if call.is_in_doubt and _is_refusal(reply[1]):
            if replay is Replay.SETS_VALUE and reply[1] is False:
                return _result(request, True, True)
            # The earlier owner may have made the change, and so have caused this refusal. For a
            # call that ends a run, the next owner recognizes that case only if this process held
            # the run.
            if replay is not Replay.RESENT or (ends and not call.ends_run):
                raise StorageError(_IN_DOUBT)
        return _result(request, *reply)

    def deliver(self, call: PendingCall, ends: Iterable[str | None] = ()) -> Reply:
        """Sends a packed change and returns the reply. Resends the change if the owner exits before
        it replies. `ends`: the tokens of the runs that it ends. After a timeout, this raises
        `StorageError`, and another thread keeps delivering the call."""
        try:
            self._keep(call, ends)
            return self._deliver(call)
        except OwnerSilent as error:
            spawn("share-later", partial(self._deliver_later, call))
            raise StorageError(
                f"{error}; the call is made as soon as an owner answers", accepted=True
            ) from None
        except BaseException:
            with self._lock:
                self._pending.pop(call, None)
            raise

    def _keep(self, call: PendingCall, ends: Iterable[str | None]) -> None:
        """Keeps the call for the next owner, unless it has been answered."""
        self._has_changed = True
        with self._lock:
            if self.is_sealed and call.reply is None and call not in self._pending:
                raise closed_error()
            for token in ends:
                if (run := self._runs.pop(token, None)) is not None:
                    call.started.append(run.token)
                if run or self._unstarted.pop(token, None):
                    call.ends_run = True
                # This `continue` keeps the loop safe from Ctrl-C (see locking.md).
                continue
            if call.reply is None:
                self._pending[call] = None

    def _deliver_promptly(self, call: PendingCall, ends: Iterable[str | None]) -> bool:
        """Tries to deliver the call without blocking for long, and returns whether the owner has
        answered at once. If not, the caller must call `deliver` next.

        Passing every call to a thread would cost an event loop more time than a prompt reply does.
        """
        try:
            self._keep(call, ends)
            link = self._link
            if link is not None and call.reply is None:
                self._attempt(call, link, PROMPTLY)
        except OwnerSilent:
            return False
        except BaseException:
            with self._lock:
                self._pending.pop(call, None)
            raise
        return call.reply is not None

    def _deliver(self, call: PendingCall) -> Reply:
        """Sends the call, at most once to each owner, and returns the reply."""
        if call.overdue is not None:
            self._attempt(call, call.overdue[0], 0)
        while call.reply is None:
            link = self._link or self._await_link()
            if call.reply is None:  # `use` may have resent the call meanwhile.
                self._attempt(call, link, 0)
        return call.reply

    @property
    def has_link(self) -> bool:
        link = self._link
        return link is not None and not link.has_ended

    def are_locks_free(self) -> bool:
        """Whether the calling thread holds no lock that another thread's call needs."""
        for lock in (self._lock, self._introducing):
            if not lock.acquire(timeout=0.5):
                return False
            lock.release()
        return True

    def _attempt(self, call: PendingCall, link: Link, waits: float) -> None:
        """Gets this owner's reply to the call, or notes that the owner has exited."""
        try:
            if call.overdue is None:
                unjournaled = self._unjournaled
                if self._note_reply(call, link.call(call.message, waits=waits)) and unjournaled:
                    self._note_journaled(unjournaled)
            else:
                _, connection = call.overdue
                call.overdue = None
                connection.allowed = waits
                self._note_reply(call, link.reply_on(connection))
        except NotSent:
            self.lost(link)
        except Disconnected:
            call.is_in_doubt = True
            self.lost(link)
        except OwnerSilent as error:
            call.overdue = None if error.connection is None else (link, error.connection)
            raise

    def _deliver_later(self, call: PendingCall, *, may_resend: bool = True) -> None:
        """Keeps delivering a call after its caller has timed out."""
        while call.reply is None or call.overdue is not None:
            try:
                if call.overdue is None:
                    self._deliver(call)
                else:
                    self._await_overdue_reply(call, *call.overdue)
            except OwnerSilent:
                pass
            except BunqueueError as error:  # The manager is closed, or the message is too long.
                with self._lock:
                    self._pending.pop(call, None)
                call.reply = call.reply or (False, error)
                break
        assert call.reply is not None
        ok, result = call.reply
        is_refused = isinstance(result, (BacklogFullError, StorageError))
        if may_resend and is_refused and not _is_accepted(result):
            # The caller was told that the call is accepted, so it must not be dropped. Send it as a
            # resent call, which the owner takes even if its backlog or journal is full.
            again = PendingCall(as_resent(call.message), adds=call.adds)
            with self._lock:
                self._pending[again] = None
            self._deliver_later(again, may_resend=False)
        elif not ok:
            _log.error("a call that had waited for the owner has failed: %s", result)
        elif call.claims:
            # The worker has stopped waiting for this reply, so nothing would run its jobs.
            _, _, jobs, _ = cast(AckedAndClaimed, result)
            items = [(job._id, job.token) for job in jobs]
            self.best_effort(Request(Operations.release_unstarted, items))

    def _await_overdue_reply(self, call: PendingCall, link: Link, connection: Connection) -> None:
        try:
            self._note_reply(call, connection.receive())
        except Disconnected:
            self.lost(link)
        connection.end()
        call.overdue = None

    def _note_reply(self, call: PendingCall, reply: Packed) -> bool:
        """Stores the reply in the call, and returns whether the call has succeeded."""
        ok, result = self.codec.unpack(*reply)
        with self._lock:
            # A call that is sent twice may get two different replies. The first one counts.
            call.reply = call.reply or (ok, result)
            self._pending.pop(call, None)
            if call in self._unjournaled:
                self._unjournaled = tuple(other for other in self._unjournaled if other is not call)
            if not ok and call.ends_run and _is_accepted(result):
                self._unjournaled += (call,)
        return bool(ok)

    def _note_journaled(self, calls: tuple[PendingCall, ...]) -> None:
        """Removes these calls from `_unjournaled`. The owner has journaled a later change, and
        journaling always includes all earlier changes."""
        with self._lock:
            self._unjournaled = tuple(call for call in self._unjournaled if call not in calls)


def _is_accepted(result: Any) -> bool:
    return isinstance(result, StorageError) and result.accepted


def _is_refusal(result: Any) -> bool:
    """Whether the result is a refusal that a change could get because it was made already."""
    if isinstance(result, FailResult):
        result = result.outcome
    if isinstance(result, Outcome):
        return not result.applied
    return result is False or isinstance(result, (JobNotFoundError, JobStateError, LockError))


def _result(request: Request[R], ok: bool, value: Any) -> R:
    """Returns the result, with the type that the request declares, or raises the error."""
    if ok:
        return value  # type: ignore[no-any-return]
    raise value
