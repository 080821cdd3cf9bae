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


@pytest.mark.parametrize(
    ("step", "jobs"),
    [
        ("count", 6),
        ("lambda: SqliteStorage('jobs.db').backup('copy.db') or count('copy.db')", 6),
        ("add_as_owner", 7),
        ("lambda: manager.push('q', durable=True) and manager.counts().total", 7),
    ],
)
def test_a_forked_child_has_the_jobs_that_were_added_after_its_parent_closed(tmp_path, step, jobs):
    program = f"""
        with QueueManager("jobs.db", share=True) as manager:
            manager.push("q", durable=True)
            next_step = fork({step})
        add_five_elsewhere()
        next_step()
        print(count())
    """
    assert run(tmp_path, PRELUDE, program) == [str(jobs)] * 2


def test_a_child_inherits_no_connection_and_its_parent_remains_the_owner(tmp_path):
    program = """
        with QueueManager("jobs.db") as manager:
            manager.push("q", durable=True)
            next_step = fork(open_files, count, add_as_owner)
            for _ in range(3):
                next_step()
            manager.push("q", durable=True)
            print(manager.health().problems, open_files().count("jobs.db-wal"))
        print(glob.glob("jobs.db*"), count())
    """
    files, jobs, refusal, *parent = run(tmp_path, PRELUDE, program)
    assert (files, jobs, parent) == ("[]", "1", ["() 3", "['jobs.db'] 2"])
    assert "is owned by process" in refusal


def test_a_fork_loses_nothing_where_closing_the_connections_deletes_the_log(tmp_path):
    program = """
        from bunqueue_py.sqlite.file_locks import FileLock
        FileLock.take = lambda self, shared=False: True  # Only Linux has these locks.
        with QueueManager("jobs.db") as manager:
            manager.push("q", durable=True)
            fork(count)()
            manager.push("q", durable=True)
        print(count())
    """
    assert run(tmp_path, PRELUDE, program) == ["1", "2"]


def test_a_fork_keeps_the_connections_that_alone_have_a_deleted_log(tmp_path):
    program = """
        manager = QueueManager("jobs.db")
        manager.push("q", durable=True)
        os.remove("jobs.db-wal")
        fork(int)()
        try:
            manager.close()
        except StorageError:
            print(count())
    """
    assert run(tmp_path, PRELUDE, program) == ["0", "1"]


def test_a_failed_reopening_after_a_fork_is_a_write_failure(tmp_path):
    program = """
        def refuse(*args, **options):
            raise sqlite3.OperationalError("unable to open database file")

        with QueueManager("jobs.db") as manager:
            real, sqlite3.connect = sqlite3.connect, refuse
            fork(int)()
            try:
                manager.flush()
            except StorageError as error:
                print("cannot be opened" in str(error), manager.health().ok)
            manager.push("q")
            sqlite3.connect = real
            manager.flush()
            print(count())
    """
    assert run(tmp_path, PRELUDE, program) == ["0", "True False", "1"]


def test_a_fork_waits_for_the_reads_of_other_threads_and_is_not_starved(tmp_path):
    program = """
        import threading
        add_as_owner()

        def keep_reading():
            while True:
                count()

        for _ in range(4):
            threading.Thread(target=keep_reading, daemon=True).start()
        for _ in range(10):
            fork(lambda: (open_files(), count()))()
        os._exit(0)
    """
    assert run(tmp_path, PRELUDE, program) == ["([], 1)"] * 10


def test_a_child_inherits_no_connection_to_a_checkpoint(tmp_path):
    program = """
        from bunqueue_py import Tasks
        tasks = Tasks()

        @tasks.task
        def double(number):
            return 2 * number

        with tasks.workers():
            for _ in range(2):
                results = iter(double.map(range(300), checkpoint="jobs.db"))
                first = next(results)
                fork(open_files)()
                print(first + sum(results), flush=True)
    """
    assert run(tmp_path, PRELUDE, program) == ["[]", "89700"] * 2


INHERITS = {
    "without hooks": (WITHOUT_HOOKS, "nullcontext()"),
    "during a statement": (
        "from bunqueue_py.core.util import forks; forks.WAIT_S = 0",
        "_unchecked(storage._session.reader.query_lock)",
    ),
}


@pytest.mark.parametrize("how", INHERITS)
def test_a_child_with_an_inherited_connection_only_connects_to_owners(tmp_path, how):
    setup, during_fork = INHERITS[how]
    program = f"""
        from contextlib import nullcontext
        from bunqueue_py.core.util.locks import _unchecked

        def add_as_guest():
            return manager.push("q", durable=True).state

        def share_anew():
            QueueManager(SqliteStorage("jobs.db", lock_timeout=0.1), share=True)

        storage = SqliteStorage("jobs.db", answer_timeout=0.5)
        with QueueManager(storage, share=True) as manager:
            with {during_fork}:
                steps = add_as_guest, count, add_as_owner, share_anew, open_files
                next_step = fork(*steps)
            next_step()
        add_five_elsewhere()
        for _ in range(4):
            next_step()
        print(count())
    """
    added, *refusals, files, jobs = run(tmp_path, setup, PRELUDE, program)
    assert (added, jobs) == ("waiting", "6")
    assert ["was forked while its parent had" in text for text in refusals] == [True] * 3
    assert files.count("jobs.db-wal") == 2


@pytest.mark.parametrize("hooks", ["", WITHOUT_HOOKS], ids=["with hooks", "without hooks"])
def test_a_child_gets_no_empty_queue_in_place_of_its_parents_in_memory(tmp_path, hooks):
    program = """
        from bunqueue_py import Queue, configure, get_default_manager
        queue = Queue("q")

        def add_to_own():
            configure()
            return Queue("q").add("n").state

        steps = lambda: queue.add("n"), lambda: get_default_manager().push("q"), add_to_own
        next_step = fork(*steps)
        for _ in steps:
            next_step()
    """
    lines = run(tmp_path, hooks, PRELUDE, program)
    assert [line.split()[0] for line in lines] == ["ForkedManagerError"] * 2 + ["waiting"]


def test_a_daemon_keeps_the_durable_jobs_of_other_processes(tmp_path):
    program = """
        def close_descriptors():
            for number in map(int, os.listdir("/proc/self/fd")):
                if "jobs.db" in os.path.realpath(f"/proc/self/fd/{number}"):
                    os.close(number)

        with QueueManager("jobs.db", share=True) as manager:
            manager.push("q", durable=True)
            next_step = fork(close_descriptors, lambda: manager.push("q") and manager.close())
            next_step()
        add_five_elsewhere()
        next_step()
        print(count())
    """
    assert run(tmp_path, PRELUDE, program) == ["None", "True", "7"]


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


def test_a_child_with_a_connection_to_a_deleted_log_does_not_own_the_file(tmp_path):
    """The next owner would trust the outdated `-shm` file of a reader that stays connected."""
    program = """
        with QueueManager("jobs.db"), closing(connect()):
            next_step = fork(add_as_owner)
        next_step()
        print(add_as_owner())
    """
    refusal, jobs = run(tmp_path, PRELUDE, program)
    assert "Open the file in another process" in refusal
    assert jobs == "1"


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
