# shop.py
from bunqueue_py import Tasks, current_job

tasks = Tasks("jobs.db", attempts=1)


@tasks.task(attempts=4, retry_on=ConnectionError)
def price(items):
    return 20 * items


@tasks.task
def total():
    return sum(current_job(required=True).children_values().values())


if __name__ == "__main__":
    with tasks.workers(concurrency=4):
        job = total.using(depends_on=[price.delay(n) for n in (1, 2, 3)]).delay()  # a chord
        assert job.result(timeout=30) == 120
