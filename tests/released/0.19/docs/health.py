from bunqueue_py import Queue, QueueManager

with QueueManager() as manager:
    Queue("imports", manager).stalls.configure(max_stalls=0)
