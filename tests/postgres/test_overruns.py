"""A timeout holds back the job of a living worker for a lock, and that of a dead one no longer."""

import pytest

from bunqueue_py import PostgresStorage
from bunqueue_py.testing import Harness, hang


@pytest.mark.parametrize(("is_killed", "seconds"), [(True, 30), (False, 54)])
def test_when_a_job_runs_again_after_its_timeout(address, schema, is_killed, seconds):
    with Harness(PostgresStorage(address, schema=schema), raise_errors=False) as h:
        began, retried = h.now, []
        first = h.worker("q", lambda job: hang(), max_hung=0)
        h.queue("q").add("n", timeout=24, backoff=0)
        h.advance(seconds=5)
        if is_killed:
            h.lose_worker(first)
        h.worker("q", lambda job: retried.append((job.now - began).total_seconds()))
        h.advance(minutes=2)
        assert retried == [seconds]
