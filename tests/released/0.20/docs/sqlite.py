from bunqueue_py import Queue, QueueManager

with QueueManager("jobs.db") as manager:
    emails = Queue("emails", manager)
    emails.add("invoice", {"number": 17}, durable=True)  # on disk when add returns
    emails.add_bulk([("welcome", n) for n in range(1000)])
    manager.flush()  # now the batch is on disk too

with QueueManager.open_readonly("jobs.db") as view:
    print(Queue("emails", view).counts().waiting)  # 1001
