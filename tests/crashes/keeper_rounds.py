"""Kill rounds on a deployment with keepers: `bunqueue-py run` beside two web processes.

`python -m tests.crashes.keeper_rounds ROUNDS [FIRST_SEED]` prints the totals. It fails if an
accepted job was lost, an add raised, or a keeper outlived its parent by more than 5 s.

A seed stands for one deployment on a new file, and for a round with each of `ENDINGS`. The web
processes are those of gunicorn, and plain processes on Windows.
"""

from __future__ import annotations

import argparse
import http.client
import os
import random
import shutil
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

import psutil

from tests.crashes.share_rounds import TIMEOUT, balance, owner_of
from tests.support import ROOT
from tests.support.keeper_processes import keepers_in, kill_all, parent_in, processes_in
from tests.support.servers import ask
from tests.support.waiting import until

APP = "tests.crashes.keeper_app"
ENDINGS = ("worker", "keeper", "web", "all", "restart")
"""Who is killed. In a `restart`, the worker gets SIGTERM instead."""
KEEPER_LIMIT_S = 5
WATCH_S = 0.5
"""How often the keepers are listed. The times of orphans are accurate to twice that."""
WEB_PROCESSES = 2
HAS_GUNICORN = sys.platform != "win32"


@dataclass
class Totals:
    """What the rounds have found.

    `lost`: jobs that were accepted, but never ran to the end. `twice`: jobs that ran again although
    their process was not killed; a report that takes over a second in a takeover can cause that.
    `failed`: the errors of adds. `longest_orphan`: the seconds by which a keeper outlived its
    parent.
    """

    counts: Counter[str] = field(default_factory=Counter)
    lost: list[str] = field(default_factory=list)
    twice: list[str] = field(default_factory=list)
    failed: list[str] = field(default_factory=list)
    longest_orphan: float = 0.0

    def add(self, other: Totals) -> None:
        self.counts += other.counts
        self.lost += other.lost
        self.twice += other.twice
        self.failed += other.failed
        self.longest_orphan = max(self.longest_orphan, other.longest_orphan)

    @property
    def is_sound(self) -> bool:
        return not self.lost and not self.failed and self.longest_orphan <= KEEPER_LIMIT_S

    def __str__(self) -> str:
        counts = ", ".join(f"{name} {count:,}" for name, count in sorted(self.counts.items()))
        return (
            f"{counts}; {len(self.lost)} lost, {len(self.twice)} run twice, "
            f"{len(self.failed)} adds failed; "
            f"a keeper was seen without its parent for {self.longest_orphan:.1f} s"
        )


