from bunqueue_py import Ack, LockError, Queue, QueueManager

manager = QueueManager()
mail = Queue("mail", manager)

mail.add("welcome", "bob")
job = manager.pull(mail, timeout=1, lock_duration=5)
print(manager.heartbeat(job))  # True: locked for another 5 seconds
print(manager.extend_lock(job, 60))  # True: locked for 60, and for 60 at each heartbeat
print(manager.release(job))  # True: back in its old place, no attempt charged
job = manager.pull(mail)
print(manager.ack(job, "sent"))  # Outcome(applied=True, reason=None)

mail.add("welcome", "eve")
job = manager.pull(mail)
try:
    manager.ack(job.id)  # an id alone has no token
except LockError as error:
    print(error)
print(manager.fail(job, "no such address", unrecoverable=True))
print(manager.ack(job))  # Outcome(applied=False, reason='already_finalized')

mail.add_bulk([("a", 1), ("b", 2)])
jobs = manager.pull_batch(mail, 10)
assert all(outcome.applied for outcome in manager.ack_batch([Ack(job, job.data) for job in jobs]))

mail.add_bulk([("a", 1), ("b", 2)])
held = manager.pull_batch(mail, 2, owner="importer")
assert manager.release_owner("importer") == 2
assert manager.heartbeat(held[0]) is False  # its lock is lost
assert mail.counts().waiting == 2
manager.close()
