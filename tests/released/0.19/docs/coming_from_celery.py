# shop.py
from bunqueue_py import Tasks

tasks = Tasks("jobs.db", attempts=1)


@tasks.task(attempts=4, retry_on=ConnectionError)
def price(items):
    return 20 * items


@tasks.task
def total(prices):
    return sum(prices)


if __name__ == "__main__":
    with tasks.workers(concurrency=4):
        job = total.delay([price.result_of(n) for n in (1, 2, 3)])  # a chord
        assert job.result(timeout=30) == 120
