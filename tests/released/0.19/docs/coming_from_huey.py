# shop.py
from bunqueue_py import Backoff, Tasks

tasks = Tasks("jobs.db", attempts=1)


@tasks.task(attempts=3, backoff=Backoff.fixed(5))
def send(to):
    return f"sent to {to}"


if __name__ == "__main__":
    with tasks.workers(concurrency=4):
        assert send.delay("ada").result(timeout=30) == "sent to ada"
