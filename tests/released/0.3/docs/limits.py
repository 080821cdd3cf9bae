from bunqueue_py import BacklogFullError, ManagerConfig, Queue, QueueManager

with QueueManager("uploads.db", config=ManagerConfig(max_backlog_bytes=150_000)) as manager:
    uploads = Queue("uploads", manager)
    uploads.add("scan", "x" * 100_000)
    try:
        uploads.add("scan", "x" * 100_000)
    except BacklogFullError as error:
        print(error)
