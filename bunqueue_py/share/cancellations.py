"""`Cancellations`: how a handler in a connected process learns that it should stop."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from bunqueue_py.core.engine.error_texts import job_without_run_error
from bunqueue_py.core.engine.interface import Engine
from bunqueue_py.core.engine.operations import Operations
from bunqueue_py.core.model.cancellation import CLOSING, LOCK_LOST, Cancellation
from bunqueue_py.core.model.patience import MAY_WAIT
from bunqueue_py.core.util.cpython import running_loop
from bunqueue_py.core.util.thread_pool import ThreadPool
from bunqueue_py.errors import LockError
from bunqueue_py.share.calls import OwnerCalls
from bunqueue_py.share.peer_runs import PeerRuns
from bunqueue_py.share.protocol import Request, RunCancelled

MAX_CANCELLATIONS = 10_000
"""The maximum number of runs whose `Cancellation` this process remembers."""


class Cancellations:
    """Keeps a `Cancellation` for each run that has asked for one, and has the owner watch it."""

    def __init__(self, engine: Engine, calls: OwnerCalls, worker_calls: ThreadPool) -> None:
        self._engine = engine
        self._calls = calls
        self._worker_calls = worker_calls
        #: The cancellations by the token of their run. This is not a `cachetools` cache, because
        #: that would need a lock.
        self._cancellations: OrderedDict[str, Cancellation] = OrderedDict()
        #: the tokens of the runs that the owner has not yet agreed to watch
        self._unanswered: set[str] = set()

    def cancellation(self, job_id: str, token: str | None) -> Cancellation:
        return self._cancellation(self._calls.repeatable, job_id, token)

    def _cancellation(
        self, ask: Callable[[Request[str | None]], str | None], job_id: str, token: str | None
    ) -> Cancellation:
        if token is None:
            raise job_without_run_error(job_id)
        existing = self._cancellations.get(token)
        # If another thread still awaits the owner's answer, `existing` may not be set yet. Ask too.
        if existing is not None and token not in self._unanswered:
            return existing
        self._unanswered.add(token)
        cancellation = self._cancellations.setdefault(token, Cancellation(self._engine.clock))
        if len(self._cancellations) > MAX_CANCELLATIONS:
            self._cancellations.popitem(last=False)
        try:
            if (reason := ask(Request(PeerRuns.watch_cancellation, job_id, token))) is not None:
                cancellation.set(reason)
        except LockError:  # The run has ended under an earlier owner.
            cancellation.set(LOCK_LOST)
        # After any other error, the owner may not be watching, so the next read must ask again.
        self._unanswered.discard(token)
        return cancellation

    def announce_closing(self, job_id: str, token: str | None) -> None:
        """Sets the run's `Cancellation` in this process, so that the handler sees it even if there
        is no owner, or if the handler has not read `job.cancelled` before. Also tells the owner,
        because a stopping `bunqueue-py keep` waits for the outcomes of such runs."""
        self._engine.check_open()
        if MAY_WAIT.get() or running_loop() is None:
            self._cancellation(self._calls.best_effort, job_id, token).set(CLOSING)
            self._tell_owner_of_closing(job_id, token)
            return

        def ask(request: Request[str | None]) -> None:
            with suppress(LockError):  # The run has ended under an earlier owner.
                if (reason := self._calls.best_effort(request)) is not None:
                    self.cancellation(job_id, token).set(reason)

        def ask_later(request: Request[str | None]) -> None:
            self._worker_calls.submit(partial(ask, request))

        self._cancellation(ask_later, job_id, token).set(CLOSING)
        self._worker_calls.submit(partial(self._tell_owner_of_closing, job_id, token))

    def _tell_owner_of_closing(self, job_id: str, token: str | None) -> None:
        with suppress(LockError):  # The run has ended under an earlier owner.
            self._calls.best_effort(Request(Operations.announce_closing, job_id, token))

    def run_cancelled(self, notice: RunCancelled) -> None:
        if notice.reason != CLOSING:
            self._calls.run_ended(notice.token)
        if (cancellation := self._cancellations.get(notice.token)) is not None:
            cancellation.set(notice.reason)
