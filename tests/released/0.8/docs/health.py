from bunqueue_py import Queue, QueueManager

with QueueManager() as manager:
    Queue("imports", manager).stalls.configure(interval=60, max_stalls=0)
