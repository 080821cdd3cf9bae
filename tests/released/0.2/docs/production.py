from bunqueue_py import Backoff, Tasks, current_job

tasks = Tasks("jobs.db", attempts=10, backoff=Backoff.fixed(60), timeout=45)


@tasks.task(queue="payments", name="charge", durable=True)
def charge(order_id: int) -> str:
    return f"charged order {order_id} with the idempotency key {current_job().id}"


@tasks.periodic(every=3600, catch_up=True)
def back_up() -> None:
    tasks.manager.backup("backup.db")


with tasks.workers(concurrency=4, close_timeout=50):  # a service calls .run() instead
    print(charge.delay(17).result(timeout=30))
    back_up.delay().result(timeout=30)
