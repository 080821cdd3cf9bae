from bunqueue_py.testing import Harness

harness = Harness()  # so that minutes pass at once; a program opens a QueueManager
manager = harness.manager
tasks = harness.queue("tasks")

problems = []
manager.events.subscribe(
    lambda event: problems.append((event.reason, event.subject)), types="health"
)
harness.queue("forgotten").add("no worker runs this")
harness.advance(minutes=6)
assert ("queue_idle", "forgotten") in problems

worker = harness.worker(tasks, lambda job: harness.hang(), name="ada")
job = tasks.add("endless", timeout=30, attempts=1)
harness.run_until_idle()
harness.advance(seconds=31)
assert (job.refresh().state, job.failed_reason) == ("failed", "timeout")

report = manager.health()
assert not report.ok
assert report.overdue[0].job_id == job.id
print("\n".join(report.problems))

for task in manager.health().tasks:
    print(task.name, task.circuit, task.last_run, task.duration, task.lateness, task.failures)

harness.worker("mail", lambda job: None, name="bob", concurrency=3)
bob = manager.workers.list()[-1]
assert (bob.name, bob.concurrency, bob.stale) == ("bob", 3, False)
assert manager.workers.get(bob.id) == bob
harness.close()
