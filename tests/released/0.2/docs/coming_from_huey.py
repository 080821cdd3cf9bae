from bunqueue_py import Backoff, Tasks, current_job

tasks = Tasks("jobs.db", attempts=1)


@tasks.task(attempts=3, backoff=Backoff.fixed(5))
def price(items):
    return 20 * items


@tasks.task
def bill(to):
    (amount,) = current_job().children_values().values()
    return f"{to} owes {amount}"


@tasks.periodic(cron="30 2 * * *")
def clean_up(): ...


def main():
    price.after(60, 1)
    job = bill.using(depends_on=[price.delay(3)]).delay("ada")
    assert job.result(timeout=30) == "ada owes 60"


if __name__ == "__main__":
    with tasks.workers(concurrency=4):
        main()
