"""The kill rounds of `rounds.py` and of `tests/crashes/`."""

import pytest

from tests.crashes.failure_rounds import run_rounds as run_failure_rounds
from tests.crashes.once_rounds import run_rounds as run_once_rounds
from tests.crashes.pipeline_rounds import run_rounds as run_pipeline_rounds
from tests.crashes.sequence_rounds import run_rounds as run_sequence_rounds
from tests.crashes.step_rounds import run_rounds as run_step_rounds
from tests.postgres.rounds import run_rounds
from tests.support.postgres_server import needs_programs

pytestmark = [pytest.mark.slow, pytest.mark.posix, needs_programs]


@pytest.mark.parametrize("stops_server", [False, True], ids=["processes", "server too"])
def test_no_job_is_lost_or_duplicated_after_kills(slow_rounds, stops_server):
    figures = run_rounds(slow_rounds(2, 8), seed=1, stops_server=stops_server)
    assert figures["leaders_killed"] > 0


def test_kills_repeat_no_finished_step(slow_rounds):
    totals = run_step_rounds("postgres", slow_rounds(10, 100), seed=1)
    print(totals)
    assert totals["server crashes"]
    assert totals["children"]
    assert totals["signals"]
    assert totals["transfers"]


def test_no_job_with_at_most_once_starts_twice_despite_kills(slow_rounds):
    assert run_once_rounds("postgres", slow_rounds(1, 100), seed=1)["jobs interrupted"]


def test_sequences_keep_their_order_despite_kills(slow_rounds):
    assert run_sequence_rounds("postgres", slow_rounds(2, 40), seed=1)["failed"]


def test_every_dead_letter_reaches_on_failure_despite_kills(slow_rounds):
    assert run_failure_rounds("postgres", slow_rounds(3, 50), seed=1)["dead letters"]


def test_each_pipeline_is_whole_or_absent_and_has_the_right_result_despite_kills(slow_rounds):
    assert run_pipeline_rounds("postgres", slow_rounds(3, 50), seed=1)["pipelines"]


def test_a_job_starts_its_pipeline_once_whatever_is_killed(slow_rounds):
    assert run_pipeline_rounds("postgres", slow_rounds(2, 50), seed=1, added_by="steps")[
        "pipelines"
    ]
