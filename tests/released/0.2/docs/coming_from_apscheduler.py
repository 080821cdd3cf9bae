import threading

from bunqueue_py import Queue, Tasks

tasks = Tasks("jobs.db", attempts=1)
polled = threading.Event()


@tasks.periodic(cron="0 3 * * MON", tz="Europe/Rome")
def report(): ...


@tasks.task
def poll(feed):
    polled.set()


schedulers = Queue(poll.queue, tasks.manager).schedulers
schedulers.upsert("news", every=300, job=poll.spec("news"))
with tasks.workers(concurrency=10):
    schedulers.run_now("news")
    assert polled.wait(30)
    assert schedulers.get("code:report").next_run_at.strftime("%A") == "Monday"
