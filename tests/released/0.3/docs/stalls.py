from bunqueue_py import Queue, QueueManager
from bunqueue_py.testing import VirtualClock

clock = VirtualClock()
manager = QueueManager(clock=clock, background=False)
imports = Queue("imports", manager)

imports.add("orders", backoff=0)
job = manager.pull(imports, lock_duration=10)
assert job is not None
clock.advance(seconds=10)
manager.run_pending()
assert (job.refresh().state, job.attempts_made, job.stall_count) == ("waiting", 1, 1)

imports.stalls.configure(interval=60, max_stalls=0)
manager.close()
