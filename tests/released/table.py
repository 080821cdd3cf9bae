"""The table of all stored data: which file, of which releases, is opened and told how.

A *story* is what a release has found in its own data, and what then became of the jobs. Today's
package must tell the same one. The rows of a file are told from top to bottom on one copy, and
together they make its story. Their times and seeds are part of what was recorded.
"""

import hashlib
import json
from datetime import timedelta
from functools import partial

import bunqueue_py as bq
from tests.released.stored_names import function
from tests.released.stories import backlogs, by_id, dependents, endings
from tests.released.stories.at_most_once import run_payments
from tests.released.stories.batches import Resume, ResumeParked
from tests.released.stories.by_id import (
    contents,
    opened,
    problems,
    ran,
    remove_schedulers,
    settings,
    take_outbox,
)
from tests.released.stories.declared_keys import run_keyed_jobs
from tests.released.stories.failure_calls import run_failure_calls
from tests.released.stories.opening import (
    LATER,
    SOON,
    START,
    Place,
    Visit,
    by_hand,
    config,
    with_outbox,
)
from tests.released.stories.own_storage import in_own_storage
from tests.released.stories.pipelines import run_books, run_pipelines
from tests.released.stories.results import run_results
from tests.released.stories.schedules import run_planned, run_reports, run_series
from tests.released.stories.with_steps import run_shipments, run_steps

DUMP = "postgres.sql.gz"

run_tasks = function("tasks_0_2", "run_tasks")
run_models_0_3 = function("models_0_3", "run_jobs")
run_models_0_20 = function("models_0_20", "run_jobs")
tell_rows = function("tables_0_11", "tell_rows")
run_plain_jobs = by_id.run_plain_jobs
run_and_count_more = partial(run_plain_jobs, also_counted=("steps", "models"))
failures = {"failures": run_failure_calls}
inputs = {"inputs": dependents.run_dependents, "pendulum": dependents.read_pendulum_jobs}

JSON = {"config": by_id.values.json_config}
NO_RESULTS = {"config": partial(bq.ManagerConfig, keep_results=0)}
BY_HAND = {"opener": by_hand, "config": config}


def at(minutes, seconds):
    return START + timedelta(minutes=minutes, seconds=seconds)


def after(days):
    return LATER + timedelta(days=days)


