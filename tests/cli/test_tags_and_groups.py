"""The commands and the read-only view find the tags and groups in a file."""

import json
from functools import partial

import pytest

from bunqueue_py import QueueManager
from tests.support.commands import run_command


@pytest.fixture
def job_id(tmp_path):
    with QueueManager(tmp_path / "jobs.db") as manager:
        manager.push("q", 1, tags=["eu"], group="zoë")
        return manager.push("q", 2, name="import", tags=["zoë", "big"], group="eu").id


@pytest.fixture
def run(tmp_path, capsys, monkeypatch):
    return partial(run_command, capsys, monkeypatch, "--at", str(tmp_path / "jobs.db"))


@pytest.mark.parametrize(("term", "value"), [("tag", "zoë"), ("group", "eu"), ("name", "import")])
def test_a_filter_finds_the_job_in_a_file(tmp_path, run, job_id, term, value):
    (job,) = json.loads(run("jobs", f"--{term}", value, "--json")[1])
    assert (job["id"], job["group"], job["tags"]) == (job_id, "eu", ["zoë", "big"])
    with QueueManager.open_readonly(tmp_path / "jobs.db") as view:
        assert [job.data for job in view.iter_jobs("q", **{term: value})] == [2]
        assert list(view.iter_jobs("q", **{term: "\ud800"})) == []
    assert f"--{term} needs --all" in run("cancel", job_id, f"--{term}", value)[2]


def test_job_shows_the_group_and_the_tags(run, job_id):
    assert "group   eu\ntags    zoë, big\n" in run("job", job_id)[1]
