"""What stops a service, what its log says about the stop, and how its process ends."""

import gzip
import signal
import sqlite3
import sys
import zipfile
from contextlib import closing
from pathlib import Path

import psutil
import pytest

from bunqueue_py import QueueManager
from tests.share.keepers import await_exit, service, write_app
from tests.support.commands import COMMAND
from tests.support.postgres_server import Server, needs_programs
from tests.support.processes import pause_between_signals, signal_every_process
from tests.support.waiting import TIMEOUT

pytestmark = [pytest.mark.slow, pytest.mark.posix]

RUN = [*COMMAND, "run", "shop:tasks"]
MANAGE = [sys.executable, "-m", "django", "bunqueue", "--settings", "settings", "shop:tasks"]
SCRIPT = [sys.executable, "-u", "script.py"]
each_command = pytest.mark.parametrize("command", [RUN, MANAGE], ids=["run", "manage"])
each_way = pytest.mark.parametrize("command", [RUN, MANAGE, SCRIPT], ids=["run", "manage", "run()"])

APP = """
import asyncio, atexit, multiprocessing
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor

tasks = Tasks("jobs.db", attempts=1)
atexit.register(print, "atexit has run")
pool = ThreadPoolExecutor()
kept = []

def work():
    print("the task waits", flush=True)
    while not os.path.exists("go"):
        time.sleep(0.01)

@tasks.task
def wait():
    work()

@tasks.task
def cooperate():
    print("the task waits")
    current_job().cancelled.wait(600)
    current_job().cancelled.raise_if_set()

@tasks.task
def in_thread_pool():
    pool.submit(work).result()

@tasks.task
def in_process_pool():
    with ProcessPoolExecutor(1) as processes:
        processes.submit(work).result()

def kept_pool():
    kept.append(ProcessPoolExecutor(1, multiprocessing.get_context("fork")))
    return kept[-1]

@tasks.task
def in_kept_process_pool():
    kept_pool().submit(work).result()

@tasks.task
def in_joined_pool():
    processes = multiprocessing.get_context("fork").Pool(2)
    atexit.register(lambda: (processes.close(), processes.join()))
    processes.apply(work)

@tasks.task
def fail_during_stop():
    print("the task waits")
    current_job().cancelled.wait(600)
    raise ValueError("unrelated")

@tasks.task
def in_pool():
    with multiprocessing.Pool(3) as processes:
        processes.apply(work)

@tasks.task
def in_process():
    child = multiprocessing.Process(target=work)
    child.start()
    child.join()

@tasks.task
def in_background():
    pool.submit(work)

@tasks.task
def terminate_children():
    codes = set()
    for _ in range(20):
        child = multiprocessing.get_context("fork").Process(target=time.sleep, args=[600])
        child.start()
        child.terminate()
        child.join()
        codes.add(child.exitcode)
    return list(codes)
"""
ASYNC_TASKS = """
@tasks.task(queue="async")
async def to_thread():
    await asyncio.to_thread(work)

@tasks.task(queue="async")
async def in_executor():
    await asyncio.get_running_loop().run_in_executor(pool, work)

@tasks.task(queue="async")
async def await_process_pool():
    await asyncio.get_running_loop().run_in_executor(kept_pool(), work)

@tasks.task(queue="async")
def cooperate_beside_coroutines():
    cooperate()
"""
PROCESS_TASKS = """
@tasks.task(queue="process", executor="process")
def wait_in_process():
    work()

@tasks.task(queue="process", executor="process")
def pool_in_process():
    in_kept_process_pool()
"""
# Use this only if an atexit function blocks. Otherwise the timeout can expire while coverage.py
# saves its data, and the second save in `os._exit` crashes the process.
SHORT_ATEXIT = "from bunqueue_py.cli import shutdown as ending\nending.ATEXIT_S = 1\n"
RUNS_WORKERS = """
import logging, shop
logging.basicConfig(level="INFO")
workers = shop.tasks.workers()
list(workers)[-1].on("ready", lambda: print("runs until SIGTERM"))
workers.run()
"""


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_app(APP)
    Path("settings.py").write_text("INSTALLED_APPS = ['bunqueue_py.django']")
    Path("script.py").write_text(RUNS_WORKERS)
    # The services would inherit ignored signals if the tests run under nohup or in the background.
    earlier = signal.signal(signal.SIGHUP, signal.SIG_DFL)
    earlier_sigint = signal.signal(signal.SIGINT, signal.default_int_handler)
    yield
    signal.signal(signal.SIGINT, earlier_sigint)
    signal.signal(signal.SIGHUP, earlier)
    Path("go").touch()


