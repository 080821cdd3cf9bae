from datetime import timedelta

from bunqueue_py import Queue, QueueManager
from bunqueue_py.testing import VirtualClock

clock = VirtualClock()  # so that a week passes at once; leave it out in a program
manager = QueueManager(clock=clock, background=False)
mail = Queue("mail", manager)


def fail_next(error):
    """Pulls the next job and fails it for good."""
    job = manager.pull(mail)
    manager.fail(job, error, unrecoverable=True)
    return job

mail.add("welcome", {"to": "ada@example.com"})
mail.add("invoice", {"to": "bob@example.com"})
fail_next("mailbox is full")
clock.advance(hours=1)
fail_next("no such address")

for entry in mail.dlq.entries():
    print(entry.job.name, entry.reason, entry.error, entry.entered_at)
stats = mail.dlq.stats()
print(stats.total, stats.by_reason, stats.oldest)
assert len(mail.dlq) == stats.total == 2

assert [e.job.name for e in mail.dlq.entries(older_than=timedelta(hours=1))] == ["welcome"]
assert [e.job.name for e in mail.dlq.entries(newer_than=3600)] == ["invoice"]
assert mail.dlq.entries(reason="stalled") == []

assert [(c.name, c.count) for c in mail.dlq.causes(error="mailbox")] == [("welcome", 1)]

(first, second) = mail.dlq.entries()
assert mail.dlq.retry(first.job)
assert first.job.refresh().state == "waiting"
assert mail.dlq.retry_all(reason="unrecoverable") == 1
assert mail.dlq.purge() == 0
assert mail.drain() == 2

mail.dlq.configure(auto_retry=True, retry_interval=60, max_retries=2)
mail.add("newsletter")
job = fail_next("greylisted")
entered = clock.now

clock.advance(minutes=1)
manager.run_pending()
assert job.refresh().state == "waiting"  # the first automatic retry

fail_next("greylisted again")
(entry,) = mail.dlq.entries()
assert entry.next_retry_at == clock.now + timedelta(minutes=2)  # the interval has doubled
assert (entry.entered_at, entry.retry_count) == (entered, 1)  # it continues the old entry
assert entry.expires_at == entered + timedelta(days=7)

clock.advance(minutes=2)
manager.run_pending()
assert manager.ack(manager.pull(mail), "delivered").applied  # a success ends it
assert len(mail.dlq) == 0
manager.close()
