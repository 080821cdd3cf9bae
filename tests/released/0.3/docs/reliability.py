from bunqueue_py import QueueManager

with QueueManager() as manager:
    report = manager.health()
    print(report.ok, report.problems)

from bunqueue_py.testing import Harness

with Harness() as h:  # a virtual clock, so that nothing really waits
    queue = h.queue("reports")
    h.worker(queue, lambda job: h.hang())
    job = queue.add("endless", timeout=30, attempts=1)
    h.run_until_idle()
    h.advance(seconds=31)
    assert job.refresh().failed_reason == "timeout"
    assert h.manager.health().overdue[0].job_id == job.id
