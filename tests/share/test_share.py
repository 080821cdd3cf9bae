"""Several processes with one file: `share=True`."""

from __future__ import annotations

import asyncio
import os
import socket
import sqlite3
import tempfile
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from bunqueue_py import (
    Ack,
    Backoff,
    FlowNode,
    FlowProducer,
    ManagerClosedError,
    ManagerConfig,
    PickleSerializer,
    Queue,
    QueueEvents,
    QueueManager,
    RateLimited,
    SqliteStorage,
    StorageError,
    StorageLockedError,
    ValidationError,
    WaitTimeoutError,
    Worker,
    steps,
)
from bunqueue_py.share import channel, links, sharing, sockets, takeover
from tests.share.programs import Program, impatient, program
from tests.support.waiting import TIMEOUT, Gate, until

pytestmark = pytest.mark.slow


def double(job: Any) -> int:
    return int(job.data) * 2


OWNER_THAT_WRITES_LATE = """
storage = SqliteStorage(path, flush_interval=600, max_lag=3600)
manager = QueueManager(storage, share=True, config=ManagerConfig(allow_private_webhooks=True))
manager.push("first"); manager.flush()
say("open"); input()
"""


@pytest.fixture(autouse=True)
def patience(monkeypatch: pytest.MonkeyPatch) -> None:
    """On a busy machine, a process may need more than a second to reconnect to a new owner,
    and its listeners would miss events."""
    monkeypatch.setattr(takeover, "RECONNECT_S", 10)


@pytest.fixture
def owner(path: Path) -> Iterator[Program]:
    """A process that owns the file and does nothing else."""
    with program(path, "manager = QueueManager(path, share=True); say('open'); input()") as started:
        assert started.read() == "open"
        yield started


@pytest.fixture
def manager(owner: Program, path: Path) -> Iterator[QueueManager]:
    """A manager in this process that is connected to `owner`."""
    with QueueManager(path, share=True) as joined:
        yield joined


def test_jobs_of_one_process_run_in_another(path: Path) -> None:
    with QueueManager(path, share=True) as manager:
        jobs = Queue("sums", manager)
        code = """
        with QueueManager(path, share=True) as manager:
            with Worker(Queue("sums", manager), lambda job: [os.getpid(), job.data]):
                input()
        """
        with program(path, code) as other:
            assert jobs.add("add", {"x": 1}).result(TIMEOUT) == [other.pid, {"x": 1}]
            assert manager.health().joined == (other.pid,)
            assert f"owned by process {os.getpid()}, joined by {other.pid}" in repr(manager)
            [worker] = manager.workers.list()
            assert worker.pid == other.pid
            other.go_on()
            until(lambda: not manager.workers.list(), "the worker has left")


@pytest.mark.parametrize("executor", ["thread", "process"])
def test_every_executor_works_in_a_connected_process(manager: QueueManager, executor: Any) -> None:
    jobs = Queue("q", manager)
    with Worker(jobs, double, concurrency=2, executor=executor):
        added = jobs.add_bulk([("job", n) for n in range(50)])
        assert [job.result(TIMEOUT) for job in added] == [n * 2 for n in range(50)]
    assert jobs.counts().completed == 50


def test_coroutines_work_in_a_connected_process(manager: QueueManager) -> None:
    async def handler(job: Any) -> int:
        await asyncio.sleep(0)
        return int(job.data) + 1

    async def main() -> None:
        jobs = Queue("q", manager)
        added = await manager.aio.push("q", 1)
        held = await manager.aio.pull("q", timeout=5)
        assert held == added
        assert (await manager.aio.ack(held, 5)).applied
        assert await added == 5
        async with Worker(jobs, handler, concurrency=10):
            many = jobs.add_bulk([("job", n) for n in range(50)])
            assert await asyncio.gather(*many) == [n + 1 for n in range(50)]

    asyncio.run(main())


def test_a_coroutine_that_is_cancelled_while_it_pulls_takes_no_job(manager: QueueManager) -> None:
    async def main() -> None:
        waits = asyncio.ensure_future(manager.aio.pull("q", timeout=60))
        await asyncio.sleep(0.2)
        waits.cancel()
        with pytest.raises(asyncio.CancelledError):
            await waits

    asyncio.run(main())
    job = manager.push("q", 1)
    # This pull needs a timeout, because the owner may hand the job to the cancelled pull before it
    # hears of the cancellation.
    assert manager.pull("q", timeout=TIMEOUT) == job


