"""The recommended task in each library, and the command that starts its worker.

The task has retries with a back-off, a timeout, a failure hook and a result, as far as the library
has them. docs/benchmarks.md explains each setting that is not the library's default.

Each source defines `add(to, seconds, mark)`. It also defines `unfinished()`, which counts the jobs
in the storage, and `install()` if the library does not create its tables by itself.
"""

from __future__ import annotations

from typing import NamedTuple

HANDLERS = """
import asyncio, os, sys, time

def record_start(mark):
    if mark:
        with open(mark, "a") as file:
            file.write(f"{time.monotonic()}\\n")

def send(to, seconds, mark):
    record_start(mark)
    if seconds:
        time.sleep(seconds)
    return "sent"

async def async_send(to, seconds, mark):
    record_start(mark)
    if seconds:
        await asyncio.sleep(seconds)
    return "sent"

def report(*arguments): ...
def install(): ...
"""

OURS = """
from bunqueue_py import Queue, Tasks

tasks = Tasks(ADDRESS)
add = tasks.task(attempts=10, backoff=5, timeout=20, on_failure=report)(send).delay

def unfinished():
    return sum(not job.finished_at for job in Queue("default", tasks.manager).iter_jobs())
"""

HUEY = """
from huey import SqliteHuey

tasks = SqliteHuey(filename=ADDRESS, fsync=False)
add = tasks.task(retries=9, retry_delay=5, timeout=20)(send)
tasks.signal("error")(report)

def unfinished():
    return tasks.pending_count() + tasks.scheduled_count()
"""

# The two settings of the scheduler are those that flexiq's manual recommends for throughput.
FLEXIQ = """
os.environ["FLEXIQ_LOG_LEVEL"] = "WARNING"  # The worker command has no option for the level.
import flexiq

tasks = flexiq.Queue(
    ADDRESS, workers=CONCURRENCY, scheduler_poll_interval_ms=10, scheduler_batch_size=64
)
add = tasks.task(max_retries=9, retry_backoff=5, timeout=20)(send).delay
tasks.on_failure(report)

def unfinished():
    counts = tasks.stats()
    return counts["pending"] + counts["running"]
"""

CELERY = """
import celery

url = f"redis+socket://{ADDRESS}"
app = celery.Celery("app", broker=url, backend=url)
add = app.task(
    autoretry_for=(Exception,),
    max_retries=9,
    retry_backoff=5,
    time_limit=20,
    on_failure=report,
    acks_late=True,
)(send).delay

def unfinished():
    return app.backend.client.llen("celery") + app.backend.client.hlen("unacked")
"""

# The worker reads this module as its settings. It thus imports the task once, as rq's manual
# advises, and not again in the process that it forks for each job.
RQ = """
import redis, rq

REDIS_URL = f"unix://{ADDRESS}"
queue = rq.Queue(connection=redis.Redis.from_url(REDIS_URL))

def add(*arguments):
    retry = rq.Retry(max=9, interval=5)
    failure = rq.Callback(report)
    return queue.enqueue(send, *arguments, retry=retry, job_timeout=20, on_failure=failure)

def unfinished():
    return queue.count + queue.started_job_registry.get_job_count(cleanup=False)
"""

ARQ = """
import arq, functools, logging
from arq.connections import RedisSettings

async def handle(context, *arguments):
    return await async_send(*arguments)

class Settings:
    functions = [arq.func(handle, name="send", timeout=20, max_tries=10)]
    redis_settings = RedisSettings(unix_socket_path=ADDRESS)
    max_jobs, poll_delay = CONCURRENCY, 0.001

logging.disable(logging.INFO)

@functools.cache
def connection():
    loop = asyncio.new_event_loop()
    return loop, loop.run_until_complete(arq.create_pool(Settings.redis_settings))

def add(*arguments):
    loop, redis = connection()
    loop.run_until_complete(redis.enqueue_job("send", *arguments))
"""

PGQUEUER = """
import contextlib, datetime, functools, json
import asyncpg, pgqueuer, psycopg
from pgqueuer.db import SyncPsycopgDriver
from pgqueuer.executors import DatabaseRetryEntrypointExecutor
from pgqueuer.queries import SyncQueries

@contextlib.asynccontextmanager
async def create():
    connection = await asyncpg.connect(ADDRESS, server_settings={"synchronous_commit": "off"})
    app = pgqueuer.PgQueuer.from_asyncpg_connection(connection)
    delay = datetime.timedelta(seconds=5)
    retry = functools.partial(DatabaseRetryEntrypointExecutor, max_attempts=9, initial_delay=delay)
    slots = asyncio.Semaphore(CONCURRENCY)  # The command accepts no limit below two.

    @app.entrypoint("send", executor_factory=retry, on_failure="hold")
    async def handle(job):
        async with slots:
            await async_send(*json.loads(job.payload))

    yield app

@functools.cache
def queries():
    return SyncQueries(SyncPsycopgDriver(psycopg.connect(ADDRESS, autocommit=True)))

def add(*arguments):
    return queries().enqueue("send", json.dumps(arguments).encode())

def install():
    async def create_tables():
        await pgqueuer.Queries(pgqueuer.AsyncpgDriver(await asyncpg.connect(ADDRESS))).install()

    asyncio.run(create_tables())

def unfinished():
    return sum(row.count for row in queries().queue_size())
"""

