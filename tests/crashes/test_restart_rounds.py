"""Without the death of a worker, no handler starts twice."""

import pytest

from tests.crashes.restart_rounds import play


@pytest.mark.slow
@pytest.mark.parametrize("part", range(2))
def test_restarts_failovers_and_freezes_repeat_no_job(tmp_path, slow_rounds, part):
    for seed in range(part, slow_rounds(2, 40), 2):
        found = play(tmp_path, seed)
        print(f"seed {seed}: {found}")
        assert found.accepted
        assert (found.lost, found.twice, found.undone) == ([], [], [])
