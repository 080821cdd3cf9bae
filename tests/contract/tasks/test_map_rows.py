"""What the rows of `map` may hold. `test_table_values.py` covers the stored format."""

import asyncio
import copy
import csv
import json
import math
import sqlite3
import sys
from contextlib import closing
from html import unescape

import pytest

from bunqueue_py import (
    Deduplication,
    JsonSerializer,
    ManagerConfig,
    QueueManager,
    SerializationError,
    Tasks,
    WaitTimeoutError,
)
from tests.support.commands import PICKLE
from tests.support.dashboard import client, crawl
from tests.support.waiting import TIMEOUT, until
from tests.support.webhook_server import HookServer

pytestmark = pytest.mark.threads


@pytest.fixture
def pd():
    return pytest.importorskip("pandas")


@pytest.fixture
def tasks(manager):
    return Tasks(manager, queue="q", attempts=1)


@pytest.fixture
def echo(tasks):
    @tasks.task
    def echo(row):
        return row

    return echo


@pytest.fixture(params=["map", "amap", "checkpoint"])
def mapped(request, tasks, echo, tmp_path):
    async def collect(results):
        return [result async for result in results]

    def mapped(rows, **options):
        if request.param == "checkpoint":
            options["checkpoint"] = tmp_path / "answers.db"
        with tasks.workers():
            if request.param == "amap":
                return asyncio.run(collect(echo.amap(rows, timeout=TIMEOUT, **options)))
            return list(echo.map(rows, timeout=TIMEOUT, **options))

    return mapped


def test_a_row_may_hold_what_a_result_may(tasks, echo, mapped):
    tasks.enqueuing(lambda spec: None)
    rows = [*range(8), {"price": math.nan, 7: -math.inf}]
    assert repr(mapped(rows)) == repr(rows)
    with pytest.raises(SerializationError):
        echo.delay(rows[-1])
    with pytest.raises(SerializationError):
        tasks.manager.push_batch("q", map(echo.spec, rows))


def test_a_traced_row_may_hold_nan():
    from opentelemetry.sdk.trace import TracerProvider

    with QueueManager(config=ManagerConfig(tracing=TracerProvider())) as manager:
        tasks = Tasks(manager)

        @tasks.task
        def is_empty(cell):
            return math.isnan(cell)

        with tasks.workers():
            assert list(is_empty.map([math.nan], timeout=TIMEOUT)) == [True]


def test_only_rows_and_results_take_the_values_of_tables(echo, mapped, pd):
    table = pd.DataFrame({"text": ["a"], "price": [math.nan]})
    rows = [pd.NA, pd.NaT, table.iloc[0], next(table.itertuples()), table["price"].to_numpy()]
    assert repr(mapped(rows)) == repr(rows)
    for row in rows:
        with pytest.raises(SerializationError):
            echo.delay(row)


@pytest.mark.parametrize("config", [ManagerConfig(max_data_bytes=2000)])
def test_a_refused_row_names_its_position_and_a_remedy(mapped):
    with closing(sqlite3.connect(":memory:")) as database:
        database.row_factory = sqlite3.Row
        selected = database.execute("SELECT 1").fetchone()
    for row, remedy in [
        (next(csv.DictReader(["a", "1,2"])), "more cells than the header"),
        ("x" * 3000, "max_data_bytes"),
        (selected, r"dict\("),
    ]:
        with pytest.raises(SerializationError, match=f"^row 17 of the map.*{remedy}") as caught:
            mapped([*range(17), row, *range(9)], window=16)
        assert "jobs[" not in str(caught.value)


@pytest.mark.engine_independent
def test_an_empty_cell_that_group_by_refuses_names_its_row(tasks):
    @tasks.task(group_by="shop")
    def sync(shop): ...

    with pytest.raises(TypeError, match=r"^row 1 of the map.*group_by"):
        list(sync.map(["birch", math.nan]))


@pytest.mark.not_on("memory file shared", reason="only PostgreSQL limits the bytes of one call")
def test_rows_that_are_too_large_for_one_call_are_added_in_parts(mapped, monkeypatch, caplog):
    monkeypatch.setattr("bunqueue_py.postgres.push.MAX_CALL_BYTES", 1000)
    rows = ["x" * 300] * 9
    assert mapped(rows) == rows
    assert caplog.messages == []


def test_a_hidden_cell_stays_hidden_where_pandas_has_cut_it(tasks, pd):
    @tasks.task
    def check(row):
        raise ValueError(f"bad row: {row}")

    with tasks.workers():
        list(check.map([pd.Series({"iban": "NO93" + "8" * 60})], return_exceptions=True))
    pages = crawl(client(tasks.manager, "look", hide={"iban"}))
    assert "bad row" in pages
    assert "NO93" not in pages


def test_an_override_of_push_batch_may_read_and_change_the_rows(manager, mapped, monkeypatch):
    push_batch = manager.push_batch

    def add_tenant(queue, specs):
        for spec in specs:
            spec.data = {"row": ["acme", spec.data["row"]]}
        return push_batch(queue, specs)

    monkeypatch.setattr(manager, "push_batch", add_tenant)
    assert mapped([1, math.inf]) == [["acme", 1], ["acme", math.inf]]


