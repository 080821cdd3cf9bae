from bunqueue_py import Queue, QueueManager, Worker


def handler(job):
    print(job.data)


def main():
    with QueueManager() as manager:
        worker = Worker(Queue("mail", manager), handler, concurrency=4)
        worker.once("completed", lambda job, result: worker.close())  # only to end this page
        manager.push("mail", "hello")
        worker.run()  # until SIGINT or SIGTERM; a second signal waits for no handler


if __name__ == "__main__":
    main()

import pytest


@pytest.fixture
def mail_queue():
    with QueueManager() as manager:
        queue = Queue("mail", manager)
        with Worker(queue, lambda job: job.data):
            yield queue


def test_mail(mail_queue):
    assert mail_queue.add("n", 1).result(timeout=10) == 1

if "worker" in globals():
    manager.close()
manager = QueueManager()
worker = Worker(Queue("mail", manager), handler).start()

manager.close()  # in the last cell

# myapp/jobs.py
from bunqueue_py import Queue, QueueManager

manager = QueueManager("jobs.db", share=True)
mail = Queue("mail", manager)
