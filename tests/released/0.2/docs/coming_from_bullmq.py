from bunqueue_py import Queue, QueueManager, Worker


def send(job):
    if job.attempts_made == 0:
        raise ConnectionError("the mail server is busy")
    return f"sent to {job.data['to']}"


with QueueManager("jobs.db", share=True) as manager:
    emails = Queue("emails", manager, defaults={"attempts": 1})
    with Worker(emails, send, concurrency=4):
        emails.add("reminder", {"to": "bob"}, delay=60, custom_id="bob")
        job = emails.add("welcome", {"to": "ada"}, priority=-2, attempts=3, backoff=0.02)
        assert job.result(timeout=30) == "sent to ada"
