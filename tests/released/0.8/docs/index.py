# shop.py
from bunqueue_py import Tasks

tasks = Tasks("jobs.db")


@tasks.task(attempts=5)
def send_welcome(to: str) -> str:
    return f"sent to {to}"


if __name__ == "__main__":
    job = send_welcome.delay("ada@example.com")
    with tasks.workers():  # or, in another process: bunqueue-py run shop:tasks
        print(job.result(timeout=10))  # sent to ada@example.com
