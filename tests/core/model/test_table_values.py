"""numpy's arrays and pandas' rows as a stored format."""

import io
import random
import sqlite3
import subprocess
import sys
from contextlib import closing
from datetime import date, time, timedelta, timezone
from decimal import Decimal
from zoneinfo import ZoneInfo

import pytest

from bunqueue_py import (
    JsonSerializer,
    ManagerConfig,
    QueueManager,
    ResultNotStoredError,
    SerializationError,
    Tasks,
)
from bunqueue_py.tasks.map_digests import _LEVEL_NAME

np = pytest.importorskip("numpy")
pd = pytest.importorskip("pandas")
tz = pytest.importorskip("dateutil.tz")

ARRAY = b' ["array","dtype","<i2","shape",["tuple",1,2],"data",["bytes","AQACAA=="]]'


@pytest.fixture
def round_trip(manager):
    def round_trip(value):
        job = manager.push("q")
        manager.ack(manager.pull("q"), value)
        return job.result()

    return round_trip


@pytest.mark.parametrize(
    ("value", "stored"),
    [
        (np.array([[1, 2]], "<i2"), ARRAY),
        ([pd.NA, pd.NaT], b' ["list",["NA"],["NaT"]]'),
        (
            next(pd.DataFrame({"a": [1], "b c": [np.nan]}).itertuples()),
            b' ["row","_name","Pandas","Index",0,"a",1,"_2",["float","nan"]]',
        ),
        (
            pd.Series([1.5], pd.Index(["a"], dtype=object), name=7),
            b' ["series","dtypes",["list","float64","object"],"names",["list",7,null],'
            b'"index",["list","a"],"values",["list",1.5]]',
        ),
        (
            pd.Series([2], pd.MultiIndex.from_arrays([["a"]])),
            b' ["series","dtypes",["list","int64","object"],"names",["list",null,null,null],'
            b'"index",["list",["tuple","a"]],"values",["list",2]]',
        ),
        (
            pd.DataFrame({"label": ["a", "a"]}).value_counts(),
            b' ["series","dtypes",["list","int64","object"],"names",["list","count",null,"label"],'
            b'"index",["list",["tuple","a"]],"values",["list",2]]',
        ),
    ],
)
def test_the_bytes_never_change(manager, value, stored):
    assert manager.backend.encode(value) == stored
    assert repr(JsonSerializer().loads(stored)) == repr(value)


def test_either_version_reads_the_text_dtype_of_pandas_3():
    series = JsonSerializer().loads(
        b' ["series","dtypes",["list","str","str"],"names",["list",0,null],'
        b'"index",["list","a","b"],"values",["list","x",["float","nan"]]]'
    )
    assert series.isna().to_dict() == {"a": False, "b": True}


@pytest.mark.parametrize(
    "damage", [(b"<i2", b"|O"), (b"<i2", b"|S2"), (b"1,2", b"-1,2"), (b"1,2", b"9999999999,2")]
)
def test_a_wrong_dtype_or_size_is_refused(damage):
    with pytest.raises(SerializationError, match="array is malformed"):
        JsonSerializer().loads(ARRAY.replace(*damage))


def test_random_arrays_keep_their_dtype_shape_and_bytes(round_trip):
    chance = random.Random(1)
    for _ in range(300):
        dtype = chance.choice("<>") + chance.choice("? i1 i4 i8 u2 u8 f2 f4 f8 c8 c16".split())
        shape = [chance.randrange(4) for _ in range(chance.randrange(4))]
        data = chance.randbytes(np.empty(shape, dtype).nbytes)
        array = np.frombuffer(data, dtype).reshape(shape)
        array = chance.choice([array, array.T, array[::-2] if shape else array])
        copy = round_trip(array)
        assert (copy.dtype, copy.shape) == (array.dtype, array.shape)
        assert copy.tobytes() == array.tobytes()
        assert copy.flags.writeable