def test_flows_events_and_schedules_work_in_a_connected_process(manager: QueueManager) -> None:
    jobs, seen = Queue("q", manager), []
    with QueueEvents(jobs) as events, Worker(jobs, lambda job: job.name):
        events.on("completed", lambda event: seen.append(event.result))
        flow = FlowProducer(manager).add(
            FlowNode(jobs, "parent", children=[FlowNode(jobs, "child")])
        )
        assert flow.job.result(TIMEOUT) == "parent"
        until(lambda: seen == ["child", "parent"], "both events have come")
        jobs.schedulers.upsert("tick", every=0.1, limit=2)
        until(lambda: len(seen) == 4, "the scheduler has run twice")
    assert manager.stats().queues["q"].counts.completed == 4


def test_runs_of_a_killed_process_are_lost_immediately(path: Path) -> None:
    with QueueManager(path, share=True) as manager:
        code = """
        manager = QueueManager(path, share=True)
        Worker("q", lambda job: (say("runs"), time.sleep(60)), manager=manager).start()
        time.sleep(60)
        """
        with program(path, code) as other:
            job = manager.push("q", attempts=2, backoff=0)
            assert other.read() == "runs"
            other.kill()
            until(lambda: job.refresh().state == "waiting", "the job waits again")
        assert (job.attempts_made, job.stall_count) == (1, 1)
        assert f"process {other.pid}" in str(job.error)
        until(lambda: manager.health().joined == (), "the owner knows that it is gone")


@pytest.mark.parametrize("on_loop", [False, True])
def test_outcomes_are_kept_while_the_owner_is_frozen(
    owner: Program, on_loop: bool, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest
) -> None:
    monkeypatch.setattr(links, "WARN_AFTER_S", 0.1)  # how often a waiting call checks its timeout
    manager = request.getfixturevalue("manager")
    gate, events = Gate(), []

    def handler(job: Any) -> None:
        gate(job)
        if job.name != "returns":
            raise RateLimited(3600) if job.name == "limited" else ValueError()

    async def coroutine(job: Any) -> None:
        await asyncio.to_thread(handler, job)

    jobs = [manager.push("q", name=name, backoff=3600) for name in ("returns", "limited", "raises")]
    errors: list[BaseException] = []
    with Worker(
        "q", coroutine if on_loop else handler, manager=manager, concurrency=3, lock_duration=600
    ) as worker:
        worker.on("error", errors.append)
        worker.on("completed", lambda *_: events.append("completed"))
        worker.on("failed", lambda job, error, will_retry: events.append(f"retry: {will_retry}"))
        gate.await_begun(3)
        worker.pause()
        with owner.frozen(), impatient(manager):
            gate.open.set()
            until(lambda: len(errors) >= 3 and len(events) == 2, "no call was answered")
        until(lambda: not manager.counts("q").active, "all outcomes have arrived")
    assert sorted(events) == ["completed", "retry: True"]
    assert [job.refresh().attempts_made for job in jobs[1:]] == [0, 1]
    assert jobs[0].refresh().state == "completed"


def test_a_frozen_process_loses_its_locks_when_its_worker_is_removed(path: Path) -> None:
    config = ManagerConfig(worker_stale_after=1, worker_removed_after=2)
    with QueueManager(path, share=True, config=config) as manager:
        code = """
        manager = QueueManager(path, share=True)
        def handler(job): say("runs"); time.sleep(60)
        Worker("q", handler, manager=manager, lock_duration=0.5).start()
        time.sleep(60)
        """
        with program(path, code) as other:
            job = manager.push("q", attempts=2, backoff=0)
            assert other.read() == "runs"
            with other.frozen():
                until(lambda: job.refresh().stall_count, "the lock has expired")
            assert "no heartbeat for 2 s" in job.error


@pytest.mark.posix
@pytest.mark.parametrize("owns", [True, False])
def test_a_forked_child_connects_to_the_owner_automatically(path: Path, owns: bool) -> None:
    code = f"""
    first = QueueManager(path, share=True) if {not owns} else None
    if first is None or os.fork() == 0:
        manager = QueueManager(path, share=True)
        jobs = Queue("q", manager)
        jobs.add("parent", 1)
        if os.fork() == 0:
            with Worker(jobs, lambda job: job.data + 1):
                say(jobs.add("child", 2).result(60), len(jobs))
            manager.close()
            os._exit(0)
        os.wait()
        say(jobs.counts().completed)
        manager.close()
    else:
        os.wait()
        first.close()
    """
    with program(path, code) as other:
        assert other.read() == "3 0"
        assert other.read() == "2"
        assert other.process.wait(TIMEOUT) == 0


