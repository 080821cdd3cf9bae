"""Every seeded fault still fits the code."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.tools.mutation.faults import MUTATIONS, Mutation
from tests.tools.mutation.mutations import ROOT, mutated


@pytest.mark.parametrize("mutation", MUTATIONS, ids=lambda mutation: mutation.name)
def test_each_seeded_fault_matches_exactly_one_place_and_is_valid_python(
    mutation: Mutation,
) -> None:
    path, text = mutated(ROOT / "bunqueue_py", mutation)
    assert text != path.read_text(encoding="utf-8")
    compile(text, path.name, "exec")


@pytest.mark.parametrize("times", [0, 2])
def test_a_seeded_fault_that_matches_zero_or_several_places_is_an_error(
    times: int, tmp_path: Path
) -> None:
    (tmp_path / "a.py").write_text("x = 1\n" * times)
    with pytest.raises(LookupError, match=f"found {times} times in \\*.py"):
        mutated(tmp_path, Mutation("a fault", "*.py", "x = 1", "x = 2"))
