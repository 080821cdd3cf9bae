from bunqueue_py import Queue, QueueManager

with QueueManager("jobs.db", share=True) as manager:
    Queue("emails", manager).add("welcome", "ada@example.com")
