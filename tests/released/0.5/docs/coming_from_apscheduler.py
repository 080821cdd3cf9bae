from bunqueue_py import Queue, Tasks

tasks = Tasks("jobs.db", attempts=1)


@tasks.periodic(cron="0 3 * * MON", tz="Europe/Rome")  # needs the extra "cron"
def report(): ...


@tasks.task
def poll(feed): ...


schedulers = Queue(poll.queue, tasks.manager).schedulers
schedulers.upsert("news", every=300, job=poll.spec("news"))
with tasks.workers(concurrency=10):
    schedulers.run_now("news").result(timeout=30)
    assert schedulers.get("code:report").next_run_at.strftime("%A") == "Monday"
