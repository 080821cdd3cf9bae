# shop.py
from bunqueue_py import Backoff, Tasks

tasks = Tasks("jobs.db", attempts=1)  # or "postgresql://db/shop"
tasks.worker_options(group_concurrency=1)  # one job of each group at a time


@tasks.task(attempts=3, backoff=Backoff.fixed(5), retry_on=ConnectionError, group_by="account")
def sync_account(account):
    print(f"synced {account}")


if __name__ == "__main__":
    with tasks.workers(concurrency=4):
        sync_account.delay(account=7).result(timeout=30)
