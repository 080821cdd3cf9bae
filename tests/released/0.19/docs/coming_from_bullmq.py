from bunqueue_py import Queue, QueueManager, Worker


def send(job):
    return f"sent to {job.data['to']}"


with QueueManager("jobs.db", share=True) as manager:
    emails = Queue("emails", manager, defaults={"attempts": 1})
    with Worker(emails, send, concurrency=4):
        job = emails.add("welcome", {"to": "ada"}, priority=-2)
        assert job.result(timeout=30) == "sent to ada"