def test_equal_rows_with_nan_cause_no_warning_about_their_key(echo, caplog):
    with pytest.raises(WaitTimeoutError):
        next(echo.using(deduplication=Deduplication("k")).map([math.nan] * 2, timeout=0))
    assert "differ" not in caplog.text


@pytest.mark.parametrize(("options", "ahead"), [({}, range(2, 7)), ({"window": 40}, range(20, 31))])
def test_the_default_window_is_bounded_in_bytes(mapped, monkeypatch, tasks, options, ahead):
    monkeypatch.setattr("bunqueue_py.tasks.map_jobs._DEFAULT_WINDOW_BYTES", 100_000)
    started, distances = [], []

    @tasks.around
    def count(job):
        started.append(job.id)
        yield

    def rows():
        for number in range(1, 31):
            distances.append(number - len(started))
            yield "x" * 30_000

    assert len(mapped(rows(), **options)) == 30
    assert max(distances) in ahead


def test_an_override_of_push_batch_may_pass_on_copies_of_the_rows(manager, mapped, monkeypatch):
    push = manager.push_batch
    monkeypatch.setattr(
        manager, "push_batch", lambda queue, specs: push(queue, copy.deepcopy(specs))
    )
    assert mapped([[1], math.inf]) == [[1], math.inf]


@pytest.mark.parametrize("is_traced", [False, True])
def test_a_row_is_encoded_once_and_decoded_only_for_its_handler(is_traced):
    from opentelemetry.sdk.trace import TracerProvider

    calls = []

    class Counting(JsonSerializer):
        def dumps(self, value):
            calls.append(("dumps", value))
            return super().dumps(value)

        def loads(self, data):
            calls.append(("loads", super().loads(data)))
            return calls[-1][1]

    config = ManagerConfig(serializer=Counting(), tracing=is_traced and TracerProvider())
    with QueueManager(config=config) as manager:
        tasks = Tasks(manager)

        @tasks.task
        def count(row):
            return len(row)

        with tasks.workers():
            assert list(count.map([[1, 2]], timeout=TIMEOUT)) == [2]
    assert [call for call, value in calls if value == {"row": [1, 2]}] == ["dumps", "loads"]


def test_a_row_keeps_the_value_that_it_had_when_it_was_read(mapped):
    def rows():
        row = {"depths": []}
        for depth in (2, 4):
            row["depths"].append(depth)
            yield row

    assert mapped(rows()) == [{"depths": [2]}, {"depths": [2, 4]}]


def test_the_dashboard_shows_and_hides_cells_without_pandas(tasks, echo, pd, monkeypatch):
    table = pd.DataFrame({"city": ["Oslo"], "iban": ["NO93-8601"], "day": [pd.NaT]})
    rows = [table.iloc[0], next(table.itertuples()), pd.Series([0.5]).to_numpy()]
    with tasks.workers():
        list(echo.map(rows, timeout=TIMEOUT))
    monkeypatch.setitem(sys.modules, "numpy", None)
    monkeypatch.setitem(sys.modules, "pandas", None)
    pages = unescape(crawl(client(tasks.manager, "look", hide={"iban"})))
    assert '"city": "Oslo"' in pages
    assert "(array of f8, shape (1,))" in pages
    assert "NO93" not in pages
    assert "cannot be shown" not in pages
    with pytest.raises(SerializationError, match="Install that package"):
        next(tasks.manager.iter_jobs("q")).data


@pytest.mark.parametrize("serializer", [JsonSerializer(), PICKLE], ids=["json", "pickle"])
def test_only_with_json_does_a_webhook_omit_arrays_and_series(pd, serializer):
    config = ManagerConfig(allow_private_webhooks=True, serializer=serializer)
    series = pd.Series([1, 2])
    with HookServer() as server, QueueManager(config=config) as manager:
        manager.webhooks.add(server.url("/ok"), ["job.completed"])
        for value in (series, series.to_numpy(), '["array",'):
            server.requests.clear()
            manager.push("q")
            manager.ack(manager.pull("q"), ("array", value))
            until(lambda: server.requests, "the request")
            body = json.loads(server.requests[0].body)
            if serializer is PICKLE or isinstance(value, str):
                assert body["data"] == ["array", str(value)]
            else:
                assert (body["dataOmitted"], body.get("data")) == (True, None)


@pytest.mark.engine_independent
def test_amap_lets_the_event_loop_run_between_large_rows(path):
    turns = []

    async def collect():
        loop = asyncio.get_running_loop()

        def rows():
            for number in range(3):
                assert len(turns) == number
                loop.call_soon(turns.append, number)
                yield "x" * 2**20

        return [result async for result in length.amap(rows(), timeout=TIMEOUT)]

    with QueueManager(path) as manager:
        tasks = Tasks(manager)

        @tasks.task
        def length(row):
            return len(row)

        with tasks.workers():
            assert asyncio.run(collect()) == [2**20] * 3
