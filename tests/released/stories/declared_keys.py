"""Jobs of tasks with `unique_by`, `debounce` and `group_by`."""

import enum
from datetime import date, timedelta
from pathlib import PurePosixPath
from uuid import UUID

import bunqueue_py as bq

accounts = bq.Tasks(queue="accounts")


class Plan(enum.Enum):
    FREE = "free"


KEY_VALUES = {
    "text": 'naïve, "quoted": \U0001f600',
    "integer": 7,
    "date": date(2030, 1, 2),
    "uuid": UUID(int=7),
    "path": PurePosixPath("reports/7.pdf"),
    "enum": Plan.FREE,
    "none": None,
}

UNIQUE_VALUES = {**KEY_VALUES, "empty": "", "longer than a key": "x" * 300}


@accounts.task(unique_by=lambda kind: UNIQUE_VALUES[kind])
def invoice(kind: str, caller: str) -> None: ...


@accounts.task(group_by=lambda kind: KEY_VALUES[kind])
def notify(kind: str, caller: str) -> None: ...


@accounts.task(unique_by=("year", "month"), group_by=("year", "month"))
def close_month(year: int, caller: str, month: int = 1) -> None: ...


@accounts.task(unique_by=())
def rebuild(caller: str) -> None: ...


@accounts.task(unique_by="account", debounce=7_200, group_by="account")
def index(account: int, caller: str) -> None: ...


# The window is so long that the writer's and the reader's calls fall into the same one.
@accounts.task(unique_by="account", debounce=5, max_wait=timedelta(days=100))
def sync(account: int, caller: str) -> None: ...


def add_keyed_jobs(h, caller):
    with accounts.on(h.manager):
        return {
            **{f"unique by {kind}": invoice.delay(kind, caller) for kind in UNIQUE_VALUES},
            **{f"group by {kind}": notify.delay(kind, caller) for kind in KEY_VALUES},
            "two parameters": close_month.delay(2030, caller),
            "no parameters": rebuild.delay(caller),
            "debounce": index.delay(7, caller),
            "max_wait": sync.delay(7, caller),
        }


def run_keyed_jobs(h):
    """Repeats the writer's calls, which must compute the stored keys and groups."""
    jobs = add_keyed_jobs(h, "reader")
    found = {"added": {name: [job.duplicate, job.group] for name, job in jobs.items()}}
    with accounts.on(h.manager), accounts.workers():
        h.advance(hours=3)
    stored = h.manager.iter_jobs("accounts")
    return found | {"jobs": sorted([job.name, repr(job.data), job.state] for job in stored)}
