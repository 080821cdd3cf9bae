from bunqueue_py import ManagerConfig, Queue, Tasks

tasks = Tasks("batch.db", config=ManagerConfig(keep_completed=None))


@tasks.task(queue="squares")
def square(n: int) -> int:
    return n * n


def run_batch(items: range) -> dict[int, int]:
    squares = Queue("squares", tasks.manager)
    missing = [n for n in items if squares.get_job(custom_id=f"item-{n}") is None]
    squares.add_bulk(square.using(custom_id=f"item-{n}").spec(n) for n in missing)
    with tasks.workers(concurrency=4):
        squares.wait_until_empty()
    return {job.data["n"]: job.result() for job in squares.iter_jobs()}


run_batch(range(400))  # stands for a run that was interrupted
results = run_batch(range(1000))  # runs only the other 600 items
assert results == {n: n * n for n in range(1000)}
