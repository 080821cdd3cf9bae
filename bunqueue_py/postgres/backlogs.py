"""What `health()` needs to know about a queue's backlogs, without reading a long one each time.

A counter would make all calls on a queue wait for one row. So `health()` reads a short backlog
itself, and the clean-up summarizes each long one in the table `backlog`.
"""

from __future__ import annotations

from collections.abc import Container
from typing import TYPE_CHECKING, NamedTuple

from bunqueue_py.core.config import ManagerConfig
from bunqueue_py.core.engine.sequence_health import MAX_BLOCKED_HEADS
from bunqueue_py.core.model.queue_settings import MANY_DEAD_LETTERS

if TYPE_CHECKING:
    from bunqueue_py.postgres.engine import PostgresEngine

FIRST_VERSION = 8
"""An older schema lacks the table. A command that only reads does not upgrade it."""
SHORT = 1_000
"""The most jobs in a backlog that `health()` always reads itself."""
MAX_RENEWAL_MS = 60_000
"""A summary is renewed after a millisecond for each of its jobs, and at the latest after this."""
GRACE_MS = 30_000
"""How long a summary is used after it was due for renewal. Then nobody seems to clean up."""


class Backlog(NamedTuple):
    """One kind of backlog. The texts are SQL about the queue `q`.

    - `kind`: its name in the table.
    - `jobs`: a query with a row for each job that the summary may have to read.
    - `summary`: what `health()` needs, as `jsonb`.
    - `still_holds`: whether the stored summary `b.summary` may be used.
    """

    kind: str
    jobs: str
    summary: str
    still_holds: str = "true"

    def current(self, stored_kinds: Container[str]) -> str:
        """Returns SQL for the stored summary if the backlog is long and has one, and otherwise for
        a new summary."""
        if self.kind not in stored_kinds:
            return self.summary
        return f"""coalesce(
          (select case when {self._is_long()} then summary end
           {self._stored(GRACE_MS)}),
          {self.summary})"""

    def renewed(self) -> str:
        """Returns a query for the new rows of the queues whose summary is missing or due."""
        return f"""
          select name queue, '{self.kind}' kind, {self.summary} summary, $1::bigint most,
            $._now() + (select count(*) from ({self.jobs} limit {MAX_RENEWAL_MS}) jobs) renew_ms
          from $.queue q
          where not exists (select {self._stored(0)} offset 0) and {self._is_long()}"""

    def _stored(self, grace_ms: int) -> str:
        return f"""from $.backlog b where queue = q.name and kind = '{self.kind}'
          and renew_ms + {grace_ms} > $._now() and {self.still_holds}"""

    def _is_long(self) -> str:
        return f"exists ({self.jobs} limit 1 offset {SHORT})"


def _counted(kind: str, jobs: str) -> Backlog:
    """Counts up to `$1` jobs. A stored count is of no use if it had a lower limit."""
    count = f"(select to_jsonb(count(*)) from ({jobs} limit $1::bigint) jobs)"
    return Backlog(kind, jobs, count, "b.most >= $1::bigint")


_OF_QUEUE = "from $.listed where queue = q.name"
_DEAD = f"{_OF_QUEUE} and state = 'failed'"
_BLOCKED = f"{_OF_QUEUE} and state = 'waiting-children'"
_HOLDS = "state = 'failed' and extras ? 'sequence' and not options ? 'sequence_on_fail'"
HAS_SEQUENCES = """(exists (select from $.sequence_head where queue = q.name offset 0)
  or exists (select from $.sequence_line where queue = q.name offset 0))"""

PENDING = _counted("pending", f"select {_OF_QUEUE} and state < 'waiting-children'")
READY = _counted(
    "ready",
    f"""select {_OF_QUEUE} and state <= 'prioritized' union all select from $.job
    where queue = q.name and state = 'delayed' and run_at_ms <= (select $._now())""",
)
CROWDED = Backlog(
    "crowded",
    f"select {_DEAD}",
    f"""to_jsonb(exists (
      select {_DEAD} and extras#>>'{{failure,0}}' <> 'ttl_expired' offset {MANY_DEAD_LETTERS}))""",
)
"""Whether there are too many dead letters."""

HOLDING = Backlog(
    "holding",
    f"select {_DEAD} and {HAS_SEQUENCES}",
    f"""(select jsonb_build_array(jobs, case when jobs > 0 then (
        select jsonb_build_array(queue, extras->'sequence', id) {_DEAD} and {_HOLDS}
        order by entered_ms, arrival limit 1) end)
      from (select count(*) jobs {_DEAD} and {_HOLDS}) counted)""",
    # The alarm must begin and end at once, so only its count may be out of date.
    f"""case when b.summary->0 = '0'
      then not exists (
        select from (select * {_DEAD} order by entered_ms desc, arrival desc limit {SHORT}) newest
        where {_HOLDS})
      else (select {_HOLDS} from $.job where id = b.summary#>>'{{1,2}}') end""",
)
"""The number of dead letters that hold sequences, and the fields of the oldest one's `Hold`."""

BLOCKED_HEADS = Backlog(
    "blocked heads",
    f"select {_BLOCKED} and {HAS_SEQUENCES}",
    f"""to_jsonb(array(
      select jsonb_build_array(extras->'sequence', id) {_BLOCKED}
        and extras ? 'sequence' and $.head_before(id) is null
      order by entered_ms, arrival limit {MAX_BLOCKED_HEADS}))""",
)
"""The sequences and ids of the oldest heads that wait for children."""

_RENEWED = " union all ".join(
    each.renewed() for each in (PENDING, READY, CROWDED, HOLDING, BLOCKED_HEADS)
)


_ANY_LONG = f"""exists (
  select from $.queue q where exists (select {_DEAD} offset {SHORT})
    or exists (select {_OF_QUEUE} and state <= 'waiting-children' offset {SHORT}))"""


def read_stored_kinds(engine: PostgresEngine) -> list[str]:
    """Returns the kinds that have a summary in any queue. A query leaves out the look-ups of the
    others, which take the server longer to plan than to run."""
    if engine.server.version < FIRST_VERSION:
        return []
    return list(engine.db.value("array(select distinct kind from $.backlog)"))


def summarize_backlogs(engine: PostgresEngine) -> None:
    """Renews the summaries that are due. Writes nothing while no backlog is long."""
    if not engine.db.value(_ANY_LONG, by_index=True):
        return
    # Count far enough for a command too, which has the default alarm.
    alarm = max(engine.context.config.queue_size_alarm, ManagerConfig().queue_size_alarm)
    if rows := engine.db.table(_RENEWED, alarm + 1, by_index=True):
        engine.db.repeatable("store_backlogs", rows, GRACE_MS)