def test_when_the_owner_dies_another_process_owns_the_file(owner: Program, path: Path) -> None:
    with QueueManager(path, share=True) as manager:
        jobs = Queue("q", manager)
        started, go_on = threading.Event(), threading.Event()

        def handler(job: Any) -> str:
            started.set()
            assert go_on.wait(TIMEOUT)
            return "done"

        with Worker(jobs, handler):
            running = jobs.add("first")
            assert started.wait(TIMEOUT)
            owner.process.kill()
            owner.process.wait()
            assert jobs.add("second").state == "waiting"
            assert manager.health().owner == os.getpid()
            go_on.set()
            assert running.result(TIMEOUT) == "done"
            assert running.refresh().attempts_made == running.stall_count == 0
            jobs.wait_until_empty(TIMEOUT)
        assert jobs.counts().completed == 2


def test_a_handler_continues_when_the_owner_closes(owner: Program, path: Path) -> None:
    runs, begun, may_end = [], threading.Event(), threading.Event()

    def handler(job: Any) -> str:
        runs.append(job.id)
        begun.set()
        may_end.wait(TIMEOUT)
        return "done"

    with (
        QueueManager(path, share=True) as one,
        QueueManager(path, share=True) as two,
        Worker(Queue("q", one), handler),
        Worker(Queue("q", two), handler),
    ):
        job = one.push("q", 1)
        assert begun.wait(TIMEOUT)
        owner.go_on()
        owner.process.wait(TIMEOUT)
        # the next owner has heard of the run, and hands out jobs again
        assert two.push("other", 1) == two.pull("other", timeout=TIMEOUT)
        may_end.set()
        assert job.result(TIMEOUT) == "done"
    assert runs == [job.id]


def test_a_manager_that_closes_while_it_takes_over_frees_the_file(
    owner: Program, path: Path
) -> None:
    with QueueManager(path, share=True) as manager:
        manager.push("q", 1)
        owner.kill()
        manager.push("q", 2)
    with QueueManager(path) as alone:
        assert alone.counts("q").waiting == 2


def test_calls_from_a_join_only_process_wait_for_the_next_owner(owner: Program, path: Path) -> None:
    with QueueManager(path, share="join") as manager:
        jobs = Queue("q", manager)
        jobs.add("first", durable=True)
        owner.kill()
        with (
            impatient(manager),
            pytest.raises(StorageError, match="has finished loading") as raised,
        ):
            jobs.add("second")
        assert raised.value.accepted
        with QueueManager(path, share=True) as successor:
            until(lambda: successor.counts("q").waiting == 2, "both jobs are there")