def test_the_rows_of_random_tables_come_back_equal(round_trip):
    dates = pd.Series(pd.to_datetime(["2030-01-02", None, "1969-07-20"]))
    columns = {
        "id": [1, 2**53 + 1, -3],
        "unit price": [0.1, np.nan, np.inf],
        "score": np.array([0.1, 2, np.nan], "f4"),
        "class": ["é", None, ""],
        "count": pd.array([1, None, 3], "Int64"),
        "note": pd.array(["a", None, "c"], "string"),
        "kind": pd.Categorical(["a", "b", None]),
        "sold": dates,
        "seen": dates.dt.tz_localize("Europe/Berlin"),
        "took": dates - dates[0],
        7: [True, False, True],
    }
    indexes = [range(3), ["x", "y", "y"], dates, pd.MultiIndex.from_product([[1], [*"abc"]])]
    chance = random.Random(1)
    for _ in range(100):
        table = pd.DataFrame(dict(chance.sample(list(columns.items()), chance.randint(1, 4))))
        table.index = chance.choice(indexes)
        for _, row in table.iterrows():
            pd.testing.assert_series_equal(round_trip(row), row, check_exact=True)
        for rows in (list(table.itertuples()), table.to_dict("records")):
            copy = pd.DataFrame(round_trip(rows))
            pd.testing.assert_frame_equal(copy, pd.DataFrame(rows), check_dtype=False)


@pytest.mark.parametrize(
    ("value", "remedy"),
    [
        (np.array([{}]), "tolist"),
        (np.ma.array([1], mask=[True]), "tolist"),
        (np.broadcast_to(0.0, 10**12), "max_data_bytes"),
        (pd.DataFrame(), "records"),
        (pd.Series(["a"], dtype="category"), "to_dict"),
        (pd.Series({("a", "b"): 1}), "reset_index"),
        (pd.Interval(0, 1), "astype"),
    ],
)
def test_other_values_are_refused_with_a_remedy(round_trip, value, remedy):
    with pytest.raises(ResultNotStoredError, match=remedy):
        round_trip(value)


TIMES = pd.DatetimeIndex(["2030-01-02 03:04:05", None, "2030-07-01"])
IN_UTC = TIMES.tz_localize("UTC")
UNITS = ("s", "ms", "us", "ns")
NUMBERS = "bool int8 uint64 float32 float64 object Sparse[int] Sparse[float] Sparse[bool]".split()
NULLABLE = "Int8 UInt64 Float32 Float64 boolean".split()
ZONES = ["Europe/Berlin", ZoneInfo("Asia/Tokyo"), timezone(timedelta(hours=-5.5)), tz.tzlocal()]
NAMELESS_ZONES = [tz.tzutc(), tz.tzoffset(None, 60), tz.gettz("Europe/Berlin"), tz.tzstr("EST5EDT")]

ACCEPTED = [
    *(pd.Series([1, 0], dtype=dtype) for dtype in NUMBERS),
    *(pd.Series([1, None], dtype=dtype) for dtype in NULLABLE),
    *(pd.Series(["a", None], dtype=dtype) for dtype in (object, "str", "string")),
    *(pd.Series(TIMES.as_unit(unit)) for unit in UNITS),
    *(pd.Series((TIMES - TIMES[0]).as_unit(unit)) for unit in UNITS),
    *(pd.Series(IN_UTC.tz_convert(zone)) for zone in ZONES),
    pd.Series(pd.to_timedelta([106_751], unit="D")),
    pd.Series([("a",), ("b", "c")]),
    pd.Series([[1], [2]]),
]
REFUSED = [
    *(pd.Series(IN_UTC.tz_convert(zone)) for zone in NAMELESS_ZONES),
    pd.Series(IN_UTC.tz_convert(timezone(timedelta(hours=2), "CEST"))),
    pd.Series(TIMES.to_period("D")),
    pd.Series(pd.interval_range(0, 2)),
    pd.Series(pd.to_datetime([1])),
    pd.Series(np.array([5 * 10**13, 0], "m8[s]")),
    pd.Series([1, 0], dtype=pd.SparseDtype(int, 1)),
    pd.Series(["a"], dtype="category"),
    pd.Series([1j]),
]


def places_of(column):
    """The column as the values of a Series, and as its index."""
    index = pd.Index(column.array, dtype=column.dtype, name="label", tupleize_cols=False)
    return [column, pd.Series(range(len(column)), index)]


def assert_comes_back(round_trip, column):
    for series in (*places_of(column), *places_of(column[:0])):
        (copy,) = round_trip({"nested": [series]})["nested"]
        assert described(copy) == described(series)


