from bunqueue_py import Queue, QueueManager

manager = QueueManager()
mail = Queue("mail", manager)

late = mail.add("reminder", "ada", delay=3600)
plain = mail.add("welcome", "bob")
mail.add("alarm", "eve", priority=9)

assert mail.counts().delayed == 1 and len(mail) == 3
assert mail.get_jobs(["waiting", "delayed"]) == [late, plain]
manager.close()
