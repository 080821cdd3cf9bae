"""Searches and overviews decode only those jobs of a tail that they return."""

import sqlite3
from contextlib import closing

import pytest

from bunqueue_py import FlowNode, FlowProducer, JobSpec, Queue, QueueManager, SqliteStorage
from bunqueue_py.core.engine import task_overview
from bunqueue_py.core.memory.persistence import tail_search
from bunqueue_py.core.memory.shard import tail
from bunqueue_py.sqlite import tail as sqlite_tail
from bunqueue_py.sqlite.reader import OwnerReader
from bunqueue_py.sqlite.rows import RowDecoder
from bunqueue_py.testing import Harness
from tests.support.internals import memory_engine

LABELS = ["a", "ab", "A", 'a"', 'a",', '"tags":[', "tags", "%", "_", "a\\", "it's", "é", "日😀"]


@pytest.fixture(autouse=True)
def short_head(monkeypatch):
    monkeypatch.setattr(tail, "HEAD", 3)
    monkeypatch.setattr(tail, "PAGE", 4)
    monkeypatch.setattr(tail, "SHARED_BYTES", 0)
    monkeypatch.setattr(tail_search, "PART", 7)


@pytest.fixture
def decoded(monkeypatch):
    """The rows that have been decoded from tails."""
    rows, decode_page = [], sqlite_tail.decode_page

    def decode(*arguments):
        page = decode_page(*arguments)
        rows.extend(page)
        return page

    monkeypatch.setattr(sqlite_tail, "decode_page", decode)
    return rows


@pytest.fixture
def path(tmp_path):
    return tmp_path / "jobs.db"


@pytest.fixture
def queue(path):
    """A queue whose manager commits only when it is asked to."""
    with QueueManager(SqliteStorage(path, flush_interval=3600, max_lag=3600)) as manager:
        yield Queue("q", manager)


def fill(queue, rounds=5, group=None):
    """Adds jobs whose tag is the name of the next job."""
    pairs = list(zip(LABELS, [*LABELS[1:], LABELS[0]], strict=True)) * rounds
    jobs = queue.add_bulk([JobSpec(name, tags=["all", tag], group=group) for name, tag in pairs])
    queue.manager.flush()
    assert memory_engine(queue.manager).state.tails
    return list(jobs)


def waiting_by_name(manager):
    return {task.name: task.waiting for task in manager.task_overview()}


@pytest.mark.parametrize("term", ["name", "tag"])
def test_a_search_decodes_only_its_matches(queue, decoded, term):
    jobs = fill(queue)
    for label in [*LABELS, "all", "none", "a\0", "\ud800"]:
        decoded.clear()
        expected = [j.id for j in jobs[::-1] if label in (j.tags if term == "tag" else [j.name])]
        assert [job.id for job in queue.iter_jobs(**{term: label})] == expected
        assert {row[0] for row in decoded} <= set(expected)
        assert [job.id for job in queue.find(**{term: label}).jobs] == expected


@pytest.mark.parametrize("group", [None, "big"])
def test_a_search_for_another_group_or_a_sequence_reads_no_tail(queue, decoded, group):
    jobs = fill(queue, group=group)
    small, member = queue.add("job", group="small"), queue.add("job", sequence="s")
    assert [job.id for job in queue.iter_jobs(group="small")] == [small.id]
    assert [job.id for job in queue.iter_jobs(sequence="s")] == [member.id]
    assert queue.groups["small"].cancel() == 1
    assert not decoded
    assert queue.find(group="big").matches == (len(jobs) if group else 0)


def test_changes_count_before_they_are_committed(queue):
    jobs = fill(queue)
    removed, changed, *kept = [job for job in jobs if job.name == "é"]
    queue.remove(removed.id)
    queue.update_data(changed.id, "changed")
    new = queue.add("é")
    assert {job.id for job in queue.iter_jobs(name="é")} == {j.id for j in (changed, *kept, new)}
    assert waiting_by_name(queue.manager) == dict.fromkeys(LABELS, 5)
    assert queue.manager.recent_flows().looked_at == len(jobs)


@pytest.mark.parametrize(
    "read",
    [
        lambda queue: [job.id for job in queue.iter_jobs(tag="all")],
        lambda queue: waiting_by_name(queue.manager),
        lambda queue: queue.manager.recent_flows().looked_at,
    ],
    ids=["search", "tasks", "flows"],
)
def test_a_job_that_is_loaded_during_a_read_comes_once(queue, monkeypatch, read):
    def load_and_count(*arguments, count_tail=OwnerReader.count_tail):
        queue.update_data(to_load.pop().id, "changed")
        queue.manager.flush()
        return count_tail(*arguments)

    to_load = fill(queue)[::2]
    expected = read(queue)
    monkeypatch.setattr(OwnerReader, "count_tail", load_and_count)
    assert read(queue) == expected


@pytest.mark.parametrize("most", [1000, 20])
def test_the_overview_is_that_of_memory_and_decodes_nothing(path, decoded, monkeypatch, most):
    monkeypatch.setattr(task_overview, "MAX_JOBS", most)
    overviews = []
    for storage in (None, path):
        with Harness(storage) as h:
            for name in LABELS * 3:
                h.queue("q").add(name)
                h.advance(seconds=1)
            decoded.clear()
            overviews.append(h.manager.task_overview())
    assert overviews[0] == overviews[1]
    assert not decoded


def test_the_read_only_view_counts_a_tail_without_decoding_it(queue, path, monkeypatch):
    def decode(decoder, raw, row=RowDecoder.row, **options):
        raws.append(raw)
        return row(decoder, raw, **options)

    raws = []
    fill(queue)
    monkeypatch.setattr(RowDecoder, "row", decode)
    with QueueManager.open_readonly(path) as view:
        assert waiting_by_name(view) == dict.fromkeys(LABELS, 5)
    assert len(raws) == tail.HEAD


def test_recent_flows_count_the_tail_and_decode_nothing(queue, decoded):
    fill(queue)
    FlowProducer(queue.manager).chain([FlowNode("other", "first"), FlowNode("other", "last")])
    newer = len(fill(queue))
    for look_at, flows in (newer, 0), (newer + 2, 1), (2 * newer + 2, 1):
        found = queue.manager.recent_flows(look_at=look_at)
        assert (found.matches, found.looked_at, found.total) == (flows, look_at, 2 * newer + 2)
    assert not decoded


@pytest.mark.parametrize("meta", ["'['", "'[1]'", "x'ff'"])
def test_a_damaged_row_is_found_and_counted_as_undecodable(queue, path, meta):
    damaged = fill(queue)[30]
    with closing(sqlite3.connect(path, isolation_level=None)) as outside:
        outside.execute(f"UPDATE jobs SET meta = {meta} WHERE id = ?", [damaged.id])
    assert queue.find(name="undecodable").matches == 1
    assert queue.find(name=damaged.name).matches == 4
    by_name = waiting_by_name(queue.manager)
    assert (by_name["undecodable"], by_name[damaged.name]) == (1, 4)
