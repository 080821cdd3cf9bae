"""Any call can be a handler's first use of a manager that its module has created."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.postgres_server import own_database

pytestmark = pytest.mark.slow


def make_first_calls(kind, folder):
    program = Path(__file__).with_name("first_calls_program.py")
    environment = os.environ | {"KIND": kind}
    subprocess.run([sys.executable, program], cwd=folder, env=environment, check=True)


@pytest.mark.parametrize("kind", ["default", "join"])
def test_each_first_call_works_on_a_shared_file(kind, tmp_path):
    make_first_calls(kind, tmp_path)


def test_each_first_call_works_on_postgres(address, tmp_path):
    with own_database(address) as own:
        make_first_calls(own, tmp_path)
