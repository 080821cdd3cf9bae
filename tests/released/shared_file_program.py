"""A process of `test_shared_file.py`. It also runs with a released package, so it uses only the
public API of that release.

Each line of stdin is a JSON list: the name of a method of `Commands`, and its arguments. The
process answers with one line of JSON.
"""

import json
import os
import queue
import sys
import threading

import bunqueue_py as bq

TIMEOUT = 60

tasks = bq.Tasks(sys.argv[1], queue="q", attempts=1, backoff=bq.Backoff.fixed(0))
started = queue.SimpleQueue()
cancellations = queue.SimpleQueue()
failures = queue.SimpleQueue()
may_succeed = threading.Event()


def record_failure(job):
    failures.put([job.id, job.failed_reason, job.data["text"]])


@tasks.task
def echo(text):
    job = bq.current_job()
    job.log("begun")
    job.update_progress(50, "half-way")
    return [os.getpid(), text]


@tasks.task(on_failure=record_failure)
def fail(text):
    if not may_succeed.is_set():
        raise ValueError("not yet")
    return [os.getpid(), text]


@tasks.task(on_failure=record_failure)
def block(text):
    job = bq.current_job()
    started.put(job.id)
    while not may_succeed.is_set():
        if job.cancelled.wait(0.01):
            cancellations.put([job.id, job.cancelled.reason])
            break
    return [os.getpid(), text]


class Commands:
    def __init__(self):
        self.manager = tasks.manager
        self.queue = bq.Queue("q", self.manager)
        self.workers = tasks.workers(concurrency=2)

    def package(self):
        return bq.__file__

    def owner(self):
        return self.manager.health().owner

    def enqueue(self, task, text, attempts=1):
        return globals()[task].using(attempts=attempts).delay(text).id

    def tags_of_new_job(self, tags):
        """The tags of the job that the add returns, and of the stored job."""
        job = echo.using(tags=tags, timeout=20).delay("text")
        return [job.tags, self.queue.get_job(job.id).tags]

    def enqueue_bulk(self, task, texts):
        return [job.id for job in self.queue.add_bulk([globals()[task].spec(t) for t in texts])]

    def enqueue_pipeline(self, text):
        shared = echo.result_of(text)
        return echo.delay([shared, fail.result_of(shared)]).id

    def retry_flow(self, job_id):
        return self.queue.get_job(job_id).flow().retry()

    def enqueue_unique(self, text):
        # The task is declared here because releases before 0.8 refuse `unique_by`.
        @tasks.task(name="unique", unique_by="text")
        def unique(text): ...

        return unique.delay(text).id

    def work(self):
        self.workers.start()

    def start_hung_job(self):
        queue = bq.Queue("media", self.manager)
        self.hung_worker = bq.Worker(queue, lambda job: may_succeed.wait(TIMEOUT))
        self.hung_worker.start()
        return queue.add("preview", timeout=0.05, attempts=1).id

    def let_jobs_succeed(self):
        may_succeed.set()

    def result(self, job_id):
        try:
            return self.queue.get_job(job_id).result(timeout=TIMEOUT)
        except bq.JobFailedError:
            return self.queue.get_job(job_id).failed_reason

    def progress_and_log(self, job_id):
        log = [entry.text for entry in self.manager.job_logs(job_id).entries]
        return [self.queue.get_job(job_id).progress_message, log]

    def cancel(self, job_id):
        return self.manager.cancel(job_id)

    def retry_all(self):
        return self.queue.retry_all()

    def retry_dead_letters(self):
        return self.queue.dlq.retry_all(error="not yet")

    def waiting_by_task(self):
        try:
            return {task.name: task.waiting for task in self.manager.task_overview()}
        except bq.StorageError as error:
            return str(error)

    def pulls(self):
        pulled = getattr(self.manager.stats(), "pulled", "no such field")
        return [pulled, "bunqueue_pull_rate" in self.manager.metrics.render_prometheus()]

    def next_start(self):
        return started.get(timeout=TIMEOUT)

    def next_cancellation(self):
        return cancellations.get(timeout=TIMEOUT)

    def next_failure(self):
        return failures.get(timeout=TIMEOUT)

    def final_counts(self):
        self.queue.wait_until_empty(timeout=TIMEOUT)
        assert self.manager.verify().problems == ()
        counts = self.manager.counts()
        return {"completed": counts.completed, "failed": counts.failed}

    def close(self):
        self.workers.close()
        self.manager.close()


if __name__ == "__main__":
    commands = Commands()
    for line in sys.stdin:
        name, *arguments = json.loads(line)
        print(json.dumps(getattr(commands, name)(*arguments)), flush=True)
