"""The deduplication keys of one queue, and the jobs that hold them. Guarded by the shard's lock."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from heapq import heapify, heappop, heappush
from typing import TYPE_CHECKING

from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.model.deduplication import EXTEND, LOST, REPLACE, DedupPolicy, is_held
from bunqueue_py.core.model.job_record import ACTIVE, REMOVED, has_begun

if TYPE_CHECKING:
    from bunqueue_py.core.memory.shard.queue_state import QueueState

SWEEP_AT = 64
SWEEP_STEP = 2
"""How many expired deduplication keys may be deleted whenever a key with hold="ttl" is added, so
that expired keys cannot pile up."""

HeldEntry = tuple[int, int, JobRecord]


class UniqueKeys:
    """Maps each deduplication key to the job that holds it.

    A record has its key in `unique_key`, and the key's lifetime in `dedup_policy`. Expiry is
    checked when the key is looked up. A key with hold="live" is free when its job ends. A key with
    hold="ttl", called a held key, stays taken until its ttl runs out, even if its job has ended.
    Once that job is deleted, only `holders` knows the key, so `rebuild` must keep these entries.

    `held` has the keys with hold="ttl" in a heap by expiry. Adding such a key deletes up to two
    expired keys, so expired keys cannot pile up beyond the peak number of valid keys. Taking a key
    is O(1), or O(log n) for a held key.

    `freed` is called with the key when a deleted job loses it. The storage needs this call, because
    the job has no row that could record the change.

    `replaced` has, by key, the unfinished jobs that were replaced after they had begun. Of these
    jobs and the key's holder, only one may run at a time.
    """

    __slots__ = ("freed", "held", "holders", "numbers", "replaced")

    def __init__(self, freed: Callable[[str], None] | None = None) -> None:
        self.freed = freed
        self.holders: dict[str, JobRecord] = {}
        self.held: list[HeldEntry] = []
        self.numbers = 0
        self.replaced: dict[str, list[JobRecord]] = {}

    def __len__(self) -> int:
        return len(self.holders)

    def holder(self, key: str, now: int) -> JobRecord | None:
        """Returns the job that holds the deduplication key, or `None` if the key is free or has
        expired. With hold="ttl", the job may already be finished or deleted."""
        record = self.holders.get(key)
        return record if record is not None and policy_applies(record, now) else None

    def has_lost_key(self, record: JobRecord, now: int) -> bool:
        """Whether another job has replaced this unfinished job, or its deduplication key was
        released. A key that has expired is lost only while another job holds it."""
        if record.unique_key is None:
            return False
        dedup = record.dedup_policy
        if isinstance(dedup, DedupPolicy) and dedup.until_ms == LOST:
            return True
        return self.holder(record.unique_key, now) not in (None, record)

    def find_duplicate(self, newcomer: JobRecord, now: int) -> JobRecord | None:
        """Returns the job of which `newcomer` is a duplicate; `None` if it may be added.

        Extends the ttl of that job if the newcomer has mode="extend".
        """
        holder = self.duplicate_of(newcomer, now)
        dedup = newcomer.dedup_policy
        if holder is not None and isinstance(dedup, DedupPolicy) and dedup.mode == EXTEND:
            _extend_policy(holder, dedup.ttl_ms, now)
        return holder

    def duplicate_of(self, newcomer: JobRecord, now: int) -> JobRecord | None:
        """Returns the job of which `newcomer` is a duplicate, or `None` if it may be added. Unlike
        `find_duplicate`, this never extends a ttl."""
        holder = self.holder(key_of(newcomer), now)
        dedup = newcomer.dedup_policy
        if holder is None or holder.state > ACTIVE:
            return holder
        return None if isinstance(dedup, DedupPolicy) and dedup.mode == REPLACE else holder

    def take(self, record: JobRecord, now: int) -> JobRecord | None:
        """Makes the record the holder of its deduplication key, and starts the key's ttl. The
        caller has checked with `find_duplicate` that the record may be added.

        If the record replaces a job that has not begun, returns that job, and the caller must
        remove it. Otherwise returns `None`. A previous holder that has begun continues without the
        key.
        """
        prior = self.holders.get(key_of(record))
        if prior is not None:
            self._report_freed(prior)
        begin_policy(record, now)
        self.holders[key_of(record)] = record
        if is_held(record.dedup_policy):
            self._hold(record, now)
        if prior is None or prior is record or not policy_applies(prior, now):
            return None
        if not has_begun(prior):
            # Do not mark `prior` as having lost the key. If an exception keeps the caller from
            # removing `prior`, `rebuild` then finds two jobs with the key, and reports `prior` for
            # removal.
            return prior
        self._displace(prior)
        return None

    def _displace(self, prior: JobRecord) -> None:
        """Takes the key from a job that has begun."""
        if prior.state <= ACTIVE:
            prior.ensure_own_extras().is_replaced = True
            self.replaced.setdefault(key_of(prior), []).append(prior)
        _end_policy(prior)

    def sharing(self, key: str) -> list[JobRecord]:
        """Returns the unfinished jobs that were replaced through this key, and its holder."""
        holder = self.holders.get(key)
        return self.replaced.get(key, []) + ([] if holder is None else [holder])

    def has_running_rival(self, record: JobRecord) -> bool:
        """Whether the pending job must wait for a run of the job that it has replaced, or that has
        replaced it."""
        if record.unique_key not in self.replaced:
            return False
        rivals = self.sharing(key_of(record))
        return record in rivals and any(rival.state == ACTIVE for rival in rivals)

    def restore_held(self, record: JobRecord) -> None:
        """After a restart, makes a finished job the holder of its deduplication key again. The key
        has hold="ttl", so it outlives the job."""
        self.holders[key_of(record)] = record
        self.numbers += 1
        heappush(self.held, (_until(record), self.numbers, record))

    def free(self, record: JobRecord) -> None:
        """Frees the key of a finished job, unless the key has hold="ttl" or belongs to another
        job."""
        key = key_of(record)
        if not is_held(record.dedup_policy) and self.holders.get(key) is record:
            del self.holders[key]
        elif record in self.replaced.get(key, ()):
            self.replaced[key].remove(record)
            if not self.replaced[key]:
                del self.replaced[key]

    def release(self, key: str, now: int) -> bool:
        """Frees the key. Returns whether a job held the key and the key had not expired."""
        holder = self.holders.get(key)
        if holder is None:
            return False
        taken = policy_applies(holder, now)
        self._report_freed(holder)
        # First note in the job's record that it has lost the key. After an exception, `holders` is
        # rebuilt from the records, which would otherwise give the key back.
        _end_policy(holder)
        del self.holders[key]
        return taken

    def delete_expired(self, now: int, limit: int) -> int:
        """Deletes expired keys with hold="ttl"; returns how many were checked, at most `limit`."""
        looked = 0
        while self.held and self.held[0][0] <= now and looked < limit:
            self._expire_first(now)
            looked += 1
        return looked

    def next_ms(self) -> int | None:
        """Returns when to check next for expired keys with hold="ttl", or `None` if there are no
        such keys. The time may be too early, if a key was extended or released."""
        return self.held[0][0] if self.held else None

    def rebuild(self, records: Iterable[JobRecord], now: int) -> list[JobRecord]:
        """Rebuilds the index of deduplication keys, when a file is loaded or after an exception has
        interrupted a change.

        `records` are the queue's jobs in the order in which they were added. Finished jobs keep
        their keys with hold="ttl". Returns the pending jobs whose replacement by a newer job was
        interrupted; the caller must remove them.
        """
        holders = {
            key: record
            for key, record in self.holders.items()
            if record.state > ACTIVE
            and is_held(record.dedup_policy)
            and policy_applies(record, now)
        }
        replaced = []
        self.replaced = {}
        for record in records:
            key = record.unique_key
            dedup = record.dedup_policy
            if record.state > ACTIVE or key is None:
                continue
            if record.extras is not None and record.extras.is_replaced:
                self._displace(record)
            if not policy_applies(record, now):
                continue
            if isinstance(dedup, DedupPolicy) and dedup.until_ms is None:
                # Start the key's ttl, in case an exception interrupted the add before it could.
                dedup.begin(now)
            prior = holders.get(key)
            holders[key] = record
            if prior is None:
                continue
            if not has_begun(prior):
                replaced.append(prior)
            else:
                self._displace(prior)
        for key, record in self.holders.items():
            if holders.get(key) is not record:
                self._report_freed(record)
        self.holders = holders
        self._sweep()
        return replaced

    def deleted_holders(self) -> list[JobRecord]:
        """Returns the records of deleted jobs that still have a key. O(keys)."""
        return [record for record in self.holders.values() if record.state == REMOVED]

    def _report_freed(self, holder: JobRecord) -> None:
        """Calls the `freed` callback if `holder`, which is about to lose its key, is a deleted job.
        The callback deletes the key from the storage."""
        if self.freed is not None and holder.state == REMOVED:
            self.freed(key_of(holder))

    def _hold(self, record: JobRecord, now: int) -> None:
        until = _until(record)
        self.numbers += 1
        heappush(self.held, (until, self.numbers, record))
        for _ in range(SWEEP_STEP):
            if self.held[0][0] > now:
                break
            self._expire_first(now)
        if len(self.held) > 2 * len(self.holders) + SWEEP_AT:
            self._sweep()

    def _expire_first(self, now: int) -> None:
        """Frees the key at the top of the expiry heap `held`; that entry must be due. If the key's
        ttl was extended, reschedules the expiry instead."""
        _, number, record = self.held[0]
        key = key_of(record)
        if self.holders.get(key) is record:
            if policy_applies(record, now):
                heappush(self.held, (_until(record), number, record))
            else:
                self._report_freed(record)
                del self.holders[key]
        heappop(self.held)

    def _sweep(self) -> None:
        held: list[HeldEntry] = []
        for record in self.holders.values():
            if is_held(record.dedup_policy):
                held.append((_until(record), len(held), record))
        heapify(held)
        self.numbers = len(held)
        self.held = held


def key_of(record: JobRecord) -> str:
    """Returns the record's deduplication key. The record must have one."""
    assert record.unique_key is not None
    return record.unique_key


