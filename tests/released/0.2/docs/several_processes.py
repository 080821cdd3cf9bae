from bunqueue_py import Queue, QueueManager, Worker

with QueueManager("shared.db", share=True) as manager:  # the same line in every process
    emails = Queue("emails", manager)
    with Worker(emails, lambda job: f"sent to {job.data}"):
        job = emails.add("welcome", "ada@example.com")
        print(job.result(timeout=10))  # sent to ada@example.com