def described(series):
    """Uses the names of dtypes, because a time zone may come back from another library."""
    return [(each.name, str(each.dtype), repr(each.tolist())) for each in (series, series.index)]


def assert_is_refused(manager, column):
    for series in places_of(column):
        with pytest.raises(SerializationError, match="Cannot store"):
            manager.backend.encode(series)


@pytest.mark.parametrize("column", ACCEPTED, ids=lambda column: str(column.dtype))
def test_a_dtype_comes_back_as_values_and_as_index(round_trip, column):
    assert_comes_back(round_trip, column)


@pytest.mark.parametrize("column", REFUSED, ids=lambda column: str(column.dtype))
def test_a_dtype_that_would_not_come_back_is_refused_when_it_is_stored(manager, column):
    assert_is_refused(manager, column)


def test_the_dtypes_of_arrow_come_back_or_are_refused(manager, round_trip):
    pa = pytest.importorskip("pyarrow")

    def column(value):
        return pd.Series(pd.arrays.ArrowExtensionArray(pa.array([value, None])))

    for value in (True, 2**62 + 1, 0.1, b"a", date(2030, 1, 2), time(3), IN_UTC[0], timedelta(1)):
        assert_comes_back(round_trip, column(value))
    for value in (Decimal("1.5"), [1], {"a": 1}):
        assert_is_refused(manager, column(value))


@pytest.mark.parametrize("name", ["label", 0, None])
@pytest.mark.parametrize(
    "labels", [["a", "b"], [1.5, np.nan], pd.array([2**62 + 1, None]), [(1, 2), (3, 4)]], ids=str
)
def test_a_multiindex_of_one_level_comes_back(round_trip, labels, name):
    series = pd.Series([1, 2], pd.MultiIndex.from_arrays([labels], names=[name]))
    pd.testing.assert_series_equal(round_trip(series), series, check_exact=True)


@pytest.mark.parametrize(
    "index",
    [
        pd.MultiIndex.from_arrays([pd.Categorical(["a"])]),
        pd.MultiIndex.from_arrays([IN_UTC[:1].tz_convert(tz.tzutc())]),
        pd.MultiIndex.from_arrays([["a"]], names=[pd.Period("2030")]),
        pd.MultiIndex.from_arrays([[]], names=["label"]),
        pd.Index([([1],)], tupleize_cols=False),
        pd.RangeIndex(10, 0, -5),
    ],
)
def test_an_index_that_changes_its_dtype_or_name_keeps_its_labels(round_trip, index):
    assert round_trip(pd.Series(1, index)).index.tolist() == index.tolist()


WEIGHTS = np.ones(2)


def digests(path, rows, serializer):
    with QueueManager(config=ManagerConfig(serializer=serializer)) as manager:
        tasks = Tasks(manager)

        @tasks.task
        def ask(row, weights=WEIGHTS, limit=np.inf): ...

        with tasks.workers():
            list(ask.map(rows, checkpoint=path))
    with closing(sqlite3.connect(path)) as file:
        return [key.hex()[:12] for (key,) in file.execute("SELECT key FROM calls ORDER BY number")]


def test_the_digests_depend_neither_on_the_process_nor_on_the_version_of_pandas(path):
    table = pd.read_csv(io.StringIO("text,day\na,\n,2030-01-02"), parse_dates=["day"])
    rows = [row for part in (table, table[["day"]]) for _, row in part.iterrows()]
    rows += [next(table.itertuples()), [WEIGHTS, pd.NA, np.float32("nan"), set("abcdefgh")]]
    assert digests(path, rows, JsonSerializer()) == [
        "f91c009f83e7",
        "afdf059d71ac",
        "bc2cc24871cf",
        "69e7c2a732db",
        "33106967b8be",
        "d37c8ba5a04d",
    ]


def test_a_flat_index_of_tuples_stays_flat(round_trip):
    series = pd.Series([1, 2], pd.Index([(1,), (None,)], tupleize_cols=False))
    pd.testing.assert_series_equal(round_trip(series), series, check_exact=True)


