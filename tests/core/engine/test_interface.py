"""The interface between the client and the engines is checked: by mypy, and across processes."""

import pytest

from bunqueue_py.share import codec
from bunqueue_py.share.engine import SharedEngine
from tests.support.type_errors import run_mypy

TABLES = """
from bunqueue_py.core.memory import operations
from bunqueue_py.core.memory.ops import query
from bunqueue_py.core.engine.operations import Operations
from bunqueue_py.postgres import operations as operations_module
from bunqueue_py.postgres import query as postgres_query


class Incomplete(Operations):
    counts = operations.if_open(query.counts)


Incomplete()  # error


class Mistyped(Operations):
    counts = operations.with_state(query.is_paused)  # error
    is_paused = operations_module.if_open(postgres_query.counts)  # error
    obliterate = operations_module.sql_change(Operations.release_key, "obliterate")  # error
"""


@pytest.mark.slow
def test_mypy_finds_a_missing_or_mistyped_operation(tmp_path):
    found, marked, output = run_mypy(TABLES, tmp_path)
    assert found == marked, output


def test_every_operation_has_a_replay_policy_or_a_method_of_the_shared_engine():
    assert SharedEngine.__abstractmethods__ == set()


def test_the_classes_in_messages_between_processes_have_distinct_names():
    for cls in codec._SENT:
        assert codec._CLASSES[cls.__name__] is cls
