from bunqueue_py import Queue, QueueManager, SqliteStorage, Worker

with QueueManager("jobs.db") as manager:
    emails = Queue("emails", manager)
    emails.add("welcome", {"to": "ada@example.com"})

with QueueManager("jobs.db") as manager:  # another day, another process
    emails = Queue("emails", manager)
    print(emails.counts().waiting)  # 1
    with Worker(emails, lambda job: f"sent to {job.data['to']}"):
        emails.wait_until_empty(timeout=10)

with QueueManager("jobs.db") as manager:
    emails = Queue("emails", manager)
    emails.add("invoice", {"number": 17}, durable=True)  # on disk when it returns
    emails.add_bulk([("welcome", {"to": f"user{n}@example.com"}) for n in range(1000)])
    manager.flush()  # these too

def alarm(event):
    print(event.reason, event.error)  # storage_failing ..., later: storage_recovered None


with QueueManager("jobs.db") as manager:
    manager.events.subscribe(alarm, types="health")

from bunqueue_py import ManagerConfig

config = ManagerConfig(keep_completed=None, max_completed_bytes=0)
with QueueManager("archive.db", config=config) as manager:
    reports = Queue("reports", manager)
    jobs = [reports.add("daily", {"day": day}) for day in range(3)]
    for _ in jobs:
        job = manager.pull("reports")
        manager.ack(job, job.data["day"] * 10)
        manager.flush()
    print(manager.get_result(jobs[0].id), manager.get_state(jobs[0].id))  # 0 completed

with QueueManager("jobs.db") as manager:
    manager.backup("copy.db")  # complete, as of one moment, while jobs go on
    report = manager.verify()
    print(report.ok, report.problems)  # True ()

with QueueManager("jobs.db") as manager:
    # any other process can do this while the manager runs
    with QueueManager.open_readonly("jobs.db") as view:
        print(view.counts("emails").waiting, view.queues())  # 1001 ['emails']
