"""`remove --all`, `cancel --all` and `retry --all` change exactly the jobs that they select."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from bunqueue_py import JobState, UnrecoverableError
from bunqueue_py.cli import bulk_changes, job_changes
from bunqueue_py.core.model.failure import cancellation
from bunqueue_py.core.model.selection import Scope
from tests.support.commands import run_command

#: A command, the state of the jobs that it selects, and their state afterwards.
CHANGES = pytest.mark.parametrize(
    ("command", "before", "after"),
    [
        ("remove --state waiting", "waiting", "unknown"),
        ("remove --state completed", "completed", "unknown"),
        ("remove --state failed", "failed", "unknown"),
        ("cancel", "waiting", "cancelled"),
        ("retry", "failed", "waiting"),
        ("retry --skip-cancelled", "failed", "waiting"),
    ],
)


@pytest.fixture
def run(h, capsys, monkeypatch):
    """Runs a command for the queue `q` of the harness, so that it uses the virtual clock."""

    def opened(jobs=0):
        return nullcontext(h.manager)

    location = SimpleNamespace(app=None, open_for_reading=opened, open_for_writing=opened)
    for module in (bulk_changes, job_changes):
        monkeypatch.setattr(module, "find_location", lambda args: location)
    monkeypatch.setattr(job_changes, "confirm", lambda question: True)
    monkeypatch.setattr("bunqueue_py.core.model.bulk_order.BATCH", 2)

    def run(command):
        code, _, messages = run_command(capsys, monkeypatch, *command.split(), "--all", "q")
        assert code == 0, messages
        return messages

    return run


def start(h, queue="q", data=None, name="send"):
    h.manager.push(queue, data, name=name, attempts=2, backoff=0)
    return h.manager.pull(queue)


def end(h, job, state, error="no"):
    """Ends the run, so that the job enters that state now."""
    if state == "completed":
        h.manager.ack(job)
    else:
        h.manager.fail(job, UnrecoverableError(error) if state == "failed" else error)


def states(h, jobs):
    return [h.manager.get_state(job.id) for job in jobs]


def listen(h):
    events = []
    h.manager.events.subscribe(events.append)
    return events


@CHANGES
def test_older_than_counts_from_the_last_change_of_state(h, run, command, before, after):
    jobs = [start(h) for _ in range(3)]
    for job in jobs:
        h.advance(seconds=1)
        end(h, job, before)
    # The second job is exactly as old as the limit.
    assert "ed 2 jobs" in run(f"{command} --older-than 1s")
    assert states(h, jobs) == [after, after, before]


def test_the_age_of_a_delayed_job_begins_again_when_it_is_due(h, run):
    jobs = [h.manager.push("q", delay=delay) for delay in (1, 9)]
    h.advance(seconds=10)
    run("remove --state waiting --older-than 5s")
    assert states(h, jobs) == ["unknown", "waiting"]


@CHANGES
def test_a_job_must_match_the_queue_and_every_filter(h, run, command, before, after):
    matching = [start(h, data="to Zoe") for _ in range(3)]
    others = [start(h, "other", "to Zoe"), start(h, "q", "to Bob"), start(h, "q", "Zoe", "sends")]
    # The search text is not hexadecimal, so that it cannot match a random job id.
    filters = "--name send --find ZOE"
    with_other_error = start(h, data="to Zoe")
    for job in matching + others:
        end(h, job, before, "a Timeout")
    if before != "completed":
        filters += " --error timeOUT"
        end(h, with_other_error, before, "refused")
        others.append(with_other_error)
    assert "ed 3 jobs" in run(f"{command} {filters}")
    assert states(h, matching) == [after] * 3
    assert states(h, others) == [before] * len(others)


@pytest.mark.parametrize(
    ("command", "changed"),
    [
        ("remove --state waiting", "waiting prioritized"),
        ("remove --state later", "delayed waiting-children"),
        ("remove --state completed", "completed"),
        ("remove --state dead", "failed"),
        ("cancel --state delayed", "delayed"),
        ("cancel", "waiting prioritized delayed waiting-children active"),
        ("retry", "failed"),
    ],
)
def test_jobs_in_other_states_are_kept(h, run, command, changed):
    jobs = [start(h) for _ in range(3)]
    end(h, jobs[0], "completed")
    end(h, jobs[1], "failed")
    for options in ({}, {"priority": 1}, {"delay": 60}, {"depends_on": [jobs[2].id]}):
        jobs.append(h.manager.push("q", **options))
    before = states(h, jobs)
    run(command)
    pairs = zip(before, states(h, jobs), strict=True)
    assert {old for old, new in pairs if old != new} == set(changed.split())


@pytest.mark.parametrize(
    ("command", "after"), [("remove --state dead", "unknown"), ("retry", "waiting")]
)
def test_a_job_that_fails_during_the_confirmation_is_kept(h, run, monkeypatch, command, after):
    early, late = start(h), start(h)
    end(h, early, "failed")

    def confirm(question):
        h.advance(seconds=1)
        end(h, late, "failed")
        return True

    monkeypatch.setattr(job_changes, "confirm", confirm)
    run(command)
    assert states(h, [early, late]) == [after, "failed"]


def test_a_batch_skips_jobs_of_other_queues_and_states(h):
    jobs = [start(h), h.manager.push("q", delay=60), h.manager.push("other")]
    ids = [job.id for job in jobs] + ["missing"]
    scope = Scope("q", [JobState.WAITING])
    assert set(h.manager.backend.remove_jobs(ids, scope)) == set(ids)
    assert set(h.manager.backend.cancel_jobs(ids, scope, cancellation("why"))) == set(ids)
    assert states(h, jobs) == ["active", "delayed", "waiting"]


def test_beyond_the_limit_only_the_newest_jobs_are_selected(h, run, monkeypatch):
    monkeypatch.setattr(bulk_changes, "MAX_MATCHES", 2)
    jobs = []
    for priority in (0, 1, 0):
        jobs.append(h.manager.push("q", priority=priority))
        h.advance(seconds=1)
    assert "there may be more" in run("remove --state waiting")
    assert states(h, jobs) == ["waiting", "unknown", "unknown"]


def test_skip_cancelled_leaves_cancelled_and_discarded_jobs(h, run):
    jobs = [start(h), h.manager.push("q"), h.manager.push("q")]
    jobs[1].cancel()
    jobs[2].discard()
    end(h, jobs[0], "failed")
    run("retry --skip-cancelled")
    assert states(h, jobs) == ["waiting", "cancelled", "cancelled"]


@pytest.mark.parametrize(
    ("state", "types"), [("waiting", ["removed", "empty"]), ("completed", ["removed"])]
)
def test_only_removing_the_last_unfinished_job_announces_the_empty_queue(h, run, state, types):
    end(h, start(h), state)
    events = listen(h)
    run(f"remove --state {state}")
    h.run_until_idle()
    assert [event.type for event in events] == types


def test_removing_a_dependency_fails_its_dependent(h, run):
    dependent = h.manager.push("other", depends_on=[h.manager.push("q").id])
    run("remove --state waiting")
    assert states(h, [dependent]) == ["failed"]


def test_dependents_are_cancelled_first_and_running_jobs_last(h, run):
    running = start(h)
    h.advance(seconds=1)
    older, newer = h.manager.push("q"), h.manager.push("q")
    dependent = h.manager.push("q", depends_on=[older.id])
    events = listen(h)
    run("cancel --reason obsolete")
    h.run_until_idle()
    in_order = [dependent, older, newer, running]
    assert [e.job_id for e in events if e.type == "cancelled"] == [job.id for job in in_order]
    assert all("obsolete" in job.refresh().error for job in in_order)


@CHANGES
@pytest.mark.parametrize("option", ["--tag ada", "--group eu"])
def test_a_tag_or_a_group_selects_only_its_jobs(h, run, command, before, after, option):
    jobs = []
    for tag, group in (("ada", "eu"), ("eu", "ada")):
        h.manager.push("q", None, tags=[tag], group=group, attempts=2, backoff=0)
        jobs.append(h.manager.pull("q"))
    for job in jobs:
        end(h, job, before)
    run(f"{command} {option}")
    assert states(h, jobs) == [after, before]


@pytest.mark.parametrize(("first", "second"), ["ab", "ba"])
def test_all_queues_are_cancelled_and_retried_with_their_dependencies(
    h, run, capsys, monkeypatch, first, second
):
    def run_everywhere(command):
        words = [*command.split(), "--all-queues", "--tag", "user:7", "--json"]
        return run_command(capsys, monkeypatch, *words)[1]

    dependency = h.queue(first).add("send", tags=["user:7"])
    dependent = h.queue(second).add("send", tags=["user:7"], depends_on=[dependency.id])
    other = h.queue(second).add("send")
    assert run_everywhere("cancel") == '{"cancelled": 2}\n'
    assert dependent.refresh().failed_reason == "cancelled"
    assert other.refresh().state == "waiting"
    assert run_everywhere("retry --no-skip-cancelled") == '{"retried": 2}\n'
    assert dependent.refresh().state == "waiting-children"
    assert run_command(capsys, monkeypatch, "cancel", "--all-queues", "--all", first)[0] == 2


def while_confirming(monkeypatch, change):
    monkeypatch.setattr(job_changes, "confirm", lambda question: [change()])


@pytest.mark.parametrize(
    ("command", "after"), [("remove --state dead", "unknown"), ("retry", "waiting")]
)
def test_dead_letters_that_change_during_the_confirmation_are_skipped(
    h, run, monkeypatch, command, after
):
    jobs = [start(h) for _ in range(3)]
    for job in jobs:
        end(h, job, "failed")

    def change():
        h.advance(seconds=1)
        jobs[0].retry()
        jobs[1].retry()
        jobs[1].cancel()

    while_confirming(monkeypatch, change)
    assert "skipped 2 jobs whose state has changed meanwhile" in run(command)
    assert states(h, jobs) == ["waiting", "cancelled", after]


@pytest.mark.parametrize(
    ("command", "after"),
    [("cancel", ["cancelled"] * 3), ("remove", ["active", "unknown", "unknown"])],
)
def test_all_unfinished_states_count_as_one(h, run, monkeypatch, command, after):
    jobs = [h.manager.push("q", delay=delay, backoff=600) for delay in (1, 2, 3)]

    def change():
        h.advance(seconds=5)
        h.manager.pull("q")
        h.manager.fail(h.manager.pull("q"), "busy")

    while_confirming(monkeypatch, change)
    said = run(f"{command} --state delayed")
    assert ("skipped 1 job that had started to run" in said) == (command == "remove")
    assert states(h, jobs) == after


def test_a_dependent_is_removed_before_the_removal_of_its_dependency_fails_it(h, run):
    jobs = [h.manager.push("q", delay=60)]
    for _ in range(3):
        jobs.append(h.manager.push("q", depends_on=[jobs[-1].id]))
    assert "removed 4 jobs" in run("remove --state later")


def test_retry_one_skips_the_shown_job_if_it_was_cancelled_since(h, run, capsys, monkeypatch):
    job = start(h)
    end(h, job, "failed")
    monkeypatch.setattr(
        job_changes, "_warn_of_single_calls", lambda *_: (job.retry(), job.cancel())
    )
    code, _, said = run_command(capsys, monkeypatch, "retry", "--all", "q", "--one")
    assert (code, states(h, [job])) == (1, ["cancelled"])
    assert "was skipped, because its state has changed" in said
