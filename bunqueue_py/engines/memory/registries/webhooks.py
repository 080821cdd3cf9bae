"""`WebhookRegistry`: the webhooks, and the queues that have their deliveries as jobs."""

from __future__ import annotations

from collections.abc import Callable
from copy import copy
from operator import attrgetter
from typing import Any, NamedTuple

from bunqueue_py.engines.memory.registries.reserved import RESERVED_KIND
from bunqueue_py.engines.memory.shard.queue_state import QueueState
from bunqueue_py.engines.memory.shard.ready_queue import LIMIT, unqueued_key
from bunqueue_py.engines.memory.shard.records import JobRecord
from bunqueue_py.engines.memory.state import State
from bunqueue_py.model import deliveries
from bunqueue_py.model.checks import checked_int
from bunqueue_py.model.deliveries import RESERVED, Hook, Setback, delivery_queue
from bunqueue_py.model.failure import Failure
from bunqueue_py.model.job_record import ACTIVE, FAILED, PENDING, REMOVED, new_delivery
from bunqueue_py.model.rows import INLINE_BYTES, QUEUE, JobRow, record_from
from bunqueue_py.model.webhooks import checked_webhook
from bunqueue_py.types import FailureReason

_COUNTS = ("delivered", "failed", "lost", "in_a_row")
_PAST_TIMES = ("failing_since_ms", "lost_ms")
_WAITS = {
    "paused_until_ms": deliveries.MAX_PAUSE_MS,
    "asked_until_ms": deliveries.MAX_RETRY_AFTER_MS,
}
"""The ends of a webhook's waits, each with the longest such wait."""


class Entry(NamedTuple):
    """A webhook and its queue. Untried deliveries are in `queue.ready`, and all that have failed
    before are in `queue.delayed`, even if they are due."""

    hook: Hook
    queue: QueueState

    @property
    def undelivered(self) -> int:
        return self.queue.pending + len(self.queue.active) + len(self.queue.dead)

    def snapshot(self) -> Hook:
        hook = copy(self.hook)
        hook.undelivered = self.undelivered
        hook.dead = len(self.queue.dead)
        return hook


