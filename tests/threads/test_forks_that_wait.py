"""A fork waits for threads that use a file, but must not hold them up, or wait for idle ones."""

import pytest

from tests.threads.test_program_start import run

pytestmark = [pytest.mark.slow, pytest.mark.posix]


def test_commits_continue_while_a_fork_waits_for_another_manager(tmp_path):
    program = """
        import os, threading
        from bunqueue_py import QueueManager, SqliteStorage
        from bunqueue_py._util import forks

        forks.WAIT_S = 3600
        manager = QueueManager("jobs.db")
        opening, forking = threading.Event(), threading.Event()

        class Slow(SqliteStorage):
            def open(self, *args):
                opening.set()
                forking.wait()
                threading.Event().wait(0.1)  # The fork begins to wait.
                manager.push("q", durable=True)
                return super().open(*args)

        threading.Thread(target=lambda: QueueManager(Slow("other.db")).close()).start()
        opening.wait()
        os.register_at_fork(before=forking.set)
        if not os.fork():
            os._exit(0)
        os.wait()
        assert manager.counts().waiting == 1
    """
    run(tmp_path, program)


@pytest.mark.parametrize("share", [False, "join"])
def test_a_fork_does_not_wait_for_a_manager_that_waits_for_the_owner(tmp_path, share):
    program = f"""
        import os, threading
        from bunqueue_py import QueueManager, SqliteStorage
        from bunqueue_py._util import forks
        from bunqueue_py.clock import SystemClock

        forks.WAIT_S = 3600
        waiting = threading.Event()

        class Clock(SystemClock):
            def wait(self, *args):
                waiting.set()
                return super().wait(*args)

        def open_second():
            storage = SqliteStorage("jobs.db", lock_timeout=3600)
            QueueManager(storage, share={share!r}, clock=Clock())

        owner = None if {share!r} else QueueManager("jobs.db")
        threading.Thread(target=open_second, daemon=True).start()
        waiting.wait()
        if not os.fork():
            os._exit(0)
        assert os.wait()[1] == 0
    """
    run(tmp_path, program)


def test_commits_continue_after_ctrl_c_during_a_fork(tmp_path):
    program = """
        import _thread, logging, os, signal

        # The signal is handled in the next hook that is written in Python, which is the library's.
        signal.signal(signal.SIGINT, signal.default_int_handler)
        os.register_at_fork(after_in_parent=_thread.interrupt_main)
        from bunqueue_py import QueueManager

        with QueueManager("jobs.db") as manager:
            if not os.fork():
                os._exit(0)
            os.wait()
            manager.push("q", durable=True)
    """
    run(tmp_path, program)
