from bunqueue_py import Queue, QueueManager, Worker

with QueueManager() as manager:  # in memory; QueueManager("images.db") keeps jobs in SQLite
    images = Queue("images", manager)
    with Worker(images, lambda job: f"resized {job.data}"):  # runs jobs in the background
        print(images.add("resize", "dog.png").result(timeout=10))  # resized dog.png
