from bunqueue_py import Queue, QueueManager, Recycle, Worker


def square(job):
    return job.data**2


if __name__ == "__main__":
    with QueueManager() as manager:
        numbers = Queue("numbers", manager)
        with Worker(numbers, square, executor="process", recycle=Recycle(memory_mib=4096)):
            assert numbers.add("square", 3, timeout=60).result(timeout=60) == 9

import os
import time

from bunqueue_py import Tasks

tasks = Tasks("jobs.db")
tasks.worker_options("model", executor="process", concurrency=1)
model: dict[str, str] = {}


def load_model() -> None:
    time.sleep(3)  # longer than the task's timeout
    model.update(great="positive", awful="negative")


@tasks.task(queue="model", setup=load_model, timeout=2, attempts=1)
def classify(word: str) -> tuple[str, int]:
    return model[word], os.getpid()


if __name__ == "__main__":  # in production: bunqueue-py run shop:tasks
    with tasks.workers():
        first, second = classify.map(["great", "awful"], timeout=50)
    assert (first[0], second[0]) == ("positive", "negative")
    assert first[1] == second[1]  # one process ran both jobs