def policy_applies(record: JobRecord, now: int) -> bool:
    """Whether the record still holds its deduplication key, meaning that the key has neither
    expired nor gone to another job."""
    dedup = record.dedup_policy
    if dedup is None:
        return True
    if isinstance(dedup, int):
        return record.created_ms + dedup > now
    return dedup.until_ms is None or dedup.until_ms > now


def begin_policy(record: JobRecord, now: int) -> None:
    """Starts the ttl of the record's key, if it has one."""
    dedup = record.dedup_policy
    if isinstance(dedup, DedupPolicy):
        dedup.begin(now)
    elif dedup is not None and now != record.created_ms:
        record.dedup_policy = DedupPolicy(dedup, until_ms=now + dedup)


def _end_policy(record: JobRecord) -> None:
    """Marks the record as having lost its deduplication key, so that `policy_applies` is false from
    now on."""
    dedup = record.dedup_policy
    if isinstance(dedup, DedupPolicy):
        dedup.until_ms = LOST
    else:
        record.dedup_policy = DedupPolicy(dedup, until_ms=LOST)


def _extend_policy(record: JobRecord, ttl_ms: int | None, now: int) -> None:
    """Extends the record's deduplication key to expire `ttl_ms` after `now`. If `ttl_ms` is `None`,
    uses the key's original ttl. Never moves the expiry earlier."""
    dedup = record.dedup_policy
    if dedup is None:
        return
    if isinstance(dedup, int):
        dedup = record.dedup_policy = DedupPolicy(dedup, until_ms=record.created_ms + dedup)
    if ttl_ms is None:
        ttl_ms = dedup.ttl_ms
    if ttl_ms is not None and dedup.until_ms is not None:
        dedup.until_ms = max(dedup.until_ms, now + ttl_ms)


def _until(record: JobRecord) -> int:
    """Returns when the record's deduplication key expires. Only for keys with hold="ttl", which
    always have an expiry."""
    dedup = record.dedup_policy
    assert isinstance(dedup, DedupPolicy)
    assert dedup.until_ms is not None
    return dedup.until_ms


def key_conflict(queue: QueueState, record: JobRecord, now: int) -> str | None:
    """Returns the id of another unfinished job that holds the record's deduplication key, or
    `None`. While there is such a job, the record cannot be retried."""
    if record.unique_key is None:
        return None
    holder = queue.unique_keys.holder(record.unique_key, now)
    if holder is None or holder is record or holder.state > ACTIVE:
        return None
    return holder.id
