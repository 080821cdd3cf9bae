"""Random pauses, limits and changes of jobs beside busy workers, with forced thread switches.

    python -m tests.crashes.control_rounds ROUNDS [SEED]

The command kills a process that does this on a file. Handlers and controls write what they have
done to a log, which shows whether a job was lost or ran twice.
"""

import os
import random
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections import defaultdict
from contextlib import contextmanager, suppress
from pathlib import Path

from bunqueue_py import (
    BatchOptions,
    JobNotFoundError,
    JobSpec,
    JobStateError,
    LockError,
    Queue,
    QueueManager,
    Worker,
)
from tests.support import ROOT
from tests.support.waiting import TIMEOUT, until

GROUPS = ("a", "b", "c")
RACING_FUNCTIONS = {"begin_handler", "take_back", "is_prefetched_here", "next_job"}
LOG = "CONTROL_ROUNDS_LOG"


def note(what, number):
    with open(os.environ[LOG], "ab", buffering=0) as log:
        log.write(f"{what} {number}\n".encode())


def read_log():
    """Returns what has happened to each job, in order."""
    histories = defaultdict(list)
    for line in Path(os.environ[LOG]).read_text().splitlines():
        what, number = line.split()
        histories[int(number)].append(what)
    return histories


def plain(job):
    note("ran_updated" if job.data == "updated" else "ran", job.name)


async def awaiting(job):
    plain(job)


def batch(jobs):
    for job in jobs:
        plain(job)


EXECUTORS = {
    "thread": (plain, {}),
    "fixed prefetch": (plain, {"prefetch": 32}),
    "process": (plain, {"executor": "process", "prefetch": 8}),
    "coroutine": (awaiting, {}),
    "batch": (batch, {"batch": BatchOptions(4, 0)}),
}


@contextmanager
def forced_switches(seed):
    """Lets other threads run between the lines where a start and a control can meet."""
    chance = random.Random(seed)

    def on_line(frame, event, argument):
        if chance.random() < 0.3:
            time.sleep(0)
        return on_line

    def on_call(frame, event, argument):
        return on_line if frame.f_code.co_name in RACING_FUNCTIONS else None

    before = threading.gettrace()
    threading.settrace(on_call)
    try:
        yield
    finally:
        threading.settrace(before)


def add_jobs(queue, count, **options):
    queue.add_bulk([JobSpec(str(n), group=GROUPS[n % 3], **options) for n in range(count)])


def control_queue(queue, worker, chance):
    group = queue.groups[chance.choice(GROUPS)]
    limits = chance.choice([queue.limits, group])
    match chance.randrange(4):
        case 0:
            paused = chance.choice([queue, group, worker])
            paused.pause()
            paused.resume()
        case 1:
            limits.cool_down(0.001)
        case 2:
            limits.set_concurrency(1)
            limits.set_concurrency(None)
        case 3:
            limits.set_rate_limit(1, per=60)
            limits.clear_rate_limit()


def control_job(job, chance):
    """Logs a call that ends the job both before and after, since a kill can come in between."""
    what = chance.choice(["remove", "discard", "cancel", "delay", "priority", "update"])
    with suppress(JobStateError, JobNotFoundError, LockError):
        if what == "delay":
            job.change_delay(0.002)
        elif what == "priority":
            job.change_priority(chance.randrange(3))
        elif what == "update":
            job.update_data("updated")
            note("updated", job.name)
        else:
            note("ending", job.name)
            if getattr(job, what)() is not False:
                note(what, job.name)


def work_under_controls(queue, executor, seed):
    """Returns when all jobs have ended."""
    chance = random.Random(seed)
    handler, options = EXECUTORS[executor]
    with forced_switches(seed), Worker(queue, handler, concurrency=2, **options) as worker:
        while len(queue):
            time.sleep(0.0005)
            active = queue.get_jobs("active")
            if active and chance.random() < 0.7:
                control_job(chance.choice(active), chance)
            else:
                control_queue(queue, worker, chance)
        queue.wait_until_empty(timeout=TIMEOUT)


def check_history(history, *, was_killed):
    runs = [what for what in history if what.startswith("ran")]
    if "updated" in history and "cancel" not in history:
        assert "ran" not in history[history.index("updated") :], "it ran with its old data"
    for ending in {"remove", "discard"}.intersection(history):
        assert not set(runs).intersection(history[history.index(ending) :]), "it ran after its end"
    if was_killed:
        assert runs or "ending" in history, "it was lost"
    else:
        assert runs or {"remove", "discard", "cancel"}.intersection(history), "it was lost"
        assert len(runs) <= 1, "it ran twice"


def check_log(count, *, was_killed=False):
    histories = read_log()
    for number in range(count):
        try:
            check_history(histories[number], was_killed=was_killed)
        except AssertionError as error:
            raise AssertionError(f"job {number}: {error}: {histories[number]}") from None
    return histories


def serve(path, executor, seed):
    with QueueManager(path) as manager:
        queue = Queue("q", manager)
        # A kill can come between a control and its undoing.
        for paused, limits in [(queue, queue.limits), *((queue.groups[g],) * 2 for g in GROUPS)]:
            paused.resume()
            limits.set_concurrency(None)
            limits.clear_rate_limit()
        work_under_controls(queue, executor, int(seed))


def play_round(folder, chance, count=1000):
    path, log = folder / "jobs.db", Path(os.environ[LOG])
    log.write_text("")
    with QueueManager(path) as manager:
        add_jobs(Queue("q", manager), count, attempts=20, backoff=0)
    code = f"import sys, {__spec__.name} as rounds; rounds.serve(*sys.argv[1:])"
    for is_killed in (True, True, True, False):
        executor = chance.choice(["thread", "fixed prefetch"])
        command = [sys.executable, "-c", code, path, executor, str(chance.randrange(10_000))]
        size = log.stat().st_size + chance.randrange(500, 3000)
        with subprocess.Popen(command, cwd=ROOT) as process:
            if is_killed:
                until(
                    lambda p=process, s=size: log.stat().st_size > s or p.poll() is not None, "runs"
                )
                process.kill()
            assert process.wait(5 * TIMEOUT) in (0, -signal.SIGKILL)
    check_log(count, was_killed=True)
    with QueueManager(path) as manager:
        counts = Queue("q", manager).counts()
        assert len(Queue("q", manager)) == counts.active == 0


def run_rounds(rounds, seed):
    chance = random.Random(seed)
    for _ in range(rounds):
        with tempfile.TemporaryDirectory() as folder:
            os.environ[LOG] = os.path.join(folder, "log")
            try:
                play_round(Path(folder), chance)
            finally:
                del os.environ[LOG]


if __name__ == "__main__":
    chosen = int(sys.argv[2]) if sys.argv[2:] else random.randrange(10_000)
    print("seed", chosen)
    run_rounds(int(sys.argv[1]), chosen)
    print("no job was lost")
