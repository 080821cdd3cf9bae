"""The same work with bunqueue_py and with each peer that is installed.

Jobs are added one call at a time, and then one worker runs them one at a time. Each trial has a
fresh interpreter, folder and Redis. docs/benchmarks.md has the method and what to install.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import os
import platform
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from html import escape
from importlib.metadata import version
from importlib.util import find_spec
from pathlib import Path
from statistics import median
from time import perf_counter, sleep
from typing import Any

from harness import PAYLOAD, RESULT, child_environment

PATIENCE_S = 30  # for a trial, and a tenth of a second more for each job
PHASES = ("added", "run")

Rates = dict[str, float]  # jobs a second, by phase


class Watch:
    """The two clocks of a trial, and which jobs have run."""

    def __init__(self) -> None:
        self.jobs = 0
        self.seen: list[int] = []
        self.done = threading.Event()
        self.adding_s = self.first = self.last = 0.0

    @contextmanager
    def adding(self) -> Iterator[range]:
        """Times the block, which adds jobs 1 to N. Job 0 came before, and paid for connecting."""
        began = perf_counter()
        yield range(1, self.jobs + 1)
        self.adding_s = perf_counter() - began

    def add_all(self, add: Callable[..., object], then: Callable[[], None] = lambda: None) -> None:
        add(PAYLOAD["to"], 0)
        with self.adding() as numbers:
            for n in numbers:
                add(PAYLOAD["to"], n)
            then()

    def ran(self, n: int) -> None:
        self.last = perf_counter()
        if not self.seen:
            self.first = self.last
        self.seen.append(n)
        if len(self.seen) > self.jobs:
            self.done.set()

    def rates(self) -> Rates:
        if sorted(self.seen) != list(range(self.jobs + 1)):
            raise RuntimeError("not every job ran exactly once")
        return {"added": self.jobs / self.adding_s, "run": self.jobs / (self.last - self.first)}


watch = Watch()  # at the top, like `send`, which rq and APScheduler import by its name


def send(to: str, n: int) -> dict[str, Any]:
    watch.ran(n)
    return RESULT


# -- the work, once for each library ---------------------------------------------------------------


def with_ours(folder: Path, durable: bool = False, share: Any = False) -> None:
    from bunqueue_py import QueueManager, Tasks

    with QueueManager(folder / "jobs.db", share=share) as manager:
        tasks = Tasks(manager, durable=durable)
        # What is written behind the caller's back is work too, so both clocks wait for it.
        watch.add_all(tasks.task(send).delay, then=manager.flush)
        with tasks.workers(prefetch=1 if durable else "auto"):
            watch.done.wait()
            manager.wait_until_empty("default")
            manager.flush()
            watch.last = perf_counter()


def with_huey(folder: Path, fsync: bool) -> None:
    from huey import SqliteHuey

    huey = SqliteHuey(filename=str(folder / "jobs.db"), fsync=fsync)
    watch.add_all(huey.task()(send))
    consumer = huey.create_consumer(workers=1, periodic=False)
    consumer.start()
    watch.done.wait()
    consumer.stop(graceful=True)


def with_rq(folder: Path) -> None:
    from redis import Redis
    from rq import Queue, SimpleWorker

    class Worker(SimpleWorker):
        def unsubscribe(self) -> None:
            """Left out: after the last job, rq 3.1 can wait a minute here for a daemon thread."""

    queue = Queue(connection=Redis(unix_socket_path=str(folder / "redis")))
    watch.add_all(partial(queue.enqueue, "__main__.send"))
    Worker([queue], connection=queue.connection).work(burst=True, logging_level="WARNING")


def with_celery(folder: Path) -> None:
    from celery import Celery

    def stop() -> None:
        watch.done.wait()
        os.kill(os.getpid(), signal.SIGTERM)

    # Celery prefers these to its arguments, and they may name a broker that is in use.
    for name in [name for name in os.environ if name.startswith("CELERY_")]:
        del os.environ[name]
    url = f"redis+socket://{folder / 'redis'}"
    app = Celery("compare", broker=url, backend=url)
    task = app.task(send)
    handles = []  # dropping one would cost a further call to Redis
    watch.add_all(lambda to, n: handles.append(task.delay(to, n)))
    threading.Thread(target=stop, daemon=True).start()
    app.Worker(
        pool="solo", quiet=True, redirect_stdouts=False, without_mingle=True, without_gossip=True
    ).start()


def with_apscheduler(folder: Path) -> None:
    from apscheduler.schedulers.background import BackgroundScheduler

    scheduler = BackgroundScheduler(timezone="UTC", job_defaults={"misfire_grace_time": None})
    scheduler.add_jobstore("sqlalchemy", url=f"sqlite:///{folder / 'jobs.db'}")
    scheduler.add_executor("threadpool", max_workers=1)
    scheduler.start(paused=True)
    watch.add_all(lambda to, n: scheduler.add_job(send, args=(to, n)))
    scheduler.resume()
    watch.done.wait()
    scheduler.get_jobs()  # waits until the last job is deleted, which fails after `shutdown`
    scheduler.shutdown()


def with_bullmq(folder: Path) -> None:
    from bullmq import Queue, Worker

    async def handler(job: Any, token: str) -> dict[str, Any]:
        return send(**job.data)

    async def work() -> None:
        options = {"connection": f"unix://{folder / 'redis'}"}
        queue = Queue("default", options)
        await queue.add("send", {**PAYLOAD, "n": 0})
        with watch.adding() as numbers:
            for n in numbers:
                await queue.add("send", {**PAYLOAD, "n": n})
        worker = Worker("default", handler, options)
        await asyncio.to_thread(watch.done.wait)
        await worker.close()
        await queue.close()

    asyncio.run(work())


# -- the other process, for those that need one ----------------------------------------------------


@contextmanager
def running(command: list[str], ready: Path) -> Iterator[None]:
    """Has a process run during the block, which begins when it has made the file `ready`."""
    with subprocess.Popen(
        command, cwd=ready.parent, env=child_environment(), stdout=subprocess.DEVNULL
    ) as process:
        try:
            deadline = perf_counter() + PATIENCE_S
            while not ready.exists():
                if process.poll() is not None or perf_counter() > deadline:
                    raise RuntimeError(f"{command[0]} did not start in {ready.parent}")
                sleep(0.01)
            yield
        finally:
            process.kill()


def redis(folder: Path) -> Any:
    options = ["--port", "0", "--unixsocket", str(folder / "redis"), "--save", ""]
    options += ["--appendonly", "yes", "--appendfsync", "everysec"]
    return running(["redis-server", *options], folder / "redis")


OWNER = """
import pathlib, threading, bunqueue_py
with bunqueue_py.QueueManager("jobs.db", share=True):
    pathlib.Path("ready").touch()
    threading.Event().wait()
