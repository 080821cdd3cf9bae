"""The command shows times that the system cannot convert to its time zone."""

from datetime import datetime, timezone

import pytest

from bunqueue_py import QueueManager
from bunqueue_py.cli import job_details
from bunqueue_py.cli.output import local_time
from tests.support.commands import run_command


@pytest.fixture(params=[OverflowError, OSError])
def far_date(request):
    """A time after 2038, which behaves as on a 32-bit system or as a far later one on Windows."""

    class FarDate(datetime):
        def astimezone(self, tz=None):
            raise request.param("timestamp out of range for platform time_t")

    return FarDate(2047, 1, 2, 3, 4, 5, tzinfo=timezone.utc)


def test_job_shows_the_time_in_utc(path, capsys, monkeypatch, far_date):
    with QueueManager(path) as manager:
        job = manager.push("mail")
    monkeypatch.setattr(job_details, "times_of", lambda job: {"due": far_date})
    code, out, _ = run_command(capsys, monkeypatch, "--at", path, "job", job.id)
    assert code == 0
    assert "2047-01-02 03:04:05.000 +0000" in out


def test_the_end_of_a_sleep_is_shown_in_utc(far_date):
    assert local_time(far_date) == "2047-01-02 03:04:05"
