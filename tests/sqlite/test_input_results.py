"""A dependent keeps the result of its input, although only the file had that result."""

import sqlite3
from contextlib import closing

import pytest

from bunqueue_py import FlowNode, FlowProducer, KeepJobs, ManagerConfig, ResultExpiredError
from bunqueue_py.core.memory.ops import push, trimming
from bunqueue_py.core.memory.persistence import archive
from bunqueue_py.core.memory.registries.tombstones import TombstoneStore
from bunqueue_py.testing import Harness
from tests.support.checks import peak_bytes

LONG = "long " * 5_000


def completed(h, result, **options):
    job = h.queue("inputs").add("input", **options)
    h.manager.ack(h.manager.pull("inputs"), result)
    return job


def traffic(h, **options):
    for _ in range(10):
        completed(h, "x" * 200, **options)
        h.advance(seconds=20)


def clean(h, job):
    traffic(h)
    h.queue("inputs").clean(0, state="completed")


def remove(h, job):
    h.queue("inputs").remove(job)


ARCHIVE = {"keep_completed": None, "max_completed_bytes": 100}
COUNTED = {"remove_on_complete": KeepJobs(count=2)}
#: the manager's limits, the input's options, and what deletes the input
DELETIONS = {
    "keep_completed": ({"keep_completed": 15}, {}, lambda h, job: traffic(h)),
    "age": ({}, {"remove_on_complete": KeepJobs(age=900)}, lambda h, job: h.advance(hours=1)),
    "count": ({}, COUNTED, lambda h, job: traffic(h, **COUNTED)),
    "clean": ({}, {}, clean),
    "remove": ({}, {}, remove),
    "custom id": ({}, {"custom_id": "a"}, lambda h, job: completed(h, 0, custom_id="a")),
    "clean the archive": (ARCHIVE, {}, clean),
    "remove from the archive": (ARCHIVE, {}, remove),
}


@pytest.mark.parametrize("result", ["short", LONG, None], ids=["short", "long", "none"])
@pytest.mark.parametrize("dependent_is", ["restored", "added late", "retried"])
@pytest.mark.parametrize("deletion", DELETIONS)
def test_the_result_outlives_its_job(tmp_path, deletion, dependent_is, result):
    limits, options, delete = DELETIONS[deletion]
    with Harness(tmp_path / "jobs.db", config=ManagerConfig(keep_results=1, **limits)) as h:
        first = completed(h, result, **options)
        if dependent_is != "added late":
            last = h.queue("last").add("last", depends_on=[first])
        if dependent_is == "retried":
            h.manager.ack(h.manager.pull("last"))
        traffic(h)
        h.crash_and_restart()
        if dependent_is == "added late":
            last = h.queue("last").add("last", depends_on=[first])
        if dependent_is == "retried":
            last.retry()
        delete(h, first)
        assert h.manager.get_job(first.id) is None
        assert last.children_values() == {first.id: result}
        h.crash_and_restart()
        assert last.children_values() == {first.id: result}


@pytest.mark.parametrize("replaced_by", ["the dependent", "its child"])
def test_one_call_can_replace_a_job_and_depend_on_it(tmp_path, replaced_by):
    with Harness(tmp_path / "jobs.db") as h:
        old = completed(h, "old", custom_id="a")
        h.crash_and_restart()
        if replaced_by == "the dependent":
            last = h.queue("inputs").add("last", custom_id="a", depends_on=[old])
        else:
            child = FlowNode("inputs", "new", custom_id="a")
            root = FlowNode("last", "last", children=[child], depends_on=[old])
            last = FlowProducer(manager=h.manager).add(root).job
        h.crash_and_restart()
        assert h.manager.get_job(old.id) is None
        assert last.children_values() == {old.id: "old"}


def test_a_result_that_the_file_has_lost_is_an_error(tmp_path):
    path = tmp_path / "jobs.db"
    with Harness(path, config=ManagerConfig(keep_results=1, **ARCHIVE)) as h:
        first = completed(h, LONG)
        traffic(h)
    with closing(sqlite3.connect(path)) as connection, connection:
        connection.execute("UPDATE results SET data = 'damaged'")
    with Harness(path, config=ManagerConfig(**ARCHIVE)) as h:
        last = h.queue("last").add("last", depends_on=[first.id])
        h.advance(hours=1)
        clean(h, first)
        assert h.manager.get_job(first.id) is None
        with pytest.raises(ResultExpiredError):
            last.children_values()


def test_the_result_outlives_the_queue_of_its_job(tmp_path):
    with Harness(tmp_path / "jobs.db") as h:
        first = completed(h, "result", remove_on_complete=True)
        h.advance(hours=2)  # The clean-up deletes the empty queue.
        last = h.queue("last").add("last", depends_on=[first])
        h.crash_and_restart()
        assert last.children_values() == {first.id: "result"}


