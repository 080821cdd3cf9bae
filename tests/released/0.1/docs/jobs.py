from datetime import datetime, timedelta, timezone

from bunqueue_py import Backoff, JobFailedError, JobSpec, KeepJobs, Queue, QueueManager, Worker

manager = QueueManager()
tasks = Queue("tasks", manager)


def run_order():
    """Takes all that is ready, and says in which order it came."""
    names = []
    while (job := manager.pull(tasks)) is not None:
        names.append(job.name)
        manager.ack(job)
    return names

tasks.add("plain 1")
tasks.add("plain 2")
tasks.add("urgent", priority=10)
tasks.add("last", priority=-1)
tasks.add("lifo 1", lifo=True)
tasks.add("lifo 2", lifo=True)
assert run_order() == ["urgent", "lifo 2", "lifo 1", "plain 1", "plain 2", "last"]

soon = tasks.add("soon", delay=timedelta(hours=1))
later = tasks.add("later", run_at=datetime.now(timezone.utc) + timedelta(days=2))
assert soon.state == later.state == "delayed"
assert run_order() == []
assert tasks.drain() == 2  # removes what waits; drain(delayed=False) would leave these two

def by_status(attempt, error):
    return 60 if "429" in str(error) else 0.01 * attempt


tries = []


def flaky(job):
    tries.append(job.attempt)
    if job.attempt < 3:
        raise ConnectionError("503")
    return "done"


with Worker(tasks, flaky):
    print(tasks.add("call", backoff=Backoff.custom(by_status)).result(timeout=10))
assert tries == [1, 2, 3]

stale = tasks.add("quote", ttl=0.05)
try:
    stale.result(timeout=10)  # no worker takes it
except JobFailedError as error:
    assert error.reason == "ttl_expired"

first = tasks.add("sync", {"user": 7}, custom_id="sync-7")
again = tasks.add("sync", {"user": 7}, custom_id="sync-7", priority=5)
assert again == first and again.duplicate and not first.duplicate
assert tasks.get_job(custom_id="sync-7") == first
assert run_order() == ["sync"]
assert tasks.add("sync", custom_id="sync-7") != first
assert run_order() == ["sync"]

job = tasks.add("quick", remove_on_complete=True)
with Worker(tasks, lambda job: 42):
    assert job.result(timeout=10) == 42  # known, although the job is gone
assert tasks.get_job(job.id) is None
assert manager.get_state(job.id) == "unknown"

specs = [JobSpec("page", {"n": n}, priority=n % 2) for n in range(4)]
jobs = tasks.add_bulk([*specs, ("plain", None)])
assert [job.state for job in jobs] == [
    "waiting",
    "prioritized",
    "waiting",
    "prioritized",
    "waiting",
]
assert len(run_order()) == 5

tasks.obliterate()
tasks.add("a", delay=60)
tasks.add("b", priority=1)
tasks.pause()
print(tasks.counts())  # JobCounts(delayed=1, paused=1, ...)
assert [job.name for job in tasks.get_jobs("delayed")] == ["a"]
manager.close()

from dataclasses import dataclass

from bunqueue_py import JsonSerializer, ManagerConfig

serializer = JsonSerializer()


@serializer.register
@dataclass
class Address:
    to: str


with QueueManager(config=ManagerConfig(serializer=serializer)) as other:
    job = other.push("mail", {"address": Address("ada@example.com"), "seen": {1, 2}})
    assert job.data == {"address": Address("ada@example.com"), "seen": {1, 2}}
