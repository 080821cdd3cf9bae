"""Behaviour that must not depend on the system, although Python's does."""

import asyncio
import os
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Callable
from contextlib import ExitStack
from datetime import datetime, timedelta
from pathlib import Path
from zoneinfo import ZoneInfo

import pytest

from bunqueue_py import (
    BunqueueError,
    Job,
    JsonSerializer,
    Queue,
    QueueManager,
    Recycle,
    StorageError,
    ValidationError,
    Worker,
)
from bunqueue_py.core.clock import elapsed
from bunqueue_py.testing import Harness

PATIENCE = 30


# -- Ctrl-C ----------------------------------------------------------------------------------------

Wait = Callable[[], object]


def for_result(queue: Queue, stack: ExitStack) -> Wait:
    job = queue.add("n")
    return lambda: job.result(timeout=PATIENCE)


def for_job(queue: Queue, stack: ExitStack) -> Wait:
    return lambda: queue.manager.pull(queue.name, timeout=PATIENCE)


def for_empty_queue(queue: Queue, stack: ExitStack) -> Wait:
    queue.add("n", delay=3600)
    stack.enter_context(Worker(queue, print))
    return lambda: queue.wait_until_empty(timeout=PATIENCE)


def for_handler(queue: Queue, stack: ExitStack, *, is_async: bool = False) -> Wait:
    started, may_end = threading.Event(), threading.Event()

    def handle(job: Job) -> None:
        started.set()
        may_end.wait(2 * PATIENCE)

    async def handle_async(job: Job) -> None:
        await asyncio.to_thread(handle, job)

    worker = Worker(queue, handle_async if is_async else handle).start()
    stack.callback(may_end.set)
    queue.add("n")
    assert started.wait(PATIENCE)
    return lambda: worker.close(PATIENCE)


def for_async_handler(queue: Queue, stack: ExitStack) -> Wait:
    return for_handler(queue, stack, is_async=True)


def for_postgres(queue: Queue, stack: ExitStack) -> Wait:
    pytest.importorskip("bunqueue_py.postgres.engine", exc_type=ImportError)
    port = stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1]
    address = f"postgresql://127.0.0.1:{port}/silent?connect_timeout={PATIENCE}"
    return lambda: QueueManager(address)


@pytest.mark.slow
@pytest.mark.parametrize(
    "prepare", [for_result, for_job, for_empty_queue, for_handler, for_async_handler, for_postgres]
)
def test_ctrl_c_interrupts_a_wait(prepare: Callable[[Queue, ExitStack], Wait]) -> None:
    # Windows handles Ctrl-C on another thread, and does not wake the main thread. The timer
    # imitates that on every platform, by raising the signal on its own thread.
    ctrl_c = threading.Timer(0.2, signal.raise_signal, [signal.SIGINT])
    with QueueManager() as manager, ExitStack() as stack:
        wait = prepare(Queue("q", manager), stack)
        stack.callback(signal.signal, signal.SIGINT, signal.getsignal(signal.SIGINT))
        signal.signal(signal.SIGINT, signal.default_int_handler)
        stack.enter_context(pytest.MonkeyPatch.context()).setattr(sys, "platform", "win32")
        began = elapsed.monotonic()
        with pytest.raises(KeyboardInterrupt):
            ctrl_c.start()
            wait()
        assert elapsed.monotonic() - began < PATIENCE / 2
        ctrl_c.join()


def test_signals_still_wake_the_application_while_a_worker_has_its_own_loop() -> None:
    async def handle(job: Job) -> None:
        pass

    reader, writer = socket.socketpair()
    writer.setblocking(False)
    with reader, writer, QueueManager() as manager:
        # Set a wake-up descriptor, as the application's own event loop would.
        earlier_fd = signal.set_wakeup_fd(writer.fileno())
        try:
            Worker(Queue("q", manager), handle).start().close()
        finally:
            final_fd = signal.set_wakeup_fd(earlier_fd)
        assert final_fd == writer.fileno()


# -- paths -----------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "address", ["postgresql://ann:secret@db/shop", "postgresql://db/shop?password=secret"]
)
def test_an_address_in_a_path_object_is_refused_without_its_password(address: str) -> None:
    with pytest.raises(ValidationError, match="not an address") as caught:
        QueueManager(Path(address))
    assert "secret" not in str(caught.value)


def test_an_error_shows_all_of_a_long_path(tmp_path: Path) -> None:
    path = tmp_path.resolve() / ("Application Support " * 6).strip() / "uploads.db"
    with pytest.raises(StorageError) as caught:
        QueueManager(path)
    assert repr(str(path)) in str(caught.value)


