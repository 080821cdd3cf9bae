from bunqueue_py import Tasks

tasks = Tasks("jobs.db")


@tasks.task(attempts=5)
def send(to: str) -> str:
    return f"sent to {to}"


with tasks.workers(concurrency=4):
    job = send.delay("ada@example.com")
    print(job.result(timeout=10))  # sent to ada@example.com