def test_a_frozen_owner_is_not_replaced_and_gets_the_calls_later(
    owner: Program,
    manager: QueueManager,
    caplog: pytest.LogCaptureFixture,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    jobs = Queue("q", manager)
    first = jobs.add("first")
    monkeypatch.setattr(links, "WARN_AFTER_S", 0.05)
    silent = f"process {owner.pid}.*has not answered"
    # The second small add has to open a new connection, and the large add fills the socket's
    # buffer.
    for sizes in ((1, 1), (900_000,)):
        with owner.frozen(), impatient(manager):
            for size in sizes:
                with pytest.raises(StorageError, match=silent) as raised:
                    jobs.add("later", "x" * size)
                assert raised.value.accepted
            with pytest.raises(StorageError, match=silent):
                first.result(timeout=0.01)
            assert len(sizes) == 1 or caplog.text.count("does not answer") == 1
        until(lambda: jobs.counts().waiting >= 3, "the small jobs have come in")
    until(lambda: jobs.counts().waiting == 4, "each job has come in once")


def test_connecting_to_a_frozen_owner_fails_after_the_answer_timeout(
    owner: Program, path: Path
) -> None:
    with owner.frozen(), pytest.raises(StorageLockedError, match=r"not answered for 0\.1 s"):
        QueueManager(SqliteStorage(path, answer_timeout=0.1), share=True)


def test_a_join_only_process_never_owns_the_file_and_waits_for_an_owner(path: Path) -> None:
    storage = SqliteStorage(path, lock_timeout=0.1)
    with pytest.raises(StorageLockedError, match=r'no process has opened .* share="join"'):
        QueueManager(storage, share="join")
    assert not path.exists()
    found: list[int] = []

    def join() -> None:
        with QueueManager(path, share="join") as joined:
            found.append(joined.counts("q").waiting)

    thread = threading.Thread(target=join)
    thread.start()
    with QueueManager(path, share=True) as manager:
        manager.push("q")
        thread.join(TIMEOUT)
    assert found in ([0], [1])


def test_features_that_cannot_be_shared_are_refused_with_an_alternative(path: Path) -> None:
    with pytest.raises(ValidationError, match="share requires a file"):
        QueueManager(share=True)
    with pytest.raises(ValidationError, match="leave background=True"):
        QueueManager(path, share=True, background=False)
    with pytest.raises(ValidationError, match='share must be True, False or "join", not 3'):
        QueueManager(path, share=3)  # type: ignore[arg-type]
    with program(path, "with QueueManager(path): say('open'); input()") as other:
        assert other.read() == "open"
        with pytest.raises(StorageLockedError, match="share=True there"):
            QueueManager(path, share=True)
        with pytest.raises(StorageLockedError, match="share=True in both"):
            QueueManager(path)


def test_another_serializer_or_version_is_refused(
    owner: Program, path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    config = ManagerConfig(serializer=PickleSerializer(allow_unsafe=True))
    with pytest.raises(
        StorageLockedError, match="uses the serializer 'json', and this one 'pickle'"
    ):
        QueueManager(path, share=True, config=config)
    monkeypatch.setattr(sharing, "PROTOCOL", 999)
    monkeypatch.setattr(sharing, "VERSION", "9.9")
    with pytest.raises(StorageLockedError, match=r"this one 9\.9 \(protocol 999, .* incompatible"):
        QueueManager(SqliteStorage(path, lock_timeout=0.05), share=True)


def test_a_warning_names_settings_that_differ_from_those_of_the_owner(
    owner: Program, path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    with QueueManager(path, share=True, config=ManagerConfig(circuit_failures=7)):
        pass
    (warning,) = [text for text in caplog.messages if "ManagerConfig" in text]
    assert f"process {owner.pid} applies" in warning
    assert warning.endswith(": circuit_failures=5, not 7")


def test_the_default_manager_shares_the_file_that_the_environment_names(
    owner: Program, path: Path
) -> None:
    made = {"BUNQUEUE_DATA_PATH": str(path), "BUNQUEUE_SHARE": "join"}
    for code in (
        "manager = get_default_manager()",
        "configure(path, share=True); manager = get_default_manager()",
    ):
        with program(path, f"{code}; say(manager.health().owner)", **made) as other:
            assert other.read() == str(owner.pid)


def test_a_refusal_names_the_variable_that_shares_the_file(owner: Program, path: Path) -> None:
    code = """
    try:
        get_default_manager()
    except StorageError as error:
        say(error)
    """
    with program(path, code, BUNQUEUE_DATA_PATH=str(path)) as other:
        assert "BUNQUEUE_SHARE=1" in other.read()


def test_a_bad_value_in_the_environment_is_named(path: Path) -> None:
    made = {"BUNQUEUE_DATA_PATH": str(path), "BUNQUEUE_SHARE": "yes"}
    code = """
    try:
        get_default_manager()
    except ValidationError as error:
        say(error)
    """
    with program(path, code, **made) as other:
        assert "BUNQUEUE_SHARE must be 1, or \"join\", not 'yes'" in other.read()


@pytest.mark.posix
def test_a_socket_left_by_a_dead_process_is_replaced(owner: Program, path: Path) -> None:
    owner.process.kill()
    owner.process.wait()
    left = Path(sockets.socket_path(str(path)))
    assert left.is_socket()
    with QueueManager(path, share=True) as manager, QueueManager(path, share=True) as joined:
        manager.push("q")
        assert joined.counts("q").waiting == 1
    assert not left.exists()


@pytest.mark.posix
def test_a_folder_that_does_not_support_sockets_is_named(
    path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: Any) -> None:
        raise OSError(95, "Operation not supported")

    monkeypatch.setattr(socket.socket, "bind", refuse)
    with pytest.raises(
        StorageError, match="Put the file on a local disk, or open it without share"
    ):
        QueueManager(path, share=True)
    monkeypatch.undo()
    QueueManager(path).close()


@pytest.mark.parametrize(
    "sent",
    [
        b"",
        b"GET / HTTP/1.1\r\n\r\n",
        b"bunq\xff\xff\xff\xff\xff\xff\xff\xff",
        b"bunq\0\0\0\7\0\0\0\0[[",
        b"bunq\0\0\0\2\0\0\0\0[]",
        b"bunq\0\0\0\2\0\0\0\0{}",
        pytest.param(b"bunq\0\1\0\0\0\0\0\0" + b"[" * 65_536, id="nested"),
    ],
)
@pytest.mark.posix
def test_invalid_messages_close_the_connection_and_do_not_affect_the_owner(
    manager: QueueManager, path: Path, sent: bytes
) -> None:
    with socket.socket(socket.AF_UNIX) as stranger:
        with sockets._address(sockets.socket_path(str(path))) as address:
            stranger.connect(address)
        stranger.sendall(sent)
        stranger.shutdown(socket.SHUT_WR)
        assert stranger.recv(1) == b""
    assert manager.push("q", 1).data == 1


@pytest.mark.parametrize("odd", ["", "a b", "two\nlines", "\n", "Köln"])
def test_lists_of_strings_are_transferred_unchanged(
    manager: QueueManager, path: Path, odd: str
) -> None:
    with QueueManager(path, share="join") as joined:
        joined.push_batch("q", [("job", n) for n in range(6)])
        acks = [Ack(job.id, token=job.token) for job in joined.pull_batch("q", 6)]
        acks[2] = acks[2]._replace(token=odd or None)
        reasons = [outcome.reason for outcome in joined.ack_batch(acks)]
        assert reasons == [None, None, "not_issued", None, None, None]
        tags = ["a", "b", odd or "c", "d", "e"]
        assert joined.push("q", tags=tags).tags == manager.push("q", tags=tags).tags


@pytest.mark.posix
def test_a_path_may_be_longer_than_the_address_of_a_socket(tmp_path: Path) -> None:
    folder = tmp_path / ("a" * max(1, 175 - len(str(tmp_path))))
    folder.mkdir()
    path = folder / ("c" * 90)
    assert len(str(path)) >= 267
    with QueueManager(path, share=True) as manager, QueueManager(path, share=True) as joined:
        job = joined.push("q", 5)
        assert manager.pull("q") == job
    assert not list(folder.glob("*.sock"))


def test_an_oversized_message_is_refused_and_has_no_effect(
    path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(channel, "MAX_BYTES", 10_000)
    with QueueManager(path, share=True) as first, QueueManager(path, share=True) as joined:
        with pytest.raises(ValidationError, match="split it into several calls"):
            joined.push("q", "x" * 10_000)
        first.push_batch("q", [("job", "x" * 6_000)] * 2)
        with pytest.raises(ValidationError, match="split it into several calls"):
            joined.pull_batch("q", 2)
        first.close()
        assert joined.counts("q").waiting == 2


@pytest.mark.posix
@pytest.mark.skipif(not hasattr(os, "geteuid") or os.geteuid() != 0, reason="needs root")
@pytest.mark.parametrize(("user", "mode"), [(0, 0o644), (0, 0o666), (65534, 0o600)])
def test_another_user_can_share_the_file_only_with_write_permission(user: int, mode: int) -> None:
    may = (user, mode) != (0, 0o644)
    code = f"""
    # imports what the other user may not read
    with QueueManager(path + "2", share=True) as one, QueueManager(path + "2", share=True) as two:
        two.push("q"), two.health(), one.close(), two.health()
    os.setgid(65534); os.setuid(65534)
    try: manager = QueueManager(path, share={may or "join"!r})
    except StorageError as error: sys.exit(say(error))
    say(manager.push("q", 1).data); input()
    say(manager.health().owner)
    """
    with tempfile.TemporaryDirectory() as folder:
        if not all(above.stat().st_mode & 1 for above in Path(folder).parents):
            pytest.skip("other users cannot reach the temporary folder")
        os.chmod(folder, 0o777)
        path = Path(folder) / "jobs.db"
        QueueManager(path).close()
        os.chown(path, user, -1)
        path.chmod(mode)
        with QueueManager(path, share=True) as manager, program(path, code) as other:
            if not may:
                assert "this user may not write to it" in other.read()
                return
            assert other.read() == "1"
            manager.close()
            other.go_on()
            assert other.read() == str(other.pid)


def test_a_default_socket_timeout_closes_no_connection(path: Path) -> None:
    code = """
    import socket; socket.setdefaulttimeout(0.01)
    manager = QueueManager(path, share=True); time.sleep(0.1); say("open"); input()
    """
    with program(path, code) as owner:
        owner.read()
        with QueueManager(path, share="join") as manager:
            assert manager.pull("q", timeout=0.05) is None


# -- two versions ----------------------------------------------------------------------------------


def test_a_new_version_waits_for_the_old_owner_to_exit_and_logs_it(
    owner: Program, path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(sharing, "PROTOCOL", 999)
    with ThreadPoolExecutor() as pool:
        opens = pool.submit(QueueManager, path, share=True)
        until(lambda: opens.done() or "This process is waiting" in caplog.text, "it says so")
        owner.go_on()
        with opens.result() as manager:
            assert manager.health().owner == os.getpid()
    assert caplog.text.count("This process is waiting") == 1


@pytest.mark.parametrize("timeout", [None, TIMEOUT])
def test_lock_timeout_waits_for_an_owner_that_does_not_share(path: Path, timeout: Any) -> None:
    with ThreadPoolExecutor() as pool:
        with QueueManager(path):
            opens = pool.submit(QueueManager, SqliteStorage(path, lock_timeout=timeout), share=True)
            threading.Event().wait(0.2)
        opens.result().close()


def test_a_call_survives_an_owner_of_another_version(
    path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(takeover, "RECONNECT_S", 0)
    with (
        ThreadPoolExecutor() as pool,
        QueueManager(path, share=True) as first,
        QueueManager(path, share="join") as joined,
    ):
        first.close()
        adds = pool.submit(joined.push, "q", 1)
        with monkeypatch.context() as patch:
            patch.setattr("bunqueue_py.share.server.PROTOCOL", 999)
            with QueueManager(path, share=True):
                until(lambda: "versions are incompatible" in caplog.text, "it is refused")
        with QueueManager(path, share=True) as last:
            assert adds.result().id == last.pull("q").id


# -- what goes on through a takeover ---------------------------------------------------------------


async def begin_to_await_a_job(manager: QueueManager) -> asyncio.Future[Any]:
    job = manager.push("q", 1)
    waits = asyncio.ensure_future(manager.aio.wait_for(job))
    with pytest.raises(WaitTimeoutError):  # meanwhile the owner hears of the first wait
        await manager.aio.wait_for(job, timeout=0.05)
    return waits


def test_a_coroutine_gets_its_result_in_the_process_that_takes_over(
    owner: Program, manager: QueueManager
) -> None:
    async def main() -> None:
        waits = await begin_to_await_a_job(manager)
        owner.kill()
        manager.ack(manager.pull("q"), "done")
        assert await asyncio.wait_for(waits, TIMEOUT) == "done"

    asyncio.run(main())


def test_a_waiting_coroutine_ends_when_its_manager_closes(manager: QueueManager) -> None:
    async def main() -> None:
        waits = await begin_to_await_a_job(manager)
        manager.close()
        with pytest.raises(ManagerClosedError):
            await asyncio.wait_for(waits, TIMEOUT)

    asyncio.run(main())


def test_a_handler_can_be_cancelled_after_a_takeover(owner: Program, manager: QueueManager) -> None:
    seen = []

    def handler(job: Any) -> None:
        seen.append(job.cancelled)
        seen.append(job.cancelled.wait(TIMEOUT))

    with Worker(Queue("q", manager), handler) as worker:
        job = manager.push("q", attempts=1)
        until(lambda: seen, "the handler runs")
        owner.kill()
        assert worker.cancel(job.id)
        until(lambda: len(seen) == 2, "the handler has ended")
    assert seen[1]


def test_a_coroutine_is_cancelled_although_the_owner_exits_before_its_notice(path: Path) -> None:
    began = threading.Event()
    stopped = threading.Event()
    events = []

    async def handler(job: Any) -> None:
        began.set()
        try:
            await asyncio.Event().wait()
        finally:
            stopped.set()

    with QueueManager(path, share=True) as first, QueueManager(path, share=True) as joined:
        joined.backend.calls.link._notify = lambda *notice: None
        with Worker(Queue("q", joined), handler, close_timeout=0) as worker:
            worker.on("cancelled", events.append)
            job = joined.push("q")
            assert began.wait(TIMEOUT)
            assert joined.cancel(job)
            first.close()
            assert stopped.wait(TIMEOUT)
            until(lambda: events, "the worker has emitted the event")
    assert events == [job]


def test_a_run_that_ended_before_its_process_took_over_sees_the_reason(path: Path) -> None:
    with QueueManager(path, share=True) as first, QueueManager(path, share=True) as joined:
        joined.push("q")
        run = joined.pull("q")
        assert first.cancel(run.id)
        first.close()
        until(lambda: joined.health().owner == os.getpid(), "the process has taken over")
        assert run.cancelled.reason == "cancelled"


def test_the_group_concurrency_of_a_worker_still_applies_after_a_takeover(path: Path) -> None:
    gate = Gate()
    with QueueManager(path, share=True) as first, QueueManager(path, share="join") as joined:
        Worker(Queue("q", joined), gate, group_concurrency=1).start()
        first.close()
        with QueueManager(path, share=True) as second:
            second.push("q", group="g"), second.push("q", group="g")
            gate.await_begun()
            pulled = second.pull("q")
            gate.open.set()
            joined.close()
    assert pulled is None


def test_a_handler_delivers_its_result_when_all_processes_close_at_once(path: Path) -> None:
    gate = Gate()
    with QueueManager(path, share=True) as first, QueueManager(path, share=True) as second:
        worker = Worker(Queue("q", second), gate, close_timeout=TIMEOUT).start()
        job = first.push("q", 7)
        gate.await_begun()
        with ThreadPoolExecutor() as pool:
            closes = pool.submit(second.close)
            until(lambda: not worker.is_running, "it waits for the handler")
            first.close()
            threading.Event().wait(0.1)
            gate.open.set()
            assert closes.result()
    with QueueManager(path) as alone:
        assert alone.get_result(job.id) == 7


def test_a_waiting_claim_sends_no_stale_worker_metrics_to_the_next_owner(path: Path) -> None:
    gate = Gate()
    with (
        QueueManager(path, share=True) as first,
        QueueManager(path, share="join") as joined,
        Worker(Queue("a", joined), gate, name="a"),
    ):

        def figures() -> list[tuple[int, int]]:
            return [(w.active, w.processed) for w in joined.workers.list() if w.name == "a"]

        joined.push("a")
        gate.await_begun()
        with Worker(Queue("b", joined), double):
            until(lambda: first.backend.others_wait("b"), "its claim waits")
            gate.open.set()
            until(lambda: figures() == [(0, 1)], "the job is done")
            first.close()
            with QueueManager(path, share=True) as second:
                until(lambda: second.backend.others_wait("b"), "its claim waits again")
                assert figures() == [(0, 1)]


def test_a_worker_closes_without_an_owner(path: Path) -> None:
    storage = SqliteStorage(path, answer_timeout=3600)
    with QueueManager(path, share=True) as first, QueueManager(storage, share="join") as joined:
        Worker(Queue("q", joined), double, group_concurrency=1).start()
        joined.push("other")
        first.close()
        assert joined.close(TIMEOUT)


def test_a_handler_is_notified_of_the_close_while_there_is_no_owner(path: Path) -> None:
    began, go_on, reasons = threading.Event(), threading.Event(), []

    def handler(job: Any) -> None:
        began.set()
        go_on.wait(TIMEOUT)
        reasons.append(job.cancelled.reason)

    with QueueManager(path, share=True) as first, QueueManager(path, share="join") as joined:
        worker = Worker(Queue("q", joined), handler).start()
        joined.push("q")
        assert began.wait(TIMEOUT)
        first.close()
        with impatient(joined):
            assert not worker.close(timeout=0)
        go_on.set()
        until(lambda: reasons, "the handler has asked")
        assert reasons == ["closing"]
        with QueueManager(path, share=True):
            joined.close()


@pytest.mark.parametrize("is_async", [False, True])
def test_a_worker_survives_a_long_time_without_an_owner(path: Path, is_async: bool) -> None:
    async def handler(job: Any) -> int:
        return double(job)

    with QueueManager(path, share=True) as first, QueueManager(path, share="join") as joined:
        Worker(Queue("q", joined), handler if is_async else double).start()
        first.close()
        with impatient(joined):
            threading.Event().wait(0.2)
        with QueueManager(path, share=True) as second:
            assert second.push("q", 2).result(TIMEOUT) == 4
            joined.close()


def test_close_reports_calls_that_no_owner_has_answered(path: Path) -> None:
    with program(path, OWNER_THAT_WRITES_LATE) as owner:
        owner.read()
        manager = QueueManager(path, share="join")
        manager.push("q", "answered")
    until(lambda: "no process" in repr(manager), "it has noticed the owner's death")
    with impatient(manager):
        with pytest.raises(StorageError, match="as soon as"):
            manager.push("q", "unanswered")
        with pytest.raises(StorageError, match="1 of the last calls may not be"):
            manager.close()
    with QueueManager(path) as alone:
        assert [job.data for job in alone.get_jobs("q")] == ["answered"]


@pytest.mark.parametrize("call", ["flush", "close"])
def test_flush_and_close_wait_for_the_disk(path: Path, call: str) -> None:
    with program(path, OWNER_THAT_WRITES_LATE) as owner:
        owner.read()
        with (
            QueueManager(path, share="join") as manager,
            # On Windows, a read-only view would see the journal too.
            closing(sqlite3.connect(path)) as file,
        ):
            manager.push("q")
            assert ("q",) not in file.execute("SELECT queue FROM jobs").fetchall()
            getattr(manager, call)()
            assert ("q",) in file.execute("SELECT queue FROM jobs").fetchall()


def test_a_completed_and_deleted_job_does_not_return_when_the_owner_closes(path: Path) -> None:
    storage = SqliteStorage(path, flush_interval=600, max_lag=3600)
    with QueueManager(storage, share=True) as first, QueueManager(path, share=True) as second:
        first.push("first"), first.flush()
        second.push("q", remove_on_complete=True)
        first.ack(first.pull("q"))
        first.close()
        assert second.pull("q") is None


def test_a_drain_and_a_webhook_survive_the_death_of_the_owner(path: Path) -> None:
    with program(path, OWNER_THAT_WRITES_LATE) as owner:
        owner.read()
        with QueueManager(path, share=True) as manager:
            manager.push("q")
            assert manager.drain("q") == 1
            with socket.create_server(("127.0.0.1", 0)) as server:
                url = f"http://127.0.0.1:{server.getsockname()[1]}/"
                hook = manager.webhooks.add(url, "job.failed", queue="unused")
            owner.kill()
            assert [found.id for found in manager.webhooks.list()] == [hook]
            assert manager.drain("q") == 0


def test_a_parent_continues_if_the_dead_owner_had_run_its_child(path: Path) -> None:
    code = OWNER_THAT_WRITES_LATE + "manager.ack(manager.pull('children')); input()"
    with program(path, code) as owner:
        owner.read()
        with QueueManager(path, share=True) as manager:
            FlowProducer(manager).add(FlowNode("q", "p", children=[FlowNode("children", "c")]))
            owner.go_on()
            parent = manager.pull("q", timeout=TIMEOUT)
            owner.kill()
            parent.log("goes on")
            assert manager.ack(parent).applied


@pytest.mark.posix
def test_the_death_of_an_owner_is_detected_even_if_its_forked_child_is_alive(path: Path) -> None:
    code = """
    manager = QueueManager(path, share=True); say("open"); input()
    if os.fork() == 0: say("forked")
    sys.stdin.read(); os._exit(0)
    """
    with program(path, code) as owner:
        owner.read()
        with QueueManager(path, share=True) as manager:
            owner.go_on()
            owner.read()
            owner.kill()
            until(lambda: manager._sharing._owned, "it has taken over without a call")


class Throttled(Exception):
    hours = 1


def by_error(attempt: int, error: Any) -> float:
    """A back-off function in a module that the owner cannot import."""
    return attempt * error.hours * 3600


def test_a_worker_computes_a_custom_back_off_itself(manager: QueueManager) -> None:
    def handler(job: Any) -> None:
        if job.attempt == 3:
            # A stored step resets the count of failures, so the next back-off is 1 hour again.
            steps.run("progress", int)
        raise Throttled

    def hours_to_wait() -> int:
        return round((job.refresh().run_at - manager.now).total_seconds() / 3600)

    job = manager.push("q", attempts=5, backoff=Backoff.custom(by_error))
    manager.fail(manager.pull("q"), Throttled())
    waits = [hours_to_wait()]
    with Worker("q", handler, manager=manager):
        for attempts in (2, 3):
            job.promote()
            until(lambda n=attempts: job.refresh().attempts_made == n, "the attempt has failed")
            waits.append(hours_to_wait())
    assert waits == [1, 2, 1]


def test_a_config_with_a_field_of_its_own_connects_to_an_owner_that_lacks_it(path, caplog):
    @dataclass(frozen=True)
    class AppConfig(ManagerConfig):
        region: str | None = None

    with QueueManager(path, share=True), QueueManager(path, share="join", config=AppConfig()):
        assert caplog.messages == []
