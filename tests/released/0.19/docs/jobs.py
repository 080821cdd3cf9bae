from bunqueue_py import JobSpec, Queue, QueueManager, Worker

manager = QueueManager()
mail = Queue("mail", manager)

job = mail.add("welcome", {"to": "ada@example.com"}, attempts=5, timeout=30)
mail.add_bulk([JobSpec("digest", {"user": 1}, priority=1), ("digest", {"user": 2})])

with Worker(mail, lambda job: "sent"):
    assert job.result(timeout=10) == "sent"
    mail.wait_until_empty(timeout=10)
manager.close()
