"""A program written against version 0.11, and the data that it left.

Run with that version, Django 6, pandas 3 and time-machine installed, it writes the files beside
this one and what it then finds in them. The suite opens copies with today's package, under pandas 2
and 3, and must find the same.

    tables_jobs.sqlite*        a completed and a waiting job for each array and each row of pandas
    tables_finished.sqlite*    the queue file and the checkpoint (`.answers`) of an ended batch
    tables_killed.sqlite*      the same for a killed batch, with completed, active and waiting jobs
    stories.json               what the program found in those files
    public.pickle              every public class and function

The PostgreSQL schema is that of 0.9, so there is no dump.
"""

import importlib
import math
import os
import sys
import threading
from dataclasses import dataclass
from datetime import datetime, timezone
from pathlib import Path
from unittest import mock

import numpy as np
import pandas as pd

import bunqueue_py as bq

FOLDER = Path(__file__).resolve().parent


@dataclass
class Photo:
    title: str
    pixels: object


def series(values, dtype, labels="abc", name=None):
    return pd.Series(values, pd.Index(list(labels), dtype=object), dtype=dtype, name=name)


DAYS = pd.DatetimeIndex(["2020-01-02 03:04:05.000006", None, "1969-07-20"], dtype="M8[us]")

#: These rows name their dtypes, so pandas 2 and 3 store the same bytes for them.
WITH_FIXED_DTYPES = {
    "matrix": np.arange(6, dtype="<i8").reshape(2, 3),
    "same bytes, other shape": np.arange(6, dtype="<i8").reshape(3, 2),
    "same bytes, other dtype": np.arange(6, dtype="<u8").reshape(2, 3),
    "transposed": np.arange(6, dtype="<i8").reshape(2, 3).T,
    "big-endian": np.array([1, -2], ">i2"),
    "float32": np.array([0.1, np.nan, -np.inf, -0.0], "<f4"),
    "float16": np.array([0.5, 2], "<f2"),
    "complex": np.array([1 + 2j], "<c16"),
    "mask": np.array([True, False]),
    "no dimensions": np.array(7, "u1"),
    "empty array": np.empty((0, 3), "<f8"),
    "long array": np.arange(700, dtype="<f8"),  # too long for the job's own row in the file
    "array in a dataclass": Photo("sea", np.array([[0, 255]], "u1")),
    "arrays in containers": {"vectors": [np.ones(2, "<f4")], 7: (np.zeros(1, "<i4"), math.nan)},
    "NA": pd.NA,
    "NaT": pd.NaT,
    "float series": series([1.5, np.nan, np.inf], "float64", name="price"),
    "float32 series": series([1.5, np.nan, np.inf], "float32", name="price"),
    "nullable integers": series([2**53 + 1, None, -3], "Int64", name=7),
    "nullable booleans": series([True, None, False], "boolean"),
    "nullable text": series(["é", None, ""], "string"),
    "mixed series": series(["é", pd.NA, pd.NaT, None, 1, math.nan], object, "abcdef", (1, "x")),
    "times": series(DAYS, "datetime64[us]"),
    "times in UTC": series(DAYS.tz_localize("UTC"), "datetime64[us, UTC]"),
    "durations": series(DAYS - DAYS[0], "timedelta64[us]"),
    "index of times": pd.Series([1, 2, 3], DAYS.rename("day"), "int8"),
    "repeated labels": pd.Series([True, False], pd.Index([5, 5], "int64", name="shop")),
    "range index": pd.Series([1, 2], dtype="uint16"),
    "empty series": series([], "float64", labels=""),
}

TABLE = pd.DataFrame(
    {
        "text": ["é", None],
        "unit price": [0.1, np.nan],
        "count": pd.array([1, None], "Int64"),
        "sold": pd.to_datetime(["2020-01-02", None]),
    },
    index=["x", "y"],
).fillna({"text": np.nan})  # An empty cell of a CSV file is NaN in both versions of pandas.

#: pandas 2 and 3 infer different dtypes for text and times. A row's digest must not differ.
WITH_INFERRED_DTYPES = {
    **{f"iterrows {label}": row for label, row in TABLE.iterrows()},
    **{f"itertuples {row.Index}": row for row in TABLE.itertuples()},
    **{f"record {number}": row for number, row in enumerate(TABLE.to_dict("records"))},
    "named tuple without index": next(TABLE.itertuples(index=False, name="Sale")),
    "column of text": TABLE["text"],
    "column of times": TABLE["sold"],
}

ROWS = WITH_FIXED_DTYPES | WITH_INFERRED_DTYPES


