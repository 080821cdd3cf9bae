from bunqueue_py import Tasks, current_job

tasks = Tasks()


@tasks.task
def send_receipt(order: int) -> str:
    return f"sent the receipt for order {order}"


if __name__ == "__main__":
    job = send_receipt.delay(17)
    with tasks.workers():
        print(job.result(timeout=30))

tasks = Tasks("jobs.db")

@tasks.task(attempts=5, backoff=1)
def send_receipt(order: int) -> str:
    if current_job(required=True).attempt == 1:
        raise ConnectionError("the mail server is busy")
    return f"sent the receipt for order {order}"

@tasks.periodic(cron="0 9 * * MON-FRI", tz="Europe/Rome")
def send_report() -> str:
    return "sent the sales report"