def start_job(worker, name="wait", queue="default", **options):
    with QueueManager("jobs.db", share="join") as manager:
        job = manager.push(queue, {}, name=name, attempts=1, **options)
    worker.await_log("the task waits")
    return job


def outcome(job):
    with QueueManager.open_readonly("jobs.db") as view:
        stored = view.get_job(job.id)
    return stored.state, stored.attempts_made


@each_way
@pytest.mark.parametrize("name", ["SIGTERM", "SIGHUP"])
def test_a_stop_that_arrives_twice_lets_the_job_finish(command, name):
    with service(*command) as worker:
        job = start_job(worker)
        signal_every_process(worker.pid, getattr(signal, name))
        worker.await_log(f"received {name}: stopping, and waiting up to 30 s for 1 running job")
        signal_every_process(worker.pid)
        pause_between_signals()
        Path("go").touch()
        assert worker.process.wait(TIMEOUT) == 0
    assert outcome(job) == ("completed", 0)
    assert "all workers have stopped" in worker.log


def test_a_duplicate_signal_does_not_kill_a_worker_that_has_stopped_at_once():
    with service() as worker:
        signal_every_process(worker.pid)
        worker.await_log("all workers have stopped")
        assert worker.stop() == 0


@each_way
def test_a_forced_stop_names_the_requeued_job(command):
    with service(*command) as worker:
        job = start_job(worker)
        signal_every_process(worker.pid)
        worker.await_log("received SIGTERM")
        pause_between_signals()
        assert worker.stop() == 0
    assert "received SIGTERM as a second signal" in worker.log
    assert f"requeued 1 running job without using an attempt: {job.id}" in worker.log
    assert outcome(job) == ("waiting", 0)


@pytest.mark.parametrize("handler", ["signal.SIG_IGN", "lambda *_: None"])
def test_a_sighup_that_the_application_ignores_or_handles_stops_nothing(handler):
    write_app(APP + f"import signal\nsignal.signal(signal.SIGHUP, {handler})")
    Path("go").touch()
    with service() as worker:
        worker.process.send_signal(signal.SIGHUP)
        start_job(worker)
        assert worker.stop() == 0
    assert "SIGHUP" not in worker.log


@pytest.mark.parametrize("name", ["SIGTERM", "SIGHUP"])
def test_a_job_in_a_child_process_finishes_after_a_signal_to_every_process(name):
    with service(*RUN, "--executor", "process") as worker:
        job = start_job(worker)
        signal_every_process(worker.pid, getattr(signal, name))
        worker.await_log(f"received {name}")
        Path("go").touch()
        assert worker.process.wait(TIMEOUT) == 0
    assert outcome(job) == ("completed", 0)


@pytest.mark.parametrize("command", [SCRIPT, [*RUN, "--executor", "process"]])
def test_a_task_can_terminate_a_child_that_it_has_just_forked(command):
    with service(*command) as worker:
        with QueueManager("jobs.db", share="join") as manager:
            job = manager.push("default", {}, name="terminate_children")
            assert job.result(TIMEOUT) == [-signal.SIGTERM]
        assert "received" not in worker.log
        assert worker.stop() == 0