def is_same(found, expected, *, compares_dtypes):
    def all_same(these, those):
        return len(these) == len(those) and all(
            is_same(this, that, compares_dtypes=compares_dtypes) for this, that in zip(these, those)
        )

    if isinstance(expected, pd.Timestamp):  # It may arrive as a datetime.
        return isinstance(found, datetime) and found == expected
    if isinstance(expected, np.generic):
        expected = expected.item()
    if hasattr(expected, "_fields"):  # pandas makes a new class in each call of `itertuples`.
        names = [(type(row).__name__, getattr(row, "_fields", None)) for row in (found, expected)]
        return names[0] == names[1] and all_same(found, expected)
    if type(found) is not type(expected):
        return False
    if isinstance(expected, np.ndarray):
        parts = [(array.dtype.str, array.shape, array.tobytes()) for array in (found, expected)]
        return parts[0] == parts[1] and found.flags.writeable
    if isinstance(expected, pd.Series):
        dtypes = [(row.dtype, row.index.dtype) for row in (found, expected)]
        parts = [
            [row.name, row.index.name, [*row.index], row.tolist()] for row in (found, expected)
        ]
        return all_same(*parts) and (dtypes[0] == dtypes[1] or not compares_dtypes)
    if isinstance(expected, Photo):
        return all_same([vars(found)], [vars(expected)])
    if isinstance(expected, dict):
        return all_same([*found.items()], [*expected.items()])
    if isinstance(expected, (list, tuple)):
        return all_same(found, expected)
    return repr(found) == repr(expected)


def name_of(found):
    """Returns the name of the row that equals `found`, or else a description of `found`."""
    for name, row in ROWS.items():
        if is_same(found, row, compares_dtypes=name in WITH_FIXED_DTYPES):
            return name
    return f"unknown: {found!r}"


def task_of(manager, before_call):
    tasks = bq.Tasks(manager, backoff=0)

    @tasks.task
    def echo(row: Photo | object):
        before_call(name_of(row))
        return row

    return tasks, echo


def batch_of(manager, path, before_call):
    """Returns the tasks, and the generator of the answers."""
    tasks, echo = task_of(manager, before_call)
    return tasks, echo.map(ROWS.values(), checkpoint=f"{path}.answers", timeout=60)


# -- writing ---------------------------------------------------------------------------------------


def write_jobs(path):
    """Only a map can add jobs with such data. Its rows stay in the queue if the process dies."""
    manager = bq.QueueManager(path)
    tasks, echo = task_of(manager, lambda name: None)
    with tasks.workers(concurrency=1):
        list(echo.map(ROWS.values(), timeout=60))
    threading.Thread(target=lambda: list(echo.map(ROWS.values()))).start()
    while manager.counts().waiting < len(ROWS):
        threading.Event().wait(0.01)
    manager.flush()
    os._exit(0)


def write_finished(path):
    with bq.QueueManager(path) as manager:
        tasks, answers = batch_of(manager, path, lambda name: None)
        with tasks.workers():
            list(answers)


def write_killed(path):
    """Three results are in the checkpoint. Those of the next rows are only in the queue."""
    body_is_blocked = threading.Event()

    def before_call(name):
        if name == "transposed":
            body_is_blocked.wait()
        if name == "record 1":
            manager.flush()
            os._exit(0)

    manager = bq.QueueManager(path)
    tasks, answers = batch_of(manager, path, before_call)
    with tasks.workers(concurrency=1, prefetch=1):
        for _ in range(3):
            next(answers)
        body_is_blocked.set()
        threading.Event().wait()


WRITERS = {
    "tables_jobs.sqlite": write_jobs,
    "tables_finished.sqlite": write_finished,
    "tables_killed.sqlite": write_killed,
}


# -- reading ---------------------------------------------------------------------------------------


def story(path, storage=None):
    """Names the rows that it finds and runs. Pass a `storage` if the jobs have moved there."""
    calls = []
    with bq.QueueManager(storage or path) as manager:
        told = {"problems": list(manager.verify().problems)}
        if Path(f"{path}.answers").exists():
            tasks, answers = batch_of(manager, path, calls.append)
            with tasks.workers():
                told["answers"] = [*map(name_of, answers)]
        else:
            tasks, _ = task_of(manager, calls.append)
            jobs = [job for queue in manager.queues() for job in manager.iter_jobs(queue)]
            jobs.sort(key=lambda job: job.id)
            told["states"] = [job.state for job in jobs]
            with tasks.workers():  # It also registers the class in the task's type hints.
                told["data"] = [name_of(job.data["row"]) for job in jobs]
                told["results"] = [name_of(job.result(timeout=60)) for job in jobs]
    return told | {"calls": sorted(calls)}


# -- all of it -------------------------------------------------------------------------------------


def write_all():
    """Runs an earlier release's functions with this program's folder, writers and reader."""
    sys.path.insert(0, str(FOLDER.with_name("0.4")))
    import released_dc4b5b0 as fourth

    own = {"FOLDER": FOLDER, "WRITERS": WRITERS, "story": story}
    with mock.patch.multiple(fourth, __file__=__file__, **own):
        fourth.write_files()
        fourth.write_public_objects()


if __name__ == "__main__":
    program = importlib.import_module(Path(__file__).stem)  # so that tasks and classes have names
    if sys.argv[1:2] == ["--write"]:
        import time_machine

        # A harness would not write the checkpoint. With a date in the past, the jobs are due
        # whatever the reader's clock says.
        with time_machine.travel(datetime(2020, 1, 1, tzinfo=timezone.utc)):
            program.WRITERS[sys.argv[2]](Path(sys.argv[2]))
    else:
        program.write_all()
