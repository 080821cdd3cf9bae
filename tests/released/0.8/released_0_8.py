"""A program written against version 0.8, and the data that it left.

Run with that version, Django 6, pydantic and PostgreSQL installed, it writes the files beside this
one and what it then finds in them. The suite opens copies with today's package and must find the
same.

    pipelines.sqlite*              pipelines in each state, left by a killed process
    declared_keys.sqlite           jobs of tasks with `unique_by`, `debounce` and `group_by`
    stories.json                   what the program found in those files
    postgres.sql, postgres.json    a dump of PostgreSQL schema 2 at revision 8, with the same jobs
                                   and those of the earlier programs; needs pydantic
    public.pickle                  every public class and function
"""

import enum
import importlib
import os
import subprocess
import sys
from datetime import date, timedelta
from pathlib import Path, PurePosixPath
from unittest import mock
from uuid import UUID

import bunqueue_py as bq
from bunqueue_py.testing import Harness

FOLDER = Path(__file__).resolve().parent
sys.path.insert(0, str(FOLDER.with_name("0.7")))
import released_0_7 as seventh  # Its jobs and values serve this release too.

sys.path.pop(0)

fourth = seventh.fourth
third = seventh.third
first = seventh.first
START = first.START
LATER = first.LATER

calls = []
"""The functions that were called. A completed input must not appear here again."""


# -- pipelines -------------------------------------------------------------------------------------

media = bq.Tasks(queue="media", attempts=1)


@media.task(queue="downloads")
def download(name: str, outcome: str = "returns") -> str:
    """`outcome` applies while the data is written. Afterwards, each call succeeds."""
    calls.append(name)
    if bq.current_job().started_at < LATER:
        if outcome == "raises":
            raise ConnectionError("the server did not answer")
        if outcome == "is killed":
            add_unstarted_pipelines()
            media.manager.flush()
            os._exit(0)
    return first.LONG if outcome == "is long" else name.upper()


@media.task
def convert(file: str, to: str) -> str:
    return f"{file}.{to}"


@media.task
def publish(text=None, image=None, **named) -> str:
    shown = ["failed" if isinstance(part, bq.JobFailedError) else part for part in (text, image)]
    return repr([shown, named])


def add_pipeline(name, outcome="returns", input_options=None, **options):
    """The last job has two inputs, and `outcome` is that of the second one."""
    good = download.result_of(f"{name} 1")
    other = download.using(**input_options or {}).result_of(f"{name} 2", outcome)
    return publish.using(custom_id=name, **options).delay(good, convert.result_of(other, "png"))


def add_unstarted_pipelines():
    add_pipeline("waiting")
    add_pipeline("prioritized", input_options={"priority": 5})
    shared = download.result_of("shared")
    png = convert.result_of(shared, "png")
    publish.using(custom_id="containers").delay([png, 1], (2, shared), by_name={"a": png}, one=png)
    publish.using(custom_id="no result", depends_on=[download.result_of("unused")]).delay()


def add_pipelines_and_die(h):
    later = timedelta(hours=2)
    with media.on(h.manager), media.workers():
        add_pipeline("completed")
        add_pipeline("cancelled").flow().cancel("not needed")
        add_pipeline("failed", "raises")
        add_pipeline("ignores a failure", "raises", on_dependency_failure="ignore", delay=later)
        add_pipeline("waits for a repair", "raises", on_dependency_failure="wait")
        add_pipeline("retrying", "raises", {"attempts": 2, "backoff": bq.Backoff.fixed(later)})
        add_pipeline("half done", input_options={"delay": later})
        add_pipeline("delayed", "is long", delay=later)
        repaired = add_pipeline("repaired", "raises")
        deleted = download.using(remove_on_complete=True).result_of("deleted")
        publish.using(custom_id="deleted input").after(later, deleted)
        existing = download.delay("existing")
        h.run_until_idle()
        publish.using(custom_id="existing input").after(later, bq.result_of(existing))
        repaired.flow().retry()
        backoff = bq.Backoff.fixed(1, jitter=0)  # Every reader must compute the same due time.
        add_pipeline("active", "is killed", {"attempts": 2, "priority": 9, "backoff": backoff})
        h.run_until_idle()
    raise AssertionError("the last job ends the process")