@pytest.mark.parametrize("result", ["short", None])
def test_an_input_that_memory_has_forgotten_gives_its_result(tmp_path, monkeypatch, result):
    # Store no tombstones. With them, memory would forget how the input ended only after many
    # thousands of jobs.
    monkeypatch.setattr(TombstoneStore, "put", lambda *args: None)
    with Harness(tmp_path / "jobs.db", config=ManagerConfig(keep_results=1, **ARCHIVE)) as h:
        first = completed(h, result)
        traffic(h)
        last = h.queue("last").add("last", depends_on=[first])
        assert last.children_values() == {first.id: result}


@pytest.mark.parametrize("dependent_is", ["added early", "added late"])
def test_results_stay_in_the_file_until_their_jobs_are_deleted(tmp_path, dependent_is):
    result = "x" * 400_000
    half_of_all = 20 * len(result)
    with Harness(tmp_path / "jobs.db", config=ManagerConfig(**ARCHIVE)) as h:
        ids = [h.queue("inputs").add("input").id for _ in range(40)]

        def add_last():
            h.queue("last").add("last", depends_on=ids)

        if dependent_is == "added early":
            add_last()
        for _ in ids:
            h.manager.ack(h.manager.pull("inputs"), result)
        traffic(h)
        if dependent_is == "added late":
            assert peak_bytes(add_last) < half_of_all
        assert peak_bytes(h.crash_and_restart) < half_of_all
        assert (
            peak_bytes(lambda: h.queue("inputs").clean(0, state="completed", limit=1)) < half_of_all
        )
        h.queue("inputs").obliterate()
        h.crash_and_restart()
        assert h.manager.pull("last").children_values() == dict.fromkeys(ids, result)


@pytest.mark.parametrize("overtaken", ["the add", "the deletion"])
def test_a_dependent_that_races_with_a_deletion_never_gets_none(tmp_path, monkeypatch, overtaken):
    def after(module, name, action):
        original = getattr(module, name)

        def overtake(*args):
            monkeypatch.setattr(module, name, original)
            value = original(*args)
            action()
            return value

        monkeypatch.setattr(module, name, overtake)

    with Harness(tmp_path / "jobs.db", config=ManagerConfig(keep_results=1, **ARCHIVE)) as h:
        first, second = completed(h, LONG), completed(h, LONG)
        h.queue("other").add("other", depends_on=[second])
        traffic(h)
        h.crash_and_restart()

        def add_last():
            h.queue("last").add("last", depends_on=[first.id])

        if overtaken == "the add":
            after(push, "completed_on_file", h.queue("inputs").obliterate)
            add_last()
        else:
            # The deletion skips the result of `first`, which has no dependent yet, and then pins
            # the result of `second`. Add the dependent of `first` at that point.
            after(trimming, "pin_result", add_last)
            h.queue("inputs").obliterate()
        with pytest.raises(ResultExpiredError):
            h.manager.pull("last").children_values()
        with pytest.raises(ResultExpiredError):
            h.manager.get_result(first.id)


@pytest.mark.parametrize("delete", [clean, remove])
@pytest.mark.parametrize("call", ["children_values", "get_result"])
def test_an_input_that_is_deleted_during_the_read_gives_its_result(
    tmp_path, monkeypatch, delete, call
):
    with Harness(tmp_path / "jobs.db", config=ManagerConfig(keep_results=1, **ARCHIVE)) as h:
        first = completed(h, LONG)
        traffic(h)
        last = h.queue("last").add("last", depends_on=[first])

        def delete_then_read(*args):
            monkeypatch.undo()
            delete(h, first)
            return archive.read_kept_result(*args)

        monkeypatch.setattr(archive, "read_kept_result", delete_then_read)
        if call == "children_values":
            assert last.children_values() == {first.id: LONG}
        else:
            assert h.manager.get_result(first.id) == LONG
        assert h.manager.get_job(first.id) is None


@pytest.mark.parametrize("has_file", [False, True])
@pytest.mark.parametrize("removal", [False, True, KeepJobs(count=1)])
def test_a_dependent_gets_its_input_although_no_results_are_kept(path, has_file, removal):
    with Harness(path if has_file else None, config=ManagerConfig(keep_results=0)) as h:
        job = h.queue("inputs").add("input", remove_on_complete=removal)
        h.queue("q").add("dependent", depends_on=[job])
        h.manager.ack(h.manager.pull("inputs"), 5)
        traffic(h, remove_on_complete=removal)
        assert h.manager.pull("q").children_values() == {job.id: 5}
