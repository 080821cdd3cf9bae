from bunqueue_py import Queue, QueueManager

manager = QueueManager()
calls = Queue("calls", manager)
calls.limits.set_rate_limit(100, per=60)  # at most 100 starts in any minute
calls.limits.set_concurrency(2)  # at most 2 jobs running at once

calls.add_bulk([("call", n) for n in range(5)])
assert len(manager.pull_batch(calls, 5)) == 2

mails = Queue("mails", manager)
for i in range(3):
    mails.add(f"a{i}", group="acme")
mails.add("b0", group="bolt")
assert [job.name for job in manager.pull_batch(mails, 4)] == ["a0", "b0", "a1", "a2"]

mails.groups["acme"].set_rate_limit(10, per=1)  # applies to this customer only

from bunqueue_py import GroupFullError

mails.add("first", group="crow", group_limit=1)
try:
    mails.add("second", group="crow", group_limit=1)
except GroupFullError as error:
    print(error)
manager.close()
