"""A role that cannot upgrade the schema runs this version on the oldest revision that it needs.

`pytest tests/contract --engine postgres --oldest-revision` runs the whole contract that way.
"""

from contextlib import closing

import pytest

from bunqueue_py import PostgresStorage, QueueManager
from bunqueue_py.engines.postgres.scripts import CURRENT, REQUIRED
from tests.engines.postgres import tools
from tests.support.old_schemas import OldSchemas

pytestmark = [pytest.mark.slow, pytest.mark.posix]

run = tools.run


@pytest.fixture
def schemas(address, sql, package_of):
    with closing(OldSchemas(sql, address, package_of)) as made:
        yield made


def test_a_restricted_role_runs_jobs_with_one_warning_until_the_upgrade(
    schemas, address, run, caplog
):
    schema = schemas.empty("optional", "json", virtual_clock=False)
    storage = PostgresStorage(schemas.restricted_address, schema=schema)
    with QueueManager(storage) as manager:
        job = manager.push("q")
        manager.ack(manager.pull("q"), "done")
        assert (job.result(), manager.health().ok) == ("done", True)
    (warning,) = caplog.messages
    assert "`bunqueue-py upgrade`" in warning

    code, _, err = run("pause", "q", "--at", f"{schemas.restricted_address}&schema={schema}")
    assert (code, tools.stored_level(storage)) == (0, REQUIRED), err

    assert (
        run("upgrade", "--at", f"{address}{'&' if '?' in address else '?'}schema={schema}")[0] == 0
    )
    caplog.clear()
    QueueManager(storage).close()
    assert (tools.stored_level(storage), caplog.messages) == (CURRENT, [])
