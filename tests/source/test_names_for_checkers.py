"""The literals that type checkers see have the same values as the enums."""

from typing import get_args

from bunqueue_py import FailureReason, JobState
from bunqueue_py.types import ReasonName, StateName


def test_the_literals_have_the_values_of_the_enums():
    assert set(get_args(ReasonName)) == set(FailureReason)
    assert set(get_args(StateName)) == set(JobState) - {JobState.UNKNOWN}
