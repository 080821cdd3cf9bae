from bunqueue_py import Tasks

tasks = Tasks("jobs.db", attempts=1)


@tasks.periodic(cron="0 3 * * MON", tz="Europe/Rome")  # needs the extra "cron"
def report(): ...


@tasks.task
def poll(feed): ...


tasks.schedule("news", poll, args=["news"], every=300)

if __name__ == "__main__":
    workers = tasks.workers(concurrency=10)
    workers.start()  # stores the schedules, and runs them in the background
    workers.close()
