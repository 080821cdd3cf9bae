from bunqueue_py import Queue, QueueEvents, QueueManager, Worker

manager = QueueManager()
mail = Queue("mail", manager)

with QueueEvents(mail) as events, Worker(mail, lambda job: "sent"):
    events.on("completed", lambda event: print(event.job_id, event.result))
    mail.add("welcome").result(timeout=10)
manager.close()

with QueueManager() as manager:
    numbers = Queue("numbers", manager)
    worker = Worker(numbers, lambda job: 1 / job.data)

    @worker.on("failed")
    def report(job, error, will_retry):
        print(job.name, error, "will be retried" if will_retry else "failed permanently")

    with worker:
        numbers.add("divide", 0, attempts=1)
        numbers.wait_until_empty(timeout=10)
