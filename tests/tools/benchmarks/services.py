"""Runs an application as it is deployed: a worker started by its command, and other processes."""

from __future__ import annotations

import compileall
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from time import monotonic, sleep
from typing import NamedTuple

import psutil
from harness import ROOT, child_environment

TIMEOUT_S = 120

# These variables are removed from a child's environment. The other queues prefer them to their
# arguments, so a variable could point a benchmark at a server that is in real use.
PEER_VARIABLES = ("CELERY_", "FLEXIQ_", "RQ_", "PGQUEUER_", "PROCRASTINATE_")


class Command(NamedTuple):
    """`module`: what follows `python -m`. `ready`: a text that it logs once it runs jobs."""

    module: str
    ready: str
    keeper: str | None = None
    """The value of `BUNQUEUE_KEEPER`."""


def bunqueue_run(concurrency: int, keeper: str | None = None) -> Command:
    return Command(f"bunqueue_py run app:tasks --concurrency {concurrency}", "runs until", keeper)


def environment(keeper: str | None = None) -> dict[str, str]:
    """The variables of a child, without the user's own choice of a keeper or a server."""
    variables = {
        name: value
        for name, value in child_environment().items()
        if not name.startswith(PEER_VARIABLES)
    }
    variables.pop("BUNQUEUE_KEEPER", None)
    if keeper is not None:
        variables["BUNQUEUE_KEEPER"] = keeper
    return variables


@contextmanager
def application(source: str) -> Iterator[Path]:
    """A temporary folder in which the source is the module `app`."""
    # Compile the package to bytecode first, as an installer does.
    compileall.compile_dir(ROOT / "bunqueue_py", quiet=1)
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "app.py").write_text(source, encoding="utf-8")
        yield Path(folder)


def wait_until(condition: Callable[[], object], process: subprocess.Popen[bytes]) -> None:
    """Raises if the process exits first."""
    deadline = monotonic() + TIMEOUT_S
    while not condition():
        if process.poll() is not None or monotonic() > deadline:
            raise RuntimeError(f"{process} has exited or hangs")
        sleep(0.05)


def kill_all(process: subprocess.Popen[bytes]) -> None:
    """Sends SIGKILL to the process and its descendants, as the end of a container does.

    Killing the process group would miss our keeper, and the process in which rq runs a job.
    """
    if process.poll() is not None:
        return
    process.send_signal(signal.SIGSTOP)  # Otherwise a pool could start a process meanwhile.
    descendants = psutil.Process(process.pid).children(recursive=True)
    process.kill()
    for descendant in descendants:
        with suppress(psutil.NoSuchProcess):
            descendant.kill()
    process.wait()


@contextmanager
def redis(folder: Path) -> Iterator[str]:
    """Runs a Redis server on the Unix socket `redis` in the folder, and yields that path."""
    socket = folder / "redis"
    command = ["redis-server", "--port", "0", "--unixsocket", str(socket), "--save", ""]
    command += ["--appendonly", "yes", "--appendfsync", "everysec"]
    with subprocess.Popen(command, cwd=folder, stdout=subprocess.DEVNULL) as process:
        try:
            wait_until(socket.exists, process)
            yield str(socket)
        finally:
            process.kill()


@contextmanager
def worker(folder: Path, command: Command) -> Iterator[subprocess.Popen[bytes]]:
    """A worker process that is running jobs. It gets SIGTERM at the end of the block."""
    log = folder / f"{command.module.split()[1]}.log"  # Two services may share the folder.
    with log.open("w") as output:
        process = subprocess.Popen(
            [sys.executable, "-m", *command.module.split()],
            cwd=folder,
            env=environment(command.keeper),
            stdout=output,
            stderr=output,
        )
    try:
        wait_until(lambda: command.ready in log.read_text(), process)
        yield process
        process.terminate()
        process.wait(TIMEOUT_S)
    except Exception:
        print(log.read_text(), file=sys.stderr)  # The folder is about to be deleted.
        raise
    finally:
        kill_all(process)


def run_script(folder: Path, source: str, *arguments: object) -> str:
    """Runs the source in a process of its own, and returns what it has printed."""
    return subprocess.check_output(
        [sys.executable, "-c", source, *map(str, arguments)],
        cwd=folder,
        env=environment(),
        text=True,
        timeout=TIMEOUT_S,
    )
