from bunqueue_py import Queue, QueueManager, Worker

manager = QueueManager()
mail = Queue("mail", manager)


def send(job):
    raise ConnectionError("mailbox is full")


with Worker(mail, send):
    mail.add("welcome", {"to": "ada@example.com"}, attempts=1)
    mail.wait_until_empty(timeout=10)

for entry in mail.dlq.entries():
    print(entry.job.name, entry.reason, entry.error)

assert mail.dlq.retry_all(error="mailbox", skip_cancelled=True) == 1

mail.dlq.configure(auto_retry=True, retry_interval=60, max_retries=2)
manager.close()
