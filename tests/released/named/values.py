"""The values in the files of 0.1 to 0.4, and the serializers that know them."""

import dataclasses
import enum
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from uuid import UUID
from zoneinfo import ZoneInfo

import bunqueue_py as bq
from tests.released.stories.opening import START

LONG = "naïve \U0001f600 " * 360  # too long to stand in the job's own row


class Colour(enum.Enum):
    RED = "r"


class Access(enum.Flag):
    READ = 1
    WRITE = 2


@dataclasses.dataclass
class Address:
    city: str
    colour: Colour = Colour.RED


def wait_longer(attempt, error):
    """A back-off of the program's own, which the file knows by its name."""
    return attempt * 100


PLAIN = {
    "nothing": None,
    "truth": [True, False],
    "numbers": [0, -(1 << 70), 1.5, 1e300],
    "text": "naïve \U0001f600\n\0",
    "keys": {"": {"a b": []}, "ä": {}},
    "tuple": (1, ("a", ()), [2]),
    "sets": [{1}, frozenset({"a"}), set()],
    "bytes": b"\x00\xff",
    "moments": [
        datetime(2030, 1, 2, 3, 4, 5, 6),
        datetime(2030, 1, 2, tzinfo=timezone.utc),
        datetime(2030, 1, 2, tzinfo=timezone(timedelta(hours=2), "here")),
        datetime(2030, 10, 27, 2, 30, fold=1, tzinfo=ZoneInfo("Europe/Rome")),
    ],
    "dates": [date(2030, 1, 2), time(3, 4, 5), time(3, tzinfo=timezone.utc), timedelta(-1, 2, 3)],
    "decimals": [Decimal("1.10"), Decimal("-1E+10")],
    "uuid": UUID(int=7),
    "own enums": [Colour.RED, Access.WRITE, Access.READ | Access.WRITE],
    "own dataclass": Address("Rome"),
    "states": [state for state in bq.JobState if state != "cancelled"],
    "reasons": [
        bq.FailureReason(reason)
        for reason in """max_attempts_exceeded unrecoverable timeout stalled worker_lost ttl_expired
        dependency_failed discarded cancelled undecodable unknown""".split()
    ],
    "any group": bq.ANY,
    "counts": bq.JobCounts(waiting=2, active=1),
    "outcome": bq.Outcome(applied=False, reason="gone"),
    "keep": bq.KeepJobs(count=3, age=60),
    "repeat": bq.Repeat(every=60, limit=3, end=START),
    "rate": bq.RateLimit(3, 60),
    "batch": bq.BatchOptions(5, max_wait=1),
    "recycle": bq.Recycle(jobs=5),
    "stalls": bq.StallConfig(interval=5.0),
    "dead letters": bq.DlqConfig(auto_retry=True, max_age=604800.0, max_entries=10000),
    "attempt": bq.Attempt(1, START, START, "timeout", "too long", 1.5),
    "step": bq.TimelineEntry("active", START),
    "back-off": bq.Backoff.fixed(5),
    "limits": bq.LimitStatus(3, 1, bq.RateLimit(3), None, 0, None, START),
}
"""What both serializers know; the classes in it are registered for JSON."""

REGISTERED = (
    *(Colour, Access, Address, bq.JobState, bq.FailureReason, type(bq.ANY), bq.JobCounts),
    *(bq.Outcome, bq.KeepJobs, bq.Repeat, bq.RateLimit, bq.BatchOptions, bq.Recycle),
    *(bq.StallConfig, bq.DlqConfig, bq.Attempt, bq.TimelineEntry, bq.Backoff, bq.LimitStatus),
)

PICKLED = {
    **PLAIN,
    "complex": {1: 2j, None: ...},
    "function": wait_longer,
    "class": Address,
    "key": bq.Deduplication("k", ttl=60, hold="ttl"),
    "custom back-off": bq.Backoff.custom(wait_longer),
    "minute": bq.MinuteCount(START, 3),
    "dead letter statistics": bq.DlqStats(1, {"timeout": 1}, 0, 0, START, START),
    "report": bq.Report(True, (), bq.JobCounts(), 1, 0, 2),
    "log": bq.LogPage((bq.LogEntry(START, "info", "text"),), 1),
    "webhook": bq.Webhook("id", "http://localhost", ("job.failed",), None, True, False),
    "errors": [
        *(kind("text") for kind in (bq.BunqueueError, bq.ValidationError, bq.ManagerClosedError)),
        *(kind("text") for kind in (bq.ForkedManagerError, bq.GroupFullError, bq.FlowError)),
        *(kind("text") for kind in (bq.ResultExpiredError, bq.WaitTimeoutError, bq.StorageError)),
        *(kind("text") for kind in (bq.StorageFullError, bq.StorageCorruptError)),
        *(kind("text") for kind in (bq.StorageLockedError, bq.SchemaVersionError)),
        *(kind("text") for kind in (bq.SerializationError, bq.JobNotFoundError, bq.JobStateError)),
        *(kind("text") for kind in (bq.DuplicateJobError, bq.LockError, bq.CronError)),
        *(kind("text") for kind in (bq.UnrecoverableError, bq.WaitForChildren)),
        ValueError("text"),
    ],
}


def json_config():
    serializer = bq.JsonSerializer()
    for kind in REGISTERED:
        serializer.register(kind)
    # The stored webhooks are for a queue that never has a job, so nothing is sent.
    return bq.ManagerConfig(serializer=serializer, allow_private_webhooks=True)


def config_for(path):
    """A file's name says which serializer it has."""
    if "pickle" in path.name:
        return bq.ManagerConfig(serializer=bq.PickleSerializer(allow_unsafe=True))
    return json_config()


def stored_in(path):
    return PICKLED if "pickle" in path.name else PLAIN