"""


def owner(folder: Path) -> Any:
    return running([sys.executable, "-c", OWNER], folder / "ready")


@dataclass(frozen=True)
class Entry:
    """A library with its settings, and what it guarantees. None loses an add that has returned
    when the producer is killed."""

    name: str
    work: Callable[[Path], None]
    power_cut_loses: str
    interrupted: str  # a job whose worker is killed
    packages: tuple[str, ...] = ()
    server: Callable[[Path], Any] | None = None

    def missing(self) -> list[str]:
        names = [name for name in self.packages if find_spec(name) is None]
        if self.server and os.name != "posix":
            names.append("Unix sockets")
        if self.server is redis and not shutil.which("redis-server"):
            names.append("redis-server on PATH")
        return names


NONE, LAG, SECOND = "nothing", "the latest changes", "the last second"
AGAIN, LOST = "runs again", "is lost"
ENTRIES = [
    Entry("bunqueue_py", with_ours, LAG, AGAIN),
    Entry("bunqueue_py, connected", partial(with_ours, share="join"), LAG, AGAIN, server=owner),
    Entry("bunqueue_py, durable", partial(with_ours, durable=True), NONE, AGAIN),
    Entry("huey, SQLite", partial(with_huey, fsync=True), NONE, LOST, ("huey",)),
    Entry(
        "huey, SQLite, no fsync",
        partial(with_huey, fsync=False),
        "at worst the whole file",
        LOST,
        ("huey",),
    ),
    Entry("APScheduler, SQLite", with_apscheduler, NONE, LOST, ("apscheduler", "sqlalchemy")),
    Entry("rq, Redis", with_rq, SECOND, "is kept as failed", ("rq",), redis),
    Entry("Celery, Redis", with_celery, SECOND, LOST, ("celery", "redis"), redis),
    Entry("BullMQ for Python, Redis", with_bullmq, SECOND, AGAIN, ("bullmq",), redis),
]

# -- rounds ----------------------------------------------------------------------------------------


def trial(entry: Entry, jobs: int) -> Rates:
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        if entry.server:
            stack.enter_context(entry.server(folder))
        done = subprocess.run(
            [sys.executable, __file__, "--jobs", str(jobs), "--trial", entry.name, str(folder)],
            env=child_environment(),
            capture_output=True,
            text=True,
            timeout=PATIENCE_S + jobs / 10,
        )
        if done.returncode:
            raise RuntimeError(done.stderr or f"exit status {done.returncode}")
        return json.loads((folder / "rates.json").read_text(encoding="utf-8"))


def measure(entries: list[Entry], jobs: int, rounds: int) -> dict[Entry, list[Rates]]:
    """All take turns in each round, from another start. One that fails is left out, aloud."""
    found: dict[Entry, list[Rates]] = {entry: [] for entry in entries}
    for number in range(rounds):
        print(f"round {number + 1} of {rounds}", file=sys.stderr)
        order = list(found)
        start = number * len(order) // rounds
        for entry in order[start:] + order[:start]:
            try:
                found[entry].append(trial(entry, jobs))
            except (RuntimeError, subprocess.TimeoutExpired) as error:
                print(f"left out: {entry.name}: failed: {error}")
                del found[entry]
    return found


# -- table and picture -----------------------------------------------------------------------------


def spread(rounds: list[Rates], phase: str) -> tuple[float, float, float]:
    rates = [found[phase] for found in rounds]
    return median(rates), min(rates), max(rates)


def rounded(rate: float) -> str:
    return f"{float(f'{rate:.2g}'):,.0f}"


def table(found: dict[Entry, list[Rates]]) -> str:
    guarantees = ["A power cut loses", "A killed worker's job"]
    rows = [["Queue", "Added per second", "Run per second", *guarantees], ["---"] * 5]
    for entry, rounds in found.items():
        rates = ["{} ({} to {})".format(*map(rounded, spread(rounds, phase))) for phase in PHASES]
        rows.append([entry.name, *rates, entry.power_cut_loses, entry.interrupted])
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)


def circumstances(entries: list[Entry], jobs: int, rounds: int) -> str:
    names = dict.fromkeys(name for entry in entries for name in entry.packages)
    versions = [f"Python {platform.python_version()}", *(f"{n} {version(n)}" for n in names)]
    if any(entry.server is redis for entry in entries):
        said = subprocess.check_output(["redis-server", "--version"], text=True)
        versions.append(f"redis-server {said.partition('v=')[2].partition(' ')[0]}")
    load = f", load {os.getloadavg()[0]:.1f}" if hasattr(os, "getloadavg") else ""
    return (
        f"{jobs:,} jobs; median (slowest to fastest) of {rounds} rounds. {platform.system()} on "
        f"{platform.machine()}, {os.cpu_count()} cores{load}.\n{', '.join(versions)}."
    )


def picture(found: dict[Entry, list[Rates]]) -> str:
    """Bars from zero on one scale, with what a power cut loses beside them."""

    def text(x: float, y: float, words: str, weight: str = "normal") -> str:
        return f'<text x="{x:.0f}" y="{y}" font-weight="{weight}">{escape(words)}</text>'

    columns = dict(zip(PHASES, (200, 460), strict=True))
    scale = 190 / max(max(rates.values()) for rounds in found.values() for rates in rounds)
    height = 76 + 26 * len(found)
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="890" viewBox="0 0 890 {height}"'
        ' role="img" font-family="sans-serif" font-size="13" fill="#222">',
        "<title>Jobs added and run a second, by queue</title>",
        f'<rect width="890" height="{height}" fill="#fff"/>',  # for dark pages
        *(text(x, 26, f"jobs {phase} a second", "bold") for phase, x in columns.items()),
        text(720, 26, "a power cut loses", "bold"),
        text(200, height - 14, "Bars are medians; lines go from the slowest round to the fastest."),
    ]
    for row, (entry, rounds) in enumerate(found.items()):
        y = 54 + 26 * row
        colour = "#b0b7c0" if entry.packages else "#5b9be6"
        parts += [text(14, y, entry.name), text(720, y, entry.power_cut_loses)]
        for phase, x in columns.items():
            rate, low, high = spread(rounds, phase)
            begin, end = x + low * scale, x + high * scale
            parts += [
                f'<path d="M{x} {y - 5}h{rate * scale:.1f}" stroke="{colour}" stroke-width="16"/>',
                f'<path d="M{begin:.1f} {y - 5}H{end:.1f}" stroke="#222"/>',
                text(end + 6, y, rounded(rate)),
            ]
    return "\n".join([*parts, "</svg>\n"])


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--jobs", type=int, default=500, help="in each trial (500)")
    parser.add_argument("--rounds", type=int, default=3, help="trials of each queue (3)")
    parser.add_argument("--svg", type=Path, metavar="FILE", help="draws the picture there")
    parser.add_argument("--trial", nargs=2, help=argparse.SUPPRESS)
    given = parser.parse_args()
    if min(given.jobs, given.rounds) < 1:
        parser.error("--jobs and --rounds must be at least 1")
    if given.svg and not given.svg.parent.is_dir():
        parser.error(f"--svg: there is no folder {given.svg.parent}")
    if given.trial:
        name, folder = given.trial
        watch.jobs = given.jobs
        next(entry for entry in ENTRIES if entry.name == name).work(Path(folder))
        Path(folder, "rates.json").write_text(json.dumps(watch.rates()), encoding="utf-8")
        return 0

    entries = []
    for entry in ENTRIES:
        if missing := entry.missing():
            print(f"left out: {entry.name}: needs {', '.join(missing)}")
        else:
            entries.append(entry)
    found = measure(entries, given.jobs, given.rounds)
    print(table(found), circumstances(list(found), given.jobs, given.rounds), sep="\n\n")
    if given.svg and found:
        given.svg.write_text(picture(found), encoding="utf-8")
    return 0 if len(found) == len(entries) else 1


if __name__ == "__main__":
    sys.exit(main())