@each_command
@pytest.mark.parametrize("name", ["in_thread_pool", "in_process_pool", "in_process"])
def test_the_pool_of_a_requeued_job_ends_with_the_command(command, name):
    with service(*command, "--close-timeout", "0.1") as worker:
        job = start_job(worker, name)
        children = psutil.Process(worker.pid).children(recursive=True)
        assert worker.stop_main_process() == 0
    for child in children:
        await_exit(child.pid)
    assert "atexit has run" in worker.log
    assert outcome(job) == ("waiting", 0)


@pytest.mark.parametrize("name", ["to_thread", "in_executor"])
def test_the_thread_of_a_job_that_has_timed_out_ends_with_the_command(name):
    write_app(APP + ASYNC_TASKS)
    with service(*RUN, "--close-timeout", "0.1") as worker:
        job = start_job(worker, name, "async", timeout=1)
        worker.await_log(job.id)
        assert worker.stop() == 0
    assert "atexit has run" in worker.log


def test_an_atexit_function_that_waits_for_abandoned_work_does_not_block_the_exit():
    write_app(APP + SHORT_ATEXIT + "atexit.register(pool.shutdown)")
    with service(*RUN, "--close-timeout", "0") as worker:
        job = start_job(worker, "in_thread_pool")
        assert worker.stop() == 0
    assert outcome(job) == ("waiting", 0)


def check_that_the_exit_waits_for_the_pool(worker):
    with QueueManager("jobs.db", share="join") as manager:
        manager.push("default", {}, name="in_background").result(TIMEOUT)
    signal_every_process(worker.pid)
    with pytest.raises(psutil.TimeoutExpired):
        psutil.Process(worker.pid).wait(3)
    worker.await_log("waits for your application's pool of concurrent.futures (ThreadPoolExecutor")
    Path("go").touch()
    assert worker.process.wait(TIMEOUT) == 0


def test_the_command_waits_for_the_applications_pool_if_no_handler_was_given_up():
    with service(*RUN, "--close-timeout", "0") as worker:
        check_that_the_exit_waits_for_the_pool(worker)


@each_command
def test_the_exit_code_is_3_if_changes_cannot_be_saved(command):
    with service(*command) as worker, closing(sqlite3.connect("jobs.db")) as other_program:
        start_job(worker)
        other_program.execute("begin immediate")
        Path("go").touch()
        assert worker.stop() == 3
    assert "ignored in atexit" not in worker.log


@needs_programs
def test_the_exit_code_is_3_if_an_outcome_cannot_reach_postgres():
    with Server(fsync="off") as server:
        write_app(APP.replace("jobs.db", server.address) + "wait.delay()")
        with service(*RUN, "--close-timeout", "5") as worker:
            worker.await_log("the task waits")
            server.stop()
            Path("go").touch()
            assert worker.stop() == 3, worker.log


def test_the_log_names_a_job_that_has_stopped_for_the_shutdown():
    with service() as worker:
        job = start_job(worker, "cooperate")
        assert worker.stop() == 0
    assert f"job {job.id} stopped for the shutdown, and is requeued" in worker.log


@pytest.mark.parametrize(
    "name, queue, number",
    [
        ("in_pool", "default", signal.SIGTERM),
        ("in_joined_pool", "default", signal.SIGTERM),
        ("in_process_pool", "default", signal.SIGTERM),
        ("in_kept_process_pool", "default", signal.SIGTERM),
        ("in_kept_process_pool", "default", signal.SIGINT),
        ("await_process_pool", "async", signal.SIGTERM),
        ("pool_in_process", "process", signal.SIGTERM),
    ],
)
def test_a_job_whose_pool_gets_the_signal_too_is_requeued(name, queue, number):
    limit = SHORT_ATEXIT if name == "in_joined_pool" else ""
    write_app(APP + ASYNC_TASKS + PROCESS_TASKS + limit)
    with service(*RUN, "--close-timeout", "2", "--queue", queue) as worker:
        job = start_job(worker, name, queue)
        assert worker.stop(number) == 0
    assert outcome(job) == ("waiting", 0)


