from bunqueue_py import Queue, QueueManager
from bunqueue_py.testing import VirtualClock

clock = VirtualClock()  # so that minutes pass at once; leave it out in a program
manager = QueueManager(clock=clock, background=False)
tasks = Queue("tasks", manager)

tasks.add("one", attempts=5, backoff=0)
job = manager.pull(tasks, lock_duration=10)
clock.advance(seconds=10)
manager.run_pending()
assert (job.refresh().state, job.attempts_made, job.stall_count) == ("waiting", 1, 1)

job = manager.pull(tasks, lock_duration=None)
clock.advance(seconds=30)
manager.run_pending()  # suspected
assert job.refresh().state == "active"
assert manager.heartbeat(job)
clock.advance(seconds=30)
manager.run_pending()  # suspected again
clock.advance(seconds=5)
manager.run_pending()  # lost
assert (job.refresh().state, job.stall_count) == ("waiting", 2)
print(job.error)  # no heartbeat for 35 s

job = manager.pull(tasks, lock_duration=1)
clock.advance(seconds=1)
manager.run_pending()
assert (job.refresh().state, job.failed_reason) == ("failed", "stalled")

tasks.stalls.configure(interval=60, max_stalls=0)
print(tasks.stalls.config)

tasks.add("patient", stall_timeout=600)  # this job alone may be silent for ten minutes
job = manager.pull(tasks, lock_duration=None)
clock.advance(minutes=9)
manager.run_pending()
assert job.refresh().state == "active"
assert manager.ack(job).applied

tasks.add_bulk([("a", 1), ("b", 2)])
held = manager.pull_batch(tasks, 2, owner="importer")
assert manager.release_owner("importer") == 2
assert manager.heartbeat(held[0]) is False  # its lock is lost
assert tasks.counts().waiting == 2
manager.close()
