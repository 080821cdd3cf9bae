from bunqueue_py import Queue, QueueManager

manager = QueueManager()
mail = Queue("mail", manager)

late = mail.add("reminder", "ada", delay=3600)
plain = mail.add("welcome", "bob")
urgent = mail.add("alarm", "eve", priority=9)

assert mail.counts().delayed == 1 and len(mail) == 3
assert mail.get_jobs(["waiting", "delayed"]) == [late, plain]

found = mail.find(text="EVE")
assert (found.jobs, found.matches, found.looked_at, found.total) == ([urgent], 1, 3, 3)

late.promote()  # run the delayed job now
plain.change_priority(20)
urgent.remove()
assert manager.pull(mail) == plain
manager.close()