def test_an_unrelated_error_during_a_stop_counts_as_an_attempt():
    with service() as worker:
        job = start_job(worker, "fail_during_stop")
        assert worker.stop() == 0
    assert outcome(job) == ("failed", 1)


@pytest.mark.parametrize(
    "name, queue, timeout",
    [
        ("cooperate", "default", 1),
        ("cooperate_beside_coroutines", "async", 1),
        ("wait_in_process", "process", 1),
        ("wait_in_process", "process", None),
    ],
)
def test_a_handler_that_has_ended_does_not_shorten_the_exit(name, queue, timeout):
    write_app(APP + ASYNC_TASKS + PROCESS_TASKS)
    with service(*RUN, "--close-timeout", "0.5") as worker:
        job = start_job(worker, name, queue, timeout=timeout)
        if timeout:
            worker.await_log(job.id)
        check_that_the_exit_waits_for_the_pool(worker)


OPEN_FILES = """
import gc, gzip, zipfile
files = [open("rows.txt", "w"), gzip.open("rows.gz", "wt")]
for file in files:
    file.write("a row")
archive = zipfile.ZipFile("rows.zip", "w")
archive.writestr("rows", "a row")
gc.freeze()
"""


@pytest.mark.parametrize(
    "at_exit", ["", SHORT_ATEXIT + "atexit.register(pool.shutdown)"], ids=["returns", "blocks"]
)
def test_a_hard_exit_saves_what_was_written_to_open_files(at_exit):
    write_app(APP + OPEN_FILES + at_exit)
    with service(*RUN, "--close-timeout", "0") as worker:
        start_job(worker, "in_thread_pool")
        assert worker.stop() == 0
    assert "exiting without waiting" in worker.log
    assert Path("rows.txt").read_text() == "a row"
    assert gzip.decompress(Path("rows.gz").read_bytes()) == b"a row"
    with zipfile.ZipFile("rows.zip") as archive:
        assert archive.read("rows") == b"a row"


def test_the_exit_is_regular_if_a_handler_that_was_given_up_has_no_pool():
    last_words = "lambda: threading.main_thread().join() or print('the thread ends')"
    write_app(APP + f"import threading\nthreading.Thread(target={last_words}).start()")
    with service(*RUN, "--close-timeout", "0") as worker:
        start_job(worker)
        assert worker.stop() == 0
    assert "the thread ends" in worker.log


@each_command
@pytest.mark.parametrize("name", ["wait", "in_thread_pool"])
def test_atexit_functions_can_use_their_children_after_a_handler_was_given_up(command, name):
    lines = [
        "totals = multiprocessing.get_context('fork').Manager().dict(sold=42)",
        "atexit.register(lambda: print('sold', totals['sold']))",
    ]
    write_app(APP + "\n".join(lines))
    with service(*command, "--close-timeout", "0") as worker:
        start_job(worker, name)
        assert worker.stop_main_process() == 0
    assert "sold 42" in worker.log


@each_command
@pytest.mark.parametrize("name", ["wait", "in_thread_pool"])
def test_the_exit_code_is_4_if_all_slots_hang_despite_max_hung(command, name):
    write_app(APP + ASYNC_TASKS)
    with service(*command, "--max-hung", "1", "--close-timeout", "600") as worker:
        other = start_job(worker, "cooperate_beside_coroutines", "async")
        for _ in range(2):
            start_job(worker, name, timeout=0.5)
        assert worker.process.wait(TIMEOUT) == 4
    assert "atexit has run" in worker.log
    assert outcome(other) == ("waiting", 0)


BLOCKING_TASK = """
@tasks.task(queue="async")
async def block_loop():
    work()
"""


def test_the_restart_does_not_wait_for_an_event_loop_that_a_hung_handler_blocks():
    write_app(APP + BLOCKING_TASK)
    with service(*RUN, "--max-hung", "1", "--close-timeout", "600") as worker:
        start_job(worker, "block_loop", "async", timeout=0.5)
        assert worker.process.wait(TIMEOUT) == 4
    assert "stopping, with no job to wait for" in worker.log
