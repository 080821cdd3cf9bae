"""The engine against reference models: random calls, clock changes, crashes and restarts.

`statistics.py` prints what the state machines do, `mutations.py` which faults they notice.
"""

from __future__ import annotations

import pytest
from hypothesis import HealthCheck, settings
from hypothesis.stateful import RuleBasedStateMachine, run_state_machine_as_test

from tests.stateful.flow_machine import FlowMachine, SqliteFlowMachine
from tests.stateful.machines import MACHINES, PARTS, SHORT, MemoryMachine, SqliteMachine
from tests.stateful.schedule_machine import ScheduleMachine, SqliteScheduleMachine


def agree(machine: type[RuleBasedStateMachine], runs: int, steps: int) -> None:
    """Asserts that engine and model agree in `runs` runs of up to `steps` steps."""
    run_state_machine_as_test(
        machine,
        settings=settings(
            max_examples=runs,
            stateful_step_count=steps,
            suppress_health_check=[HealthCheck.too_slow],
        ),
    )


@pytest.mark.parametrize("machine", [*MACHINES, FlowMachine, SqliteFlowMachine])
def test_an_engine_matches_its_model_in_a_few_short_runs(
    machine: type[RuleBasedStateMachine],
) -> None:
    agree(machine, 3, 8)


@pytest.mark.slow
def test_the_memory_engine_matches_the_model() -> None:
    agree(MemoryMachine, 25, 40)


@pytest.mark.slow
def test_the_sqlite_engine_matches_the_model() -> None:
    agree(SqliteMachine, 8, 30)


@pytest.mark.slow
@pytest.mark.parametrize("part", range(PARTS))
def test_the_memory_engine_matches_the_model_in_long_runs(part: int) -> None:
    agree(MemoryMachine, 50 if SHORT else 100, 60)


@pytest.mark.slow
@pytest.mark.parametrize("part", range(PARTS))
def test_the_sqlite_engine_matches_the_model_in_long_runs(part: int) -> None:
    agree(SqliteMachine, 20 if SHORT else 40, 50)


@pytest.mark.slow
def test_schedulers_in_memory_match_the_model() -> None:
    agree(ScheduleMachine, 6, 25)


@pytest.mark.slow
@pytest.mark.parametrize("part", range(PARTS))
def test_schedulers_in_memory_match_the_model_in_long_runs(part: int) -> None:
    agree(ScheduleMachine, 15 if SHORT else 100, 50)


@pytest.mark.slow
@pytest.mark.parametrize("part", range(PARTS))
def test_schedulers_on_sqlite_match_the_model_in_long_runs(part: int) -> None:
    agree(SqliteScheduleMachine, 8 if SHORT else 40, 40)


@pytest.mark.slow
def test_flows_in_memory_match_the_model() -> None:
    agree(FlowMachine, 25, 30)


@pytest.mark.slow
def test_flows_on_sqlite_match_the_model() -> None:
    agree(SqliteFlowMachine, 8, 25)


@pytest.mark.slow
@pytest.mark.parametrize("part", range(PARTS))
def test_flows_in_memory_match_the_model_in_long_runs(part: int) -> None:
    agree(FlowMachine, 30 if SHORT else 150, 60)


@pytest.mark.slow
@pytest.mark.parametrize("part", range(PARTS))
def test_flows_on_sqlite_match_the_model_in_long_runs(part: int) -> None:
    agree(SqliteFlowMachine, 12 if SHORT else 60, 50)
