from bunqueue_py import BunqueueError, Queue, QueueManager

with QueueManager() as manager:
    try:
        Queue("mail", manager).add("welcome", priority="high")
    except BunqueueError as error:
        print(error)  # priority must be an int from -1,000,000 to 1,000,000, not 'high'