def test_characters_of_uris_are_allowed_in_a_path(tmp_path: Path) -> None:
    path = tmp_path / "50%20 #1 & caffè.db"
    with QueueManager(path) as manager:
        Queue("q", manager).add("n")
    assert path.stat().st_size > 0


# -- time zones ------------------------------------------------------------------------------------


@pytest.mark.parametrize("name", ["Europe/Rome", "UTC"])
@pytest.mark.parametrize("spell", [str.lower, str.upper])
def test_the_case_of_a_time_zone_is_ignored(name: str, spell: Callable[[str], str]) -> None:
    pytest.importorskip("cronsim")
    with Harness() as h:
        schedulers = h.queue("q").schedulers
        usual = schedulers.upsert("usual", cron="0 9 * * *", tz=name)
        other = schedulers.upsert("other", cron="0 9 * * *", tz=spell(name))
        schedulers.upsert("period", every=5, tz=spell("UTC"))
        assert other.next_run_at == usual.next_run_at


def test_a_datetime_from_a_system_with_case_insensitive_zone_names_is_decoded() -> None:
    serializer = JsonSerializer()
    data = serializer.dumps(datetime(2030, 7, 1, tzinfo=ZoneInfo("Europe/Rome")))
    assert b"Europe/Rome" in data
    decoded = serializer.loads(data.replace(b"Europe/Rome", b"europe/rome"))
    assert decoded.utcoffset() == timedelta(hours=2)


# -- workers ---------------------------------------------------------------------------------------


@pytest.mark.slow
def test_an_endless_await_on_the_harness_raises() -> None:
    async def await_both(queue: Queue) -> None:
        await asyncio.gather(queue.add("late", delay=5), queue.add("now"))

    # A watchdog thread limits the test's time. `asyncio.wait_for` cannot do that: it would set a
    # timer on the loop, and the harness would then no longer consider the await endless.
    loop = asyncio.new_event_loop()
    watchdog = threading.Timer(PATIENCE, loop.call_soon_threadsafe, [loop.stop])
    with Harness() as h, ExitStack() as stack:
        stack.callback(loop.close)
        stack.callback(watchdog.cancel)
        watchdog.start()
        queue = h.queue("q")
        h.worker(queue, lambda job: None)
        with pytest.raises(BunqueueError, match="never end"):
            loop.run_until_complete(await_both(queue))


GROWING = """
import os

kept = []

def grow(job):
    kept.append(b"x" * (job.data << 20))
    return os.getpid()
"""


@pytest.mark.slow
def test_a_process_is_replaced_only_above_its_memory_limit(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "growing.py").write_text(GROWING)
    monkeypatch.syspath_prepend(tmp_path)
    with QueueManager() as manager:
        queue = Queue("q", manager)
        with Worker(queue, "growing:grow", executor="process", recycle=Recycle(memory_mib=200)):
            small, large, last = (queue.add("n", mib).result(2 * PATIENCE) for mib in (0, 200, 0))
    assert small == large != last


# -- the command -----------------------------------------------------------------------------------


@pytest.fixture
def command(tmp_path: Path) -> list[str]:
    """The beginning of a command line for a file with one job."""
    with QueueManager(tmp_path / "jobs.db") as manager:
        Queue("q", manager).add("n")
    return [sys.executable, "-m", "bunqueue_py", "--at", str(tmp_path / "jobs.db")]


@pytest.mark.slow
def test_a_closed_pipe_is_not_an_error(command: list[str]) -> None:
    reader, writer = os.pipe()
    os.close(reader)
    with open(writer, "wb") as pipe:
        done = subprocess.run([*command, "jobs", "q"], stdout=pipe, stderr=subprocess.PIPE)
    assert done.returncode == 0, done.stderr


@pytest.mark.slow
def test_the_null_device_is_not_treated_as_a_terminal_for_prompts(command: list[str]) -> None:
    remove = [*command, "remove", "--all", "q", "--state", "waiting"]
    done = subprocess.run(remove, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    assert done.returncode == 2
    assert "--yes" in done.stderr


@pytest.mark.slow
def test_a_second_dashboard_on_the_same_port_is_refused(command: list[str]) -> None:
    pytest.importorskip("jinja2")
    with ExitStack() as stack:

        def serve(port: str) -> subprocess.Popen[str]:
            web = [*command, "web", "--port", port]
            pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
            server = stack.enter_context(subprocess.Popen(web, text=True, **pipes))
            stack.callback(server.kill)
            return server

        port = serve("0").stdout.readline().split(":")[2].partition("/")[0]
        second = serve(port)
        assert second.stdout.readline() == ""
        assert f"port {port} cannot be used" in second.stderr.read()
