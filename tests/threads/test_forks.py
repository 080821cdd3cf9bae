"""Children that bypass Python's fork hooks or its exit handlers."""

from pathlib import Path

import pytest

from bunqueue_py import QueueManager
from tests.support.forks import WITHOUT_HOOKS, run

pytestmark = [pytest.mark.slow, pytest.mark.posix]


@pytest.mark.parametrize("owns", [True, False])
def test_a_child_forked_without_hooks_connects_automatically(tmp_path: Path, owns: bool) -> None:
    code = f"""
    owner = QueueManager("jobs.db", share=True)
    manager = owner if {owns} else QueueManager("jobs.db", share=True)
    manager.push("q")

    def add_from_threads():
        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            list(pool.map(manager.push, "qqqq"))
        return os.getpid() in manager.health().joined

    def listen():
        heard = threading.Event()
        manager.events.subscribe(lambda event: heard.set())
        manager.push("q")
        return heard.wait(30)

    in_child(add_from_threads)
    in_child(listen)
    print(owner.counts("q").waiting)
    """
    assert run(tmp_path, WITHOUT_HOOKS, code) == ["True", "True", "6"]


def test_children_forked_without_hooks_make_different_ids(tmp_path: Path) -> None:
    code = """
    manager = QueueManager("jobs.db", share=True)
    manager.push("q")
    for _ in range(2):
        in_child(lambda: manager.push("q").id[-8:])
    """
    first, second = run(tmp_path, WITHOUT_HOOKS, code)
    assert first != second


OLD_KERNEL = """
import mmap
class Page(mmap.mmap):
    def madvise(self, advice): raise OSError(22, "Invalid argument")
mmap.mmap = Page
"""


@pytest.mark.parametrize("system", ["", OLD_KERNEL], ids=["this system", "only process ids"])
def test_a_child_forked_without_hooks_cannot_use_an_unshared_manager(
    tmp_path: Path, system: str
) -> None:
    code = """
    manager, in_memory = QueueManager("jobs.db"), QueueManager()
    in_child(lambda: manager.push("q"))
    in_child(lambda: manager.counts("q"))
    in_child(manager.close)
    in_child(in_memory.health)
    in_child(lambda: Worker(Queue("q", in_memory), print).start())
    in_child(lambda: QueueManager("own.db").push("q", "own").data)
    """
    assert run(tmp_path, system, WITHOUT_HOOKS, code) == [*["ForkedManagerError"] * 5, "own"]


# -- children of multiprocessing -------------------------------------------------------------------

CHILDREN = """
import multiprocessing, os, threading
from concurrent.futures import ProcessPoolExecutor
from bunqueue_py import *

def late(path):
    return SqliteStorage(path, flush_interval=600, max_lag=3600)

tasks = Tasks(late("jobs.db"))

@tasks.task
def send(): ...

def add():
    send.delay()

def open_storage():
    # The writer's first pass would commit the jobs, if it came late.
    while not tasks.manager.backend.state.writer._guard_at:
        os.sched_yield()

def add_after_main_thread():
    tasks.manager
    threading.Thread(target=lambda: (threading.main_thread().join(), add())).start()

def add_bulk():
    tasks.manager.push_batch("default", [send.spec()])

def add_flow():
    FlowProducer(tasks.manager).add(send.node())

def on_disk():
    with QueueManager.open_readonly("jobs.db") as view:
        return view.counts("default").waiting
"""


@pytest.mark.parametrize("method", ["fork", "forkserver"])
def test_a_multiprocessing_child_writes_its_jobs_at_a_normal_exit(
    tmp_path: Path, method: str
) -> None:
    code = f"""
    if __name__ == "__main__":
        context = multiprocessing.get_context({method!r})
        for target in (add, add_after_main_thread):
            child = context.Process(target=target)
            child.start()
            child.join()
            print(on_disk())
        with ProcessPoolExecutor(1, mp_context=context) as pool:
            pool.submit(add).result()
        print(on_disk())
    """
    assert run(tmp_path, CHILDREN, code) == ["1", "2", "3"]


@pytest.mark.parametrize("parent_owns", [False, True])
def test_adds_of_a_daemonic_child_survive_its_termination(
    tmp_path: Path, parent_owns: bool
) -> None:
    code = f"""
    if {parent_owns}:
        open_storage()
    context = multiprocessing.get_context("fork")
    added = context.Semaphore(0)

    def add_and_stay():
        for target in (add, add_bulk, add_flow):
            target()
        added.release()
        threading.Event().wait()

    # Not a pool: its child may exit normally before the signal arrives, and so commit the jobs.
    child = context.Process(target=add_and_stay, daemon=True)
    child.start()
    added.acquire()
    child.terminate()
    child.join()
    print(child.exitcode, on_disk(), flush=True)
    os._exit(0)
    """
    seen = 0 if parent_owns else 3  # A view reads the journal only of a dead owner.
    assert run(tmp_path, CHILDREN, code) == [f"-15 {seen}"]
    with QueueManager(tmp_path / "jobs.db") as manager:
        assert manager.counts("default").waiting == 3


def test_an_add_in_an_ordinary_child_does_not_wait_for_its_commit(tmp_path: Path) -> None:
    code = """
    def add_and_count():
        open_storage()
        add()
        print(on_disk())

    child = multiprocessing.get_context("fork").Process(target=add_and_count)
    child.start()
    child.join()
    """
    assert run(tmp_path, CHILDREN, code) == ["0"]


@pytest.mark.parametrize("call", ["events.subscribe(print)", "len(webhooks)", "unsubscribe()"])
def test_inherited_objects_in_a_child_do_not_use_the_connections_of_the_parent(
    tmp_path: Path, call: str
) -> None:
    code = f"""
    owner = QueueManager("jobs.db", share=True)
    manager = QueueManager("jobs.db", share=True)
    events, webhooks, heard = manager.events, manager.webhooks, threading.Event()
    unsubscribe = events.subscribe(lambda event: heard.set(), types="pushed")
    in_child(lambda: {call})
    manager.push("q")
    print(heard.wait(5))
    """
    in_child, heard = run(tmp_path, WITHOUT_HOOKS, code)
    assert in_child in ("ForkedManagerError", "ManagerClosedError", "None")
    assert heard == "True"


def test_a_child_that_takes_over_does_not_reuse_the_tokens_of_its_parent(tmp_path: Path) -> None:
    code = """
    import os
    from bunqueue_py import *

    manager = QueueManager("jobs.db", share=True)
    manager.push_batch("q", [("job", None)] * 100)
    reading, writing = os.pipe()
    if not os.fork():
        os.read(reading, 1)
        while manager.health().owner != os.getpid():
            pass
        print(manager.pull("q").token, flush=True)
        os._exit(0)
    for job in manager.pull_batch("q", 50):
        print(job.token, flush=True)
        manager.ack(job)
    manager.close()
    os.write(writing, b"x")
    os.wait()
    """
    assert len(set(run(tmp_path, code))) == 51
