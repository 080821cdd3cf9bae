"""The kill rounds of `rounds.py`."""

import pytest

from tests.engines.postgres.rounds import run_rounds
from tests.support.postgres_server import needs_programs

pytestmark = [pytest.mark.slow, pytest.mark.posix, needs_programs]


@pytest.mark.parametrize("stops_server", [False, True], ids=["processes", "server too"])
def test_no_job_is_lost_or_duplicated_after_kills(slow_rounds, stops_server):
    figures = run_rounds(slow_rounds(2, 8), seed=1, stops_server=stops_server)
    assert figures["leaders_killed"] > 0