def test_the_name_of_a_level_stays_out_of_the_digest(path):
    pydantic = pytest.importorskip("pydantic")
    # A row with such a model is identified by its stored bytes.
    page = pydantic.create_model("Page", __module__="pages", url=(pydantic.AnyUrl, ...))
    serializer = JsonSerializer()
    serializer.register(page)
    counts = pd.DataFrame({'a "b"': [1, 1]}).value_counts()
    unnamed = pd.Series([1], pd.Index([1], name="label"))
    rows = [counts, [page(url="https://example.org"), counts, counts.rename(None), unnamed]]
    assert digests(path, rows, serializer) == ["2ecefa0ea164", "542dc15c1971"]


@pytest.mark.parametrize("name", ["count", ("a", 1), date(2030, 1, 2)], ids=str)
def test_only_the_name_of_a_level_is_taken_out_of_encoded_rows(manager, name):
    counts = pd.DataFrame({"label": [1]}).value_counts().rename(name)
    encoded = manager.backend.encode([counts, ([1, None, 5], "index", [0])])
    assert _LEVEL_NAME.sub(rb"\1", encoded) == encoded.replace(b',"label"', b"")


def test_arrays_that_the_application_encodes_keep_their_digests(path):
    class WithArrays(JsonSerializer):
        def dumps(self, value):
            if isinstance(value, dict):
                value = {key: tuple(np.ravel(part)) for key, part in value.items()}
            return super().dumps(value)

    assert digests(path, [WEIGHTS], WithArrays()) == ["71b836672157"]


def test_defaults_that_delay_refuses_stay_out_of_the_digest(path):
    assert digests(path, [1], JsonSerializer()) == ["a6d85dc469a3"]


WITHOUT_NUMPY = """
import sys
from bunqueue_py.cli import main
sys.modules["numpy"] = sys.modules["pandas"] = None
sys.exit(main(sys.argv[1:]))
"""


@pytest.mark.slow
def test_the_commands_need_neither_package(path):
    def command(*arguments):
        program = [sys.executable, "-c", WITHOUT_NUMPY, *arguments, "--at", path]
        return subprocess.check_output(program, text=True)

    with QueueManager(path) as manager:
        tasks = Tasks(manager, queue="q", attempts=1)

        @tasks.task
        def ask(row):
            raise OSError

        row = pd.Series({"city": "Oslo", "day": pd.NaT, "weights": WEIGHTS})
        with tasks.workers():
            list(ask.map([row], return_exceptions=True))
        (job,) = manager.iter_jobs("q")
    shown = '{"city": "Oslo", "day": "NaT", "weights": "(array of f8, shape (2,))"}'
    assert shown in command("job", job.id, "--json")
    assert job.id in command("jobs", "q", "--find", "oslo")
    command("retry", job.id)
    assert '"state": "waiting"' in command("job", job.id, "--json")


TABLE_SCRIPT = """
import os, signal, sys
import numpy as np, pandas as pd
from bunqueue_py import Tasks

tasks = Tasks("jobs.db", backoff=0)

@tasks.task
def find_gaps(record, series, row):
    with open("calls", "a") as file:
        file.write(".")
    return np.array([pd.isna(record["price"]), series["day"] is pd.NaT, row.day is pd.NaT])

if __name__ == "__main__":
    table = pd.read_csv("sales.csv", parse_dates=["day"])
    rows = table.to_dict("records"), (row for _, row in table.iterrows()), table.itertuples()
    with tasks.workers(executor=sys.argv[1], concurrency=2, prefetch=1):
        for n, gaps in enumerate(find_gaps.map(*rows, checkpoint="gaps.db", window=20)):
            assert gaps.tolist() == [n % 2 == 0, n % 3 == 0, n % 3 == 0]
            if n == 60 and "kill" in sys.argv:
                os.kill(os.getpid(), signal.SIGKILL)
"""


@pytest.mark.slow
@pytest.mark.posix
@pytest.mark.parametrize("executor", ["thread", "process"])
def test_a_table_with_gaps_resumes_after_a_kill(tmp_path, executor):
    lines = [f"{n},{n if n % 2 else ''},{'2030-01-02' if n % 3 else ''}" for n in range(120)]
    (tmp_path / "sales.csv").write_text("\n".join(["id,price,day", *lines]))
    (tmp_path / "sales.py").write_text(TABLE_SCRIPT)
    for ending, code in [("kill", -9), ("exit", 0)]:
        assert subprocess.call([sys.executable, "sales.py", executor, ending], cwd=tmp_path) == code
    assert 120 <= len((tmp_path / "calls").read_text()) <= 124
