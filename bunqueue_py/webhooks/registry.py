"""`WebhookRegistry`: the webhooks, and the queues that have their deliveries as jobs."""

from __future__ import annotations

from collections.abc import Callable
from copy import copy
from functools import partial
from itertools import count
from operator import attrgetter
from typing import Any, NamedTuple

from bunqueue_py.core.memory.registries.reserved import RESERVED_KIND
from bunqueue_py.core.memory.shard import tail as tail_module
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.ready_queue import unqueued_key
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.failure import Failure
from bunqueue_py.core.model.job_record import ACTIVE, FAILED, PENDING, REMOVED, new_delivery
from bunqueue_py.core.model.rows import INLINE_BYTES, QUEUE, JobRow, record_from
from bunqueue_py.core.storage import RESERVED, StoredTail
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.types import FailureReason
from bunqueue_py.webhooks import deliveries
from bunqueue_py.webhooks.deliveries import Hook, Setback, delivery_queue
from bunqueue_py.webhooks.stored import body_of, hook_from
from bunqueue_py.webhooks.tails import DeliveryTail, Line, Page

_log = get_logger("bunqueue_py.webhooks")


class Entry(NamedTuple):
    """A webhook and its deliveries.

    - `queue`: those in memory. Untried deliveries are in `queue.ready`, and all that have failed
      before are in `queue.delayed`, even if they are due.
    - `tails`: those that are only in the file.
    - `receiver`, `rank`: of the webhooks with one receiver, that of the highest rank sends an
      event. A webhook for one queue ranks above one for all, and then a newer above an older one.
    """

    hook: Hook
    queue: QueueState
    tails: dict[Line, DeliveryTail]
    receiver: tuple[object, ...]
    rank: tuple[bool, int]

    @property
    def undelivered(self) -> int:
        in_memory = self.queue.pending + len(self.queue.active) + len(self.queue.dead)
        return in_memory + sum(map(len, self.tails.values()))

    def in_memory(self, line: Line) -> int:
        """Returns how many deliveries of that line are in memory."""
        if line is Line.UNTRIED:
            return len(self.queue.ready)
        return len(self.queue.delayed if line is Line.RETRIES else self.queue.dead)

    def tails_to_load(self) -> list[DeliveryTail]:
        """Returns the tails whose next page the sender needs. Retries are loaded early, because
        one in the file may be due before those in memory."""
        enough = (Line.UNTRIED, 1), (Line.RETRIES, tail_module.PAGE)
        return [
            self.tails[line] for line, n in enough if self.tails[line] and self.in_memory(line) < n
        ]

    def snapshot(self) -> Hook:
        hook = copy(self.hook)
        hook.undelivered = self.undelivered
        hook.dead = len(self.queue.dead) + len(self.tails[Line.DEAD])
        return hook


