"""The engine against the reference models. `tests/stateful/postgres_machines.py` says what may
differ from memory."""

import pytest
from hypothesis import HealthCheck, Phase, settings
from hypothesis.stateful import run_state_machine_as_test

from bunqueue_py import ManagerConfig, PostgresStorage
from tests.stateful.machines import PARTS
from tests.stateful.postgres_machines import (
    PostgresFlowMachine,
    PostgresMachine,
    PostgresScheduleMachine,
)
from tests.support.engines import Schemas

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def empty_storage(address, sql):
    schemas, serializer = Schemas(sql), ManagerConfig().serializer.name
    yield lambda: PostgresStorage(address, schema=schemas.empty("machine", serializer, True))
    schemas.drop()


@pytest.mark.parametrize("part", range(PARTS))
@pytest.mark.parametrize(
    ("machine", "short"),
    [(PostgresMachine, 6), (PostgresFlowMachine, 4), (PostgresScheduleMachine, 4)],
    ids=["queues", "flows", "schedulers"],
)
def test_the_engine_matches_the_model(machine, short, part, empty_storage, slow_rounds):
    run_state_machine_as_test(
        lambda: machine(empty_storage()),
        settings=settings(
            max_examples=slow_rounds(short, 20),
            stateful_step_count=50,
            # a run takes about a second, so shrinking one would take many minutes
            phases=[Phase.generate],
            report_multiple_bugs=False,
            suppress_health_check=[HealthCheck.too_slow],
        ),
    )
