"""The rows of a map, and the workers of other processes."""

import subprocess
import sys
from contextlib import ExitStack

import pytest

from bunqueue_py import QueueManager
from bunqueue_py.tasks.map_leftovers import is_parked
from tests.support.waiting import TIMEOUT, until

pytestmark = [pytest.mark.threads, pytest.mark.slow]

SCRIPT = """
import asyncio, os, sys, threading
from bunqueue_py import ManagerConfig, Tasks, steps

tasks = Tasks(sys.argv[1], queue="q", backoff=0, config=ManagerConfig(worker_stale_after=3))
settings = {"model": sys.argv[2], "hangs": ()}

def pay(what):
    with open("paid", "a") as file:
        print(settings["model"], what, file=file)
    return settings["model"]

@tasks.task
def ask(row):
    if row == "steps":
        steps.run("first", lambda: pay("step"))
    if row in settings["hangs"]:
        tasks.manager.flush()
        print(flush=True)
        threading.Event().wait()
    return pay(row)

@tasks.task(queue="async")
async def ask_async(row):
    return settings["model"]

@tasks.task(queue="batches")
def batch():
    return list(ask.map(range(3), timeout=60))

def show(answers):
    print(*answers, flush=True)

if __name__ == "__main__":
    exec(sys.argv[3])
"""
SERVE = "with tasks.workers('q', 'async', concurrency=3): print(flush=True); sys.stdin.read()"


@pytest.fixture(params=["file", "postgres"])
def place(request, tmp_path):
    if request.param == "file":
        return str(tmp_path / "jobs.db")
    address, schema = map(request.getfixturevalue, ("address", "schema"))
    return f"{address}{'&' if '?' in address else '?'}schema={schema}"


@pytest.fixture
def start(tmp_path, place):
    """Runs the code in a process with that model. Returns the process and its first line."""
    (tmp_path / "batch.py").write_text(SCRIPT)
    (tmp_path / "paid").touch()

    def start(model, code):
        command = [sys.executable, "batch.py", place, model, code]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        process = stack.enter_context(subprocess.Popen(command, cwd=tmp_path, **pipes))
        stack.callback(process.kill)
        return process, process.stdout.readline().split()

    with ExitStack() as stack:
        yield start


@pytest.fixture
def paid(tmp_path):
    return lambda: (tmp_path / "paid").read_text().splitlines()


@pytest.fixture
def parked(place):
    """Counts the rows that are left to a resumed map. Opens the storage only at its first call."""
    managers = []

    def parked():
        if not managers:
            managers.append(stack.enter_context(QueueManager(place, share=True)))
        return sum(map(is_parked, managers[0].get_jobs("q", "delayed")))

    with ExitStack() as stack:
        yield parked


def kill_a_map(start, rows, hangs, options=""):
    code = f"""
settings["hangs"] = [{hangs!r}]
with tasks.workers("q", prefetch=1, lock_duration=3): list(ask.map({rows!r}{options}))"""
    process, _ = start("killed", code)
    process.kill()
    process.wait(TIMEOUT)


@pytest.mark.parametrize(
    ("workers", "call"),
    [
        ("", "ask.map(range(30), timeout=60)"),
        ("", "ask.map(range(30), timeout=60, checkpoint='answers.db')"),
        ("", "ask_async.map(range(30), timeout=60)"),
        ("'q', executor='process'", "ask.map(range(30), timeout=60)"),
    ],
    ids=["plain", "checkpoint", "coroutine", "process"],
)
def test_only_the_workers_of_the_maps_process_answer(start, workers, call):
    start("other", SERVE)
    _, answers = start("own", f"with tasks.workers({workers}): show({call})")
    assert answers == ["own"] * 30


@pytest.mark.parametrize(("task", "queue"), [("ask", "q"), ("ask_async", "async")])
def test_an_idle_worker_does_not_postpone_a_window_faster_than_it_comes_back(start, task, queue):
    start("other", SERVE)
    code = f"""
import time
def refusals():
    jobs = tasks.manager.get_jobs({queue!r}, limit=200)
    return [job._extras.refused_ms for job in jobs if job._extras and job._extras.refused_ms]
with tasks.workers({queue!r}) as workers:
    def rows():
        for worker in workers: worker.pause()
        yield from range(200)
    threading.Thread(target=list, args=[{task}.map(rows())], daemon=True).start()
    while len(times := refusals()) < 200: time.sleep(0.2)
    show([max(times) - min(times)])
    sys.stdin.read()"""
    # A slow machine can only make this longer.
    assert int(start("own", code)[1][0]) >= 200 * 3


def test_any_worker_answers_a_map_without_workers_or_inside_a_job(start):
    start("other", SERVE)
    calls = "[*ask.map([1], timeout=60), *ask.map([1], timeout=60, checkpoint='answers.db')]"
    assert start("own", f"with tasks.workers('batches'): show({calls})")[1] == ["other"] * 2
    code = """
with tasks.workers("batches"), tasks.workers("q") as paused:
    for worker in paused: worker.pause()
    show(batch.delay().result(60))"""
    assert start("own", code)[1] == ["other"] * 3


def test_any_worker_runs_the_rows_that_a_killed_map_without_a_checkpoint_has_left(start, paid):
    start("other", SERVE)
    kill_a_map(start, [1, 2, 3], hangs=1)
    until(lambda: {"other 1"} <= set(paid()) and len(paid()) >= 3, "the remaining rows")


@pytest.mark.parametrize("has_workers", [True, False])
def test_the_rows_of_a_checkpoint_are_left_to_the_resumed_map(start, paid, parked, has_workers):
    rows, options = ["steps", 1, 2], ", checkpoint='answers.db'"
    kill_a_map(start, rows, "steps", options)
    start("other", SERVE)

    until(lambda: parked() == 3, "the end of the other worker's tries")
    assert paid() == ["killed step"]
    queue = "q" if has_workers else "batches"
    code = f"with tasks.workers({queue!r}): show(ask.map({rows!r}{options}, timeout=60))"
    assert start("own", code)[1] == ["own" if has_workers else "other"] * 3
    assert ("own step" in paid(), len(paid())) == (False, 4 if has_workers else 5)


def test_the_rows_of_a_deleted_checkpoint_do_not_stay(start, paid, parked):
    kill_a_map(start, [1, 2, 3], 1, ", checkpoint='answers.db'")
    start("other", SERVE)
    until(lambda: parked() == 3, "the end of the other worker's tries")
    start("own", "with tasks.workers(): show(ask.map([9], checkpoint='new.db', timeout=60))")
    assert (paid(), parked()) == (["own 9"], 1), "only the lost row stays"
