"""What it costs that several processes share a file.

The owner is a process that does nothing else. Rates of adding and working are
shares of what one process does with the file for itself.
Each figure comes from fresh processes that start together.
"""

from __future__ import annotations

import json
import socket
import statistics
import subprocess
import sys
import tempfile
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from queue import SimpleQueue
from time import monotonic, perf_counter, process_time, sleep
from typing import Any

from harness import PAYLOAD, Row, Settings, child_environment, each_round

from bunqueue_py import Queue, QueueManager, Worker

LATENCIES = 200
PAUSE_S = 0.003


# -- what the other processes do: each prepares something, and returns the work itself ---------


def add(path: str, jobs: int, share: bool) -> Callable[[], float]:
    """Adds that many jobs, one at a time."""
    queue = Queue("q", QueueManager(path, share=share))

    def work() -> float:
        begun = perf_counter()
        for _ in range(jobs):
            queue.add("job", PAYLOAD)
        return perf_counter() - begun

    return work


def run(path: str, jobs: int, share: bool) -> Callable[[], float]:
    """Runs no-op jobs until none are left. Adds them first if the file is not shared."""
    manager = QueueManager(path, share=share)
    queue = Queue("q", manager)
    if not share:
        queue.add_bulk([("job", PAYLOAD)] * jobs)

    def work() -> float:
        begun = perf_counter()
        with Worker(queue, lambda job: None):
            queue.wait_until_empty()
            return perf_counter() - begun

    return work


def answer(path: str, jobs: int, share: bool) -> Callable[[], float]:
    """Starts a worker whose handler returns the time at which it began."""
    worker = Worker(Queue("q", QueueManager(path, share=share)), lambda job: monotonic()).start()
    return lambda: worker.close() and 0.0


def idle(path: str, seconds: int, share: bool) -> Callable[[], float]:
    """Measures the CPU milliseconds per second of an idle owner or connected process."""
    manager = QueueManager(path, share=share)
    Queue("q", manager).counts()

    def work() -> float:
        begun, cpu = perf_counter(), process_time()
        sleep(seconds)
        return (process_time() - cpu) * 1000 / (perf_counter() - begun)

    return work


def bare_owner(path: str, jobs: int, share: bool) -> Callable[[], float]:
    """Passes that many messages from an adder to a worker, with a thread for each of the two."""
    listening = socket.socket(socket.AF_UNIX)
    listening.bind(path)
    listening.listen()
    waiting: SimpleQueue[Any] = SimpleQueue()
    results: SimpleQueue[Any] = SimpleQueue()

    def serve_adder() -> None:
        with listening, listening.accept()[0] as adder:
            for _ in range(jobs):
                job = receive(adder)
                waiting.put(job)
                send(adder, job)
                receive(adder)
                send(adder, results.get())

    def serve_worker() -> None:
        with listening.accept()[0] as worker:  # The worker connects before the adder.
            threading.Thread(target=serve_adder, daemon=True).start()
            for _ in range(jobs):
                send(worker, waiting.get())
                results.put(receive(worker))

    threading.Thread(target=serve_worker, daemon=True).start()
    return lambda: 0.0


def bare_answer(path: str, jobs: int, share: bool) -> Callable[[], float]:
    """Answers that many messages of `bare_owner` with their arrival times."""
    owner = socket.socket(socket.AF_UNIX)
    owner.connect(path)

    def loop() -> None:
        with owner:
            for _ in range(jobs):
                receive(owner)
                send(owner, monotonic())

    threading.Thread(target=loop, daemon=True).start()
    return lambda: 0.0


def send(connection: socket.socket, value: Any) -> None:
    """Sends a short message. The two sides alternate, so messages need no framing."""
    connection.sendall(json.dumps(value).encode())


def receive(connection: socket.socket) -> Any:
    """Waits for what `send` has sent."""
    return json.loads(connection.recv(4096))


WORK = {work.__name__: work for work in (add, run, answer, idle, bare_owner, bare_answer)}


# -- what this process does --------------------------------------------------------------------


class Child:
    """A process that has prepared its work."""

    def __init__(self, work: Callable[..., Any], path: str, jobs: int, share: bool) -> None:
        arguments = [sys.executable, __file__, work.__name__, path, str(jobs), str(int(share))]
        self._process = subprocess.Popen(
            arguments,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            env=child_environment(),
        )
        assert self._process.stdout is not None
        self._said = self._process.stdout
        assert self._said.readline() == "ready\n"

    def begin(self) -> None:
        """Tells the process to start its work."""
        assert self._process.stdin is not None
        self._process.stdin.write("\n")
        self._process.stdin.flush()

    def kill(self) -> None:
        self._process.kill()
        self._process.communicate()

    def end(self) -> float:
        """Returns the measurement of the process."""
        found: float = json.loads(self._said.readline())
        self._process.communicate()
        return found


@contextmanager
def new_file() -> Iterator[str]:
    """The path for a new file in a temporary folder."""
    with tempfile.TemporaryDirectory() as folder:
        yield str(Path(folder) / "jobs.db")