class WebhookRegistry:
    """Guarded by the lock of its shard. The queues and their jobs are in neither `State.queues` nor
    `State.index`, so that no operation, limit or total of the application meets them.

    `entries` and `records` are always right, and `rebuild` makes everything else from them.
    """

    def __init__(self, state: State) -> None:
        self._shard = state.shards.deliveries
        self._context = state
        self._lead_ms = state.system_lead_ms
        #: by the name of the webhook's queue, oldest first
        self.entries: dict[str, Entry] = {}
        self._by_url: dict[str, dict[str, Hook]] = {}
        self.records = state.reserved.records
        #: The enabled webhooks, by a type of event and the queue that they want it from (`None`:
        #: all queues). A key may be looked up without the lock.
        self.routes: dict[tuple[str, str | None], dict[str, Entry]] = {}
        #: the webhooks that may have something to send, in round-robin order
        self._turns: dict[str, Entry] = {}
        #: called when the keys of `routes` may have changed
        self.on_routes: Callable[[], None] = lambda: None

    def __len__(self) -> int:
        return len(self.entries)

    def find(self, hook_id: str) -> Entry | None:
        return self.entries.get(delivery_queue(hook_id))

    def at(self, url: str) -> list[Hook]:
        """Returns the webhooks with that URL, oldest first."""
        return list(self._by_url.get(url, {}).values())

    # -- webhooks ----------------------------------------------------------------------------

    def add(self, hook: Hook) -> None:
        self.set_enabled(self._enter(hook), True)

    def _enter(self, hook: Hook) -> Entry:
        name = delivery_queue(hook.id)
        entry = self.entries[name] = Entry(hook, QueueState(name, self._shard))
        return entry

    def set_enabled(self, entry: Entry, enabled: bool) -> None:
        entry.hook.enabled = enabled
        self._mark_hook(entry.hook)
        self._route(entry)
        self.on_routes()

    def _route(self, entry: Entry) -> None:
        hook = entry.hook
        self._by_url.setdefault(hook.spec.url, {})[hook.id] = hook
        for kind in hook.kinds:
            key = kind, hook.spec.queue
            if hook.enabled:
                self.routes.setdefault(key, {})[hook.id] = entry
            elif key in self.routes:
                self.routes[key].pop(hook.id, None)
                if not self.routes[key]:
                    del self.routes[key]
        self._turns[entry.queue.name] = entry

    def remove(self, entry: Entry, now: int) -> None:
        """Removes the webhook, and passes its deliveries on or deletes them."""
        heirs = deliveries.heirs_of(entry.hook, self.at(entry.hook.spec.url))
        heir_of = {kind: self.find(heir.id) for heir in reversed(heirs) for kind in heir.kinds}
        for record in sorted(entry.queue.records(), key=attrgetter("created_ms")):
            heir = heir_of.get(record.name)
            if heir is None or not self._make_room(heir, now):
                self._delete(record)
                continue
            if record.state == ACTIVE:
                record.requeue(now, now, "released")
            record.attempts_made = 0
            record.queue = heir.queue
            self._place(heir, record)
        self.set_enabled(entry, False)
        if self._shard.dirty is not None:
            self._shard.dirty.mark_metadata(RESERVED_KIND, entry.hook.id, None)
        del self.entries[entry.queue.name]
        url = entry.hook.spec.url
        del self._by_url[url][entry.hook.id]
        if not self._by_url[url]:
            del self._by_url[url]

    # -- deliveries --------------------------------------------------------------------------

    def add_deliveries(self, kind: str, queue_name: str, data: bytes, now: int) -> bool:
        """Adds a job for each webhook that wants the event. Returns whether one of them had no
        untried delivery before, so that the sender may not know of it."""
        is_first = False
        for key in ((kind, queue_name), (kind, None)):
            for entry in self.routes.get(key, {}).values():
                if kind == "progress" and entry.undelivered >= deliveries.MAX_BEFORE_PROGRESS:
                    continue
                if self._make_room(entry, now):
                    is_first = is_first or not len(entry.queue.ready)
                    self._add_delivery(entry, kind, data, now)
        return is_first

    def _add_delivery(self, entry: Entry, kind: str, data: bytes, now: int) -> None:
        job_id = RESERVED + self._context.new_id()
        record = JobRecord(job_id, entry.queue, kind, self._context.options.default, 0, data)
        record.created_ms = record.run_at_ms = record.entered_ms = now
        self.records[job_id] = record
        self._place(entry, record)
        if self._shard.dirty is not None:
            self._shard.dirty.add(record)

    def _make_room(self, entry: Entry, now: int) -> bool:
        """Returns whether the webhook can take another delivery. At its limit, counts a loss, and
        deletes its oldest dead letter if it has one."""
        if entry.undelivered < deliveries.MAX_UNDELIVERED:
            return True
        entry.hook.lost += 1
        entry.hook.lost_ms = now
        self._mark_hook(entry.hook)
        dead = entry.queue.dead.records
        if not dead:
            return False
        self._delete(dead.popitem(last=False)[1])
        return True

    def _place(self, entry: Entry, record: JobRecord) -> None:
        """Puts the record behind the others of its state, and marks it for the file."""
        entry.queue.seq += 1
        self._index(entry.queue, record, entry.queue.seq)
        self._turns[entry.queue.name] = entry
        if self._shard.dirty is not None:
            self._shard.dirty.mark(record)

    def _index(self, queue: QueueState, record: JobRecord, seq: int) -> None:
        record.key = unqueued_key(seq)
        if record.state == FAILED:
            queue.dead.records[record.id] = record
        elif record.state == ACTIVE:
            queue.active[record.id] = record
        elif record.attempts_made:
            queue.delayed.push(record, seq)
        else:
            queue.ready.append(record, seq)

    def _delete(self, record: JobRecord) -> None:
        size = len(record.data)
        record.remove()
        if self._shard.dirty is not None:
            self._shard.dirty.delete(record.id, size, -1)
        del self.records[record.id]

    def claim(self, per_webhook: int, now: int, *, is_last_chance: bool) -> JobRecord | int | None:
        """See `Deliveries.claim`. The start is not saved, so after a kill the job is pending. With
        `is_last_chance`, no back-off holds back an untried delivery."""
        times_ms = []
        for name, entry in list(self._turns.items()):
            backs_off = not (is_last_chance and len(entry.queue.ready))
            exists = name in self.entries
            due_ms = self._due_ms(entry, per_webhook, now, backs_off) if exists else None
            if due_ms is None:
                del self._turns[name]
            elif due_ms > now:
                times_ms.append(due_ms)
            else:
                self._turns[name] = self._turns.pop(name)
                return self._start(entry.queue, now)
        return min(times_ms, default=None)

    def _due_ms(self, entry: Entry, per_webhook: int, now: int, backs_off: bool) -> int | None:
        """Returns when the webhook can start a request, or `None` if it has nothing to send.
        First requeues its deliveries whose leases have expired."""
        hook, queue = entry
        if not hook.enabled:
            return None
        times_ms = []
        for record in list(queue.active.values()):
            if now < record.entered_ms + deliveries.LEASE_MS:
                times_ms.append(record.entered_ms + deliveries.LEASE_MS)
            else:
                del queue.active[record.id]
                record.requeue(now, now, "released")
                self._place(entry, record)
        next_ms = now if len(queue.ready) else queue.delayed.next_ms()
        most = 1 if hook.in_a_row and backs_off else per_webhook
        if next_ms is not None and len(queue.active) < most:
            return max(next_ms, hook.paused_until_ms if backs_off else 0, hook.asked_until_ms)
        return min(times_ms, default=None)

    def _start(self, queue: QueueState, now: int) -> JobRecord:
        record = queue.ready.pop() or queue.delayed.take_due(now, 1)[0]
        token = self._context.new_token()
        record.start(new_delivery(record, token, None, None, None, begun=False), now)
        queue.active[record.id] = record
        return record

    def end(self, job_id: str, token: str, setback: Setback | None, now: int) -> bool:
        """See `Deliveries.end`."""
        record = self.records.get(job_id)
        if record is None or record.delivery is None or record.delivery.token != token:
            return False
        entry = self.entries[record.queue.name]
        del entry.queue.active[job_id]
        was_enabled = entry.hook.enabled
        if setback is None:
            self._delete(record)
            entry.hook.delivered += 1
            if was_enabled:
                entry.hook.reset_failures()
        else:
            self._fail(entry, record, setback, now)
        self._mark_hook(entry.hook)
        return was_enabled and not entry.hook.enabled

    def _fail(self, entry: Entry, record: JobRecord, setback: Setback, now: int) -> None:
        hook = entry.hook
        record.attempts_made += 1
        if setback.delay_ms is None:
            record.fail(Failure(FailureReason.MAX_ATTEMPTS_EXCEEDED, setback.error), now)
            hook.failed += 1
        else:
            record.requeue(now + setback.delay_ms, now, "retrying")
            record.extras = None  # Nobody reads the history of a delivery.
        self._place(entry, record)
        hook.last_error = setback.error
        if not hook.enabled:
            return
        hook.in_a_row += 1
        hook.paused_until_ms = max(hook.paused_until_ms, now + setback.pause_ms)
        hook.asked_until_ms = max(hook.asked_until_ms, now + setback.asked_ms)
        if hook.failing_since_ms is None:
            hook.failing_since_ms = now
        limit_ms = setback.disable_after_ms
        if limit_ms is not None and now - hook.failing_since_ms >= limit_ms:
            self.set_enabled(entry, False)

    def retry(self, entry: Entry, now: int) -> int:
        """Makes the webhook's dead letters pending, and returns how many there were."""
        dead = list(entry.queue.dead.records.values())
        entry.queue.dead.records.clear()
        for record in dead:
            record.revive(now)
            record.attempts_made = 1  # New events go first.
            self._place(entry, record)
        return len(dead)

    # -- the file ----------------------------------------------------------------------------

    def body_of(self, hook: Hook) -> dict[str, Any]:
        """Returns the webhook's stored form, with its times in the system's time."""
        body = hook.spec.as_json() | {"enabled": hook.enabled, "last_error": hook.last_error}
        body |= {name: getattr(hook, name) for name in _COUNTS}
        for name in (*_PAST_TIMES, *_WAITS):
            if time_ms := getattr(hook, name):
                body[name] = time_ms + self._lead_ms()
        return body

    def _mark_hook(self, hook: Hook) -> None:
        if self._shard.dirty is not None:
            self._shard.dirty.mark_metadata(RESERVED_KIND, hook.id, self.body_of(hook))

    def restore(self, hook_id: str, body: dict[str, Any], now: int) -> None:
        """Adds a webhook from the file. Raises `ValueError` and the like if its row is damaged."""
        spec = checked_webhook(
            body["url"], body["events"], body["queue"], body["secret"], body["headers"]
        )
        hook = Hook(hook_id, spec, enabled=body["enabled"] is True)
        if (error := body.get("last_error")) is not None:
            hook.last_error = str(error)
        for name in _COUNTS:
            setattr(hook, name, checked_int(body.get(name, 0), name, 0, LIMIT))
        for name in body.keys() & {*_PAST_TIMES, *_WAITS}:
            time_ms = checked_int(body[name], name, 0, LIMIT) - self._lead_ms()
            # The date may have been set back since.
            setattr(hook, name, min(time_ms, now + _WAITS.get(name, 0)))
        self._enter(hook)

    def restore_job(self, row: JobRow) -> bool:
        """Takes the row if it is the delivery of a known webhook. `index_all` must follow."""
        entry = self.entries.get(row[QUEUE])
        if entry is not None:
            record = record_from(row, entry.queue)
            if record.state != FAILED:
                record.state = PENDING  # Only a damaged file has another state.
            self.records[record.id] = record
        return entry is not None

    def index_all(self) -> None:
        """Makes the routes and the contents of the queues from the webhooks and the records."""
        self._by_url.clear()
        for entry in self.entries.values():
            entry.queue.clear()
            self._route(entry)
        for record in sorted(self.records.values(), key=attrgetter("entered_ms")):
            record.queue.seq += 1
            self._index(record.queue, record, record.queue.seq)
        self.on_routes()

    def rebuild(self) -> None:
        """Repairs the shard after an exception has interrupted a change."""
        dirty = self._shard.dirty
        if dirty is not None:
            dirty.fresh.clear()
        for record in list(self.records.values()):
            if record.state == REMOVED:
                if dirty is not None:
                    dirty.delete(record.id, INLINE_BYTES + 1, -1)
                del self.records[record.id]
            elif dirty is not None:
                dirty.mark(record)
                if len(record.data) > INLINE_BYTES:
                    dirty.mark_payload(record)
        self.index_all()
        for entry in self.entries.values():
            self._mark_hook(entry.hook)
