from bunqueue_py import Backoff, Queue, QueueManager, Worker


def send(job):
    if job.attempt == 1:
        raise ConnectionError("the mail server is busy")  # tried again after the back-off
    return f"sent to {job.data['to']}"


with QueueManager() as manager:
    emails = Queue("emails", manager)
    with Worker(emails, send, concurrency=4):
        job = emails.add(
            "welcome", {"to": "ada@example.com"}, priority=5, backoff=Backoff.fixed(0.1)
        )
        print(job.result(timeout=10))  # sent to ada@example.com
        print(job.refresh().state, job.attempts_made)  # completed 1
