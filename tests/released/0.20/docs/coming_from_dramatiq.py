from bunqueue_py import Backoff, Tasks

tasks = Tasks(
    "jobs.db", attempts=21, backoff=Backoff.exponential(30, max_delay=7 * 86_400), timeout=600
)


@tasks.task
def count(text):
    return len(text.split())


with tasks.workers(concurrency=8, close_timeout=600, max_hung=8):
    assert count.delay("one two three").result(timeout=30) == 3
