from bunqueue_py import Tasks

tasks = Tasks("jobs.db", attempts=21, backoff=15, timeout=600)


@tasks.task
def count(text):
    return len(text.split())


with tasks.workers(concurrency=8):
    assert count.delay("one two three").result(timeout=30) == 3
