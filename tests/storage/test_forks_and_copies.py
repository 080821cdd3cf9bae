"""Stored jobs survive the forks of the application, and its reads of the queue's folder."""

import sys

import pytest

from tests.support.forks import WITHOUT_HOOKS, run

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(sys.platform != "linux", reason="only Linux protects the file here"),
]

PRELUDE = '''
import glob, logging, os, sqlite3, subprocess, sys
from contextlib import closing
from bunqueue_py import QueueManager, SqliteStorage, StorageError

logging.disable()

def elsewhere(code):
    """Runs the code in an unrelated process, which then ends as if it were killed."""
    program = f"import os, sqlite3; from bunqueue_py import *; {code}; os._exit(0)"
    subprocess.run([sys.executable, "-uc", program], check=True)

def add_five_elsewhere():
    elsewhere("m = QueueManager('jobs.db'); [m.push('q', durable=True) for _ in range(5)]")

def fork(*steps):
    """Forks now. Each call of the returned function lets the child print the next step's result."""
    commands, answers = os.pipe(), os.pipe()
    if os.fork():
        os.close(answers[1])
        return lambda: (os.write(commands[1], b"."), os.read(answers[0], 1))
    os.close(commands[1])
    for step in steps:
        os.read(commands[0], 1)
        try:
            print(step(), flush=True)
        except Exception as error:
            print(type(error).__name__, error, flush=True)
        os.write(answers[1], b".")
    os._exit(0)

def count(path="jobs.db"):
    with QueueManager.open_readonly(path) as view:
        return view.counts().total

def add_as_owner():
    with QueueManager("jobs.db") as own:
        own.push("q", durable=True)
        return own.counts().total

def connect(query="mode=ro"):
    connection = sqlite3.connect(f"file:jobs.db?{query}", uri=True)
    connection.execute("SELECT COUNT(*) FROM jobs").fetchall()
    return connection

def open_files():
    paths = map(os.path.realpath, glob.glob("/proc/self/fd/*"))
    return sorted(os.path.basename(path) for path in paths if "jobs.db" in path)

def read_folder():
    for name in ("jobs.db", "jobs.db-wal", "jobs.db-shm"):
        open(name, "rb").close()
'''


@pytest.mark.parametrize("hooks", ["", WITHOUT_HOOKS], ids=["with hooks", "without hooks"])
@pytest.mark.parametrize(
    ("step", "jobs"),
    [
        ("count", 6),
        ("lambda: SqliteStorage('jobs.db').backup('copy.db') or count('copy.db')", 6),
        ("add_as_owner", 7),
        ("lambda: manager.push('q', durable=True) and manager.counts().total", 7),
    ],
)
def test_a_forked_child_has_the_jobs_that_were_added_after_its_parent_closed(
    tmp_path, hooks, step, jobs
):
    program = f"""
        with QueueManager("jobs.db", share=True) as manager:
            manager.push("q", durable=True)
            next_step = fork({step})
        add_five_elsewhere()
        next_step()
        print(count())
    """
    assert run(tmp_path, hooks, PRELUDE, program) == [str(jobs)] * 2


def test_a_child_closes_the_inherited_connections_only_when_it_uses_the_file(tmp_path):
    program = """
        with QueueManager("jobs.db") as manager:
            manager.push("q", durable=True)
            next_step = fork(lambda: open_files().count("jobs.db-wal"), count, open_files)
            for _ in range(3):
                next_step()
            manager.push("q", durable=True)
        print(glob.glob("jobs.db*"), count())
    """
    assert run(tmp_path, PRELUDE, program) == ["2", "1", "[]", "['jobs.db'] 2"]


def test_a_child_with_an_inherited_connection_of_the_application_overwrites_no_job(tmp_path):
    program = """
        with QueueManager("jobs.db"), closing(connect()):
            next_step = fork(add_as_owner)
        add_five_elsewhere()
        next_step()
        print(add_as_owner())
    """
    refusal, jobs = run(tmp_path, PRELUDE, program)
    assert refusal.startswith("StorageError")
    assert "Open the file in another process" in refusal
    assert jobs == "6"


def test_a_child_with_an_inherited_connection_does_not_call_a_grown_file_damaged(tmp_path):
    program = """
        with QueueManager("jobs.db"), closing(connect()):
            next_step = fork(add_as_owner, count)
        elsewhere("m = QueueManager('jobs.db'); m.push('q', 'x' * 100_000); m.close()")
        next_step()
        next_step()
        print(add_as_owner())
    """
    *errors, jobs = run(tmp_path, PRELUDE, program)
    assert ["Open the file in another process" in error for error in errors] == [True, True]
    assert jobs == "2"