class WebhookRegistry:
    """Guarded by the lock of its shard. The queues and their jobs are in neither `State.queues` nor
    `State.index`, so that no operation, limit or total of the application meets them.

    `entries`, their tails and `records` are always right, and `rebuild` makes everything else from
    them.
    """

    def __init__(self, state: State) -> None:
        self._shard = state.shards.deliveries
        self._state = state
        #: by the name of the webhook's queue, oldest first
        self.entries: dict[str, Entry] = {}
        self._numbers = count()
        self._by_url: dict[str, dict[str, Hook]] = {}
        self.records = state.reserved.records
        #: The enabled webhooks, by a type of event and the queue that they want it from (`None`:
        #: all queues). A key may be looked up without the lock.
        self.routes: dict[tuple[str, str | None], dict[str, Entry]] = {}
        #: the webhooks that may have something to send, in round-robin order
        self._turns: dict[str, Entry] = {}
        #: called when the keys of `routes` may have changed
        self.on_routes: Callable[[], None] = lambda: None

    @property
    def _has_tails(self) -> bool:
        """Whether the storage can keep deliveries that memory does not have, as only a file can."""
        return self._state.reader.pager is not None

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
        queue = QueueState(delivery_queue(hook.id), self._shard)
        tails = {line: DeliveryTail(self._state, queue, line) for line in Line}
        rank = hook.spec.queue is not None, next(self._numbers)
        entry = self.entries[queue.name] = Entry(hook, queue, tails, hook.spec.receiver, rank)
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

    def remove(self, entry: Entry, now: int) -> DeliveryTail | bool:
        """Passes the deliveries in memory on, or deletes them. Returns a tail that must be loaded
        before the next call. Without one, removes the webhook and returns `True`."""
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
        entry.queue.clear()
        if tails := [tail for tail in entry.tails.values() if tail]:
            return tails[0]
        self.set_enabled(entry, False)
        if self._shard.dirty is not None:
            self._shard.dirty.mark_metadata(RESERVED_KIND, entry.hook.id, None)
        del self.entries[entry.queue.name]
        url = entry.hook.spec.url
        del self._by_url[url][entry.hook.id]
        if not self._by_url[url]:
            del self._by_url[url]
        return True

    # -- deliveries --------------------------------------------------------------------------

    def add_deliveries(self, kind: str, queue_name: str, data: bytes, now: int) -> bool:
        """Adds a job for each receiver that wants the event. Returns whether one of the webhooks
        had no untried delivery before, so that the sender may not know of it."""
        chosen: dict[tuple[object, ...], Entry] = {}
        for key in ((kind, queue_name), (kind, None)):
            for entry in self.routes.get(key, {}).values():
                if chosen.setdefault(entry.receiver, entry).rank < entry.rank:
                    chosen[entry.receiver] = entry
        is_first = False
        for entry in chosen.values():
            if kind == "progress" and entry.undelivered >= deliveries.MAX_BEFORE_PROGRESS:
                continue
            if self._make_room(entry, now):
                is_first = is_first or not len(entry.queue.ready)
                self._add_delivery(entry, kind, data, now)
        if self._shard.backlog_bytes > self._shard.review_above:
            self._state.backlog.review(self._shard)
        return is_first

    def _add_delivery(self, entry: Entry, kind: str, data: bytes, now: int) -> None:
        job_id = RESERVED + self._state.new_id()
        record = JobRecord(job_id, entry.queue, kind, self._state.options.default, 0, data)
        record.created_ms = record.run_at_ms = record.entered_ms = now
        self.records[job_id] = record
        self._shard.backlog_bytes += len(data)
        if self._shard.dirty is not None:
            self._shard.dirty.add(record)
        self._place(entry, record)

    def _make_room(self, entry: Entry, now: int) -> bool:
        """Returns whether the webhook can take another delivery. At its limit, counts a loss, and
        deletes its oldest dead letter if it has one."""
        if self._has_tails or entry.undelivered < deliveries.MAX_UNDELIVERED:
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
        """Puts the record behind the others of its line, and marks it for the file."""
        self._turns[entry.queue.name] = entry
        line = Line.of(record)
        tail = entry.tails[line]
        if tail or (entry.in_memory(line) >= tail_module.HEAD and self._has_tails):
            tail.append(record)
            return
        self._index(entry.queue, record)
        if self._shard.dirty is not None:
            self._shard.dirty.mark(record)

    def _index(self, queue: QueueState, record: JobRecord) -> None:
        seq = queue.seq = queue.seq + 1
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
        self._shard.backlog_bytes -= size

    def claim(self, per_webhook: int, now: int) -> JobRecord | DeliveryTail | int | None:
        """See `Deliveries.claim`. Returns a tail if that must be loaded first. The start is not
        saved, so after a kill the job is pending."""
        times_ms = []
        for name, entry in list(self._turns.items()):
            if name not in self.entries or not entry.hook.enabled:
                del self._turns[name]
                continue
            self._requeue_expired(entry, now)
            tails = entry.tails_to_load()
            for tail in tails:
                if tail.unreadable_until_ms <= now:
                    return tail
            times_ms += [tail.unreadable_until_ms for tail in tails]
            due_ms = self._due_ms(entry, per_webhook, now)
            if due_ms is not None and due_ms <= now:
                self._turns[name] = self._turns.pop(name)
                return self._start(entry.queue, now)
            if due_ms is not None:
                times_ms.append(due_ms)
            elif not tails:
                del self._turns[name]
        return min(times_ms, default=None)

    def _requeue_expired(self, entry: Entry, now: int) -> None:
        for record in list(entry.queue.active.values()):
            if now >= record.entered_ms + deliveries.LEASE_MS:
                del entry.queue.active[record.id]
                record.requeue(now, now, "released")
                self._place(entry, record)

    def _due_ms(self, entry: Entry, per_webhook: int, now: int) -> int | None:
        """Returns when the webhook can start a request, or when a lease ends if it has no room.
        Returns `None` if it has nothing to send."""
        hook, queue = entry.hook, entry.queue
        requests = queue.active.values()
        retry_ms = queue.delayed.next_ms()
        if len(queue.ready):
            if sum(not record.attempts_made for record in requests) < per_webhook:
                return max(now, hook.asked_until_ms)
        elif retry_ms is not None and len(requests) < (1 if hook.in_a_row else per_webhook):
            return max(retry_ms, hook.paused_until_ms, hook.asked_until_ms)
        return min((record.entered_ms + deliveries.LEASE_MS for record in requests), default=None)

    def _start(self, queue: QueueState, now: int) -> JobRecord:
        record = queue.ready.pop() or queue.delayed.take_due(now, 1)[0]
        token = self._state.new_token()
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
            entry.hook.success_ms = now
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
        hook.error_ms = now
        if hook.enabled and hook.count_failure(setback, now):
            self.set_enabled(entry, False)

    def retry(self, entry: Entry, now: int) -> int:
        """Makes the dead letters in memory pending, and returns how many there were."""
        dead = list(entry.queue.dead.records.values())
        entry.queue.dead.records.clear()
        for record in dead:
            record.revive(now)
            record.attempts_made = 1  # New events go first.
            self._place(entry, record)
        return len(dead)

    # -- the file ----------------------------------------------------------------------------

    def load(self, tail: DeliveryTail, page: Page, now: int) -> None:
        """Moves a page of deliveries from a tail to memory."""
        size = tail.extent.size
        records, missing = tail.load(page, now)
        for record in records:
            self._index(tail.queue, record)
        self._shard.backlog_bytes += tail.extent.size - size + sum(len(r.data) for r in records)
        if missing:
            text = "%d undelivered events of webhook %s are missing from the file"
            hook_id = self.entries[tail.queue.name].hook.id
            self._shard.after.append(partial(_log.error, text, missing, hook_id))

    def _mark_hook(self, hook: Hook) -> None:
        if self._shard.dirty is not None:
            body = body_of(hook, self._state.system_lead_ms())
            self._shard.dirty.mark_metadata(RESERVED_KIND, hook.id, body)

    def restore(self, hook_id: str, body: dict[str, Any], now: int) -> None:
        """Adds a webhook from the file. Raises `ValueError` and the like if its row is damaged."""
        hook = hook_from(hook_id, body, self._state.system_lead_ms(), now)
        if self._has_tails:
            hook.lost_ms = None  # An earlier release has lost events, but this one has no limit.
        self._enter(hook)

    def restore_job(self, row: JobRow) -> bool:
        """Takes the row if it is the delivery of a known webhook. `index_all` must follow."""
        if (entry := self.entries.get(row[QUEUE])) is not None:
            record = record_from(row, entry.queue)
            if record.state != FAILED:
                record.state = PENDING  # Only a damaged file has another state.
        elif (tail := self._find_tail(row[QUEUE])) is not None:
            record = tail.record_from(row, self._state.now())  # A move reads the tails too.
        else:
            return False
        self.records[record.id] = record
        return True

    def restore_tail(self, name: str, stored: StoredTail) -> bool:
        """Takes the tail if it belongs to a known webhook. `index_all` must follow."""
        tail = self._find_tail(name)
        if tail is not None:
            tail.restore(stored)
        return tail is not None

    def _find_tail(self, name: str) -> DeliveryTail | None:
        entry = self.entries.get(name.rpartition("/")[0])
        tails = () if entry is None else entry.tails.values()
        return next((tail for tail in tails if tail.name == name), None)

    def _all_tails(self) -> list[DeliveryTail]:
        """Needs no lock."""
        return [tail for entry in self.entries.copy().values() for tail in entry.tails.values()]

    def count_in_tails(self) -> int:
        return sum(map(len, self._all_tails()))

    def index_all(self) -> None:
        """Makes the routes and the contents of the queues from the webhooks and the records."""
        self._by_url.clear()
        for entry in self.entries.values():
            entry.queue.clear()
            self._route(entry)
        for record in sorted(self.records.values(), key=attrgetter("entered_ms")):
            self._index(record.queue, record)
        in_tails = sum(tail.extent.size for tail in self._all_tails())
        self._shard.backlog_bytes = in_tails + sum(len(r.data) for r in self.records.values())
        self.on_routes()

    def rebuild(self) -> None:
        """Repairs the shard after an exception has interrupted a change."""
        for tail in self._all_tails():
            tail.settle()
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
