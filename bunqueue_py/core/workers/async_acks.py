"""Sends the acks of an async worker without blocking its event loop."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from functools import partial

from bunqueue_py.core.engine.interface import Engine
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.patience import without_waiting
from bunqueue_py.core.util.cpython import running_loop
from bunqueue_py.core.util.locks import LEAF, make_lock
from bunqueue_py.core.util.thread_pool import NoThreadError, ThreadPool
from bunqueue_py.core.workers.event_loop import ExecutorLoop
from bunqueue_py.core.workers.executor import ExecutorSetup, Finished
from bunqueue_py.errors import ManagerClosedError


class AsyncAcks:
    """Buffers the acks of an async worker, and sends them to the engine. Other engine calls that
    must stay in order with the acks, such as requeues, also go through this class. `engine` is a
    function because the manager may connect only when the worker starts."""

    def __init__(
        self,
        setup: ExecutorSetup,
        loop: ExecutorLoop,
        changed: asyncio.Event,
        engine: Callable[[], Engine],
        ack: Callable[[list[Finished]], None],
        flush_and_claim: Callable[[], None],
    ) -> None:
        self._report = setup.report
        self._loop = loop
        self._changed = changed
        self._engine = engine
        self._ack = ack
        self._flush_and_claim = flush_and_claim
        #: completed jobs, to be acked together at the end of this iteration of the loop
        self.held: list[Finished] = []
        #: The deadline for sending the acks in `held`. If a handler blocks the event loop past this
        #: time, the heartbeat thread sends them. Set only if the engine sends acks over a network.
        self._due_ms: int | None = None
        self._lock = make_lock(f"acks of {setup.name}", LEAF)
        #: the calls that `send_soon` has passed to a thread, and that have not returned
        self.sending: set[asyncio.Future[None]] = set()
        #: The calls in `sending` that each send one ack over a network. The worker may claim more
        #: jobs while these calls are in progress.
        self.single: set[asyncio.Future[None]] = set()

    def hold(self, job: Job, result: bytes | None) -> None:
        with self._lock:
            self.held.append((job, result))
            if len(self.held) > 1:
                return
        assert self._loop.event_loop is not None
        self._loop.event_loop.call_soon(self._flush_and_claim)
        engine = self._engine()
        if engine.ack_calls is not None:
            self._due_ms = due_ms = engine.clock.timeline_ms() + engine.batch_ms
            engine.beat_at(due_ms)

    def take(self) -> list[Finished]:
        with self._lock:
            batch, self.held = self.held, []
            self._due_ms = None
        return batch

    def flush(self) -> None:
        self.ack_soon(self.take())

    def ack_soon(self, batch: list[Finished]) -> None:
        if not batch:
            return
        if self._engine().ack_calls is not None:
            self.ack_singly(batch)
        else:
            # Do not wait for space if the journal is full, since that would block the event loop.
            # The worker's next claim waits for space instead.
            with without_waiting():
                self.send_soon(partial(self._ack, batch))
        self._changed.set()

    def ack_singly(self, batch: list[Finished]) -> None:
        """Sends each ack on a separate thread, so that an ack that waits for a lock delays no other
        job. The engine still joins the acks into one call if it can."""
        for finished in batch:
            if sending := self.send_soon(partial(self._ack, [finished]), self._engine().ack_calls):
                self.single.add(sending)

    def hand_over_late(self, keep: Callable[[list[Finished]], None]) -> int | None:
        """Passes the acks that the loop has not sent in time to `keep`, so that the heartbeat
        thread sends them. Otherwise jobs could time out although their handlers have returned.
        Returns when to call this again, or `None` if no ack has a deadline."""
        due_ms = self._due_ms
        if due_ms is None or self._engine().clock.timeline_ms() < due_ms:
            return due_ms
        with self._lock:
            if batch := self.held:
                keep(batch)
            self.held = []
            self._due_ms = None
        self._loop.call_soon(self._changed.set)
        return None

    def delays_claim(self) -> bool:
        """Whether the worker must wait before it claims more jobs, because an engine call from
        `send_soon` is still in progress. Acks sent over a network (`single`) do not count."""
        return len(self.sending) > len(self.single)

    def send_soon(
        self, fn: Callable[[], None], threads: ThreadPool | None = None
    ) -> asyncio.Future[None] | None:
        """Calls `fn`, which uses the engine, either directly or on another thread.

        If the caller is on the worker's event loop, `fn` runs on another thread in two cases:

        - `threads` is given: `fn` runs in that pool.
        - The engine may have to wait for the process that owns a shared file: `fn` runs on the
          single thread `worker_calls`, which keeps the calls in order.

        Both cases return a future that never fails. A direct call returns `None`.
        """
        thread = threads or self._engine().worker_calls
        loop = self._loop.event_loop
        if thread is None or loop is None or running_loop() is not loop:
            fn()
            return None

        def send() -> None:
            try:
                fn()
            except ManagerClosedError:
                pass
            except BaseException as error:  # No caller is left to get the error.
                self._report(error)

        try:
            sending = thread.submit(send)
        except NoThreadError:
            send()  # This blocks the event loop, but a lost outcome would make the job run again.
            return None
        self.sending.add(sending)
        sending.add_done_callback(self._note_sent)
        return sending

    def _note_sent(self, sending: asyncio.Future[None]) -> None:
        self.sending.discard(sending)
        self.single.discard(sending)
        self._flush_and_claim()
        self._changed.set()

    async def send_and_wait(self, fn: Callable[[], None]) -> None:
        """Runs the engine call `fn`, on another thread if necessary, and waits until it has
        returned. Keeps waiting if the asyncio task is cancelled, because the callers are cleaning
        up."""
        sending = self.send_soon(fn)
        while sending is not None and not sending.done():
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.shield(sending)