def test_a_child_with_an_inherited_connection_owns_a_closed_file_only_alone(tmp_path):
    """The next owner would trust the outdated `-shm` file of a reader that stays connected."""
    program = """
        def try_to_read():
            try:
                with closing(sqlite3.connect("jobs.db", timeout=0)) as reader:
                    print(reader.execute("SELECT COUNT(*) FROM jobs").fetchone()[0], flush=True)
            except sqlite3.OperationalError as error:
                print(error, flush=True)

        def own_and_add():
            logging.disable(logging.NOTSET)
            logging.basicConfig(filename="child.log")
            own.append(QueueManager("jobs.db"))
            return own[0].push("q", durable=True).state

        own = []
        with QueueManager("jobs.db"), closing(connect()):
            next_step = fork(add_as_owner, own_and_add, lambda: own[0].close(), add_as_owner)
        with closing(connect()):
            next_step()
        for _ in range(3):
            next_step()
            try_to_read()
    """
    refusal, *later = run(tmp_path, PRELUDE, program)
    assert "Open the file in another process" in refusal
    assert later == ["waiting", "database is locked", "True", "1", "2", "2"]
    assert "no other process can read" in (tmp_path / "child.log").read_text()


def test_a_child_with_an_inherited_connection_owns_a_file_that_has_replaced_the_old_one(tmp_path):
    program = """
        with QueueManager("jobs.db"), closing(connect()):
            next_step = fork(add_as_owner)
        os.remove("jobs.db")
        add_five_elsewhere()
        next_step()
    """
    assert run(tmp_path, PRELUDE, program) == ["6"]


def test_a_fork_while_the_application_copies_the_log_does_no_harm(tmp_path):
    program = """
        with QueueManager("jobs.db"), open("jobs.db-wal", "rb"):
            next_step = fork(add_as_owner)
        add_five_elsewhere()
        next_step()
    """
    assert run(tmp_path, PRELUDE, program) == ["6"]


def test_a_childs_own_connection_deletes_no_log_of_a_later_owner(tmp_path):
    program = """
        own = []
        with QueueManager("jobs.db"):
            next_step = fork(lambda: own.append(connect("mode=rw")), count, lambda: own[0].close())
            next_step()
            next_step()
        add_five_elsewhere()
        next_step()
        print(count())
    """
    assert run(tmp_path, PRELUDE, program)[-1] == "5"


def test_a_daemon_keeps_the_files_that_got_the_numbers_of_sqlites_descriptors(tmp_path):
    program = """
        with QueueManager("jobs.db"):
            if not os.fork():
                os.closerange(3, 1024)
                own = {os.open(f"log{n}", os.O_RDWR | os.O_CREAT): f"log{n}" for n in range(30)}
                try:
                    count()
                except StorageError:
                    pass
                print(all(os.path.samefile(f"/proc/self/fd/{n}", own[n]) for n in own), flush=True)
                os._exit(0)
            os.wait()
    """
    assert run(tmp_path, PRELUDE, program) == ["True"]


def test_a_child_closes_no_connection_that_was_in_use_during_the_fork(tmp_path):
    program = """
        from bunqueue_py._util.concurrency import forks
        forks.WAIT_S = 0
        storage = SqliteStorage("jobs.db")
        with QueueManager(storage):
            reading = storage._session.reader._lock
            reading = getattr(reading, "_inner", reading)  # Bypass the check of the locks' order.
            with reading:
                next_step = fork(count, lambda: open_files().count("jobs.db-wal"))
            next_step()
            next_step()
    """
    assert run(tmp_path, PRELUDE, program) == ["0", "2"]


def test_a_client_that_only_reads_deletes_no_log_after_the_owner_has_read_its_folder(tmp_path):
    program = """
        with QueueManager("jobs.db") as manager:
            manager.push("q", durable=True)
            read_folder()
            elsewhere("c = sqlite3.connect('jobs.db'); c.execute('PRAGMA user_version'); c.close()")
            print(os.path.exists("jobs.db-wal"))
            manager.push("q", durable=True)
        print(glob.glob("jobs.db*"), open_files(), count())
    """
    assert run(tmp_path, PRELUDE, program) == ["True", "['jobs.db'] [] 2"]


def test_a_view_does_not_empty_the_index_of_an_owner_that_has_read_its_folder(tmp_path):
    """An owner that uses the `-shm` file while it is empty dies of SIGBUS."""
    program = """
        with QueueManager("jobs.db") as manager:
            manager.push("q", durable=True)
            os.truncate("jobs.db-shm", 1 << 20)  # A process that empties the file undoes this.
            read_folder()
            elsewhere("QueueManager.open_readonly('jobs.db').counts()")
            print(os.path.getsize("jobs.db-shm") == 1 << 20)
    """
    assert run(tmp_path, PRELUDE, program) == ["True"]


def test_closing_leaves_the_locks_of_the_applications_connection_and_leaks_nothing(tmp_path):
    program = """
        add_as_owner()
        with closing(connect("mode=rw")):
            counts = {add_as_owner() and len(open_files()) for _ in range(5)}
            with open("/proc/locks") as locks:
                print(f":{os.stat('jobs.db-shm').st_ino} 128 128" in locks.read(), len(counts))
        add_as_owner()
        print(open_files())
    """
    assert run(tmp_path, PRELUDE, program) == ["True 1", "[]"]
