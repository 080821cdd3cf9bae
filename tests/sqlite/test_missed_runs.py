"""The warning about scheduled runs that fall into a restart."""

from datetime import datetime, timedelta, timezone

from bunqueue_py import Queue
from bunqueue_py.testing import Harness

DUE = datetime(2030, 3, 1, 9, tzinfo=timezone.utc)


def test_a_restart_warns_only_of_a_run_that_nothing_replaces(tmp_path, caplog):
    for offset in (-2, 2, 4):
        with Harness(tmp_path / "jobs.db", start=DUE + timedelta(seconds=offset)) as harness:
            schedulers = Queue("q", harness.manager).schedulers
            schedulers.upsert("send invoices", cron="0 9 1 * *", catch_up=False)
            schedulers.upsert("caught up", cron="0 9 1 * *")
            schedulers.upsert("frequent", cron="* * * * *", catch_up=False)
            harness.advance(seconds=1)
    (warning,) = caplog.messages
    assert ": 'q/send invoices' since 2030-03-01 09:00:00 UTC. " in warning
    assert "`bunqueue-py schedules run 'q/send invoices'`" in warning
    assert "catch_up=True" in warning