def rate_of(work: Callable[..., Any], jobs: int, processes: int, *, share: bool = True) -> float:
    """Jobs a second of all processes together, until the last one has done its part."""
    with new_file() as path, ExitStack() as stack:
        if share:
            owner = Child(idle, path, 0, True)
            stack.callback(owner.end)
            stack.callback(owner.begin)
        if share and work is run:
            with QueueManager(path, share="join") as manager:
                Queue("q", manager).add_bulk([("job", PAYLOAD)] * jobs * processes)
        children = [Child(work, path, jobs, share) for _ in range(processes)]
        for child in children:
            child.begin()
        return jobs * processes / max([child.end() for child in children])


def latency() -> float:
    """The median milliseconds from `add` in one connected process to the handler in another."""
    with new_file() as path:
        owner = Child(idle, path, 0, True)
        other = Child(answer, path, 0, True)
        found = []
        with QueueManager(path, share="join") as manager:
            queue = Queue("q", manager)
            for _ in range(LATENCIES):
                sleep(PAUSE_S)
                begun = monotonic()
                found.append(queue.add("job", PAYLOAD).result() - begun)
        for child in (other, owner):
            child.begin()
            child.end()
        return statistics.median(found) * 1000


def bare_latency() -> float:
    """The machine's share of `latency`: the same hops and pauses with nothing but Unix sockets,
    JSON and the wake-up of a thread."""
    with new_file() as path:
        owner = Child(bare_owner, path, LATENCIES, False)
        other = Child(bare_answer, path, LATENCIES, False)
        found: list[float] = []
        with socket.socket(socket.AF_UNIX) as connection:
            connection.connect(path)
            for _ in range(LATENCIES):
                sleep(PAUSE_S)
                begun = monotonic()
                send(connection, PAYLOAD)
                receive(connection)
                send(connection, "result")
                found.append(receive(connection) - begun)
        for child in (other, owner):
            child.begin()
            child.end()
        return statistics.median(found) * 1000


def idle_cpu(window: int) -> dict[str, float]:
    """The idle CPU use of the owner and of a connected process."""
    with new_file() as path:
        # Measure one process at a time, so that no process starts or exits during a measurement.
        owner = Child(idle, path, window, True)
        with QueueManager(path, share="join"):
            found = {}
            for name, child in (("joined", Child(idle, path, window, True)), ("owner", owner)):
                child.begin()
                found[name] = child.end()
            return found


def takeover(jobs: int) -> dict[str, float]:
    """Seconds that an add takes whose owner is killed, and that opening the same file takes."""
    with new_file() as path:
        with QueueManager(path) as manager:
            for _ in range(0, jobs, 10_000):
                Queue("q", manager).add_bulk([("job", PAYLOAD)] * 10_000)
        owner = Child(idle, path, 0, True)
        with QueueManager(path, share=True) as manager:
            queue = Queue("other", manager)
            queue.add("job", PAYLOAD)
            owner.kill()
            begun = perf_counter()
            queue.add("job", PAYLOAD)
            waited = perf_counter() - begun
        begun = perf_counter()
        with QueueManager(path):
            return {"takeover": waited, "opening": perf_counter() - begun}


def measure(settings: Settings) -> list[Row]:
    jobs = settings.size(quick=3_000, full=10_000)
    waiting = settings.size(quick=10_000, full=1_000_000)

    def work() -> dict[str, float]:
        alone = rate_of(add, jobs, 1, share=False)
        ran_alone = rate_of(run, jobs * 3, 1, share=False)
        return {
            "one": rate_of(add, jobs, 1) / alone,
            "run by one": rate_of(run, jobs * 3, 1) / ran_alone,
            "run by four": rate_of(run, jobs, 4) / ran_alone,
            "latency": latency(),
            "bare": bare_latency(),
            **idle_cpu(settings.size(quick=2, full=5)),
            **takeover(waiting),
        }

    found = each_round("shared file", settings, work)

    def row(name: str, unit: str, key: str, floor: float, aim: float | None = None) -> Row:
        better: Any = "higher" if unit.startswith("x") else "lower"
        return Row(f"shared, {name}", unit, found[key], better=better, floor=floor, aim=aim)

    return [
        row("adding, 1 joined", "x in-process", "one", 0.08, 0.15),
        row("workers in 1 joined", "x in-process", "run by one", 0.5, 0.8),
        row("workers in 4 joined", "x in-process", "run by four", 0.3, 0.65),
        row("add to handler", "ms", "latency", 0.6, 0.3),
        Row("shared, bare sockets", "ms", found["bare"], note="the machine's share"),
        row("idle owner, CPU", "ms/s", "owner", 1.0),
        row("idle joined, CPU", "ms/s", "joined", 1.0),
        Row(
            f"shared, takeover with {waiting:,} jobs",
            "s",
            found["takeover"],
            floor=2 * statistics.median(found["opening"]) + 1,
            note=f"opening the file takes {statistics.median(found['opening']):.2f} s",
        ),
    ]


if __name__ == "__main__":
    name, file, number, shares = sys.argv[1:]
    work = WORK[name](file, int(number), shares == "1")
    print("ready", flush=True)
    sys.stdin.readline()
    print(json.dumps(work()), flush=True)
