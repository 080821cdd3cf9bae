# shop.py
from bunqueue_py import Tasks

tasks = Tasks("jobs.db", attempts=1, timeout=180)


@tasks.task(executor="process")
def count(text):
    return len(text.split())


if __name__ == "__main__":
    with tasks.workers():
        job = count.using(priority=1, attempts=4, backoff=10).delay("one two three")
        assert job.result(timeout=30) == 3
