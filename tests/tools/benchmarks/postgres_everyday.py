"""The shop's task on PostgreSQL, beside pgqueuer and procrastinate, each in a worker process.

The task has retries, a failure hook, a result and a timeout, which turns prefetch off. Each trial
has new processes and a new database, and the jobs are in the database before the worker starts.

On all sides an add is on disk when it returns, and a claim is recorded before the handler runs. The
other guarantees differ:

- Only the peers wait for the disk when they claim or finish a job.
- The peers store no result, and their tasks have no timeout and no failure hook.
- pgqueuer has no retries here, and its handler is async in every row. By default it claims the
  whole backlog ahead of its slots. Here it holds at most `concurrency` jobs, or two at a
  concurrency of 1, because it accepts no lower limit.
- procrastinate runs plain handlers in asyncio's default pool, which has four threads more than the
  machine has cores, and at most 32. That limits its plain rows at a higher concurrency.
"""

from __future__ import annotations

from importlib.util import find_spec
from statistics import median
from typing import NamedTuple

from everyday import our_worker
from harness import Row, Settings, rate, rounds, turned
from services import Command, application, run_script, wait_until, worker

from tests.support.postgres_server import Server, own_database

PEERS = ("pgqueuer", "procrastinate")


class Case(NamedTuple):
    """`kind`: a `plain` or an `async` handler. `ms`: how long it sleeps. `jobs`: the backlog."""

    kind: str
    ms: int
    concurrency: int
    jobs: int


CASES = [
    Case("plain", 0, 1, 1_500),
    Case("plain", 0, 8, 1_500),
    Case("plain", 10, 1, 200),
    Case("plain", 10, 8, 1_600),
    Case("plain", 10, 64, 2_500),
    Case("async", 0, 8, 1_500),
    Case("async", 10, 64, 2_500),
]

HANDLERS = """
import asyncio, pathlib, threading, time

WARM_UP_S, MEASURE_S = 0.3, 1.5

class Stopwatch:
    '''Writes the mean seconds between the starts of two jobs to the file `result`.

    The warm-up and the measurement each end after a time or after a share of the backlog,
    whichever comes first, so that a slow side takes no longer than a quick one.
    '''

    def __init__(self):
        self.lock = threading.Lock()
        self.starts = []
        self.is_warm = self.is_done = False

    def count_start(self):
        with self.lock:
            if self.is_done:
                return
            self.starts.append(time.perf_counter())
            jobs, seconds = len(self.starts) - 1, self.starts[-1] - self.starts[0]
            if not self.is_warm:
                if seconds >= WARM_UP_S or jobs >= JOBS // 5:
                    self.is_warm = True
                    self.jobs_left = JOBS - len(self.starts)
                    del self.starts[:-1]
            elif seconds >= MEASURE_S or jobs == self.jobs_left:
                self.is_done = True
                pathlib.Path("result").write_text(repr(seconds / jobs))

stopwatch = Stopwatch()

def plain_send(to):
    stopwatch.count_start()
    if MS:
        time.sleep(MS / 1000)
    return "sent"

async def async_send(to):
    stopwatch.count_start()
    if MS:
        await asyncio.sleep(MS / 1000)
    return "sent"

send = async_send if KIND == "async" else plain_send
CALL = {"to": "ada@example.com"}
"""
OUR_APP = """
from bunqueue_py import Tasks

def report(*arguments): ...

tasks = Tasks(ADDRESS)
task = tasks.task(attempts=10, backoff=5, timeout=20, on_failure=report)(send)

def add_backlog():
    for _ in range(JOBS):
        task.delay(**CALL)
"""
PGQUEUER_APP = """
import json
import asyncpg, uvloop
from pgqueuer import PgQueuer

async def connect():
    return PgQueuer.from_asyncpg_connection(await asyncpg.connect(ADDRESS))

async def enqueue():
    queries = (await connect()).queries
    await queries.install()
    await queries.enqueue(["send"] * JOBS, [json.dumps(CALL).encode()] * JOBS, [0] * JOBS)

def add_backlog():
    asyncio.run(enqueue())

async def work():
    app = await connect()
    slots = asyncio.Semaphore(CONCURRENCY)

    @app.entrypoint("send")
    async def handle(job):
        async with slots:
            await async_send(**json.loads(job.payload))

    # pgqueuer requires a limit of at least twice the batch size.
    await app.run(batch_size=max(1, CONCURRENCY // 2), max_concurrent_tasks=max(2, CONCURRENCY))

if __name__ == "__main__":
    uvloop.run(work())
"""
PROCRASTINATE_APP = """
import procrastinate

tasks = procrastinate.App(connector=procrastinate.PsycopgConnector(conninfo=ADDRESS))
task = tasks.task(name="send", retry=9)(send)

def add_backlog():
    with tasks.open():
        tasks.schema_manager.apply_schema()
        task.batch_defer(*[CALL] * JOBS)
"""


def sides(concurrency: int) -> dict[str, tuple[str, Command]]:
    """The source and the worker command of each side."""
    procrastinate = "procrastinate --log-level warning --app app.tasks worker --concurrency"
    # The peers log nothing when they start. A trial only waits for its result.
    return {
        "ours": (OUR_APP, our_worker(concurrency)),
        "pgqueuer": (PGQUEUER_APP, Command("app worker", ready="")),
        "procrastinate": (PROCRASTINATE_APP, Command(f"{procrastinate} {concurrency}", ready="")),
    }


def time_of_run(server: Server, case: Case, app: str, command: Command) -> float:
    """The mean seconds between the starts of two jobs."""
    with own_database(server.address) as address:
        constants = {"address": address, **case._asdict()}
        header = "".join(f"{name.upper()} = {value!r}\n" for name, value in constants.items())
        with application(header + HANDLERS + app) as folder:
            run_script(folder, "import app; app.add_backlog()")
            result = folder / "result"
            with worker(folder, command) as process:
                wait_until(lambda: result.exists() and result.read_text(), process)
            return float(result.read_text())


def compare(server: Server, case: Case, settings: Settings) -> Row:
    """Our rate as a multiple of the rate of the peer that has the better median."""
    name = f"{case.kind}, {case.ms} ms, concurrency {case.concurrency}"
    apps = sides(case.concurrency)
    times: dict[str, list[float]] = {side: [] for side in apps}
    for number in rounds(settings, f"postgres-everyday, {name}"):
        for side in turned(list(apps), number):
            times[side].append(time_of_run(server, case, *apps[side]))
    best = min(PEERS, key=lambda peer: median(times[peer]))
    ratios = [theirs / ours for ours, theirs in zip(times["ours"], times[best], strict=True)]
    note = "; ".join([rate(times["ours"]), *(f"{peer} {rate(times[peer])}" for peer in PEERS)])
    return Row(f"shop's task on PostgreSQL: {name}", f"x {best}", ratios, "higher", note=note)


def measure(settings: Settings) -> list[Row]:
    """A row for each kind of handler, duration and concurrency."""
    if missing := [peer for peer in PEERS if find_spec(peer) is None]:
        print(f"{' and '.join(missing)} not installed: skipped")
        return []
    with Server() as server:
        return [compare(server, case, settings) for case in CASES]
