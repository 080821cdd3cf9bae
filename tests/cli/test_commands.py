"""The commands, called in this process: answers, exit codes and bad input."""

import json
import os
import sqlite3
from contextlib import closing
from datetime import datetime, timezone
from functools import partial

import pytest

from bunqueue_py import ManagerConfig, Queue, QueueManager, Worker
from bunqueue_py.cli import main
from bunqueue_py.testing import VirtualClock
from tests.support.commands import PICKLE, files, run_command
from tests.support.failing import dead_letter


@pytest.fixture
def run(path, capsys, monkeypatch):
    return partial(run_command, capsys, monkeypatch, "--at", path)


@pytest.fixture
def dead(path):
    """The ids of three dead letters, in a file that no process has open."""
    with QueueManager(path) as manager:
        ids = []
        for error in (TimeoutError("a"), TimeoutError("b"), KeyError("c")):
            ids.append(manager.push("q", {"iban": "secret"}, attempts=1).id)
            manager.fail(manager.pull("q"), error)
    return ids


def states(path, ids):
    return [QueueManager.open_readonly(path).get_state(job_id) for job_id in ids]


def test_job_cuts_long_data_and_results_except_with_json(run, path):
    with QueueManager(path, background=False) as manager:
        job = manager.push("q", "d" * 100_000)
        manager.ack(manager.pull("q"), "r" * 100_000)
    code, out, _ = run("job", job.id)
    assert (code, out.count("--json prints everything")) == (0, 2)
    assert len(out) < 41_000
    whole = json.loads(run("job", job.id, "--json")[1])
    assert (whole["data"], whole["result"]) == ("d" * 100_000, "r" * 100_000)


def test_job_prints_valid_json_for_integer_keys_nan_and_infinity(run, path):
    with QueueManager(path, background=False) as manager:
        job = manager.push("q")
        manager.ack(manager.pull("q"), {7: [float("nan"), float("inf")]})
    assert json.loads(run("job", job.id, "--json")[1])["result"] == {"7": ["nan", "inf"]}


def test_without_a_file_the_error_shows_both_ways_to_specify_one(capsys):
    assert main(["status"]) == 2
    assert "--at FILE, or set BUNQUEUE_DATA_PATH" in capsys.readouterr().err


@pytest.mark.parametrize("kind", ["none", "empty", "text", "foreign", "damaged"])
def test_an_unusable_file_is_left_unchanged(run, path, kind):
    if kind == "foreign":
        with closing(sqlite3.connect(path)) as connection:
            connection.execute("CREATE TABLE orders (id)")
    elif kind == "damaged":
        QueueManager(path).close()
        path.write_bytes(path.read_bytes()[:200] + b"\xff" * 30_000)
    elif kind != "none":
        path.write_text("" if kind == "empty" else "dear diary " * 100)
    before = files(path)
    for arguments in (["status"], ["add", "q", "a"]):
        code, out, err = run(*arguments)
        assert (code, out, err.count("\n")) == (3, "", 1)
    assert files(path) == before


def test_read_commands_write_nothing_and_only_the_job_command_shows_data(run, path, dead):
    before = files(path)
    for form in ([], ["--json"]):
        for arguments in (["status"], ["jobs", "q", "--find", "secret"], ["job", dead[0]]):
            code, out, _ = run(*arguments, *form)
            assert (code, "secret" in out, "\x1b" in out) == (0, arguments[0] == "job", False)
    assert json.loads(out)["attempts"][0]["error_type"] == "TimeoutError"
    assert "no process has it open" in run("status")[2]
    assert files(path) == before


@pytest.mark.slow
def test_a_non_sharing_owner_is_named_and_its_file_is_still_read(run, path, dead):
    with QueueManager(path):
        assert json.loads(run("status", "--json")[1])[0]["dead"] == 3
        assert str(os.getpid()) in run("status")[2]
        code, _, err = run("pause", "q")
    assert (code, str(os.getpid()) in err, "without share" in err) == (3, True, True)


