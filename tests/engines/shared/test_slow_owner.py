"""A connected process logs one warning if its calls often wait for the owner's interpreter."""

import asyncio
import ctypes
import os
import select
import signal
import sqlite3
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress

import pytest

from bunqueue_py import QueueManager
from bunqueue_py.engines.shared.connected import slow_owner
from bunqueue_py.engines.shared.ipc.channel import Connection
from tests.engines.shared.programs import OWNER, program
from tests.support import ROOT
from tests.support.waiting import TIMEOUT, until

pytestmark = [pytest.mark.slow, pytest.mark.posix]

#: A function that is called through `PyDLL` keeps the GIL, as a long `json.loads` does.
BUSY_OWNER = """
import ctypes
manager = QueueManager(path, share=True)
say("open")
input()
while True:
    ctypes.PyDLL(None).usleep(150_000)
"""
#: This many slow calls would trigger the warning, if they counted.
ROUNDS = 7
#: Tests whose pings are slow too need more calls, since the pings take time to connect and to
#: pause.
LONG_ROUNDS = 25


@pytest.fixture(autouse=True)
def frequent_pings(monkeypatch):
    monkeypatch.setattr(slow_owner, "_PAUSE_S", 0.02)


@pytest.fixture
def warnings(caplog):
    return lambda: [text for text in caplog.messages if "calls often wait" in text]


@pytest.fixture
def prompt_pings(monkeypatch):
    """Starts to read the reply to a ping only when it has arrived, so that a busy machine cannot
    make the owner late. Returns the list of these replies. A series of pings does not run out."""
    receive_reply, replies = Connection.receive_reply, []

    def receive_after_arrival(connection):
        if "share-pings" not in threading.current_thread().name:
            return receive_reply(connection)
        with suppress(OSError, ValueError):  # Closing the manager closes the socket.
            select.select([connection._stream._socket], [], [], TIMEOUT)
        replies.append(receive_reply(connection))
        return replies[-1]

    monkeypatch.setattr(Connection, "receive_reply", receive_after_arrival)
    monkeypatch.setattr(slow_owner, "_PINGS", 1_000_000)
    return replies


@contextmanager
def connected(path, code, **environment):
    with program(path, code, **environment) as owner:
        assert owner.read() == "open"
        with QueueManager(path, share="join") as manager:
            yield manager, owner
            owner.kill()  # Closing would have to wait for a busy owner.


def call_until(call, condition):
    deadline = time.monotonic() + TIMEOUT
    while not condition():
        assert time.monotonic() < deadline
        call()


def test_a_busy_owner_is_named_once_with_the_documented_remedy(path, warnings):
    with connected(path, BUSY_OWNER) as (manager, owner):
        owner.go_on()
        call_until(lambda: manager.push("q"), warnings)
        for _ in range(ROUNDS):
            manager.push("q")
        (warning,) = warnings()
    page = (ROOT / "docs/guide/troubleshooting.md").read_text(encoding="utf-8")
    assert warning.replace(f"process {owner.pid},", "process 4711,") in " ".join(page.split())


def test_async_calls_name_a_busy_owner_too(path, warnings):
    with connected(path, BUSY_OWNER) as (manager, owner):
        owner.go_on()
        call_until(lambda: asyncio.run(manager.aio.push("q")), warnings)
    assert f"process {owner.pid}," in warnings()[0]


def test_a_keeper_is_not_the_remedy_for_a_slow_keeper(path, warnings):
    with connected(path, OWNER, BUNQUEUE_KEEPER="1") as (manager, parent):
        keeper = manager.health().owner
        assert keeper != parent.pid

        def push_to_a_suspended_keeper():
            os.kill(keeper, signal.SIGSTOP)
            resume = threading.Timer(0.25, os.kill, (keeper, signal.SIGCONT))
            resume.start()
            manager.push("q")
            resume.join()

        call_until(push_to_a_suspended_keeper, warnings)
    (warning,) = warnings()
    assert f"process {keeper}," in warning
    assert "overloaded machine" in warning
    assert "BUNQUEUE_KEEPER" not in warning


def test_waiting_for_a_job_or_the_disk_does_not_count(path, warnings, prompt_pings):
    def unlock():
        threading.Event().wait(0.15)
        try:
            # Pings start only after the first late reply, so the first round has none to wait for.
            if before := len(prompt_pings):
                until(
                    lambda: warnings() or len(prompt_pings) > before + 1,
                    "pings do not wait for the disk",
                )
        finally:
            other.rollback()

    with (
        connected(path, OWNER) as (manager, _),
        closing(sqlite3.connect(path, timeout=TIMEOUT, check_same_thread=False)) as other,
        ThreadPoolExecutor(1) as pool,
    ):
        for _ in range(ROUNDS):
            assert manager.pull("empty", timeout=0.12) is None
            other.execute("BEGIN IMMEDIATE")
            unlocking = pool.submit(unlock)
            manager.push("q", durable=True)
            unlocking.result()
        assert warnings() == []


def test_large_calls_do_not_count(path, warnings):
    with connected(path, BUSY_OWNER) as (manager, owner):
        owner.go_on()
        for _ in range(LONG_ROUNDS):
            manager.push_batch("q", [("job", number) for number in range(200)])
        assert warnings() == []


def test_waiting_for_the_gil_of_the_calling_process_does_not_count(
    path, warnings, prompt_pings, monkeypatch
):
    receive = Connection.receive

    def receive_after_losing_the_gil(connection):
        threading.Event().wait(0.01)  # A quick read could finish before the handler takes the GIL.
        return receive(connection)

    monkeypatch.setattr(Connection, "receive", receive_after_losing_the_gil)
    finished = threading.Event()

    def keep_the_gil():
        while not finished.is_set():
            ctypes.PyDLL(None).usleep(120_000)

    with connected(path, OWNER) as (manager, _):
        manager.push("q")
        handler = threading.Thread(target=keep_the_gil)
        handler.start()
        try:
            for _ in range(LONG_ROUNDS):
                manager.push("q")
            if prompt_pings:
                until(
                    lambda: warnings() or len(prompt_pings) >= ROUNDS, "enough pings for a warning"
                )
        finally:
            finished.set()
            handler.join()
        assert warnings() == []
