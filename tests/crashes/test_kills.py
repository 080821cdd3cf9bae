"""Killing a process loses no accepted job and leaves no operation half done."""

from __future__ import annotations

import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.crashes.checkpoint_rounds import run_rounds as run_checkpoint_rounds
from tests.crashes.control_rounds import run_rounds as run_control_rounds
from tests.crashes.disk_rounds import run_rounds as run_disk_rounds
from tests.crashes.failure_rounds import run_rounds as run_failure_rounds
from tests.crashes.flow_rounds import Found, play_big_flow, play_flows
from tests.crashes.fork_rounds import run_rounds as run_fork_rounds
from tests.crashes.model_rounds import run_rounds as run_model_rounds
from tests.crashes.once_rounds import run_rounds as run_once_rounds
from tests.crashes.payload_rounds import run_rounds as run_payload_rounds
from tests.crashes.pipeline_rounds import run_rounds as run_pipeline_rounds
from tests.crashes.rounds import Totals, play, play_one
from tests.crashes.sequence_rounds import run_rounds as run_sequence_rounds
from tests.crashes.share_rounds import play as play_shared
from tests.crashes.step_rounds import run_rounds as run_step_rounds
from tests.crashes.tail_rounds import run_rounds as run_tail_rounds


def seeds(count, has_seen_work):
    """Yields `count` seeds, and up to 50 more until `has_seen_work()` is true. On a busy machine,
    the first kills can all come before a call has finished."""
    for seed in range(count + 50):
        yield seed
        if seed + 1 >= count and has_seen_work():
            return


@pytest.mark.slow
@pytest.mark.parametrize("when", ["before", "during", "after"])
def test_a_kill_during_a_commit_neither_splits_nor_loses_a_commit(
    tmp_path: Path, when: str
) -> None:
    point = {"point": "statement", "when": when, "match": "COMMIT", "n": 2}
    play_one(tmp_path / "jobs.db", {**point, "threads": 1, "seed": 1}, Totals())


@pytest.mark.slow
def test_a_kill_at_any_time_loses_no_accepted_job(
    tmp_path: Path, slow_rounds: Callable[[int, int], int]
) -> None:
    totals = Totals()
    for seed in seeds(slow_rounds(4, 500), lambda: totals.commits and totals.operations):
        folder = tmp_path / str(seed)
        folder.mkdir()
        try:
            play(folder / "jobs.db", seed, totals)
        except Exception as error:
            raise AssertionError(f"seed {seed}, whose files are in {folder}: {error}") from error
    print(totals.report())
    assert totals.commits
    assert totals.operations


@pytest.mark.slow
def test_a_kill_leaves_each_flow_complete_or_absent(
    tmp_path: Path, slow_rounds: Callable[[int, int], int]
) -> None:
    """The process is killed while flows are partly finished."""
    found = Found()
    count = slow_rounds(3, 100)
    for seed in seeds(count, lambda: found["committed flows"] and found["jobs with children"]):
        folder = tmp_path / str(seed)
        folder.mkdir()
        try:
            play_flows(folder / "jobs.db", seed, found)
        except Exception as error:
            raise AssertionError(f"seed {seed}, whose files are in {folder}: {error}") from error
    print(found.report())
    assert found["committed flows"]
    assert found["jobs with children"]


@pytest.mark.slow
def test_a_kill_leaves_a_flow_of_10_000_complete_or_absent(
    tmp_path: Path, slow_rounds: Callable[[int, int], int]
) -> None:
    found = Found()
    for seed in range(slow_rounds(1, 30)):
        folder = tmp_path / str(seed)
        folder.mkdir()
        try:
            play_big_flow(folder / "jobs.db", seed, found)
        except Exception as error:
            raise AssertionError(f"seed {seed}, whose files are in {folder}: {error}") from error
    print(found.report())
    assert found["kills"]


