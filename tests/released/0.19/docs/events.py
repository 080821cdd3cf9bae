from bunqueue_py import Queue, QueueEvents, QueueManager, Worker

manager = QueueManager()
mail = Queue("mail", manager)

with QueueEvents(mail) as events, Worker(mail, lambda job: "sent"):
    events.on("completed", lambda event: print(event.job_id, event.result))
    mail.add("welcome").result(timeout=10)
manager.close()

history = []

with QueueManager() as manager:
    mail = Queue("mail", manager)
    with QueueEvents(mail) as events:
        events.on("completed", lambda event: history.append(manager.get_job(event.job_id)))
        with Worker(mail, lambda job: "sent"):
            for number in range(200):
                mail.add("welcome", number)
            mail.wait_until_empty()
    manager.events.close()  # for the listeners of manager.events.subscribe

assert len(history) == 200
