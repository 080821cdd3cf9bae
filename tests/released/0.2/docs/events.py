from bunqueue_py import Queue, QueueEvents, QueueManager, Worker

manager = QueueManager()
mail = Queue("mail", manager)

seen = []
unsubscribe = manager.events.subscribe(seen.append, queue=mail, types=["pushed", "completed"])

with QueueEvents(mail) as events, Worker(mail, lambda job: "sent"):
    events.on("failed", lambda event: print(event.job_id, event.error))
    reader = iter(events)  # gets every event from here on
    mail.add("welcome").result(timeout=10)
    assert [next(reader).type for _ in range(3)] == ["pushed", "active", "completed"]

unsubscribe()

problems = []
manager.events.subscribe(lambda event: problems.append((event.reason, event.error)), types="health")

worker = Worker(mail, lambda job: 1 / job.data)


@worker.on("failed")
def report(job, error, will_retry):
    print(job.name, error, "runs again" if will_retry else "has failed for good")


with worker:
    mail.add("divide", 0, attempts=1)
    mail.wait_until_empty(timeout=10)
manager.close()
