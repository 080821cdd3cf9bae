"""A web process adds jobs while two `bunqueue-py run` are restarted in turn. A webhook and a
listener of the web process should get each job's events once.

`python -m tests.share.restart_trial RESTARTS JOBS_PER_SECOND` prints the result.
"""

import json
import os
import sys
import tempfile
import threading
import time
from collections import Counter
from contextlib import ExitStack
from typing import NamedTuple

from bunqueue_py import ManagerConfig, Queue, QueueManager
from tests.share.keepers import service, write_app
from tests.support.waiting import TIMEOUT, until
from tests.support.webhook_server import HookServer

APP = """
tasks = Tasks("jobs.db", config=ManagerConfig(allow_private_webhooks=True))

@tasks.task(name="send")
def send(seconds):
    time.sleep(seconds)
"""
WEBHOOKS = "job.pushed", "job.started", "job.completed"
EVENTS = "pushed", "active", "completed"


class Tally(NamedTuple):
    expected: int
    missing: Counter
    doubled: Counter


def tally(job_ids, kinds, received):
    """Compares the received pairs of kind and job id with one of each kind for each job."""
    expected, found = Counter((kind, job) for job in job_ids for kind in kinds), Counter(received)
    missing, doubled = (expected - found).elements(), (found - expected).elements()
    return Tally(len(expected), Counter(k for k, _ in missing), Counter(k for k, _ in doubled))


def run(restarts, jobs_per_second):
    """Runs in the current folder. Returns a `Tally` of the webhooks, one of the listener's events,
    and the seconds that the longest add took."""
    write_app(APP)
    config = ManagerConfig(allow_private_webhooks=True)
    job_ids, waits, events = [], [], []
    must_stop = threading.Event()

    def add():
        while not must_stop.wait(1 / jobs_per_second):
            began = time.monotonic()
            seconds = 0.1 if len(job_ids) % 5 == 0 else 0
            job_ids.append(web.push("default", {"seconds": seconds}, name="send").id)
            waits.append(time.monotonic() - began)

    with HookServer() as receiver, ExitStack() as stack:
        services = [stack.enter_context(service()) for _ in range(2)]
        web = stack.enter_context(QueueManager("jobs.db", share="join", config=config))
        web.webhooks.add(receiver.url("/ok"), WEBHOOKS)
        web.events.subscribe(lambda event: events.append((event.type, event.job_id)), types=EVENTS)
        adder = threading.Thread(target=add)
        adder.start()
        try:
            for _ in range(restarts):
                added = len(job_ids)
                until(lambda added=added: len(job_ids) >= added + 10, "ten more jobs are added")
                assert services.pop(0).stop() == 0
                services.append(stack.enter_context(service()))
        finally:
            must_stop.set()
            adder.join()
        Queue("default", web).wait_until_empty(TIMEOUT)
        web.close()
        for each in services:
            assert each.stop() == 0  # The owner sends its last webhooks when it closes.
    bodies = [json.loads(request.body) for request in receiver.requests]
    webhooks = [(body["event"], body["jobId"]) for body in bodies]
    return tally(job_ids, WEBHOOKS, webhooks), tally(job_ids, EVENTS, events), max(waits)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        os.chdir(folder)
        of_webhook, of_listener, longest = run(int(sys.argv[1]), int(sys.argv[2]))
    print(f"webhooks: {of_webhook}\nlistener: {of_listener}\nlongest add: {longest:.2f} s")
