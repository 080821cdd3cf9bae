from bunqueue_py import Queue, QueueEvents, QueueManager, Worker

manager = QueueManager()
mail = Queue("mail", manager)

with QueueEvents(mail) as events, Worker(mail, lambda job: "sent"):
    events.on("completed", lambda event: print(event.job_id, event.result))
    mail.add("welcome").result(timeout=10)
manager.close()
