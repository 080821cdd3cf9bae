"""Arrays and the rows of pandas, as the data of jobs and of maps. They must be the same under
pandas 2 and 3."""

import math
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

import numpy as np
import pandas as pd

import bunqueue_py as bq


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
            is_same(this, that, compares_dtypes=compares_dtypes)
            for this, that in zip(these, those, strict=True)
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

    # Stored checkpoints have a digest of this function's source, so it must stay as it is.
    @tasks.task
    def echo(row: Photo | object):
        before_call(name_of(row))
        return row

    return tasks, echo


def batch_of(manager, path, before_call):
    """Returns the tasks, and the generator of the answers."""
    tasks, echo = task_of(manager, before_call)
    return tasks, echo.map(ROWS.values(), checkpoint=f"{path}.answers", timeout=60)


def tell_rows(place):
    """Names the rows that it finds and runs."""
    calls = []
    with bq.QueueManager(place.storage) as manager:
        told = {"problems": list(manager.verify().problems)}
        if Path(f"{place.path}.answers").exists():
            tasks, answers = batch_of(manager, place.path, calls.append)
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