class Deployment:
    """A worker and a web service in one folder. Their output goes to the file `log` there."""

    def __init__(self, folder: Path, dice: random.Random, listener: socket.socket) -> None:
        self.folder = folder
        self.books = folder / "books"
        self.books.mkdir(parents=True)
        # Disable gunicorn's control socket. It is in the home folder, so all of a user's gunicorns
        # would share it.
        (folder / "gunicorn.conf.py").write_text("control_socket_disable = True\n")
        self.totals = Totals()
        self.killed: set[int] = set()
        self._dice = dice
        self._listener = listener
        self._preloads = dice.random() < 0.5
        self._web_variables = dice.choice([{}, {"BUNQUEUE_KEEPER": "1"}])
        self._worker: subprocess.Popen[str] | None = None
        self._web: list[subprocess.Popen[str]] = []
        self._orphaned_at: dict[psutil.Process, float] = {}

    # -- starting and stopping ---------------------------------------------------------------

    def start_missing(self) -> None:
        """Does what a service manager does. gunicorn replaces its own processes."""
        if self._worker is None:
            (self.folder / "ready").unlink(missing_ok=True)
            (self.folder / "stop").unlink(missing_ok=True)
            self._worker = self._start(["bunqueue_py", "run", f"{APP}:workers"], {"ROLE": "worker"})
        self._web = [process for process in self._web if process.poll() is None]
        if not HAS_GUNICORN:
            while len(self._web) < WEB_PROCESSES:
                self._web.append(self._start([APP], self._web_variables))
        elif not self._web:
            number = self._listener.fileno()
            command = ["gunicorn", f"--workers={WEB_PROCESSES}", f"--bind=fd://{number}"]
            if self._preloads:
                command.append("--preload")
            self._web.append(self._start([*command, f"{APP}:web"], self._web_variables, number))

    def _start(
        self, command: list[str], variables: dict[str, str], *descriptors: int
    ) -> subprocess.Popen[str]:
        with (self.folder / "log").open("a") as log:
            return subprocess.Popen(
                [sys.executable, "-m", *command],
                cwd=self.folder,
                env={**os.environ, "PYTHONPATH": str(ROOT), **variables},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                text=True,
                pass_fds=descriptors,
            )

    def stop_worker(self) -> None:
        """Sends SIGTERM, and expects a graceful exit."""
        worker = self._worker
        assert worker is not None
        self._wait((self.folder / "ready").exists, "the worker handles SIGTERM")
        if sys.platform == "win32":
            (self.folder / "stop").touch()
        else:
            worker.terminate()
        assert worker.wait(TIMEOUT) == 0
        self._worker = None

    def stop_web(self) -> None:
        (self.folder / "no more requests").touch()
        for process in self._web:
            if HAS_GUNICORN:
                process.terminate()
            assert process.wait(TIMEOUT) == 0
        self._web = []

    # -- the rounds --------------------------------------------------------------------------

    def play(self, ending: str) -> None:
        """One round. Some rounds do not wait for the recovery, so that the next one ends a process
        during a start or a takeover."""
        # All random choices are made first, so that what happens in a round does not change later
        # rounds.
        with_keepers = self._dice.random() < 0.4
        is_hasty = self._dice.random() < 0.3
        time_before = self._dice.uniform(0.05, 0.3)
        time_down = self._dice.uniform(0, 0.3)
        time.sleep(time_before)
        self._check_alive()
        if ending == "restart":
            self.stop_worker()
        elif ending == "keeper":
            self._kill([self._choose_keeper()])
        elif ending == "web":
            self._kill([self._choose_web_process()], with_keepers)
        elif ending == "worker":
            self._kill(self._worker_processes(), with_keepers)
        else:
            self.kill_everything(with_keepers)
        self.totals.counts[f"rounds: {ending}"] += 1
        time.sleep(time_down)
        self.start_missing()
        if not is_hasty:
            self.await_service()

    def kill_everything(self, with_keepers: bool) -> None:
        services = [psutil.Process(process.pid) for process in self._web if process.poll() is None]
        if HAS_GUNICORN:
            # Suspend each gunicorn master before listing its children, or it could fork one that
            # escapes the kill.
            for master in services:
                master.suspend()
            services += self._web_processes()
        self._kill(services + self._worker_processes(), with_keepers)

    def _kill(self, victims: list[psutil.Process], with_keepers: bool = False) -> None:
        """`with_keepers`: their keepers die too, as when a container is killed."""
        pids = {victim.pid for victim in victims}
        keepers = keepers_in(self.folder)
        if with_keepers:
            victims = victims + [one for one in keepers if parent_in(one, self.folder) in pids]
        for keeper in keepers:
            if keeper in victims:
                self.totals.counts["keepers killed"] += 1
                self.totals.counts["keepers killed as owners"] += keeper.pid == self._owner()
        kill_all(victims)
        self.killed |= pids
        for process in [self._worker, *self._web]:
            if process is not None and process.pid in pids:
                process.wait(TIMEOUT)
        if self._worker is not None and self._worker.pid in pids:
            self._worker = None

    def _choose_keeper(self) -> psutil.Process:
        """The owner if it is a keeper, and otherwise any. A dead keeper is not replaced, but each
        seed kills one only once, and every new worker starts one."""
        keepers: list[psutil.Process] = []

        def look() -> bool:
            keepers[:] = keepers_in(self.folder)
            return bool(keepers)

        self._wait(look, "a keeper runs")
        return max(keepers, key=lambda keeper: keeper.pid == self._owner())

    def _choose_web_process(self) -> psutil.Process:
        """Prefers a web process that owns the file or has a keeper."""
        processes: list[psutil.Process] = []

        def look() -> bool:
            processes[:] = self._web_processes()
            return bool(processes)

        self._wait(look, "a web process runs")
        preferred = {parent_in(keeper, self.folder) for keeper in keepers_in(self.folder)}
        preferred.add(self._owner())
        return max(processes, key=lambda process: process.pid in preferred)

    def _worker_processes(self) -> list[psutil.Process]:
        if self._worker is None or self._worker.poll() is not None:
            return []
        return [psutil.Process(self._worker.pid)]

    def _web_processes(self) -> list[psutil.Process]:
        started = [psutil.Process(process.pid) for process in self._web if process.poll() is None]
        if not HAS_GUNICORN:
            return started
        return [child for master in started for child in master.children()]

    def _owner(self) -> int | None:
        with suppress(OSError, ValueError):  # The lock file is missing or empty between two owners.
            return owner_of(self.folder / "jobs.db")
        return None

    # -- observing the deployment ------------------------------------------------------------

    def lines(self, what: str) -> set[str]:
        """The rest of each line that begins with `what`, from the files of all processes."""
        found = set()
        for book in self.books.iterdir():
            for line in book.read_text(encoding="utf-8").splitlines():
                kind, _, value = line.partition(" ")
                if kind == what:
                    found.add(value)
        return found

    def await_service(self) -> None:
        """Waits until jobs are accepted and run again."""
        accepted = self.lines("accepted")
        ended = self.lines("ended")
        self._wait(lambda: self.lines("accepted") - accepted, "a job is accepted")
        self._wait(lambda: self.lines("ended") - ended, "a job has run")

    def await_all_jobs(self) -> None:
        """Gives up without an error, so that the books can name the lost jobs."""
        deadline = time.monotonic() + TIMEOUT
        while self.lines("accepted") - self.lines("ended") and time.monotonic() < deadline:
            self._check_alive()
            time.sleep(0.02)

    def _wait(self, condition: Callable[[], object], what: str) -> None:
        def holds() -> bool:
            self._check_alive()
            if condition():
                return True
            time.sleep(0.05)  # Looking more often would take a core from the deployment.
            return False

        until(holds, what)

    def _check_alive(self) -> None:
        for process in [self._worker, *self._web]:
            assert process is None or process.poll() is None, f"{process} has exited by itself"

    def watch_keepers(self) -> None:
        """Looks once for keepers whose parent is dead."""
        now = time.monotonic()
        for keeper in keepers_in(self.folder):
            if parent_in(keeper, self.folder) is None:
                waited = now - self._orphaned_at.setdefault(keeper, now)
                self.totals.longest_orphan = max(self.totals.longest_orphan, waited)

    def request(self) -> None:
        with suppress(OSError, http.client.HTTPException):  # Its web process was killed.
            ask(self._listener.getsockname()[1], "POST", "/")


