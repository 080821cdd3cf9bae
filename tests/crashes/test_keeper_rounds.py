"""Killing the worker, a keeper, a web process or all of them loses no job and leaves no keeper."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from tests.crashes.keeper_rounds import play


@pytest.mark.slow
def test_kills_in_a_deployment_with_keepers_lose_no_job_and_leave_no_keeper(
    tmp_path: Path, slow_rounds: Callable[[int, int], int]
) -> None:
    for seed in range(slow_rounds(1, 40)):
        # `play` itself fails if a keeper never exits. How soon a keeper exits is not checked,
        # because that depends on the machine's load.
        found = play(tmp_path / str(seed), seed)
        print(f"seed {seed}: {found}")
        assert found.counts["accepted"]
        assert found.counts["keepers killed"]
        assert not found.lost
        assert not found.failed
