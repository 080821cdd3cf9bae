"""The expired jobs that 0.20 has stored stay, although newer ones are deleted after a week."""

from pathlib import Path

from bunqueue_py.testing import Harness
from tests.released.releases import copied


def test_an_expired_job_of_0_20_is_kept(tmp_path):
    path = copied(Path(__file__).parent / "0.20", "closed.sqlite", tmp_path)
    with Harness(path, raise_errors=False) as h:
        queue = h.queue("expired")
        old = [job for job in queue.get_jobs("failed") if "kept by age" not in job.name]
        new = queue.add("new", ttl=10)
        queue.dlq.configure()
        h.advance(days=8)
        assert old
        assert {job.refresh().failed_reason for job in old} == {"ttl_expired"}
        assert queue.get_job(new.id) is None
