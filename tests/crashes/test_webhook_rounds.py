"""Every event reaches a failing receiver, although the processes that cause and send it die."""

import pytest

from tests.crashes.webhook_rounds import play


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["file", "shared", "postgres"])
def test_every_event_arrives_and_is_verified(request, tmp_path, slow_rounds, kind):
    place, schema = str(tmp_path / "jobs.db"), ""
    if kind == "postgres":
        place, schema = map(request.getfixturevalue, ("address", "schema"))
    accepted, caused, acked = play(kind, place, schema, slow_rounds(3, 15), seed=1)
    assert acked
    assert set(acked) <= {job_id for event, job_id, _ in accepted if event == "job.completed"}
    assert sorted(accepted) == sorted(caused), "each event has one id, and none is invented"
