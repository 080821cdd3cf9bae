"""What `health`, `job` and `retry` say about a function that still runs after its timeout."""

import json
import sys
import threading
from functools import partial

import pytest

from bunqueue_py import Queue, QueueManager, Worker
from bunqueue_py.cli import job_changes, output
from tests.support.commands import run_command
from tests.support.waiting import TIMEOUT, until


@pytest.fixture
def run(capsys, monkeypatch, path):
    return partial(run_command, capsys, monkeypatch, "--at", path)


@pytest.fixture
def job(path):
    release = threading.Event()
    with QueueManager(path, share=True) as manager:
        queue = Queue("media", manager)
        with Worker(queue, lambda job: release.wait(TIMEOUT), name="ann"):
            job = queue.add("preview", attempts=1, timeout=0.05)
            until(lambda: manager.health().overdue and job.refresh().state == "failed", "a timeout")
            yield job
            release.set()


def test_health_and_job_say_that_the_function_still_runs(run, job):
    code, out, _ = run("health")
    assert (code, len(out.splitlines())) == (1, 1)
    assert out.startswith(f"preview of media hangs (job {job.id})")
    for text in (out, run("job", job.id)[1], *json.loads(run("job", job.id, "--json")[1])["hung"]):
        assert "still runs in worker 'ann', where it began" in text
        assert "occupies its slot" in text


@pytest.mark.parametrize(
    ("is_terminal", "answer", "flags", "is_retried"),
    [
        (True, b"n", [], False),
        (True, b"y", [], True),
        (True, b"", ["-y"], True),
        (False, b"", [], True),
    ],
)
def test_retry_asks_only_on_a_terminal(
    run, job, monkeypatch, is_terminal, answer, flags, is_retried
):
    for module in (job_changes, output):
        monkeypatch.setattr(module, "is_terminal", lambda stream: is_terminal)
    code, _, err = run("retry", job.id, *flags, stdin=answer)
    assert "may run beside the old call" in err
    assert (code, job.refresh().state) == ((0, "waiting") if is_retried else (1, "failed"))


def test_retry_does_not_ask_a_script_that_captures_the_question(run, job, monkeypatch):
    for module in (job_changes, output):
        monkeypatch.setattr(module, "is_terminal", lambda stream: stream is sys.stdin)
    code, _, err = run("retry", job.id, stdin=b"")
    assert (code, "may run beside the old call" in err) == (0, True)


@pytest.mark.parametrize("flags", ["--all media", "--all-queues"])
def test_retrying_all_dead_letters_warns_of_a_function_that_still_runs(run, job, flags):
    err = run("retry", *flags.split(), "--yes")[2]
    assert f"warning: preview of media hangs (job {job.id})" in err
