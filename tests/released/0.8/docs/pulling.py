from bunqueue_py import Queue, QueueManager

manager = QueueManager()
mail = Queue("mail", manager)
mail.add("welcome", "bob")

while (job := manager.pull(mail)) is not None:
    try:
        result = f"sent to {job.data}"
    except Exception as error:
        manager.fail(job, error)
    else:
        manager.ack(job, result)
manager.close()