@contextmanager
def repeating(action: Callable[[], None], pause: float) -> Iterator[None]:
    """Repeats the action on another thread during the block, and raises its error afterwards."""
    stop = threading.Event()

    def repeat() -> None:
        while not stop.wait(pause):
            action()

    with ThreadPoolExecutor(1) as pool:
        done = pool.submit(repeat)
        try:
            yield
        finally:
            stop.set()
        done.result()


def play(folder: Path, seed: int, rounds: int = len(ENDINGS)) -> Totals:
    """Runs one deployment in a new folder through that many of `ENDINGS`, and reads its books."""
    dice = random.Random(seed)
    with ExitStack() as stack:
        listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        deployment = Deployment(folder, dice, listener)
        stack.callback(lambda: kill_all(processes_in(folder)))
        stack.callback(deployment.kill_everything, with_keepers=True)
        stack.enter_context(repeating(deployment.watch_keepers, WATCH_S))
        deployment.start_missing()
        with ExitStack() as clients:
            for _ in range(WEB_PROCESSES if HAS_GUNICORN else 0):
                clients.enter_context(repeating(deployment.request, 0.02))
            deployment.await_service()
            for ending in dice.sample(ENDINGS, rounds):
                deployment.play(ending)
            deployment.await_service()
        deployment.stop_web()
        deployment.await_all_jobs()
        deployment.stop_worker()
        until(lambda: not keepers_in(folder), "all keepers have exited")
    books = balance(deployment.books, deployment.killed, {})
    totals = deployment.totals
    totals.counts["accepted"] = books.accepted
    totals.lost = books.lost
    totals.twice = books.twice
    totals.failed = sorted(deployment.lines("failed"))
    return totals


def main() -> int:
    parser = argparse.ArgumentParser(description="Kill rounds on a deployment with keepers.")
    parser.add_argument("rounds", type=int)
    parser.add_argument("first_seed", type=int, nargs="?", default=0)
    arguments = parser.parse_args()
    place = Path(tempfile.mkdtemp(prefix="keeper-rounds-"))
    print(f"The files of a seed that fails stay in {place}")
    # Without compiled files, most of a round would be spent on compiling the package.
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    os.environ["PYTHONPYCACHEPREFIX"] = str(place / "compiled")
    totals = Totals()
    starts = range(0, arguments.rounds, len(ENDINGS))
    for seed, played in enumerate(starts, arguments.first_seed):
        folder = place / str(seed)
        found = play(folder, seed, min(len(ENDINGS), arguments.rounds - played))
        print(f"seed {seed}: {found}", *found.lost, *found.failed, flush=True)
        totals.add(found)
        if found.is_sound:
            shutil.rmtree(folder)
    print(f"{arguments.rounds} rounds: {totals}")
    if not totals.is_sound:
        return 1
    shutil.rmtree(place)
    return 0


if __name__ == "__main__":
    sys.exit(main())