# The handler is async because plain handlers run in asyncio's default pool, which has fewer than
# eight threads on a small machine.
PROCRASTINATE = """
import procrastinate

IS_WORKER = "worker" in sys.argv
settings = {"options": "-c synchronous_commit=off"} if IS_WORKER else {}
connector = procrastinate.PsycopgConnector(conninfo=ADDRESS, kwargs=settings)
tasks = procrastinate.App(connector=connector)
retry = procrastinate.RetryStrategy(max_attempts=9, exponential_wait=5)
task = tasks.task(name="send", retry=retry)(async_send)
if not IS_WORKER:
    import atexit
    atexit.register(tasks.open().close)

def add(to, seconds, mark):
    return task.defer(to=to, seconds=seconds, mark=mark)

def install():
    tasks.schema_manager.apply_schema()

def unfinished():
    return sum(job.status in ("todo", "doing") for job in tasks.job_manager.list_jobs())
"""


class Side(NamedTuple):
    """A library on one kind of storage."""

    library: str
    storage: str
    source: str
    command: str
    """What follows `python -m`, with fields that `peers.killed_worker` fills in."""
    backlog: int
    """The number of empty jobs that take about a second."""
    recovery: str = ""
    """What makes a killed worker's job run again, if that takes too long to wait for."""
    concurrency: int = 8
    keeper: str | None = None
    """The value of `BUNQUEUE_KEEPER`."""
    mode: str = ""

    @property
    def name(self) -> str:
        return ", ".join(filter(None, [self.library, self.storage, self.mode]))


OUR_COMMAND = "bunqueue_py run app:tasks --log-level warning --concurrency {concurrency}"

ON_A_FILE = Side("bunqueue_py", "SQLite", OURS, OUR_COMMAND, 3_000)
ON_POSTGRES = Side("bunqueue_py", "PostgreSQL", OURS, OUR_COMMAND, 1_600)
PREFETCHING_ON_A_FILE, PREFETCHING_ON_POSTGRES = (
    side._replace(
        source=f"{OURS}tasks.worker_options(prefetch=256)", backlog=backlog, mode="`prefetch=256`"
    )
    for side, backlog in [(ON_A_FILE, 12_000), (ON_POSTGRES, 6_000)]
)
WITH_ARQ = Side("arq", "Redis", ARQ, "arq app.Settings", 600)
WITH_HUEY = Side(
    "huey",
    "SQLite",
    HUEY,
    "huey.bin.huey_consumer app.tasks --quiet --workers {concurrency}",
    3_000,
)
WITH_FLEXIQ = Side("flexiq", "SQLite", FLEXIQ, "flexiq.cli worker --app app:tasks", 600)
WITH_CELERY = Side(
    "Celery",
    "Redis",
    CELERY,
    "celery --quiet -A app worker --loglevel warning --concurrency {concurrency}",
    400,
    recovery="the visibility timeout, 1 hour",  # `Channel.visibility_timeout` in kombu
)
WITH_RQ = Side(
    "rq",
    "Redis",
    RQ,
    "rq.cli worker-pool --config app --logging-level WARNING --num-workers {concurrency}",
    120,
    recovery="a worker's cleanup, every 10 minutes",  # `DEFAULT_MAINTENANCE_TASK_INTERVAL`
)
WITH_PGQUEUER = Side(
    "pgqueuer",
    "PostgreSQL",
    PGQUEUER,
    # pgqueuer requires a limit of at least twice the batch size.
    "pgqueuer run app:create --log-level WARNING"
    " --max-concurrent-tasks {limit} --batch-size {half}",
    1_600,
)
WITH_PROCRASTINATE = Side(
    "procrastinate",
    "PostgreSQL",
    PROCRASTINATE,
    "procrastinate --log-level warning --app app.tasks worker --concurrency {concurrency}",
    300,
    # The application must call procrastinate's `JobManager.get_stalled_jobs` and `retry_job`.
    recovery="your code retries it",
)
