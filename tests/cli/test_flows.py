"""`job` for the jobs of a flow, and `--flow`."""

import json
import re
import shlex
from functools import partial
from unittest.mock import patch

import pytest

from bunqueue_py import Queue, QueueManager, Tasks
from bunqueue_py.core.api.manager import Manager
from tests.support.commands import run_command


@pytest.fixture
def run(capsys, monkeypatch, path):
    return partial(run_command, capsys, monkeypatch, "--at", path)


@pytest.fixture
def chain(path):
    with QueueManager(path) as manager:
        first = manager.push("q", name="download", attempts=1)
        middle = manager.push("q", name="convert", depends_on=[first])
        last = manager.push("q", name="merge", depends_on=[middle])
    return first.id, middle.id, last.id


@pytest.fixture
def broken(path, chain):
    with QueueManager(path) as manager:
        manager.fail(manager.pull("q"), "no answer")
    return chain


def advised(err):
    return shlex.split(re.search(r"bunqueue-py (retry --flow .*)", err)[1])


def test_the_job_that_failed_leads_to_the_command_for_its_flow(run, broken):
    first, middle, last = broken
    _, out, err = run("job", first)
    assert f"for     {middle}  convert of q: failed\nlast    {last}  merge of q: failed\n" in out
    fields = json.loads(run("job", first, "--json")[1])
    assert (fields["flow"], fields["dependents"], fields["last_jobs"]) == (None, [middle], [last])
    assert run(*advised(err))[::2] == (0, "retried 3 jobs\n")
    assert f"see its flow with: bunqueue-py job {last}" in run("job", first)[2]


def test_the_last_job_shows_the_counts_and_the_cause(run, broken):
    first, _, last = broken
    lines = f"flow    0 of 3 completed, 3 failed\nfailed  {first}  download of q: failed  no answer"
    assert lines in run("job", last)[1]
    counts = json.loads(run("job", last, "--json")[1])["flow"]
    assert (counts["failed"], counts["total"]) == (3, 3)


def test_retrying_part_of_a_flow_names_the_rest(run, broken):
    code, out, err = run("retry", "--flow", broken[1], "--json")
    assert (code, json.loads(out)) == (0, {"retried": 2})
    assert run(*advised(err))[::2] == (0, "retried 1 job\n")


def test_a_cancelled_flow_is_retried_only_on_request(run, chain):
    last = chain[-1]
    assert run("cancel", "--flow", last, "--reason", "too late")[::2] == (0, "cancelled 3 jobs\n")
    assert "too late" in run("job", chain[0])[1]
    assert run("cancel", "--flow", last)[0] == 1
    code, _, err = run("retry", "--flow", last)
    assert (code, "add --include-cancelled" in err) == (1, True)
    assert run(*advised(run("job", last)[2]))[::2] == (0, "retried 3 jobs\n")


@pytest.mark.parametrize(
    "line",
    [
        "retry --flow --all q",
        "cancel --flow --all q",
        "retry --flow --fresh x",
        "retry --include-cancelled x",
    ],
)
def test_options_that_do_not_go_together_are_refused(run, chain, line):
    code, _, err = run(*line.split())
    assert (code, "--flow" in err) == (2, True)


def test_find_keeps_its_abbreviation(run, chain):
    assert "found 1 unfinished job" in run("cancel", "--all", "q", "--f", "merge", "--yes")[2]


def test_an_argument_from_another_job_reads_well_without_the_app(run, path):
    with QueueManager(path) as manager:
        tasks = Tasks(manager)

        @tasks.task(name="double")
        def double(number): ...

        last = double.delay(double.result_of(1))
    expected = f'data    {{"number": "(result of job {last.children_ids[0]})"}}'
    assert expected in run("job", last.id)[1]


def test_tables_lead_with_the_task_that_failed_first(run, broken):
    assert run("jobs")[1].count("download failed: no answer") == 2
    assert "download failed" not in run("jobs", "--json")[1]
    assert "1 merge: download failed: no answer" in run("retry", "--all", "q", "--yes")[2]


def test_tables_show_the_stored_error_once_the_first_job_is_deleted(run, path, broken):
    with QueueManager(path) as manager:
        Queue("q", manager).dlq.remove(broken[0])
    assert f"dependency {broken[0]}" in run("jobs")[1]


def test_a_table_reads_the_job_that_failed_first_once(run, broken):
    with patch.object(Manager, "get_job", autospec=True, side_effect=Manager.get_job) as get:
        assert run("jobs")[1].count("download failed: no answer") == 2
    assert get.call_count == 1


def test_rows_far_down_a_chain_do_not_hide_the_first_failure_from_nearer_rows(run, path):
    with QueueManager(path) as manager:
        last = manager.push("q", name="download", attempts=1)
        for _ in range(100):
            last = manager.push("q", name="convert", depends_on=[last])
        # Each stage shortens so long an error, which then names only the last few jobs. So the
        # command gives up on the rows at the chain's end, but must not give up on the others.
        manager.fail(manager.pull("q"), "no answer " * 90)
    rows = run("jobs", "--limit", "200")[1].splitlines()
    assert sum("download failed: no answer" in row for row in rows) >= 70