@pytest.mark.slow
@pytest.mark.parametrize("part", range(5))
def test_no_job_is_lost_or_run_twice_when_a_process_sharing_the_file_exits(
    tmp_path: Path, slow_rounds: Callable[[int, int], int], part: int
) -> None:
    for seed in range(part, slow_rounds(5, 200), 5):
        found = play_shared(tmp_path, seed)
        print(f"seed {seed}: {found}")
        assert found.accepted
        assert not found.lost
        assert not found.twice
        assert not found.undone
        assert found.ticks[0] == found.ticks[1]


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="only Linux protects the file in these cases")
def test_no_job_is_lost_when_owners_fork_and_copy_their_folder(slow_rounds):
    assert run_fork_rounds(slow_rounds(2, 60), seed=1)


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="the children use SQLite after a fork")
def test_no_returned_call_is_lost_when_the_disk_fills_up_and_the_owner_forks(slow_rounds):
    assert run_disk_rounds(slow_rounds(4, 60), seed=1)["accepted"]


@pytest.mark.slow
@pytest.mark.posix
def test_kills_repeat_no_finished_step_on_a_shared_file(
    slow_rounds: Callable[[int, int], int],
) -> None:
    totals = run_step_rounds("file", slow_rounds(10, 100), seed=1)
    print(totals)
    assert totals["kills: owner"]
    assert totals["children"]
    assert totals["signals"]


@pytest.mark.slow
@pytest.mark.posix
def test_every_dead_letter_reaches_on_failure_despite_kills(slow_rounds):
    assert run_failure_rounds("file", slow_rounds(3, 50), seed=1)["dead letters"]


@pytest.mark.slow
@pytest.mark.posix
@pytest.mark.parametrize(("how", "limit"), [("kill", 8), ("ctrl-c", 0)])
def test_an_interrupted_map_resumes_from_its_checkpoint(slow_rounds, how, limit):
    for repeated in run_checkpoint_rounds(how, slow_rounds(1, 12), seed=1).values():
        assert max(repeated) <= limit


@pytest.mark.slow
@pytest.mark.posix
def test_no_interrupted_batch_gets_the_answers_of_another_model(slow_rounds):
    assert run_model_rounds(slow_rounds(2, 30), seed=1) == 0


@pytest.mark.slow
@pytest.mark.posix
def test_no_job_with_at_most_once_starts_twice_despite_kills(slow_rounds):
    assert run_once_rounds("file", slow_rounds(1, 100), seed=1)["jobs interrupted"]


@pytest.mark.slow
@pytest.mark.posix
def test_handlers_get_their_long_payloads_despite_kills(slow_rounds):
    assert run_payload_rounds(slow_rounds(3, 30), seed=1)["runs"]


@pytest.mark.slow
@pytest.mark.posix
@pytest.mark.parametrize("group", [None, "g"])
def test_kills_lose_double_and_reorder_nothing_in_a_long_queue(slow_rounds, group):
    assert run_tail_rounds(slow_rounds(3, 30), seed=1, group=group)


@pytest.mark.slow
@pytest.mark.posix
def test_sequences_keep_their_order_despite_kills(slow_rounds):
    assert run_sequence_rounds("file", slow_rounds(3, 60), seed=1)["failed"]


@pytest.mark.slow
@pytest.mark.posix
def test_each_pipeline_is_whole_or_absent_and_has_the_right_result_despite_kills(slow_rounds):
    assert run_pipeline_rounds("file", slow_rounds(3, 50), seed=1)["pipelines"]


@pytest.mark.slow
@pytest.mark.posix
def test_a_job_starts_its_pipeline_once_whatever_is_killed(slow_rounds):
    assert run_pipeline_rounds("file", slow_rounds(2, 50), seed=1, added_by="steps")["pipelines"]


@pytest.mark.slow
@pytest.mark.posix
def test_controls_beside_prefetching_workers_lose_no_job_despite_kills(slow_rounds):
    run_control_rounds(slow_rounds(1, 30), seed=1)