def test_the_command_connects_to_a_sharing_owner(run, path):
    with QueueManager(path, share=True) as manager:
        with Worker(Queue("q", manager), lambda job: 8 // job.data, concurrency=3):
            assert json.loads(run("status", "--json")[1])[0]["concurrency"] == 3
            assert run("add", "q", "a", "--wait", "2")[:2] == (0, "4\n")
            assert run("add", "q", "a", "0", "--wait", "--attempts", "1")[0] == 1
        assert run("add", "q", "a", "--wait", "--timeout", "0", "--priority", "4")[0] == 1
        assert manager.pull("q").priority == 4


def test_status_with_thresholds_works_as_a_health_check(run, path):
    long_ago = VirtualClock(datetime(2020, 1, 1, tzinfo=timezone.utc))
    with QueueManager(path, clock=long_ago, background=False) as manager:
        manager.push("late")
        manager.push("paused")
        manager.pause("paused")
        dead_letter(manager, "broken")
    assert run("status", "--max-wait", "1h")[0] == 1
    assert run("status", "paused", "broken", "--max-wait", "1h", "--max-failed", "1")[0] == 0
    assert run("status", "--max-failed", "0")[0] == 1


def test_retry_all_shows_the_count_and_needs_confirmation(run, path, dead):
    code, _, err = run("retry", "--all", "q", "--error", "Timeout")
    assert (code, "2 dead letters" in err, "--yes" in err) == (2, True, True)
    assert run("retry", "--all", "q", "--older-than", "1h", "--yes")[0] == 1
    assert run("retry", "--all", "q", "--error", "Timeout", "--one")[0] == 0
    assert states(path, dead) == ["failed", "waiting", "failed"]
    assert run("retry", "--all", "q", "--spread", "1d", "-y", "--json")[1] == '{"retried": 2}\n'
    assert states(path, dead) == ["waiting", "waiting", "delayed"]


def test_remove_accepts_a_filter_or_ids_from_stdin(run, path, dead):
    assert run("remove", "--all", "q", "--state", "failed", "--error", "Key", "--yes")[0] == 0
    code, _, err = run("remove", "-", stdin=f"nonsense\r\n\r\n{dead[0]}\r\n".encode())
    assert (code, "nonsense" in err) == (1, True)
    assert states(path, dead) == ["unknown", "failed", "unknown"]


@pytest.mark.parametrize(
    ("code", "arguments"),
    [
        *((1, ["job", text]) for text in ("x", "", "/", "q/x", "\udcff", "x" * 100_000)),
        *((1, [command, "typo"]) for command in ("status", "jobs", "pause", "retry")),
        *((2, ["add", "q", "a", data]) for data in ("{a}", "", "NaN", "[" * 100_000, "-")),
        (2, ["add", "no queue", "a"]),
        (2, ["add", "q", "a", "--delay", "soon"]),
        (2, ["retry"]),
        (2, ["retry", "x", "--error", "a"]),
        (2, ["remove", "--all", "q", "--yes"]),
        (2, ["remove", "--all", "q", "--state", "failed", "--error", "", "--yes"]),
        (2, ["status", "--serializer", "nowhere:at_all"]),
    ],
)
def test_bad_input_prints_a_short_error_and_changes_nothing(run, path, dead, code, arguments):
    found, out, err = run(*arguments, stdin=b"\xff\x00\xfe")
    assert (found, out) == (code, "")
    assert 0 < len(err) < 1_000
    counts = QueueManager.open_readonly(path).counts()
    assert counts.total == counts.failed == 3


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_data_is_read_from_stdin(run, path, dead, encoding):
    _, out, _ = run("add", "q", "a", "-", stdin='"Åda"\r\n'.encode(encoding))
    assert QueueManager.open_readonly(path).get_job(out.strip()).data == "Åda"


def test_terminal_control_characters_are_escaped(run, path):
    text = "a\x1b[2J\u202e\x9b\u200fb"
    with QueueManager(path) as manager:
        job = manager.push("q", text, name=text, attempts=1)
        held = manager.pull("q", owner=text)
        held.log(text)
        manager.fail(held, ValueError(text))
    for arguments in (
        ["jobs", "q"],
        ["job", job.id],
        ["retry", "--all", "q"],
        ["status", "-" + text],
    ):
        shown = "".join(run(*arguments)[1:])
        assert r"\u202e" in shown
        assert shown.replace("\n", "").isprintable()


def test_a_file_of_another_serializer_is_decoded_only_on_request(run, path):
    with QueueManager(path, config=ManagerConfig(serializer=PICKLE)) as manager:
        job = manager.push("q", "hello")
    code, out, err = run("job", job.id)
    assert (code, "hello" in out, "--serializer" in err) == (0, False, True)
    assert (run("pause", "q")[0], run("add", "q", "a")[0]) == (0, 2)
    assert "hello" in run("job", job.id, "--serializer", f"{__name__}:PICKLE")[1]


@pytest.mark.slow
def test_a_command_deletes_no_jobs_that_the_application_keeps(run, path):
    with QueueManager(path, config=ManagerConfig(keep_completed=None)) as manager:
        manager.push_batch("q", [("a", None)] * 51_000)
        manager.ack_batch([(job, None, None) for job in manager.pull_batch("q", 51_000)])
    assert run("pause", "q")[0] == 0
    assert QueueManager.open_readonly(path).counts().completed == 51_000


def test_retry_all_says_how_many_dead_letters_are_left(run, path):
    with QueueManager(path) as manager:
        dead_letter(manager)
        gone = manager.push("other")
        left = manager.push("q", depends_on=[gone])
        gone.remove()
    code, out, err = run("retry", "--all", "q", "--yes", "--json")
    assert (code, json.loads(out)) == (0, {"retried": 1})
    assert "1 dead letter could not be retried" in err
    assert f"to see why not: bunqueue-py retry {left.id}" in err


def test_a_job_is_shown_with_the_class_and_the_cause_of_its_error(run, path):
    error = json.JSONDecodeError("bad", "", 0)
    error.__cause__ = ConnectionError("cut off")
    with QueueManager(path) as manager:
        job = manager.push("q", attempts=1)
        manager.fail(manager.pull("q"), error)
    _, out, _ = run("job", job.id)
    assert "json.decoder.JSONDecodeError: bad" in out
    assert "ConnectionError: cut off" in out
