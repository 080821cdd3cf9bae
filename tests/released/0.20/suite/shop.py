# shop.py
from bunqueue_py import Tasks

tasks = Tasks("jobs.db")


@tasks.task(attempts=3, backoff=60)
def remind(user: str) -> str:
    return f"reminded {user}"


@tasks.periodic(cron="0 9 * * *")
def send_report() -> None: ...
