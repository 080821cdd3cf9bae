from datetime import timedelta

from bunqueue_py import Tasks

tasks = Tasks("jobs.db", attempts=1, timeout=180)


@tasks.task
def count(text):
    return len(text.split())


def main():
    count.after(timedelta(minutes=1), "later")
    job = count.using(priority=1, attempts=4, backoff=10).delay("one two three")
    assert job.result(timeout=30) == 3


if __name__ == "__main__":
    with tasks.workers():
        main()
