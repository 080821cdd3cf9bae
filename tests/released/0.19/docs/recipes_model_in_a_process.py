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
