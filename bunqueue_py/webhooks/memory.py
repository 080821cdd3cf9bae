"""`MemoryWebhooks`: turns events into deliveries, which are jobs of reserved queues, and changes
the webhooks in transactions."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from copy import copy
from functools import partial
from typing import Any, TypeVar

from bunqueue_py.core.engine.subscriptions import EventSource
from bunqueue_py.core.memory.ops.locking import (
    DEFER,
    NO_WAIT,
    check_open,
    journal_without_waiting,
    read,
    transact,
)
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.state import State
from bunqueue_py.errors import StorageError
from bunqueue_py.webhooks.calls import SendingWebhooks
from bunqueue_py.webhooks.deliveries import Claim, Hook, Setback, StoredEvent, webhook_conditions
from bunqueue_py.webhooks.model import WebhookSpec
from bunqueue_py.webhooks.registry import Entry, WebhookRegistry
from bunqueue_py.webhooks.tails import DeliveryTail, Line

T = TypeVar("T")

_DORMANT_POLL_MS = 1_000
_READ_AGAIN_MS = 1_000


class MemoryWebhooks(SendingWebhooks):
    """`manager.webhooks` in memory and on a file."""

    def __init__(self, state: State, *, threaded: bool) -> None:
        super().__init__(state, partial(check_open, state), threaded=threaded)
        self._state = state
        self._shard = state.shards.deliveries
        self.registry = WebhookRegistry(state)
        self.registry.on_routes = self._tap_events
        #: the types of events that cause deliveries; `None` while they are being changed
        self._tapped: set[str] | None = set()
        state.reserved.tenant = self.registry
        state.reserved.conditions = lambda: list(webhook_conditions(self._hooks(), state.now()))

    def _hooks(self) -> Sequence[Hook]:
        entries = self.registry.entries
        if not entries:
            return []
        return read(self._state, self._shard, lambda _: [e.snapshot() for e in entries.values()])

    def _hooks_at(self, spec: WebhookSpec) -> Sequence[Hook]:
        return read(self._state, self._shard, lambda _: self.registry.at(spec.url))

    def _find(self, hook_id: str) -> Hook | None:
        entry = self.registry.find(hook_id)
        return None if entry is None else entry.hook

    def _add(self, hook: Hook) -> str:
        def add(_: int) -> str:
            for other in self.registry.at(hook.spec.url):
                if other.spec.is_same_as(hook.spec):
                    return other.id
            self.registry.add(hook)
            return hook.id

        # Start the sender first, because the webhook exists even if the transaction raises.
        self.wake()
        return transact(self._state, self._shard, add)

    def _remove(self, hook: Hook) -> bool:
        while isinstance(outcome := self._change(hook.id, self.registry.remove), DeliveryTail):
            self._load(outcome)
        return outcome or False

    def _set_enabled(self, hook_id: str, enabled: bool) -> bool:
        def change(entry: Entry, _: int) -> bool:
            was_enabled = entry.hook.enabled
            entry.hook.reset_failures()
            entry.hook.asked_until_ms = 0
            self.registry.set_enabled(entry, enabled)
            return was_enabled != enabled

        return self._change(hook_id, change) or False

    def _retry(self, hook: Hook) -> int:
        entry = self.registry.find(hook.id)
        if entry is None:
            return 0
        tail = entry.tails[Line.DEAD]
        last_seq = tail.extent.last_seq  # A delivery may become a dead letter again meanwhile.
        retried = self._change(hook.id, self.registry.retry) or 0
        while tail.extent.after < last_seq:
            self._load(tail)
            retried += self._change(hook.id, self.registry.retry) or 0
        return retried

    def _load(self, tail: DeliveryTail) -> None:
        """Moves the next page of the tail to memory. Raises `StorageError`."""
        try:
            page = tail.read_page()
        except StorageError:
            check_open(self._state)  # A manager that was closed meanwhile has no disk error.
            raise
        self._state.faults.end(tail.name)
        transact(self._state, self._shard, partial(self.registry.load, tail, page), DEFER)

    def _change(self, hook_id: str, change: Callable[[Entry, int], T]) -> T | None:
        """Calls `change` in a transaction, unless the webhook has just been removed."""

        def change_if_found(now: int) -> T | None:
            entry = self.registry.find(hook_id)
            self._alarm.set(now)
            return None if entry is None else change(entry, now)

        return transact(self._state, self._shard, change_if_found)

    # -- events ------------------------------------------------------------------------------

    def _tap_events(self) -> None:
        kinds = {kind for kind, _ in self.registry.routes}
        if kinds == self._tapped:
            return
        self._tapped = None
        self._state.reserved.on_completed = self._on_completed if "completed" in kinds else None
        self._state.events.set_taps(
            {kind: None if kind == "completed" else partial(self._on_event, kind) for kind in kinds}
        )
        self._tapped = kinds

    def _on_completed(self, record: JobRecord, now: int, result: bytes | None) -> None:
        self._deliver("completed", record, now, None, result)

    def _on_event(
        self,
        kind: str,
        source: EventSource,
        job_id: str | None,
        now: int,
        details: dict[str, Any] | None,
    ) -> None:
        if job_id is None:
            return
        record = self._state.index.get(job_id)
        if record is None and (tail := self._state.tails.get(source.name)) is not None:
            # The job has just been added to the tail.
            _, record = tail.recent.get(job_id, (0, None))
        if record is not None:
            self._deliver(kind, record, now, details, None)

    def _deliver(
        self,
        kind: str,
        record: JobRecord,
        now: int,
        details: dict[str, Any] | None,
        result: bytes | None,
    ) -> None:
        """Adds the deliveries of an event. The caller is changing the job, under its shard's
        lock."""
        queue = record.queue
        routes = self.registry.routes
        if (kind, queue.name) not in routes and (kind, None) not in routes:
            return
        group = None if record.extras is None else record.extras.group
        labels = record.name, group, record.custom_id
        data = StoredEvent(kind, queue.name, record.id, now, labels, details, result).pack()
        # The job may not be marked yet. While its shard counts as changed, no thread can journal
        # the deliveries without that shard's lock, so they share a record with their cause.
        if queue.shard.dirty is not None and not queue.shard.dirty.touched:
            queue.shard.dirty.touch()
        add = partial(self.registry.add_deliveries, kind, queue.name, data)
        if transact(self._state, self._shard, add, DEFER):
            self._alarm.set(now)

    # -- sending -----------------------------------------------------------------------------

    def claim(self, per_webhook: int) -> Claim | int | None:
        state = self._state
        if state.schedules.is_dormant:
            # A command has opened the file. It lacks the application's settings and serializer.
            return state.now() + _DORMANT_POLL_MS

        def claim_next(now: int) -> Claim | DeliveryTail | int | None:
            record = self.registry.claim(per_webhook, now)
            if record is None or isinstance(record, (int, DeliveryTail)):
                return record
            hook = copy(self.registry.entries[record.queue.name].hook)
            data = record.data if isinstance(record.data, bytes) else b""
            token = str(record.last_token)
            return Claim(record.id, token, hook, record.attempts_made, record.created_ms, data)

        while isinstance(claim := transact(state, self._shard, claim_next, DEFER), DeliveryTail):
            self._load_for_sender(claim)
        if not isinstance(claim, Claim) or not state.is_stored:
            return claim
        # Otherwise a receiver could hear of a change that a kill then undoes.
        journal_without_waiting(state)
        if claim.data:
            return claim
        return claim._replace(data=state.reader.read_payload(claim.job_id) or b"")

    def _load_for_sender(self, tail: DeliveryTail) -> None:
        """Reports a failed read instead of raising, so that the other webhooks go on."""
        try:
            self._load(tail)
        except StorageError as error:
            tail.unreadable_until_ms = self._state.now() + _READ_AGAIN_MS
            text = f"the undelivered events of a webhook cannot be read: {error}"
            self._state.faults.begin(tail.name, text)

    def end(self, claim: Claim, setback: Setback | None) -> bool:
        end = partial(self.registry.end, claim.job_id, claim.token, setback)
        has_disabled = transact(self._state, self._shard, end, NO_WAIT)
        journal_without_waiting(self._state)
        return has_disabled
