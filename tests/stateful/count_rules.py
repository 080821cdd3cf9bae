"""Rules of the state machine: finished jobs are counted by the minute and send events; webhooks are
registered and kept."""

from __future__ import annotations

from collections import Counter
from typing import Any

from hypothesis import strategies as st
from hypothesis.stateful import invariant, rule

from bunqueue_py.core.api.queue import queue_without_creating
from tests.stateful.base import STATISTICS, Base, needs, seldom
from tests.stateful.choices import QUEUES
from tests.support.webhook_server import SECRET, to

KINDS = ("completed", "failed")


class CountRules(Base):
    """Checks `minute_counts`, `stats().totals`, the events of finished jobs, and `webhooks`."""

    def open(self) -> None:
        super().open()
        self.received: Counter[tuple[str, str]] = Counter()
        # These jobs finished before this manager had completed its recovery.
        self.ended_before = Counter(end[:2] for end in self.model.ends)
        self.ended_at_opening: Counter[tuple[str, str]] = Counter()
        self.ends_seen, self.looks = -1, 0
        # The queues that the clean-up has deleted. Their totals start from 0 when they are created
        # again.
        self.gone: set[str] = set()
        self.counted_before: Counter[tuple[str, str]] = Counter()
        if not hasattr(self, "hooks"):
            self.hooks: dict[str, bool] = {}

    def hear(self, event: Any) -> None:
        super().hear(event)
        if event.type == "completed" or (event.type == "failed" and event.terminal):
            self.received[event.queue, event.type] += 1

    @needs(1)
    @rule(what=st.sampled_from(["add", "disable", "enable", "remove"]))
    @seldom
    def change_a_webhook(self, what: str) -> None:
        """The webhook is for a queue that does not exist, so no request is ever sent."""
        self.tick()
        STATISTICS[f"webhook {what}"] += 1
        hooks = self.manager.webhooks
        if what == "add" or not self.hooks:
            hooks.resolve = to()
            url = f"http://nobody.example/{len(self.hooks)}"
            self.hooks[hooks.add(url, "job.failed", queue="nobody", secret=SECRET)] = True
        elif what == "remove":
            found, _ = self.hooks.popitem()
            assert hooks.remove(found)
        else:
            found = next(iter(self.hooks))
            wanted = what == "enable"
            changed = (hooks.enable if wanted else hooks.disable)(found)
            assert changed is (self.hooks[found] is not wanted)
            self.hooks[found] = wanted

    @invariant()
    def webhooks_agree(self) -> None:
        if hasattr(self, "manager"):
            found = {hook.id: hook.enabled for hook in self.manager.webhooks.list()}
            assert found == self.hooks

    @invariant()
    def agrees(self) -> None:
        if hasattr(self, "manager"):
            # Note the deleted queues before `super().agrees()`. That method reads each queue's
            # limits, which creates a deleted queue again.
            self.gone |= {queue for queue in QUEUES if queue not in self.manager.queues()}
        super().agrees()

    @invariant()
    def ends_agree(self) -> None:
        if not hasattr(self, "manager"):
            return
        self.looks += 1
        if len(self.model.ends) == self.ends_seen and self.looks % 4:
            return  # Reading the metrics is slow, and no job has finished since the last check.
        self.ends_seen = len(self.model.ends)
        totals = self.manager.stats().queues
        if self.listens:
            self.manager.events.drain()
        for queue in QUEUES:
            for kind in KINDS:
                points = queue_without_creating(queue, self.manager).metrics(kind)
                found = sum(point.count for point in points)
                assert found == self.model.counted(queue, kind), (queue, kind, points)
                ended = sum(e[:2] == (queue, kind) for e in self.model.ends)
                now = ended - self.ended_before[queue, kind]
                if queue in totals:
                    since = getattr(totals[queue].totals, kind)
                    wanted = now + self.ended_at_opening[queue, kind]
                    if queue in self.gone:
                        assert since <= wanted
                        self.counted_before[queue, kind] = wanted - since
                    assert since + self.counted_before[queue, kind] == wanted, (queue, kind, since)
                if self.listens:
                    assert self.received[queue, kind] == now, (queue, kind, "events")
        self.gone -= totals.keys()
