"""Kills processes that complete jobs, while the receiver of their webhook fails at random. As a
program, this is one such process: it prints the id of each job whose ack has returned."""

import random
import subprocess
import sys
import threading
from base64 import b64encode
from contextlib import ExitStack, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from unittest.mock import patch

from bunqueue_py import ManagerConfig, PostgresStorage, QueueManager
from tests.support import ROOT
from tests.support.waiting import until

SECRET = "whsec_" + b64encode(bytes(range(32))).decode()
CONFIG = ManagerConfig(allow_private_webhooks=True, keep_completed=None)
EVENTS = "job.pushed", "job.completed"


@contextmanager
def small_scale():
    """Pauses are short, and a file keeps only one delivery of each line in memory."""
    with (
        patch.multiple("bunqueue_py.webhooks.deliveries", FIRST_PAUSE_MS=2, MAX_PAUSE_MS=20),
        patch.multiple("bunqueue_py.core.memory.shard.tail", HEAD=1, PAGE=2),
    ):
        yield


def open_manager(kind, place, schema, *, background=True):
    if kind == "postgres":
        storage = PostgresStorage(place, schema=schema)
        return QueueManager(storage, config=CONFIG, background=background)
    is_shared = kind == "shared" and background
    return QueueManager(place, config=CONFIG, share=is_shared, background=background)


class Receiver(ThreadingHTTPServer):
    """Verifies each request with the official library. Rejects or drops a third of them."""

    def __init__(self, seed):
        from standardwebhooks import Webhook

        super().__init__(("127.0.0.1", 0), Handler)
        self.verifier = Webhook(SECRET)
        self.random = random.Random(seed)
        #: the bodies that it has accepted, by the id of their delivery
        self.accepted = {}
        self.errors = []

    def handle_error(self, request, address):
        if not isinstance(error := sys.exc_info()[1], OSError):  # A sender may have been killed.
            self.errors.append(error)


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        size = int(self.headers.get("Content-Length", -1))
        if size < 0 or len(content := self.rfile.read(size)) < size:
            return
        body = self.server.verifier.verify(content, dict(self.headers))
        status = self.server.random.choice([204, 204, 204, 204, 503, None])
        if status == 204:
            assert self.server.accepted.setdefault(self.headers["webhook-id"], body) == body
        if status is not None:
            self.send_response(status)
            self.end_headers()

    def log_message(self, *arguments):
        pass


def play(kind, place, schema, rounds, seed):
    """Returns the events that the receiver has accepted, those that the stored jobs have caused,
    and the ids of the jobs whose acks have returned. An event is (name, job id, result)."""
    chance = random.Random(seed)
    acked = []
    with ExitStack() as stack:
        receiver = stack.enter_context(Receiver(seed))
        threading.Thread(target=receiver.serve_forever, args=(0.01,)).start()
        stack.callback(receiver.shutdown)
        url = f"http://127.0.0.1:{receiver.server_port}/"
        command = [sys.executable, "-m", __name__, kind, place, schema, url]
        for _ in range(rounds):
            acked += _run_and_kill(command, 1 if kind == "file" else 2, chance)
        with small_scale(), open_manager(kind, place, schema) as manager:
            manager.webhooks.enable(manager.webhooks.add(url, EVENTS, secret=SECRET))
            until(lambda: not manager.webhooks.list()[0].pending, "all are delivered", 120)
            (hook,) = manager.webhooks.list()
            assert (hook.dead, hook.lost, manager.verify().problems) == (0, 0, ())
        # Maintenance tasks requeue the jobs of the killed processes, and `iter_jobs` may miss a job
        # whose state changes. So read the jobs with a manager that runs no such tasks.
        with open_manager(kind, place, schema, background=False) as manager:
            caused = [("job.pushed", job.id, None) for job in manager.iter_jobs("q")]
            for job in manager.iter_jobs("q", "completed"):
                caused.append(("job.completed", job.id, job.result(0)))
    assert receiver.errors == []
    accepted = [
        (body["event"], body["jobId"], body["data"] if body["event"] == "job.completed" else None)
        for body in receiver.accepted.values()
    ]
    return accepted, caused, acked


def _run_and_kill(command, processes, chance):
    lines = []
    with ExitStack() as stack:
        children = []
        for _ in range(processes):
            child = subprocess.Popen(command, cwd=ROOT, stdout=subprocess.PIPE, text=True)
            children.append(stack.enter_context(child))
            stack.callback(child.kill)
        for child in children:
            lines += [child.stdout.readline() for _ in range(chance.randrange(1, 25))]
            assert child.poll() is None, "a process has crashed; see the captured stderr"
            threading.Event().wait(chance.random() / 100)
            child.kill()
            lines += child.stdout.readlines()
    return [line.strip() for line in lines if line.endswith("\n")]


def work(kind, place, schema, url):
    with small_scale(), open_manager(kind, place, schema) as manager:
        manager.webhooks.add(url, EVENTS, secret=SECRET)
        while True:
            manager.push("q")
            if job := manager.pull("q"):
                manager.ack(job, job.id * random.choice([1, 1, 200]))
                print(job.id, flush=True)
            threading.Event().wait(random.random() / 100)


if __name__ == "__main__":
    work(*sys.argv[1:])