# The columns are the file, the first and the last release that have it, and the teller. A row with
# `None` also holds for the next release, since `record.py` writes its file.
# fmt: off
TABLE = [
    # One job of each kind, and each kind of value
    ("everything.sqlite", "0.1", "0.4", by_id.tell_all),
    ("values_json.sqlite", "0.1", "0.4", by_id.tell_all),
    ("values_pickle.sqlite", "0.1", "0.4", by_id.tell_all),
    # The process was killed, or could not write at its close and has left a `.jsonl` file.
    ("killed.sqlite", "0.1", "0.4", by_id.tell_all),
    ("unflushed.sqlite", "0.1", "0.4", by_id.tell_all),
    # One row of the outbox was taken but is not deleted yet. The others were not taken.
    ("outbox.sqlite", "0.2", "0.4",
        with_outbox(Visit(LATER, take_outbox, contents, ran, opener=by_hand, **JSON), list)),
    ("tasks.sqlite", "0.2", "0.4", Visit(LATER, contents, {"ran": run_tasks})),
    ("steps.sqlite", "0.3", "0.4", Visit(LATER, opened, {"ran": run_steps})),
    ("models.sqlite", "0.3", "0.4",
        Visit(LATER, opened, {"ran": run_models_0_3}, models="models_0_3")),
    # The last calls are only in the journal, whose records are binary since 0.5.
    ("journal.sqlite", "0.4", "0.4", Visit(LATER, opened, settings, run_shipments, **JSON)),
    ("journal.sqlite", "0.5", "0.5", Visit(LATER, opened, failures, seed=4, **JSON)),
    ("journal.sqlite", "0.5", "0.5", Visit(LATER, settings, run_shipments, **JSON)),
    ("journal.sqlite", "0.4", "0.5", Visit(after(days=0.5), ran, opener=by_hand, **JSON)),
    ("failure_calls.sqlite", "0.5", "0.6", Visit(LATER, opened, failures, seed=4, **JSON)),
    ("results.sqlite", "0.7", "0.7", Visit(LATER, opened, {"ran": run_results}, seed=6)),
    ("at_most_once.sqlite", "0.7", "0.7", Visit(LATER, opened, {"ran": run_payments}, seed=6)),
    ("pipelines.sqlite", "0.8", "0.8", Visit(LATER, opened, {"ran": run_pipelines}, seed=8)),
    ("declared_keys.sqlite", "0.8", "0.8", Visit(LATER, opened, {"ran": run_keyed_jobs}, seed=8)),
    ("started_pipelines.sqlite", "0.9", "0.9", Visit(LATER, opened, {"ran": run_books}, seed=10)),
    # A map that has ended, and a killed one with completed, active and waiting jobs
    ("finished.sqlite", "0.10", "0.10", Resume("batch_0_10")),
    ("killed.sqlite", "0.10", "0.10", Resume("batch_0_10")),
    ("tables_finished.sqlite", "0.11", "0.11", tell_rows),
    ("tables_killed.sqlite", "0.11", "0.11", tell_rows),
    # A completed and a waiting job for each array and each row of pandas
    ("tables_jobs.sqlite", "0.11", "0.11", tell_rows),
    ("series.sqlite", "0.12", "0.12", Visit(LATER, opened, {"ran": run_series}, seed=12)),
    ("enum_scheduler.sqlite", "0.12", "0.12", Visit(LATER, opened, {"ran": run_reports}, seed=12)),
    ("planned.sqlite", "0.13", "0.13", Visit(LATER, opened, run_planned, seed=15)),
    ("pulled.sqlite", "0.14", "0.14", Visit(at(36, 30), opened, dependents.change_pulled, seed=17)),
    ("inputs.sqlite", "0.15", "0.15", Visit(at(36, 24), opened, inputs, seed=19, **NO_RESULTS)),
    ("interrupted.sqlite", "0.16", "0.16",
        Visit(at(36, 23.5), opened, dependents.run_interrupted, seed=21)),
    ("skipped.sqlite", "0.17", "0.17",
        Visit(at(36, 23.4), opened, dependents.run_skipped, seed=23)),
    ("outage.sqlite", "0.18", "0.18", Visit(at(36, 23.38), opened, dependents.run_outage, seed=25)),

    # Each of these dumps also has the jobs of all earlier ones. The jobs since 0.13 are read first,
    # because the later rows let weeks pass, in which finished jobs expire.
    (DUMP, "0.18", "0.18", Visit(at(36, 23.38), dependents.run_outage, seed=25)),
    (DUMP, "0.17", "0.18", Visit(at(36, 23.4), dependents.run_skipped, seed=23)),
    (DUMP, "0.16", "0.18", Visit(at(36, 23.5), dependents.run_interrupted, seed=21)),
    (DUMP, "0.15", "0.18", Visit(at(36, 24), inputs, seed=19, **NO_RESULTS)),
    (DUMP, "0.14", "0.18", Visit(at(36, 30), dependents.change_pulled, seed=17)),
    (DUMP, "0.13", "0.18", Visit(at(37, 0), run_planned, seed=15)),
    (DUMP, "0.2", "0.2", Visit(LATER, problems, contents, settings, remove_schedulers, **BY_HAND)),
    (DUMP, "0.2", "0.2", Visit(LATER, {"tasks": run_tasks, "left": run_plain_jobs})),
    (DUMP, "0.3", "0.18",
        Visit(LATER, opened, settings, remove_schedulers, models="models_0_3", **BY_HAND)),
    (DUMP, "0.3", "0.18",
        Visit(LATER, {"steps": run_steps, "models": run_models_0_3, "tasks": run_tasks},
              {"left": run_and_count_more}, seed=2)),
    (DUMP, "0.5", "0.18", Visit(after(days=2), failures, seed=4)),
    (DUMP, "0.7", "0.18",
        Visit(after(days=3), {"results": run_results, "payments": run_payments}, seed=6)),
    (DUMP, "0.8", "0.18",
        Visit(after(days=4), {"pipelines": run_pipelines, "declared keys": run_keyed_jobs},
              seed=8)),
    (DUMP, "0.9", "0.18", Visit(after(days=5), {"started pipelines": run_books}, seed=10)),
    (DUMP, "0.12", "0.18",
        Visit(after(days=6), {"series": run_series, "enum scheduler": run_reports}, seed=12)),

    # The same jobs after a close, and with some in the -wal file, the journal or the `.jsonl` file
    ("closed.sqlite", "0.19", "0.19", endings.tell),
    ("killed.sqlite", "0.19", "0.19", endings.tell),
    ("journal_only.sqlite", "0.19", "0.19", endings.tell),
    ("unflushed.sqlite", "0.19", "0.19", endings.tell),
    (DUMP, "0.19", "0.19", endings.tell),
    ("outbox.sqlite", "0.19", "0.19",
        with_outbox(partial(endings.tell, dependency_timeout=3600), len)),
    ("batch.sqlite", "0.19", "0.19", Resume("tasks_0_19")),

    ("closed.sqlite", "0.20", None, backlogs.tell),
    ("killed.sqlite", "0.20", None, backlogs.tell),
    ("own_storage.rows", "0.20", None, in_own_storage(backlogs.tell)),
    ("outbox.sqlite", "0.20", None, with_outbox(backlogs.tell, len)),
    ("models.sqlite", "0.20", None, Visit(SOON, run_models_0_20, models="models_0_20", seed=5)),
    ("batch.sqlite", "0.20", None, ResumeParked("tasks_0_20")),
    (DUMP, "0.20", None, Visit(SOON, {"models": run_models_0_20}, models="models_0_20", seed=5)),
    (DUMP, "0.20", None, ResumeParked("tasks_0_20")),
    (DUMP, "0.20", None, backlogs.tell),
]
# fmt: on

#: The stories of these releases have the checksums of long texts.
WITH_CHECKSUMS = ("0.5", "0.18")


def number_of(release):
    return tuple(map(int, release.split(".")))


def is_between(release, first, last):
    return number_of(first) <= number_of(release) <= number_of(last or release)


def tellers(release, name):
    return [
        teller
        for file, first, last, teller in TABLE
        if file == name and is_between(release, first, last)
    ]


def story(release, path, storage=None):
    """Tells a copy of a release's file. Pass a `storage` if its jobs have moved there."""
    return tell(release, path.name, Place(path, storage or path))


def dump_story(release, address, folder):
    """Tells the database into which a dump was loaded. `folder` has a copy of its checkpoint."""
    return tell(release, DUMP, Place(folder / "postgres", bq.PostgresStorage(address), address))


def tell(release, name, place):
    found = {}
    for teller in tellers(release, name):
        part = teller(place)
        assert not found.keys() & part.keys(), "two rows tell the same part"
        found |= part
    found = json.loads(json.dumps(found, default=str))
    return with_checksums(found) if is_between(release, *WITH_CHECKSUMS) else found


def with_checksums(value):
    if isinstance(value, dict):
        return {key: with_checksums(part) for key, part in value.items()}
    if isinstance(value, str) and len(value) > 1000:
        return f"sha256:{hashlib.sha256(value.encode()).hexdigest()}"
    return value
