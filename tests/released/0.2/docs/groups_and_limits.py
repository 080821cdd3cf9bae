from bunqueue_py import (
    ANY,
    BulkAddError,
    GroupFullError,
    JobSpec,
    Queue,
    QueueManager,
    RateLimit,
    Worker,
)
from bunqueue_py.testing import VirtualClock

clock = VirtualClock()
manager = QueueManager(clock=clock, background=False)
mails = Queue("mails", manager)


def take(n):
    """Starts the next n jobs, or as many as may start, and returns them."""
    return [job for _ in range(n) if (job := manager.pull("mails")) is not None]

for i in range(3):
    mails.add(f"a{i}", group="acme")
mails.add("b0", group="bolt")
assert [job.name for job in take(4)] == ["a0", "b0", "a1", "a2"]

mails.add("for all")
mails.add("for bolt", group="bolt")
assert manager.pull("mails", group="bolt").name == "for bolt"
assert manager.pull("mails", group="acme") is None
assert manager.pull("mails", group=ANY).name == "for all"

acme = mails.groups["acme"]
print(acme.pending(), acme.active())  # 0 3
mails.add("urgent", group="acme", priority=5)
mails.add("tomorrow", group="acme", delay=86_400)
assert acme.counts_per_priority() == {5: 1, 0: 1}
assert list(mails.groups) == ["acme", "bolt"]

acme.pause()
mails.add("b", group="bolt")
assert [job.name for job in take(5)] == ["b"]
acme.resume()
assert [job.name for job in take(5)] == ["urgent"]

mails.add("one more", group="acme")
try:
    mails.add("too many", group="acme", group_limit=2)
except GroupFullError as error:
    print(error)

try:
    mails.add_bulk([JobSpec("j", i, group="crow", group_limit=2) for i in range(5)])
except BulkAddError as error:
    assert error.index == 2  # the third job found its group full
    assert [job.data for job in error.accepted] == [0, 1]
    assert isinstance(error.__cause__, GroupFullError)
mails.obliterate(force=True)

mails.add_bulk([("j", i) for i in range(6)])
running = take(3)
mails.limits.set_concurrency(2)
assert take(1) == []

manager.ack(running[0])
manager.ack(running[1])
assert len(take(5)) == 1
mails.limits.set_concurrency(None)
mails.obliterate(force=True)

mails.limits.set_rate_limit(2, per=10)
mails.add_bulk([("j", i) for i in range(3)])
assert len(take(5)) == 2

clock.advance(seconds=9)
assert take(5) == []
print(mails.limits.status().opens_at)  # in one second

clock.advance(seconds=1)
assert len(take(5)) == 1

mails.limits.clear_rate_limit()
mails.add("retry later", group="bolt")
mails.groups["bolt"].cool_down(30)
assert manager.pull("mails", group="bolt") is None

clock.advance(seconds=30)
assert manager.pull("mails", group="bolt").name == "retry later"

mails.limits.set_rate_limit(100, per=60)
status = mails.limits.status()
assert status.rate_limit == RateLimit(100, 60)
assert (status.concurrency, status.used, status.opens_at) == (None, 0, None)

with QueueManager() as live:
    calls = Queue("calls", live)
    with Worker(
        calls,
        lambda job: job.data,
        concurrency=4,
        rate_limit=RateLimit(50, per=1),
        group_concurrency=1,
    ):
        jobs = calls.add_bulk([JobSpec("call", i, group=f"customer {i % 3}") for i in range(9)])
        assert [job.result(timeout=10) for job in jobs] == list(range(9))

manager.close()