def last_jobs(h):
    return [job for job in h.manager.iter_jobs("media") if job.custom_id]


def pipeline_states(h):
    return {
        job.custom_id: {
            "state": job.state,
            "outcome": job.result(timeout=0) if job.state == "completed" else job.failed_reason,
            "counts": first.told(job.flow().counts(), "completed failed total"),
        }
        for job in last_jobs(h)
    }


def run_pipelines(h):
    """Runs what can run, and then repairs the other pipelines."""
    with media.on(h.manager), media.workers():
        calls.clear()
        h.advance(hours=3)
        found = {"calls": sorted(calls), "states": pipeline_states(h)}
        calls.clear()
        found["retried"] = {
            job.custom_id: job.flow().retry(include_cancelled=True)
            for job in last_jobs(h)
            if job.state != "completed"
        }
        h.run_until_idle()
        found["calls after a retry"] = sorted(calls)
        found["states after a retry"] = pipeline_states(h)
    return found


# -- declared keys ---------------------------------------------------------------------------------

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


# -- writing ---------------------------------------------------------------------------------------


def write_pipelines(path):
    with Harness(path) as h:
        add_pipelines_and_die(h)


def write_keyed_jobs(path):
    with Harness(path) as h:
        add_keyed_jobs(h, "writer")


def write_new_jobs(address):
    with Harness(bq.PostgresStorage(address), start=START + timedelta(minutes=34), seed=7) as h:
        add_keyed_jobs(h, "writer")
        add_pipelines_and_die(h)


def write_postgres(address):
    seventh.write_postgres(address)
    subprocess.run([sys.executable, __file__, "--write-postgres", address], check=True)


WRITERS = {"pipelines.sqlite": write_pipelines, "declared_keys.sqlite": write_keyed_jobs}


# -- reading ---------------------------------------------------------------------------------------


def story(path):
    """Returns what this program finds in a file, and what becomes of its jobs."""
    run = run_pipelines if path.name == "pipelines.sqlite" else run_keyed_jobs
    with Harness(path, start=LATER, seed=8) as h:
        found = {"problems": h.manager.verify().problems, "opened": third.look(h.manager)}
        found["ran"] = run(h)
    return seventh.as_stored(found)


def postgres_story(address):
    """Returns the same for a database into which the dump was loaded."""
    found = seventh.postgres_story(address)
    with Harness(bq.PostgresStorage(address), start=LATER + timedelta(days=4), seed=8) as h:
        found["pipelines"] = run_pipelines(h)
        found["declared keys"] = run_keyed_jobs(h)
    return seventh.as_stored(found)


# -- all of it -------------------------------------------------------------------------------------


def write_all(address):
    """Runs an earlier release's functions with this program's folder, writers and readers."""
    own = {"FOLDER": FOLDER, "WRITERS": WRITERS, "story": story, "postgres_story": postgres_story}
    with (
        mock.patch.multiple(fourth, __file__=__file__, **own),
        mock.patch.object(third, "write_postgres", write_postgres),
    ):
        fourth.write_files()
        fourth.write_dump(address)
        fourth.write_public_objects()


if __name__ == "__main__":
    program = importlib.import_module(Path(__file__).stem)  # so that tasks and classes have names
    if sys.argv[1:2] == ["--write"]:
        program.WRITERS[sys.argv[2]](Path(sys.argv[2]))
    elif sys.argv[1:2] == ["--write-postgres"]:
        program.write_new_jobs(sys.argv[2])
    else:
        program.write_all(os.environ["BUNQUEUE_TEST_POSTGRES"])
