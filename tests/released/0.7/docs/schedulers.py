from bunqueue_py import JobSpec, Queue, QueueManager

manager = QueueManager()
reports = Queue("reports", manager)

reports.schedulers.upsert("sync", every=600, job=JobSpec("sync", {"full": False}, attempts=5))


from bunqueue_py import Repeat

Queue("polls", manager).add("poll", {"feed": 7}, repeat=Repeat(every=60, limit=3))
manager.close()
